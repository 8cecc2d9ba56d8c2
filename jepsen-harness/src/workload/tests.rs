//! Tests the final comparison of a global index with its table.

use super::*;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Starts a mock server whose index has the value 2, and whose table has the value 1 for the first
/// request and `later` afterward.
async fn serve(later: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let first = Arc::new(AtomicBool::new(true));
    let respond = move || {
        let value = if first.swap(false, Ordering::Relaxed) { "1" } else { later };
        let body = json!({"Items": [{"v": {"N": "2"}}], "Item": {"v": {"N": value}}}).to_string();
        format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
    };
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let respond = respond.clone();
            tokio::spawn(async move {
                let mut request = [0; 4096];
                while let Ok(length @ 1..) = stream.read(&mut request).await {
                    if request[..length].ends_with(b"}") {
                        stream.write_all(respond().as_bytes()).await.unwrap();
                    }
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn an_index_may_not_show_a_value_that_the_table_lacks() {
    let mut client = Client::new(serve("1").await, Duration::from_secs(10));
    let last = [("k".to_owned(), Some(1))];
    let differs = dynamo::index_differs(&mut client, "", &last, Duration::from_secs(1)).await;
    assert!(differs.unwrap().ends_with("the table Some(1)"));
}

#[tokio::test]
async fn a_value_that_changes_after_the_final_read_enters_the_history() {
    let apis = [serve("2").await];
    let history = tempfile::NamedTempFile::new().unwrap();
    let recorder = Arc::new(Recorder::create(history.path()).unwrap());
    let job = Job {
        kind: Kind::Index,
        target: Target::Dynamo,
        size: Size { keys: 1, operations_per_key: 10 },
        process_first: 0,
        prefix: "p".into(),
    };
    let load = Load { clients: 0, rate: 1, timeout: Duration::from_secs(10) };
    let mut workload =
        Workload::start(job, &load, &apis, Arc::clone(&recorder), &mut Random::new(1));
    assert_eq!(workload.read_all(&apis).await.unwrap(), 1);
    recorder.finish().unwrap();
    let values: Vec<_> = std::fs::read_to_string(history.path())
        .unwrap()
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).unwrap()["value"].as_i64())
        .collect();
    assert_eq!(values, [1, 2]);
}
