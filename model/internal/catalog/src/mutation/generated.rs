//! Generates mutants: every small change of a few kinds, in every function of the four protocols.

use super::{Check, Mutant};
use crate::source::{self, Line, SourceFile, opened};
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The file that lists the generated mutants which cannot do harm, relative to the workspace root.
pub(crate) const HARMLESS: &str = "model/internal/catalog/harmless.toml";

const ELECTION_FIRST: &[&str] = &["election", "replication"];
const REPLICATION_FIRST: &[&str] = &["replication", "election"];

/// The beginnings of paths within [`source::FOLDERS`], each with the protocols that judge its mutants, likeliest killer
/// first. The first row that fits applies.
const JUDGES: [(&str, &[&str]); 15] = [
    ("group/election", ELECTION_FIRST),
    ("group/pre_vote", ELECTION_FIRST),
    ("group/lease", ELECTION_FIRST),
    ("group/timing", ELECTION_FIRST),
    ("group/transfer", ELECTION_FIRST),
    ("group/", REPLICATION_FIRST),
    ("quorum.rs", REPLICATION_FIRST),
    ("keyspace/", &["split"]),
    ("host/registry", &["split"]),
    ("host/peer_list", &["split"]),
    ("leaderless/quorum/", &["quorum"]),
    ("leaderless/", &["quorum", "dynamo"]),
    ("causality.rs", &["dynamo"]),
    ("dynamo/", &["dynamo"]),
    ("ids.rs", REPLICATION_FIRST),
];

/// Parts of the paths and of the functions' names of code that serves only checks or other protocols, or only prints.
const NOT_THE_PROTOCOL: [&str; 16] = [
    "/symmetry.rs",
    "/invariant.rs",
    "keyspace/ring.rs",
    "::rebase",
    "::reset_polls",
    "::reset_ids",
    "::awaits_agreement",
    "::awaits_confirmation",
    "::awaits_copy",
    "::awaits_stored",
    "Peer::awaits",
    "::configurations_after",
    "::questions_asked",
    "::retries_min",
    "MemoryStorage::",
    "::fmt",
];

/// Each text with a replacement. rustfmt puts spaces around operators, and none around the brackets of generics.
const REPLACEMENTS: [(&str, &str); 30] = [
    (" == ", " != "),
    (" != ", " == "),
    (" < ", " <= "),
    (" < ", " > "),
    (" <= ", " < "),
    (" <= ", " >= "),
    (" > ", " >= "),
    (" > ", " < "),
    (" >= ", " > "),
    (" >= ", " <= "),
    (" && ", " || "),
    (" || ", " && "),
    (" + ", " - "),
    (" - ", " + "),
    (" * ", " + "),
    (" / ", " * "),
    (" += ", " -= "),
    (" -= ", " += "),
    (" |= ", " &= "),
    (" + 1", ""),
    (" - 1", ""),
    (".next()", ""),
    (".previous()", ""),
    (".min(", ".max("),
    (".max(", ".min("),
    (".any(", ".all("),
    (".all(", ".any("),
    ("true", "false"),
    ("false", "true"),
    ("!", ""),
];

/// Identifies a generated mutant, whatever happens to the other lines of its file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(crate) struct Key {
    pub(crate) file: String,
    pub(crate) function: String,
    /// The lines that change, with each run of white space as one space.
    pub(crate) code: String,
    /// What becomes of those lines.
    pub(crate) becomes: String,
    /// How many equal changes come earlier in the function.
    #[serde(default)]
    pub(crate) repeat: usize,
}

/// A generated mutant.
pub(crate) struct Generated<'s> {
    pub(crate) key: Key,
    /// The name of the source file, and a hash of the key.
    pub(crate) name: String,
    /// The number of the first line that changes.
    pub(crate) line: usize,
    pub(crate) protocols: &'static [&'static str],
    source: &'s SourceFile,
    /// The bytes that are replaced.
    place: Range<usize>,
    replacement: String,
}

