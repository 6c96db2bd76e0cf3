//! Answers that a real server gives only under load.

use crate::{properties, records, rejected, settings, start, start_before};
use headwater_connector::{Connector, Json, Settings, json};
use headwater_search_sink::SearchSink;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;

const LOGIN: &str = "connection.username=u connection.password=hunter2";

/// The server closes a connection without notice after so many requests.
const REQUESTS_MAX: usize = 4;

/// It knows one user. `script` gets the ids of each `_bulk`, and the receiver gets them too.
///
/// It serves one connection at a time, and keeps it open.
async fn serve(
    mut script: impl FnMut(&[&str]) -> (u16, Json) + Send + 'static,
) -> (String, mpsc::UnboundedReceiver<String>) {
    serve_connections(move |_, ids| script(ids)).await
}

/// `script` also gets the number of the connection.
async fn serve_connections(
    mut script: impl FnMut(usize, &[&str]) -> (u16, Json) + Send + 'static,
) -> (String, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, seen) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        for connection in 0.. {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            for _ in 0..REQUESTS_MAX {
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap_or(0) > 2 {}
                if head.is_empty() {
                    break;
                }
                let length = head.lines().find_map(|it| it.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
                stream.read_exact(&mut body).await.unwrap();
                let (status, answer) = if !head.contains("authorization: Basic dTpodW50ZXIy\r\n") {
                    (401, Json::Null)
                } else if head.starts_with("POST /_bulk") {
                    let lines = serde_json::Deserializer::from_slice(&body).into_iter::<Json>();
                    let lines: Vec<_> = lines.map(Result::unwrap).collect();
                    let heads = lines.iter().filter_map(|it| it.as_object()?.values().next());
                    let ids: Vec<_> = heads.filter_map(|it| it["_id"].as_str()).collect();
                    drop(sender.send(ids.concat()));
                    script(connection, &ids)
                } else {
                    (200, json!({"version": {"number": "8.17.0"}}))
                };
                let answer = answer.to_string();
                let text = format!(
                    "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{answer}",
                    answer.len()
                );
                stream.write_all(text.as_bytes()).await.unwrap();
            }
        }
    });
    (url, seen)
}

fn items(statuses: &[u16]) -> (u16, Json) {
    let item = |status: &u16| match status {
        400 => json!({"index": {"status": 400, "error": {"type": "document_parsing_exception"}}}),
        _ => json!({"index": {"status": status}}),
    };
    (200, json!({"items": statuses.iter().map(item).collect::<Vec<_>>()}))
}

fn all(mut seen: mpsc::UnboundedReceiver<String>) -> Vec<String> {
    std::iter::from_fn(|| seen.try_recv().ok()).collect()
}

#[tokio::test]
async fn a_retry_keeps_the_order_of_one_key() {
    let mut answers = [
        (429, Json::Null),
        items(&[429, 200, 400, 200]),
        items(&[503, 200]),
        items(&[200, 200]),
        items(&[200]),
    ]
    .into_iter();
    let (url, seen) = serve(move |_| answers.next().unwrap()).await;
    let mut task = start(&url, &format!("{LOGIN} write.method=upsert batch.size=4")).await.unwrap();
    let records = records("t", &["a", "b", "c", "a", "a"].map(|key| (key, "{}")));
    assert_eq!(rejected(task.put(&records).await), [2]);
    assert_eq!(all(seen), ["abca", "abca", "aa", "aa", "a"]);
}

#[tokio::test]
async fn a_request_that_is_too_large_is_split() {
    let (url, seen) = serve(|ids| match ids.len() > 2 || ids.contains(&"c") {
        true => (413, Json::Null),
        false => items(&vec![201; ids.len()]),
    })
    .await;
    let mut task = start(&url, LOGIN).await.unwrap();
    let records = records("t", &["a", "b", "c", "d"].map(|key| (key, "{}")));
    assert_eq!(rejected(task.put(&records).await), [2]);
    assert_eq!(all(seen), ["abcd", "ab", "cd", "c", "d"]);
}

#[tokio::test]
async fn a_request_has_bounded_bytes() {
    let (url, seen) = serve(|ids| items(&vec![201; ids.len()])).await;
    let mut task = start(&url, &format!("{LOGIN} bulk.size.bytes=200")).await.unwrap();
    let large = json!({"text": "x".repeat(300)}).to_string();
    let records =
        records("t", &[("a", "{}"), ("b", "{}"), ("c", "{}"), ("d", &large), ("e", "{}")]);
    assert!(rejected(task.put(&records).await).is_empty());
    assert_eq!(all(seen), ["ab", "c", "d", "e"]);
}

