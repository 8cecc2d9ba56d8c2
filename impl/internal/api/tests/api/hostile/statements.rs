//! Tests `PartiQL` statements made of arbitrary tokens. Each is either refused or executed without
//! a panic, and every request that it executes is valid.

use super::{carry_out, cases, stored, table};
use proptest::prelude::*;
use ringleader_api::partiql::Backend;
use ringleader_api::{ApiAnswer, ApiError, Call, Request, Wording, Written, parse_call};
use ringleader_item::{
    PackedItem, Page, TableDescription, TableDetails, TableId, TableName, TableReport,
};
use serde_json::{Value, json};
use std::task::{Context, Poll, Waker};

const ACCEPTED: &[&str] = &[
    "SELECT * FROM abc",
    "SELECT a [ 0 ] , size ( b ) - 1 , c IS MISSING FROM abc WHERE p IN [ 'y' , ? ] ORDER BY p DESC",
    r#"SELECT * FROM abc . "by-g" WHERE g = 'x' AND s >= 'a' AND s < 'b' OR g = 'y' AND begins_with ( s , ? )"#,
    "SELECT p FROM abc WHERE NOT ( a BETWEEN 1 AND 2 ) AND contains ( l , 'x' ) AND b IS NOT NULL",
    "INSERT INTO abc VALUE { 'p' : ? , 'l' : [ - 1.5e3 , { 'k' : << 'a' , 'b' >> } , NULL , TRUE ] }",
    "UPDATE abc SET a = list_append ( a , [ 1 ] ) , n = n + 1 SET z = set_add ( z , << 1 >> ) REMOVE b [ 1 ] . c WHERE p = 'x' AND a <> 1 RETURNING MODIFIED NEW *",
    "DELETE FROM abc WHERE p = ? AND attribute_type ( a , 'L' ) RETURNING ALL OLD *",
    "EXISTS ( SELECT * FROM abc WHERE p = 'x' AND size ( a ) > 1 )",
];

const ODD: &[&str] = &["", "'", "\"", "\"\"", "''", "--", "/*", "é", ".", "1e400", "1.", ";", "`"];

/// A backend with one table and one item, which validates the requests that it receives.
struct OneItem {
    /// Whether an eventual read of the schema finds an earlier table with another key.
    is_behind: bool,
}

#[expect(clippy::unused_async_trait_impl, reason = "the work must wait for the first poll")]
impl Backend for OneItem {
    async fn table(&self, _: &TableName, consistent: bool) -> Result<TableDetails, ApiError> {
        let (mut definition, id) = (table(), TableId(1));
        if self.is_behind && !consistent {
            definition.key_schema.partition.kind = ringleader_item::KeyKind::N;
        }
        let description =
            TableDescription { definition, id, created_unix_ms: 0, expiry_attribute: None };
        Ok(TableReport::from(description).into())
    }

    async fn execute(&self, request: Request) -> Result<ApiAnswer, ApiError> {
        carry_out(&request.clone().into());
        let item = Some(PackedItem::pack(&stored()));
        let page =
            Page { items: Some(item.iter().cloned().collect()), count: 1, scanned: 1, last: None };
        Ok(match request {
            Request::GetItem(_) => ApiAnswer::GetItem { item, consumed: None },
            Request::Query(_) | Request::Scan(_) => ApiAnswer::Scan { page, consumed: None },
            Request::TransactGetItems(_) => {
                ApiAnswer::TransactGetItems { items: vec![item], consumed: vec![] }
            }
            Request::TransactWriteItems(_) => {
                ApiAnswer::TransactWriteItems { collections: [].into(), consumed: vec![] }
            }
            _ => ApiAnswer::UpdateItem(Written::from(item)),
        })
    }

    async fn compute<T: Send + 'static>(
        &self,
        _: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        work()
    }
}

fn execute(operation: &str, body: &Value) -> Result<Value, ApiError> {
    execute_on(&OneItem { is_behind: false }, operation, body)
}

fn execute_on(backend: &OneItem, operation: &str, body: &Value) -> Result<Value, ApiError> {
    let target = format!("DynamoDB_20120810.{operation}");
    let call = parse_call(&target, body.to_string().as_bytes(), Wording::Latest)?;
    let Call::Statements(statements) = call else { panic!("{call:?}") };
    let executing = std::pin::pin!(statements.execute(backend));
    let Poll::Ready(answer) = executing.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("nothing here waits")
    };
    Ok(serde_json::from_slice(&answer?).unwrap())
}