impl Generated<'_> {
    pub(crate) fn mutant(&self) -> Mutant {
        // Everything before the change is quoted too, so that the text to find occurs only once.
        let text = &self.source.text;
        Mutant {
            name: self.name.clone(),
            rule: String::new(),
            source: String::new(),
            file: self.source.path.clone().into(),
            find: text[..self.place.end].to_owned(),
            replace: format!("{}{}", &text[..self.place.start], self.replacement),
            check: Check::Loop { protocols: self.protocols.iter().map(|&it| it.into()).collect() },
            also_in: Vec::new(),
            cluster: None,
            server: None,
        }
    }

    /// Returns the change as the lines of a diff.
    pub(crate) fn diff(&self) -> String {
        let old = self.source.text[self.place.clone()].lines().map(|it| format!("-{it}\n"));
        old.chain(self.replacement.lines().map(|it| format!("+{it}\n"))).collect()
    }
}

/// Returns all mutants of these files, in an order that the seed chooses. An edit of the source leaves the order of the
/// other mutants as it is, so that a run can be continued after a fix.
pub(crate) fn shuffled(files: &[SourceFile], seed: u64) -> Vec<Generated<'_>> {
    let mut all: Vec<_> = files.iter().flat_map(of_file).collect();
    all.sort_by_cached_key(|it| xxh3_64_with_seed(it.name.as_bytes(), seed));
    all
}

/// Reads the keys of the harmless mutants, each with its reason.
pub(crate) fn harmless(root: &Path) -> Result<BTreeMap<Key, String>> {
    #[derive(Deserialize)]
    struct Entry {
        #[serde(flatten)]
        key: Key,
        reason: String,
    }
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Written {
        #[serde(default)]
        harmless: Vec<Entry>,
    }
    let text = std::fs::read_to_string(root.join(HARMLESS)).context(HARMLESS)?;
    let written: Written = toml::from_str(&text).context(HARMLESS)?;
    Ok(written.harmless.into_iter().map(|it| (it.key, it.reason)).collect())
}

fn of_file(file: &SourceFile) -> Vec<Generated<'_>> {
    let within = source::FOLDERS.iter().find_map(|it| file.path.strip_prefix(it));
    let judges = JUDGES.iter().find(|it| within.is_some_and(|path| path.starts_with(it.0)));
    let Some(&(_, protocols)) = judges else { return Vec::new() };
    let stem = Path::new(&file.path).file_stem().unwrap_or_default().to_string_lossy();
    let squeezed = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (mut all, mut repeats) = (Vec::new(), BTreeMap::new());
    for (position, line) in file.lines.iter().enumerate() {
        let is_excluded = |it: &&str| file.path.contains(it) || line.function.contains(it);
        if line.asserts || NOT_THE_PROTOCOL.iter().any(is_excluded) {
            continue;
        }
        let changes = changes(line, file.written(line)).into_iter().map(|it| (line, it));
        let deletion = statement_end(&file.lines, position).map(|last| (last, String::new()));
        for (last, replacement) in changes.chain(deletion) {
            let place = line.start..last.start + last.code.len();
            let mut key = Key {
                file: file.path.clone(),
                function: line.function.clone(),
                code: squeezed(&file.text[place.clone()]),
                becomes: squeezed(&replacement),
                repeat: 0,
            };
            key.repeat = *repeats.entry(key.clone()).and_modify(|it| *it += 1).or_default();
            let Key { file: path, function, code, becomes, repeat } = &key;
            let hash = xxh3_64(format!("{path} {function} {code} {becomes} {repeat}").as_bytes());
            let (name, line) = (format!("{stem}-{:010x}", hash >> 24), line.number);
            all.push(Generated { key, name, line, protocols, source: file, place, replacement });
        }
    }
    all
}