#[tokio::test]
async fn a_server_that_stays_busy_is_a_transient_error() {
    let (url, seen) = serve(|_| items(&[429])).await;
    let mut task = start(&url, &format!("{LOGIN} max.retries=2")).await.unwrap();
    assert!(task.put(&records("t", &[("a", "{}")])).await.unwrap_err().is_transient());
    assert_eq!(all(seen).len(), 3);
}

#[tokio::test]
async fn the_settings_may_drop_bad_records() {
    let (url, _seen) = serve(|_| items(&[400])).await;
    for (pairs, expected) in [
        ("", &[0, 1][..]),
        ("drop.invalid.message=true", &[0]),
        ("behavior.on.malformed.documents=warn", &[1]),
    ] {
        let mut task = start(&url, &format!("{LOGIN} {pairs}")).await.unwrap();
        assert_eq!(rejected(task.put(&records("t", &[("a", "{}"), ("", "{}")])).await), expected);
    }
}

#[tokio::test]
async fn a_dead_server_is_passed_over() {
    // The port is taken, and nobody listens on it.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let dead = socket.local_addr().unwrap().to_string();
    assert!(start(&dead, "").await.err().unwrap().is_transient());
    let (url, _seen) = serve(|_| items(&[201])).await;
    let mut task = start(&format!("http://{dead},{url}/"), LOGIN).await.unwrap();
    assert!(rejected(task.put(&records("t", &[("a", "{}")])).await).is_empty());
}

#[tokio::test]
async fn validation_logs_in_and_refuses_what_it_cannot_honour() {
    let (url, _seen) = serve(|_| items(&[])).await;
    let sink = SearchSink;
    assert_eq!(sink.validate(&settings(&url, LOGIN)).await, []);
    let (with_user, secure) = (url.replace("//", "//u:hunter2@"), url.replace("http", "https"));
    for (url, pairs, expected) in [
        (&url, "connection.username=v connection.password=hunter2", "status 401"),
        (&url, "connection.password=hunter2", "together with"),
        (&with_user, "", "connection.username"),
        (&url.replace("http://", ""), LOGIN, "clear text"),
        (&url, "elastic.security.protocol=SSL", "asks for TLS"),
        (&secure, "elastic.https.ssl.truststore.location=missing.jks", "missing.jks"),
        (&secure, "connection.ssl.truststore.location=missing.jks", "missing.jks"),
        (&url, "routing.type=value", "JSON Pointer"),
        (&url, "existing.resource.type=index", "together with"),
        (&url, "topic.to.existing.resource.mapping=a:b", "together with"),
        (&url, "data.stream.enabled=true write.method=upsert", "only new documents"),
    ] {
        let message = sink.validate(&settings(url, pairs)).await.remove(0).message;
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
    for pairs in [
        "kerberos.keytab.path=a",
        "proxy.host=a",
        "aws.region=a",
        "connection.trust.all.certificates=true",
    ] {
        assert!(Settings::parse(sink.settings(), &properties(&url, pairs)).is_err(), "{pairs}");
    }
}

#[tokio::test]
async fn a_connection_serves_many_requests_and_is_replaced_when_the_server_closes_it() {
    let (sender, connections) = mpsc::unbounded_channel();
    let (url, _seen) = serve_connections(move |connection, _| {
        sender.send(connection.to_string()).unwrap();
        items(&[201])
    })
    .await;
    let mut task = start(&url, &format!("{LOGIN} max.retries=0")).await.unwrap();
    for _ in 0..7 {
        assert!(rejected(task.put(&records("t", &[("a", "{}")])).await).is_empty());
    }
    // The login and the mapping take two requests of the first connection.
    assert_eq!(all(connections).concat(), "0011112");
}

#[tokio::test]
async fn a_task_lingers_only_when_it_has_caught_up() {
    let (url, _seen) = serve(|ids| items(&vec![201; ids.len()])).await;
    let (mut task, _) = start_before(1, &url, &format!("{LOGIN} linger.ms=300")).await;
    let began = std::time::Instant::now();
    task.put(&records("t", &[("a", "{}")])).await.unwrap();
    assert!(began.elapsed() >= Duration::from_millis(300));
    drop(task);

    let (mut task, _) = start_before(1000, &url, &format!("{LOGIN} linger.ms=300")).await;
    let backlog = records("t", &[("a", "{}"); 200]);
    let began = std::time::Instant::now();
    for record in backlog.chunks(1) {
        task.put(record).await.unwrap();
    }
    assert!(began.elapsed() < Duration::from_millis(300) * 100);
}
