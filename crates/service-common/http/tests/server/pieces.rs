//! Bodies that a handler gets in pieces.

use crate::support::*;
use headwater_http::testing::{END, OpenPost};

async fn begin(server: &Running, text: &str) -> OpenPost {
    let mut post = OpenPost::begin(&server.url.to_string(), "/pieces", &[]).await;
    post.write(text).await;
    post
}

/// The pieces in an answer of `/pieces`.
fn pieces(answer: &str) -> Vec<&str> {
    answer.split('«').skip(1).map(|it| it.split_once('»').unwrap().0).collect()
}

#[tokio::test]
async fn each_object_gets_its_answer_before_the_body_ends() {
    let server = start("").await;
    let mut post = begin(&server, r#"{"a":[1]} {"b":"}\"#).await;
    let first = post.read_until("»").await;
    assert_eq!(pieces(&first), [r#"{"a":[1]}"#]);
    assert!(!first.contains("connection: close"), "{first}");
    post.write(r#""}"}{"torn"#).await;
    assert_eq!(pieces(&post.read_until("»").await), [r#" {"b":"}\"}"}"#]);
    post.write("").await;
    assert_eq!(pieces(&post.read_until(END).await), [r#"{"torn"#]);
    post.begin_next("/pieces", &[]).await;
    post.write("{}").await;
    post.write("").await;
    assert_eq!(pieces(&post.read_until(&format!("»\r\n{END}")).await), ["{}"]);
}

#[tokio::test]
async fn the_limit_on_size_holds_for_each_object() {
    let server = start("max.request.body.size=100").await;
    let object = format!(r#"{{"a":"{}"}}"#, r#"}\""#.repeat(20));
    let all = object.repeat(50);
    for size in [1, 7, 99, all.len()] {
        let mut post = begin(&server, &object).await;
        for chunk in all.as_bytes().chunks(size) {
            post.write(str::from_utf8(chunk).unwrap()).await;
        }
        post.write(&format!("[{}", "1,".repeat(50))).await;
        let answer = post.read_until("(max.request.body.size)»").await;
        let mut wanted = vec![&*object; 51];
        wanted.push("413 The body is longer than 100 bytes (max.request.body.size)");
        assert_eq!(pieces(&answer), wanted, "{size}");
    }
}

#[tokio::test]
async fn a_quick_body_comes_whole_up_to_a_number_of_objects() {
    let (server, _clock) = (start("").await, stop_clock());
    let object = format!("[{}]", " ".repeat(28));
    let mut post = begin(&server, &object.repeat(50_002)).await;
    post.write("").await;
    let answer = post.read_until(&format!("»\r\n{END}")).await;
    assert!(pieces(&answer) == [object.repeat(50_000), object.repeat(2)]);
}

#[tokio::test]
async fn a_text_without_its_quote_ends_with_its_line() {
    let server = start("request.body.timeout.ms=600000").await;
    let mut post = begin(&server, "{\"a\":\"x}\n").await;
    assert_eq!(pieces(&post.read_until("»").await), ["{\"a\":\"x}\n"]);
}

#[tokio::test]
async fn a_silent_client_and_a_stop_end_the_body() {
    let server = start("request.body.timeout.ms=600000").await;
    let mut silent = begin(&server, "{}").await;
    silent.read_until("«{}»").await;
    let clock = stop_clock();
    tokio::time::advance(std::time::Duration::from_secs(600)).await;
    tokio::time::resume();
    drop(clock);
    silent.read_until("«408 The body did not arrive within 600000 ms").await;

    let mut ended = OpenPost::begin(&server.url.to_string(), "/wait", &[]).await;
    ended.write("{}[").await;
    server.gate.entered.notified().await;
    ended.write("").await;
    let rest = server.gate.pieces.lock().take().unwrap();
    assert_eq!(rest.next().await, Ok(Some("[".into())));

    let mut open = begin(&server, "{}").await;
    open.read_until("«{}»").await;
    server.stop.send(()).unwrap();
    open.read_until("«503 The server stops»").await;
    assert_eq!(rest.next().await, Ok(None));
}

#[tokio::test]
async fn a_client_may_send_a_whole_body_before_it_reads() {
    let server = start("").await;
    let mut post = begin(&server, "{}").await;
    post.read_until("»").await;
    // The buffers of the sockets hold far less.
    let objects = Vec::from_iter((0..500).map(|it| format!("[{it:60000}]")));
    for object in &objects {
        post.write(object).await;
    }
    post.write("").await;
    let answer = post.read_until(&format!("»\r\n{END}")).await;
    assert!(pieces(&answer).concat() == objects.concat());
}

#[tokio::test]
async fn a_client_that_sends_more_without_reading_fails_to_send() {
    let server = start("idle.timeout.ms=1000\nmax.request.body.size=1000000").await;
    let (object, clock) = (format!("[{:60000}]", ""), stop_clock());
    let mut post = begin(&server, &object.repeat(17)).await;
    post.read_until("»").await;
    tokio::time::resume();
    drop(clock);
    let mut count = 0;
    while post.try_write(&object).await.is_ok() {
        count += 1;
        assert!(count < 2_000, "the server has taken 120 MB");
    }
}

#[tokio::test]
async fn a_client_that_reads_late_learns_why_its_body_has_failed() {
    let (server, _clock) = (start("max.request.body.size=10000000").await, stop_clock());
    // The answer to the first object blocks. The second one is too long, and 30 MB follow it.
    let mut post = begin(&server, &format!("[{}][", " ".repeat(9_000_000))).await;
    for _ in 0..40 {
        post.write(&" ".repeat(1_000_000)).await;
    }
    post.write("").await;
    let answer = post.read_until(&format!("»\r\n{END}")).await;
    assert_eq!(
        pieces(&answer)[1],
        "413 The body is longer than 10000000 bytes (max.request.body.size)"
    );
}