/// Returns the changed forms of one line.
fn changes(line: &Line, written: &str) -> Vec<String> {
    let (code, mut all) = (&line.code, Vec::new());
    let is_in_word = |it: char| it.is_alphanumeric() || it == '_';
    for (old, new) in REPLACEMENTS {
        for (start, _) in code.match_indices(old) {
            let (before, after) = (&code[..start], &code[start + old.len()..]);
            let is_part = !old.starts_with([' ', '.']) && before.ends_with(is_in_word)
                || old.ends_with(is_in_word) && after.starts_with(is_in_word)
                || old == "!" && after.starts_with('=');
            if !is_part {
                all.push(format!("{}{new}{}", &written[..start], &written[start + old.len()..]));
            }
        }
    }
    let trimmed = code.trim_start();
    let indentation = &code[..code.len() - trimmed.len()];
    if let Some(keyword) = ["if ", "} else if "].into_iter().find(|it| trimmed.starts_with(it))
        && code.ends_with(" {")
        && !code.contains("let ")
    {
        all.extend([true, false].map(|it| format!("{indentation}{keyword}{it} {{")));
    }
    // A line that is one operand of a long condition can go.
    let is_operand = trimmed.starts_with("&& ") || trimmed.starts_with("|| ");
    if is_operand && opened(code) == 0 && !code.ends_with([';', ',']) && !code.contains("let ") {
        all.push(String::new());
    }
    // So can a call that is an arm of a `match`.
    if let Some(arm) = code.find(" => self.").filter(|_| code.ends_with("),")) {
        all.push(format!("{} => {{}}", &written[..arm]));
    }
    all
}

/// Returns the last line of the statement that begins at `first`, unless that statement is a `let` or a block.
fn statement_end(lines: &[Line], first: usize) -> Option<&Line> {
    let line = &lines[first];
    let previous = lines[..first].last().filter(|it| it.function == line.function);
    let code = line.code.trim_start();
    if previous.is_some_and(|it| !it.code.ends_with([';', '{', '}']))
        || code.starts_with("let ")
        || !code.starts_with(|it: char| it.is_alphabetic() || it == '*' || it == '(')
    {
        return None;
    }
    let mut depth = 0;
    let last = lines[first..].iter().take_while(|it| it.function == line.function).find(|it| {
        depth += opened(&it.code);
        depth < 0 || depth == 0 && it.code.ends_with([';', ',', '}'])
    })?;
    (depth == 0 && last.code.ends_with(';')).then_some(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutation::workspace_root;

    const SOURCE: &str = "\
impl Group {
    fn tally(&mut self) {
        debug_assert!(self.term > 0);
        let untrue = vec![\"a == b\"];
        if !self.leads() {
            self.send(
                Vote,
            );
        }
        self.count(); // a < b
        self.count();
    }

    fn rebase(&mut self) {
        self.time -= 1;
    }
}
";

    fn file(text: &str) -> SourceFile {
        SourceFile::new("model/core/src/group/election.rs", text.to_owned())
    }

    #[test]
    fn only_the_rules_of_a_protocol_are_changed() {
        let file = file(SOURCE);
        let all = of_file(&file);
        let keys = all.iter().map(|it| (it.line, &*it.key.code, &*it.key.becomes, it.key.repeat));
        let expected = [
            (5, "if !self.leads() {", "if self.leads() {", 0),
            (5, "if !self.leads() {", "if true {", 0),
            (5, "if !self.leads() {", "if false {", 0),
            (6, "self.send( Vote, );", "", 0),
            (10, "self.count();", "", 0),
            (11, "self.count();", "", 1),
        ];
        assert_eq!(keys.collect::<Vec<_>>(), expected);
        assert_eq!(all[2].diff(), "-        if !self.leads() {\n+        if false {\n");
        let changed = all[5].mutant().apply(SOURCE).unwrap();
        assert_eq!(changed, SOURCE.replace("        self.count();\n", "\n"));
    }

    #[test]
    fn an_edit_changes_neither_the_names_nor_the_order_of_other_mutants() {
        let names = |text: &str, seed| -> Vec<_> {
            shuffled(&[file(text)], seed).into_iter().map(|it| it.name).collect()
        };
        let before = names(SOURCE, 1);
        let mut after = names(&SOURCE.replace("let untrue", "self.go();\n        let other"), 1);
        assert_eq!(after.len(), before.len() + 1);
        after.retain(|it| before.contains(it));
        assert_eq!(after, before);
        assert_ne!(names(SOURCE, 2), before);
    }

    #[test]
    fn every_harmless_mutant_is_still_generated() {
        let root = workspace_root().unwrap();
        let files = source::read(&root).unwrap();
        let all = shuffled(&files, 0);
        for (key, reason) in harmless(&root).unwrap() {
            assert!(all.iter().any(|it| it.key == key), "remove {key:?} from {HARMLESS}");
            assert!(!reason.is_empty(), "{key:?} has no reason");
        }
    }
}
