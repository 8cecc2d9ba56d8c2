//! Compares the check of logs with a plain oracle, on histories of a small broker with planted faults.

#![expect(clippy::cast_possible_truncation, reason = "all numbers are small")]

use serde_json::{Value, json};

use super::random::Random;
use crate::format::Format;
use crate::workloads::log;

const KEYS: u64 = 2;

#[derive(Clone, Debug, PartialEq)]
enum Act {
    /// The key, the value, and the offset if it is reported.
    Send(u64, u64, Option<u64>),
    /// The key, offset and value of each record, and whether the poll reached the end.
    Poll(Vec<(u64, u64, u64)>, bool),
    Watch(u64, u64),
    Rewind,
    Crash,
}

#[derive(Clone, Debug)]
struct Op {
    process: u64,
    act: Act,
    outcome: &'static str,
    invoked: u64,
    returned: u64,
}

/// Runs a correct broker, and ends with a consumer that reads everything.
fn run(random: &mut Random) -> Vec<Op> {
    let (mut ops, mut records) = (Vec::<Op>::new(), Vec::new());
    let (mut positions, mut offset) = ([[0; 2]; 3], 0);
    let count = 3 + random.below(10);
    for step in 0..count + 2 {
        let process = if step < count { random.below(3) } else { 0 };
        let (key, position) = (random.below(KEYS), &mut positions[process as usize]);
        let mut outcome = "ok";
        let act = match if step < count { random.below(10) } else { 10 + step - count } {
            0..5 => {
                outcome = ["ok", "ok", "ok", "ok", "fail", "info"][random.below(6) as usize];
                offset += 1 + random.below(2);
                if outcome == "ok" || outcome == "info" && random.below(2) == 0 {
                    records.push((key, offset, 100 + step));
                }
                Act::Send(key, 100 + step, (outcome == "ok").then_some(offset))
            }
            8 => {
                position[key as usize] = random.below(offset + 2);
                Act::Watch(key, position[key as usize])
            }
            9 => {
                *position = [0; 2];
                Act::Crash
            }
            10 => {
                *position = [0; 2];
                Act::Rewind
            }
            choice => {
                let (is_final, mut after) = (choice == 11, *position);
                let most = if is_final { records.len() } else { random.below(3) as usize };
                let new = records.iter().filter(|(key, at, _)| *at >= position[*key as usize]);
                let polled: Vec<_> = new.take(most).copied().collect();
                for (key, at, _) in &polled {
                    after[*key as usize] = at + 1;
                }
                if !is_final && random.below(6) == 0 {
                    outcome = "fail";
                } else {
                    *position = after;
                }
                Act::Poll(polled, is_final)
            }
        };
        // The operation takes effect at `now`, and may overlap the one before it.
        let now = 10 * (step + 1);
        let may_overlap = ops.last().is_some_and(|it| it.process != process);
        let invoked = now - if may_overlap { random.below(9) + 2 } else { 2 };
        ops.push(Op { process, act, outcome, invoked, returned: now + 3 });
    }
    ops
}

fn plant_fault(ops: &mut [Op], random: &mut Random) {
    let op = &mut ops[random.below(ops.len() as u64) as usize];
    let (choice, number) = (random.below(6), random.below(12));
    match &mut op.act {
        Act::Send(_, _, offset) if choice < 3 => (*offset, op.outcome) = (Some(number), "ok"),
        Act::Send(_, _, offset) => {
            (*offset, op.outcome) = (None, ["ok", "fail", "info"][choice as usize - 3]);
        }
        Act::Poll(records, is_final) if !records.is_empty() => {
            let at = number as usize % records.len();
            match choice {
                0 => _ = records.remove(at),
                1 => records.push(records[at]),
                2 => records.swap(0, at),
                3 => records[at].1 = number,
                4 => records[at].2 = 100 + number,
                _ => (_, *is_final) = (records.pop(), false),
            }
        }
        Act::Poll(_, is_final) => *is_final = true,
        Act::Watch(_, offset) => *offset = number,
        Act::Rewind | Act::Crash => op.act = Act::Poll(Vec::new(), false),
    }
}

fn text(ops: &[Op]) -> String {
    let mut events: Vec<Value> = Vec::new();
    for Op { process, act, outcome, invoked, returned } in ops {
        let (mut asked, mut answer) = match act {
            Act::Send(key, value, at) => (
                json!({"f": "send", "value": [["send", key, value]]}),
                json!({"value": [["send", key, [at, value]]]}),
            ),
            Act::Poll(records, is_final) => {
                let of =
                    |key| records.iter().filter(|it| it.0 == key).map(|it| [it.1, it.2]).collect();
                let logs: [Vec<_>; 2] = [of(0), of(1)];
                (
                    json!({"f": "poll", "value": [["poll"]], "final?": is_final}),
                    json!({"value": [["poll", {"0": logs[0], "1": logs[1]}]]}),
                )
            }
            Act::Watch(key, at) => (json!({"f": "watch", "key": key, "value": at}), json!({})),
            Act::Rewind => {
                (json!({"f": "assign", "value": [0, 1], "seek-to-beginning?": true}), json!({}))
            }
            Act::Crash => (json!({"f": "crash"}), json!({})),
        };
        for (event, kind, time) in
            [(&mut asked, "invoke", invoked), (&mut answer, *outcome, returned)]
        {
            (event["process"], event["type"], event["time"]) =
                (json!(process), json!(kind), json!(time));
        }
        events.extend([asked, answer]);
    }
    events.sort_by_key(|it| it["time"].as_u64());
    events.iter().map(|it| it.to_string() + "\n").collect()
}

