//! Formats verdicts as text for a terminal.

use std::fmt::Write as _;

use lincheck::Finding;

use crate::check::Decided;
use crate::names::{LevelName, name};
use crate::subject::{Judged, Placed};

/// Formats the verdict line for one file, followed by the evidence.
pub(crate) fn of(file: &str, decided: &Decided) -> String {
    let answer @ Judged { asked, report, .. } = &decided.answer;
    let model = asked.map_or("unknown model".to_owned(), |(model, _)| name(model));
    let level = match asked {
        Some((model, level)) if *level != model.level() => format!("  {}", name(*level)),
        _ => String::new(),
    };
    let mut text = format!(
        "{file}  {model}{level}  {} operations  {} unknown  {}  {:.3} s  ({:.3} s in all)\n",
        report.operations,
        report.unknown,
        report.finding.name(),
        report.elapsed.as_secs_f64(),
        decided.total.as_secs_f64()
    );
    if let Finding::Undecided { reason } = &report.finding {
        let _ = writeln!(text, "  {reason}");
    }
    text.push_str(&remarks(answer));
    if let Finding::Illegal { listing, explanation, .. } = &report.finding {
        let [listing, prose, picture] =
            [listing, &explanation.prose, &explanation.picture].map(|text| indent(text));
        let _ = writeln!(text, "  {}\n\n{listing}\n{prose}\n{picture}", explanation.summary);
    }
    anomalies(answer, &mut text);
    if let Some(order) = answer.order.as_ref().filter(|_| answer.is_legal()) {
        text.push_str("  took effect in this order, for example:\n\n");
        for Placed { line, process, key, operation, .. } in order {
            let key = key.as_ref().map_or_default(|key| format!("key {key}  "));
            let _ = writeln!(text, "    line {line:<6} process {process:<4} {key}{operation}");
        }
        text.push('\n');
    }
    text
}

/// Formats the warning and the notes, one per line.
pub(crate) fn remarks(answer: &Judged) -> String {
    let warning = answer.report.warning.iter().map(|it| format!("  warning: {it}\n"));
    warning.chain(answer.report.notes.iter().map(|it| format!("  note: {it}\n"))).collect()
}

fn anomalies(answer: &Judged, text: &mut String) {
    let level = answer.asked.and_then(|(_, level)| level.isolation());
    // Skip the first anomaly of an illegal history, which has already been printed as the
    // counterexample.
    for anomaly in answer.report.anomalies.iter().skip(usize::from(answer.is_illegal())) {
        let is_allowed = level.is_some_and(|level| !anomaly.rules_out.contains(&level.name()));
        let lead = if is_allowed { "allowed at this level," } else { "also" };
        // The same cycle may have been found at two levels. Print it only once.
        if !text.contains(&format!(" {}\n", anomaly.summary)) {
            let _ = writeln!(text, "  {lead} {}", anomaly.summary);
        }
    }
    if !answer.report.ruled_out.is_empty() {
        let _ = writeln!(text, "  rules out: {}", answer.report.ruled_out.join(", "));
    }
}

/// Returns suggestions for getting a verdict on an undecided history.
pub(crate) fn advice(answer: &Judged) -> Vec<String> {
    let Finding::Undecided { reason } = &answer.report.finding else { return Vec::new() };
    let level = answer.asked.map(|(_, level)| level);
    let is_search = matches!(level, Some(LevelName::Linearizable | LevelName::Sequential))
        && reason.contains("ran out")
        && !reason.contains("was read");
    let advice = [
        (reason.contains("time ran out"), "a longer --timeout may help"),
        (reason.contains("memory ran out"), "a larger --max-memory may help"),
        (reason.contains("limit of steps"), "with --timeout the search goes on for that long"),
        (
            is_search,
            "the search is exponential in the concurrent operations on one key: it helps to write \
             distinct values, to spread the clients over more keys, and to have fewer unknown outcomes",
        ),
        (
            reason.contains("order of versions"),
            "the order of versions is known if values are distinct and each transaction reads a key \
             before it writes it, or if the workload is list-append",
        ),
        (
            reason.contains("nothing was shown"),
            "check that the system was running and that the clients reached it",
        ),
        (
            reason.contains("no read") || reason.contains("no final read"),
            "end the workload with reads, after all faults are healed",
        ),
    ];
    advice.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

/// Indents every line by four columns.
fn indent(text: &str) -> String {
    text.lines().flat_map(|line| ["    ", line, "\n"]).collect()
}
