//! Reading with version 3, as JSON lines and as server-sent events.

use crate::support::*;
use headwater_client::internal::http::StreamingResponse;
use headwater_harness::wait;
use headwater_producer::{Header, Producer, Record};
use serde_json::{Value, json};

const EVENTS: (&str, &str) = ("accept", "text/event-stream");

/// Reads until the text has this part, and ends with a whole event.
async fn until(stream: &mut StreamingResponse, part: &str) -> String {
    let mut text = String::new();
    while !(text.contains(part) && text.ends_with("\n\n")) {
        let bytes = tokio::time::timeout(PATIENCE, stream.next()).await.unwrap().unwrap();
        text += std::str::from_utf8(&bytes.unwrap()).unwrap();
    }
    text
}

#[tokio::test]
async fn lines_begin_where_from_says_and_end_with_the_topic() {
    let site = Site::start(&[]).await;
    site.fill(0, 0..3).await;
    site.fill(1, 10..12).await;
    for (query, expected) in [
        ("", json!([0, 1, 2, 10, 11])),
        ("from=latest", json!([])),
        ("from=2", json!([2])),
        ("from=0:1,1:2", json!([1, 2])),
        ("from=0:3", json!([10, 11])),
        ("from=2000-01-01T00:00:00Z&partition=1", json!([10, 11])),
        ("from=2999-01-01T00:00:00Z", json!([])),
        ("partition=0&limit=2&follow=true", json!([0, 1])),
    ] {
        let path = format!("~/topics/t/records?value_format=json&{query}");
        let mut read = site.lines("GET", &path, "").await;
        read.sort_by_key(|record| record["value"]["data"].as_i64());
        assert_eq!(column(&read, "/value/data"), expected, "{query}");
    }
    for (query, expected) in
        [("from=soon", 400), ("form=1", 400), ("from=0:4", 416), ("partition=2", 404)]
    {
        let path = format!("~/topics/t/records?{query}");
        assert_eq!(site.refused("GET", &path, Value::Null).await, expected, "{query}");
    }
    assert_eq!(site.refused("GET", "~/topics/absent/records", Value::Null).await, 40403);

    let unfit = site.lines("GET", "~/topics/t/records?from=2&value_format=avro", "").await;
    assert_eq!(column(&unfit, "/value/data"), json!(["Mg=="]));
    assert!(unfit[0]["value"]["type"] == "BINARY" && unfit[0]["value"]["error"].is_string());
}

#[tokio::test]
async fn a_header_name_that_is_not_utf8_is_counted() {
    let site = Site::start(&[]).await;
    let brokers = site.registry.as_ref().unwrap().bootstrap();
    let producer =
        Producer::from_properties(properties(&[("bootstrap.servers", &brokers)])).unwrap();
    let headers = [Header { key: b"cut \xc3", value: None }];
    producer.send(Record::to("t").value("1").headers(&headers)).await.unwrap().await.unwrap();
    let read = site.lines("GET", "~/topics/t/records", "").await;
    assert_eq!(column(&read, "/headers/0/name"), json!(["cut \u{fffd}"]));
    let (_, page) = site.send("GET", "/metrics", &[], "").await;
    assert!(page.contains("\nheadwater_rest_invalid_utf8_texts_total 1\n"), "{page}");
}

#[tokio::test]
async fn a_long_topic_comes_whole_and_in_order() {
    let site = Site::start(&[]).await;
    site.fill(0, 0..5_000).await;
    let read = site.lines("GET", "~/topics/t/records?value_format=json", "").await;
    assert_eq!(column(&read, "/value/data"), (0..5_000).collect::<Value>());
}

#[tokio::test]
async fn a_stream_ends_when_its_topic_is_deleted() {
    let site = Site::start(&[]).await;
    let mut stream = site.open("GET", "~/topics/t/records", &[EVENTS], "").await;
    until(&mut stream, "id:").await;
    site.ok("DELETE", "~/topics/t", Value::Null).await;
    let last = tokio::time::timeout(PATIENCE, until(&mut stream, "event: error")).await.unwrap();
    assert!(last.contains(r#""error_code":40403"#), "{last}");
}

#[tokio::test]
async fn events_resume_behind_their_last_id_and_readers_are_bounded() {
    let site = Site::start(&[("stream.readers.max", "1")]).await;
    let path = "~/topics/t/records?from=latest";
    site.fill(0, [1]).await;
    let mut first = site.open("GET", path, &[EVENTS], "").await;
    assert!(until(&mut first, "id:").await.starts_with("id: 0:1,1:0\n\n"));
    assert_eq!(site.refused("GET", path, Value::Null).await, 429);
    site.fill(1, [2]).await;
    let event = until(&mut first, "data:").await;
    assert!(event.contains(r#""data":"2""#) && event.ends_with("}\nid: 0:1,1:1\n\n"), "{event}");
    drop(first);

    site.fill(0, [3]).await;
    let mut second = wait::until(async || {
        let resumed = site.open("GET", path, &[EVENTS, ("last-event-id", "0:1,1:1")], "").await;
        (resumed.status == 200).then_some(resumed)
    })
    .await;
    let events = until(&mut second, "id: 0:2,1:1").await;
    assert!(events.matches("data: ").count() == 1 && events.contains(r#""data":"3""#), "{events}");
    let (last, ()) = tokio::join!(until(&mut second, "event: error"), site.proxy.shutdown());
    assert!(last.contains("The proxy stops"), "{last}");
}