/// Decides a history from the definitions, by comparing everything with everything.
fn oracle(ops: &[Op]) -> &'static str {
    // Each report of a record: its key, offset and value, the operation, and whether that is a poll.
    let (mut facts, mut sends) = (Vec::new(), Vec::new());
    for op in ops {
        if let Act::Send(key, value, offset) = op.act {
            sends.push((key, value, offset, op));
            facts.extend(offset.map(|offset| (key, offset, value, op, false)));
        } else if let Act::Poll(records, _) = &op.act {
            facts.extend(records.iter().map(|it| (it.0, it.1, it.2, op, true)));
        }
    }
    let mut is_illegal = false;
    for &(key, offset, value, op, _) in &facts {
        let Some((.., send)) = sends.iter().find(|it| (it.0, it.1) == (key, value)) else {
            return "illegal";
        };
        is_illegal |= send.outcome == "fail" || op.returned < send.invoked;
        for other in facts.iter().filter(|it| it.0 == key) {
            is_illegal |= (other.1 == offset) != (other.2 == value);
            is_illegal |= other.1 > offset && other.3.returned < send.invoked;
        }
    }
    // For each process and key: the next offset, and where the consumer was told to start.
    let mut positions = [[None::<(u64, Option<u64>)>; 2]; 3];
    let (mut passed, mut drained, mut idle) = (Vec::new(), Vec::new(), [(false, None); 3]);
    for op in ops {
        let (mut position, idle) = (positions[op.process as usize], &mut idle[op.process as usize]);
        match &op.act {
            Act::Send(..) => {}
            Act::Watch(key, at) => position[*key as usize] = Some((*at, Some(*at))),
            Act::Rewind => (position, *idle) = ([Some((0, Some(0))); 2], (true, None)),
            Act::Crash => (position, *idle) = ([None; 2], (false, None)),
            Act::Poll(records, is_final) => {
                for &(key, offset, _) in records {
                    let (next, start) = position[key as usize].unwrap_or((offset, None));
                    is_illegal |= offset < next;
                    is_illegal |=
                        facts.iter().any(|it| it.0 == key && (next..offset).contains(&it.1));
                    position[key as usize] = Some((offset + 1, start));
                    passed.extend((start.is_none() && op.outcome == "ok").then_some((key, offset)));
                }
                if op.outcome == "fail" {
                    continue;
                }
                idle.1 = (idle.0 && records.is_empty()).then_some(op.invoked);
                for (key, position) in (0..).zip(position).filter(|_| *is_final) {
                    let Some((next, start)) = position else { continue };
                    let mut beyond = facts.iter().filter(|it| it.0 == key && it.1 >= next);
                    is_illegal |= beyond.any(|it| it.3.returned < op.invoked);
                    drained.extend((start == Some(0)).then_some((key, op.invoked)));
                }
            }
        }
        positions[op.process as usize] = position;
    }
    let mut is_open = !facts.iter().any(|it| it.4 && it.3.outcome == "ok");
    for &(key, value, offset, send) in &sends {
        let polls = || facts.iter().filter(|it| it.4 && (it.0, it.2) == (key, value));
        if (send.outcome == "ok" || polls().count() > 0) && polls().all(|it| it.3.outcome != "ok") {
            is_open = true;
            is_illegal |= passed.iter().any(|it| it.0 == key && offset.is_some_and(|at| at < it.1));
            let is_later = |time: u64| send.outcome == "ok" && send.returned < time;
            is_illegal |= drained.iter().any(|it| it.0 == key && is_later(it.1));
            is_illegal |= idle.iter().any(|it| it.1.is_some_and(is_later));
        }
    }
    match (is_illegal, is_open) {
        (true, _) => "illegal",
        (false, true) => "undecided",
        (false, false) => "legal",
    }
}

#[test]
fn logs_agree_with_a_plain_oracle() {
    let mut verdicts = std::collections::BTreeMap::new();
    for seed in 0..super::cases(3_000) {
        let random = &mut Random::new(seed);
        let (mut ops, faults) = (run(random), random.below(3));
        (0..faults).for_each(|_| plant_fault(&mut ops, random));
        let text = text(&ops);
        let document = log::read(|each| Format::JsonLines.read(text.as_bytes(), each)).unwrap();
        let finding = log::judge(&document, None).finding;
        assert_eq!(finding.name(), oracle(&ops), "seed {seed}: {finding:?}\n{text}");
        assert!(faults > 0 || finding.name() != "illegal", "seed {seed}: {finding:?}\n{text}");
        *verdicts.entry(finding.name()).or_insert(0) += 1;
    }
    assert!(verdicts.len() == 3 && verdicts.values().all(|it| *it > 100), "{verdicts:?}");
}