/// The answers of `ExecuteStatement`, `ExecuteTransaction` and `BatchExecuteStatement`.
fn answers(text: &str) -> [Result<Value, ApiError>; 3] {
    let mut statement = json!({ "Statement": text });
    if text.contains('?') {
        statement["Parameters"] = vec![json!({"S": "x"}); text.matches('?').count()].into();
    }
    let answers = [
        execute("ExecuteStatement", &statement),
        execute("ExecuteTransaction", &json!({"TransactStatements": [statement]})),
        execute("BatchExecuteStatement", &json!({"Statements": [statement]})),
    ];
    for error in answers.iter().filter_map(|answer| answer.as_ref().err()) {
        assert_eq!(error.status(), 400, "{text}: {error}");
    }
    answers
}

#[test]
fn the_statements_to_start_from_are_accepted() {
    for text in ACCEPTED {
        let [single, transaction, _] = answers(text);
        assert!(single.is_ok() || transaction.is_ok(), "{text}: {single:?}");
    }
}

#[test]
fn the_schema_of_a_lagging_replica_refuses_no_select() {
    let statement = json!({"Statement": "SELECT * FROM abc WHERE p = 'x'"});
    let batch = json!({"Statements": [statement]});
    for (operation, body) in [("ExecuteStatement", &statement), ("BatchExecuteStatement", &batch)] {
        let expected = execute(operation, body).unwrap();
        assert!(!expected.to_string().contains("Error"), "{expected}");
        assert_eq!(execute_on(&OneItem { is_behind: true }, operation, body), Ok(expected));
    }
}

#[test]
fn the_limits_keep_a_statement_within_a_small_stack() {
    let refused = || {
        for (piece, limit) in [
            ("(", "nested more than 64"),
            ("NOT ", "nested more than 64"),
            ("[", "nested more than 64"),
            ("{'a':", "nested more than 64"),
            ("size(", "nested more than 64"),
            ("- ", "nested more than 64"),
            ("a[", "nested more than 64"),
            ("a+", "more than 300 operators"),
            ("a OR ", "more than 300 operators"),
            ("a.", "too many nesting elements"),
        ] {
            let [answer, ..] = answers(&format!("SELECT * FROM abc WHERE {}", piece.repeat(1_500)));
            assert!(
                answer.as_ref().is_err_and(|it| it.message().contains(limit)),
                "{piece}: {answer:?}"
            );
        }
        let [longest, ..] =
            answers(&format!("UPDATE abc SET n = {}a WHERE p = 'x'", "a+".repeat(299)));
        longest.unwrap();
        // Deeply nested calls in expressions must not overflow the stack either.
        for (member, start, call, end) in [
            ("UpdateExpression", "SET a = ", "list_append(", ",a)"),
            ("UpdateExpression", "SET a = ", "if_not_exists(a,", ")"),
            ("UpdateExpression", "SET a = ", "list_append(a,if_not_exists(a,", "))"),
            ("ConditionExpression", "a = ", "size(", ")"),
        ] {
            let depth = (4_080 / (call.len() + end.len())).min(300);
            let text = format!("{start}{}a{}", call.repeat(depth), end.repeat(depth));
            let body = json!({"TableName": "abc", "Key": {"p": {"S": "x"}}, member: text});
            super::ask("UpdateItem", body.to_string().as_bytes());
        }
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(refused).unwrap().join().unwrap();
}

proptest! {
    #![proptest_config(cases())]

    /// Tries valid statements in which some runs of tokens are replaced with others.
    #[test]
    fn damaged_statements_get_an_answer(
        text in prop::sample::select(ACCEPTED),
        edits in prop::collection::vec((any::<[prop::sample::Index; 2]>(), 0..3_usize, 0..4_usize), 1..3),
    ) {
        let all: Vec<&str> = ACCEPTED.iter().flat_map(|it| it.split(' ')).chain(ODD.iter().copied()).collect();
        let mut tokens: Vec<&str> = text.split(' ').collect();
        for ([at, from], removed, inserted) in edits {
            let at = at.index(tokens.len() + 1);
            let others = all[from.index(all.len())..].iter().take(inserted).copied();
            tokens.splice(at..(at + removed).min(tokens.len()), others);
        }
        let _ = answers(&tokens.join(" "));
    }

    #[test]
    fn any_text_and_any_token_get_an_answer(text in ".{0,40}", token in "[A-Za-z0-9+/]{4,40}") {
        let _ = answers(&format!("SELECT * FROM abc WHERE {text}"));
        let paged = json!({"Statement": ACCEPTED[0], "NextToken": token});
        prop_assert!(execute("ExecuteStatement", &paged).is_err_and(|error| error.status() == 400));
    }
}
