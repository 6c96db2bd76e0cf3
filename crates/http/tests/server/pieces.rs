//! Bodies that a handler gets in pieces.

use crate::support::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const END: &str = "0\r\n\r\n";

fn chunk(text: &str) -> String {
    format!("{:x}\r\n{text}\r\n", text.len())
}

fn begin(text: &str) -> String {
    "POST /pieces HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n".to_owned()
        + &chunk(text)
}

/// Reads up to the end of `wanted`, and gives all that it has read.
async fn read_until(stream: &mut TcpStream, wanted: &str) -> String {
    let (mut text, mut buffer) = (Vec::new(), vec![0; 1 << 16]);
    while !text.ends_with(wanted.as_bytes()) {
        let count = timeout(PATIENCE, stream.peek(&mut buffer)).await.unwrap().unwrap();
        assert!(count > 0, "{}", String::from_utf8_lossy(&text));
        let last = buffer[..count].iter().position(|byte| {
            text.push(*byte);
            text.ends_with(wanted.as_bytes())
        });
        stream.read_exact(&mut buffer[..last.map_or(count, |last| last + 1)]).await.unwrap();
    }
    String::from_utf8(text).unwrap()
}

/// The pieces in an answer of `/pieces`.
fn pieces(answer: &str) -> Vec<&str> {
    answer.split('«').skip(1).map(|it| it.split_once('»').unwrap().0).collect()
}

#[tokio::test]
async fn each_object_gets_its_answer_before_the_body_ends() {
    let server = start("").await;
    let mut stream = server.send(begin(r#"{"a":[1]} {"b":"}\"#)).await;
    let first = read_until(&mut stream, "»").await;
    assert_eq!(pieces(&first), [r#"{"a":[1]}"#]);
    assert!(!first.contains("connection: close"), "{first}");
    stream.write_all(chunk(r#""}"}{"torn"#).as_bytes()).await.unwrap();
    assert_eq!(pieces(&read_until(&mut stream, "»").await), [r#" {"b":"}\"}"}"#]);
    stream.write_all(END.as_bytes()).await.unwrap();
    assert_eq!(pieces(&read_until(&mut stream, END).await), [r#"{"torn"#]);
    // The connection takes another request.
    stream.write_all((begin("{}") + END).as_bytes()).await.unwrap();
    assert_eq!(pieces(&read_until(&mut stream, END).await), ["{}"]);
}

#[tokio::test]
async fn the_limit_on_size_holds_for_each_object() {
    let server = start("max.request.body.size=100").await;
    let object = format!(r#"{{"a":"{}"}}"#, r#"}\""#.repeat(20));
    let all = object.repeat(50);
    for size in [1, 7, 99, all.len()] {
        let rest = all.as_bytes().chunks(size).map(|it| chunk(str::from_utf8(it).unwrap()));
        let mut stream = server.send(begin(&object) + &rest.collect::<String>()).await;
        stream.write_all(chunk(&format!("[{}", "1,".repeat(50))).as_bytes()).await.unwrap();
        let answer = read_until(&mut stream, "(max.request.body.size)»").await;
        let mut wanted = vec![&*object; 51];
        wanted.push("413 The body is longer than 100 bytes (max.request.body.size)");
        assert_eq!(pieces(&answer), wanted, "{size}");
    }
}

#[tokio::test]
async fn a_quick_body_comes_whole_up_to_a_number_of_objects() {
    let (server, _clock) = (start("").await, stop_clock());
    let object = format!("[{}]", " ".repeat(28));
    let mut stream = server.send(begin(&object.repeat(50_002)) + END).await;
    let answer = read_until(&mut stream, &format!("»\r\n{END}")).await;
    assert!(pieces(&answer) == [object.repeat(50_000), object.repeat(2)]);
}

#[tokio::test]
async fn a_text_without_its_quote_ends_with_its_line() {
    let server = start("request.body.timeout.ms=600000").await;
    let mut stream = server.send(begin("{\"a\":\"x}\n")).await;
    assert_eq!(pieces(&read_until(&mut stream, "»").await), ["{\"a\":\"x}\n"]);
}

#[tokio::test]
async fn a_silent_client_and_a_stop_end_the_body() {
    let server = start("request.body.timeout.ms=600000").await;
    let mut silent = server.send(begin("{}")).await;
    read_until(&mut silent, "«{}»").await;
    let clock = stop_clock();
    tokio::time::advance(std::time::Duration::from_secs(600)).await;
    tokio::time::resume();
    drop(clock);
    read_until(&mut silent, "«408 The body did not arrive within 600000 ms").await;

    let mut open = server.send(begin("{}")).await;
    read_until(&mut open, "«{}»").await;
    server.stop.send(()).unwrap();
    read_until(&mut open, "«503 The server stops»").await;
}
