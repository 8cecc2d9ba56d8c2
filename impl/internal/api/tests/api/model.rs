//! Tests that every constraint of the service model is enforced with `DynamoDB`'s message. For each
//! constraint, `model/violations.py` generates a request that violates it.

use crate::dialogue::parse;
use ringleader_api::ErrorKind;

/// Expands the repetitions in a body. `<<N*TEXT>>` becomes N copies of TEXT, with each `#` replaced
/// by the number of the copy.
fn expanded(body: &str) -> String {
    let Some((before, rest)) = body.split_once("<<") else { return body.to_owned() };
    let (count, rest) = rest.split_once('*').expect("a count ends with *");
    let (text, after) = rest.split_once(">>").expect("a repetition ends with >>");
    let count: usize = count.parse().expect("a count is a number");
    let copies = (0..count).map(|number| text.replace('#', &number.to_string()));
    before.to_owned() + &copies.collect::<String>() + &expanded(after)
}

/// Returns whether a message reports the violation that a line of the table describes.
fn tells(message: &str, rule: &str) -> bool {
    let all: Vec<&str> = message
        .split_once(" detected: ")
        .map_or_default(|(_, violations)| violations.split("; ").collect());
    all.iter().any(|violation| {
        let Some((at, rule)) = rule.split_once('=') else {
            // A rule for elements, keys or values appears in the message as one item of a list.
            let mut parts = rule.split(" [ ").map(|part| part.trim_end_matches('['));
            return parts.all(|part| violation.contains(part));
        };
        let Some((_, words)) = violation.rsplit_once('[') else { return false };
        let mut words: Vec<&str> = words.trim_end_matches(']').split(", ").collect();
        words.sort_unstable();
        violation.contains(at)
            && violation.contains("Member must satisfy enum value set")
            && words.join(",") == rule
    })
}

/// Returns `DynamoDB`'s message for the few violations that it does not report in the general form.
fn restated(operation: &str, body: &str, rule: &str) -> Option<&'static str> {
    let is_about = |member: &str, part: &str| {
        rule.starts_with(&format!("at '{member}'")) && rule.contains(part)
    };
    if operation.ends_with("Table") && is_about("tableName", "not be null") {
        Some("The parameter 'TableName' is required but was not present in the request")
    } else if body == r#"{"RequestItems":{}}"# {
        Some("The requestItems parameter is required for Batch")
    } else if operation == "Query" && is_about("limit", "greater") {
        Some("Value at 'Limit' failed to satisfy constraint: Member must have value greater than")
    } else if is_about("requestItems.abc.member.keys", "less than") {
        Some(
            "Value at 'RequestItems.abc.member.Keys' failed to satisfy constraint: Member must have",
        )
    } else {
        None
    }
}

#[test]
fn every_constraint_of_the_model_is_enforced() {
    let (mut violated, mut kept) = (0, 0);
    for line in include_str!("model/violations.tsv").lines().filter(|line| !line.starts_with('#')) {
        let parts: Vec<&str> = line.split('\t').collect();
        let [operation, body, rule] = parts[..] else { panic!("{line} has not three parts") };
        let answer = parse(operation, expanded(body));
        if rule == "-" {
            let message = answer.err().map_or_default(|error| error.message().to_owned());
            assert!(!message.contains(" detected: "), "{operation} {body}: {message}");
            kept += 1;
            continue;
        }
        let error = answer.expect_err(body);
        assert_eq!(error.kind(), ErrorKind::Validation, "{operation} {body}: {error}");
        let message = error.message();
        let is_told = restated(operation, body, rule)
            .map_or_else(|| tells(message, rule), |it| message.contains(it));
        assert!(is_told, "{operation} {body}\nwants {rule}\nsays {error}");
        violated += 1;
    }
    assert_eq!((kept, violated), (20, 403), "operations, constraints");
}
