//! The consumer instances of version 2.

use crate::support::*;
use headwater_harness::wait::{try_until, until};
use headwater_settings::{Memory, Servers};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

fn first_partition() -> Value {
    json!({"partitions": [{"topic": "t", "partition": 0}]})
}

fn at(offset: i64) -> Value {
    json!({"offsets": [{"topic": "t", "partition": 0, "offset": offset}]})
}

#[tokio::test]
async fn a_subscriber_reads_all_partitions_and_its_successor_goes_on() {
    let site = Site::start(&[]).await;
    site.fill(0, 0..3).await;
    site.fill(1, 3..5).await;
    let one = site.instance(json!({"name": "a b", "format": "json"})).await;
    assert_eq!(one, "/consumers/g/instances/a%20b");
    assert_eq!(site.refused("POST", "/consumers/g", json!({"name": "a b"})).await, 40902);
    assert_eq!(site.refused("GET", &format!("{one}/records"), Value::Null).await, 40903);
    let subscription = format!("{one}/subscription");
    site.ok("POST", &subscription, json!({"topics": ["t"]})).await;
    assert_eq!(site.get(&subscription).await, json!({"topics": ["t"]}));
    assert_eq!(site.refused("POST", &subscription, json!({"topic_pattern": "t"})).await, 40903);
    assert_eq!(site.refused("POST", &format!("{one}/assignments"), first_partition()).await, 40903);
    let mut read = site.fetch(&one, "", 5).await;
    read.sort_by_key(|record| record["value"].as_i64());
    assert_eq!(column(&read, "/value"), json!([0, 1, 2, 3, 4]));
    assert_eq!(site.get(&format!("{one}/assignments")).await["partitions"][1]["partition"], 1);
    site.ok("DELETE", &one, Value::Null).await;
    assert_eq!(site.refused("GET", &subscription, Value::Null).await, 40403);

    site.fill(0, [5]).await;
    let two = site.instance(json!({"format": "json"})).await;
    let subscription = format!("{two}/subscription");
    site.ok("POST", &subscription, json!({"topic_pattern": "t.*"})).await;
    assert_eq!(column(&site.fetch(&two, "", 1).await, "/value"), json!([5]));
    assert_eq!(site.get(&subscription).await, json!({"topics": ["t"]}));
    site.ok("DELETE", &subscription, Value::Null).await;
    assert_eq!(
        (site.get(&subscription).await, site.committed().await),
        (json!({"topics": []}), 4.into())
    );
    site.proxy.shutdown().await;
}

#[tokio::test]
async fn a_commit_covers_only_the_delivered_records() {
    let site = Site::start(&[]).await;
    site.fill(0, 100..110).await;
    let one = site.assigned(json!({"format": "json", "auto.commit.enable": "false"}), "t").await;
    let (offsets, positions) = (format!("{one}/offsets"), format!("{one}/positions"));
    assert_eq!(column(&site.fetch(&one, "max_bytes=7", 1).await, "/value"), json!([100, 101]));
    assert_eq!(column(&site.fetch(&one, "max_bytes=1", 1).await, "/value"), json!([102]));
    site.ok("POST", &offsets, json!({"offsets": []})).await;
    assert_eq!(site.refused("POST", &offsets, json!({"timestamps": []})).await, 422);
    assert_eq!(site.ok("GET", &offsets, first_partition()).await, json!({"offsets": []}));
    site.ok("POST", &offsets, Value::Null).await;
    assert_eq!(site.committed().await, 3);
    site.ok("POST", &offsets, at(0)).await;
    let stored = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 1, "metadata": ""}]});
    assert_eq!(site.ok("GET", &offsets, first_partition()).await, stored);

    site.ok("POST", &format!("{positions}/"), at(8)).await;
    assert_eq!(column(&site.fetch(&one, "max_bytes=0", 1).await, "/value"), json!([108, 109]));
    site.ok("POST", &format!("{positions}/beginning"), first_partition()).await;
    assert_eq!(site.fetch(&one, "max_bytes=1", 1).await[0]["value"], 100);
    site.ok("POST", &format!("{positions}/end"), first_partition()).await;
    assert_eq!(site.get(&format!("{one}/records?timeout=200")).await, json!([]));
    assert_eq!(site.refused("POST", &positions, at(-1)).await, 422);
    let other = json!({"offsets": [{"topic": "t", "partition": 1, "offset": 0}]});
    assert_eq!(site.refused("POST", &positions, other).await, 40903);
    site.ok("DELETE", &one, Value::Null).await;
    assert_eq!(site.committed().await, 1);
}

#[tokio::test]
async fn empty_lists_have_their_meanings_in_java() {
    let site = Site::start(&[]).await;
    site.fill(0, [7]).await;
    let one = site.instance(json!({"format": "json"})).await;
    site.ok("POST", &format!("{one}/subscription"), json!({"topics": []})).await;
    assert_eq!(site.get(&format!("{one}/records?timeout=1")).await, json!([]));
    site.ok("POST", &format!("{one}/assignments"), first_partition()).await;
    for _ in 0..2 {
        assert_eq!(column(&site.fetch(&one, "", 1).await, "/value"), json!([7]));
        site.ok("POST", &format!("{one}/positions/beginning"), json!({"partitions": []})).await;
    }
    site.ok("POST", &format!("{one}/positions/end"), json!({"partitions": []})).await;
    assert_eq!(site.get(&format!("{one}/records?timeout=200")).await, json!([]));
}

#[tokio::test]
async fn a_record_that_cannot_be_decoded_stops_the_instance_until_it_seeks() {
    let site = Site::start(&[]).await;
    // 1, a byte that is no JSON, and 3.
    let records = json!({"records": [{"value": "MQ=="}, {"value": "/w=="}, {"value": "Mw=="}]});
    site.produce("/topics/t/partitions/0", "binary", records).await;
    let one = site.assigned(json!({"format": "json"}), "t").await;
    assert_eq!(column(&site.fetch(&one, "", 1).await, "/value"), json!([1]));
    for _ in 0..2 {
        let answer = site.json("GET", &format!("{one}/records?timeout=60000"), Value::Null).await;
        assert!(answer.1["message"].as_str().unwrap().starts_with("t-0 at offset 1"), "{answer:?}");
        assert_eq!(code(answer), 40801);
    }
    site.ok("POST", &format!("{one}/offsets"), Value::Null).await;
    assert_eq!(site.committed().await, 1);
    site.ok("POST", &format!("{one}/positions"), at(2)).await;
    assert_eq!(column(&site.fetch(&one, "", 1).await, "/value"), json!([3]));
}

#[tokio::test]
async fn the_records_of_an_abandoned_request_come_again() {
    let site = Site::start(&[]).await;
    site.fill(0, 0..3).await;
    let one = site.assigned(json!({"format": "json", "fetch.min.bytes": 1000}), "t").await;
    let mut socket = TcpStream::connect(site.proxy.url().replace("http://", "")).await.unwrap();
    let request = format!("GET {one}/records?timeout=60000 HTTP/1.1\r\nhost: localhost\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    // The request gathers the three records, and waits for more. This client then gives up.
    let mut answer = Vec::new();
    let patience = std::time::Duration::from_secs(1);
    assert!(tokio::time::timeout(patience, socket.read_to_end(&mut answer)).await.is_err());
    drop(socket);
    site.ok("POST", &format!("{one}/offsets"), Value::Null).await;
    assert_eq!(site.committed().await.as_i64().unwrap_or(0), 0);
    assert_eq!(column(&site.fetch(&one, "timeout=100", 3).await, "/value"), json!([0, 1, 2]));
}

#[tokio::test]
async fn a_deletion_ends_a_waiting_request_and_commits_none_of_its_records() {
    let site = Site::start(&[("consumer.request.timeout.ms", "60000")]).await;
    site.fill(0, 0..3).await;
    let one = site.assigned(json!({"format": "json", "fetch.min.bytes": 1000}), "t").await;
    site.ok("POST", &format!("{one}/positions"), at(1)).await;
    // Zero means the default. The request's own commit shows that it has begun.
    let records = format!("{one}/records?timeout=0");
    let (waiting, _) = tokio::join!(site.refused("GET", &records, Value::Null), async {
        until(async || (site.committed().await == 1).then_some(())).await;
        site.ok("DELETE", &one, Value::Null).await
    });
    assert_eq!((waiting, site.committed().await), (40403, 1.into()));
}

#[tokio::test]
async fn only_the_pages_of_allowed_sites_take_records() {
    let origins = "https://ui.example/, https://*.shop.example";
    let site = Site::start(&[("access.control.allow.origin", origins)]).await;
    let records = site.assigned(json!({}), "t").await + "/records?timeout=1";
    let foreign = ("sec-fetch-site", "cross-site");
    let (browser, language) = (("user-agent", "Mozilla/5.0"), ("accept-language", "en"));
    for (headers, expected) in [
        (&[foreign, ("origin", "https://ui.example")][..], 200),
        (&[foreign, ("origin", "https://a.shop.example")], 200),
        (&[foreign, ("origin", "https://other.example")], 403),
        (&[("origin", "https://other.example")], 403),
        (&[foreign], 403),
        // An image over plain HTTP.
        (&[browser, language], 403),
        (&[browser, language, ("referer", "http://other.example/")], 403),
        (&[browser, language, ("referer", &site.proxy.url())], 200),
        (&[browser, language, ("origin", "https://ui.example")], 200),
        // PowerShell and Node.js.
        (&[browser], 200),
        (&[language], 200),
    ] {
        assert_eq!(site.send("GET", &records, headers, "").await.0, expected, "{headers:?}");
    }
}

#[tokio::test]
async fn no_empty_answer_hides_a_stopped_partition() {
    let site = Site::start(&[]).await;
    site.fill(0, [7]).await;
    site.fill(1, [8]).await;
    let both = [0, 1].map(|partition| json!({"topic": "t", "partition": partition}));
    let stopped = async |name| {
        let settings = json!({"name": name, "format": "json", "auto.offset.reset": "none"});
        site.ok("POST", "/consumers/g", settings).await;
        let path = format!("/consumers/g/instances/{name}");
        site.ok("POST", &format!("{path}/assignments"), json!({"partitions": both})).await;
        site.expect(&format!("{path}/records"), "/error_code", json!(50002)).await;
        path
    };
    let seek = async |path: &str, partitions: &[Value]| {
        site.ok("POST", &format!("{path}/positions/beginning"), json!({"partitions": partitions}))
            .await
    };
    let one = stopped("one").await;
    seek(&one, &both[1..]).await;
    let records = format!("{one}/records?timeout=1");
    site.expect(&records, "/0/value", json!(8)).await;
    for _ in 0..3 {
        let (_, text) = site.send("GET", &records, &[], "").await;
        assert!(text.contains("t-0: the group has committed no offset"), "{text}");
    }
    // The seek also mends the error that no answer has told yet.
    let other = stopped("other").await;
    seek(&other, &both).await;
    assert_eq!(site.fetch(&other, "", 2).await.len(), 2);
}

#[tokio::test]
async fn only_a_fitting_request_takes_records() {
    let site = Site::start(&[]).await;
    site.fill(0, [7]).await;
    let one = site.assigned(json!({"format": "JSON"}), "t").await;
    let records = format!("{one}/records");
    assert_eq!(site.send("GET", &records, &[("accept", &media_type("avro"))], "").await.0, 406);
    assert_eq!(site.send("GET", &records, &[("sec-fetch-site", "cross-site")], "").await.0, 403);
    assert_eq!(site.send("HEAD", &records, &[], "").await.0, 405);
    assert_eq!(site.refused("GET", &format!("{records}?timeout=soon"), Value::Null).await, 400);
    assert_eq!(site.fetch(&one, "", 1).await[0]["value"], 7);
    for wrong in [json!({"format": "xml"}), json!({"auto.offset.reset": 1}), json!({"name": ""})] {
        assert_eq!(site.refused("POST", "/consumers/g", wrong).await, 42204);
    }
}

#[tokio::test]
async fn instances_are_bounded_and_forgotten_ones_expire() {
    let site = Site::start(&[("consumer.instances.max", "1")]).await;
    site.instance(json!({})).await;
    assert_eq!(site.refused("POST", "/consumers/g", json!({})).await, 429);

    let brokers = site.registry.as_ref().unwrap().bootstrap();
    let settings = [("bootstrap.servers", &*brokers), ("consumer.instance.timeout.ms", "300")];
    let hasty = Site::with(properties(&settings), Vec::new()).await;
    let one = hasty.instance(json!({})).await;
    // The default timeout of an instance must not end this wait.
    try_until(PATIENCE, async || {
        let (_, page) = hasty.send("GET", "/metrics", &[], "").await;
        page.contains("\nheadwater_rest_consumer_instances 0\n").then_some(())
    })
    .await
    .unwrap();
    assert_eq!(hasty.refused("GET", &format!("{one}/records"), Value::Null).await, 40403);
}

#[tokio::test]
async fn under_a_memory_limit_a_page_that_was_cut_off_comes_again() {
    // The limit holds for a whole process, so the test runs in its own.
    const IS_CHILD: &str = "HEADWATER_TEST_IS_CHILD";
    if std::env::var_os(IS_CHILD).is_none() {
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        let output = child.arg("a_page_that_was_cut_off").env(IS_CHILD, "1").output().unwrap();
        return assert!(output.status.success(), "{output:?}");
    }
    Memory::limit_process(Some(1 << 40), Servers::Both);
    let site = Site::start(&[("consumer.request.max.bytes", "20000000")]).await;
    // The page is larger than the buffers of a socket.
    let records = json!({"records": [{"value": "x".repeat(900_000)}]});
    for _ in 0..12 {
        assert_eq!(site.produce("/topics/t/partitions/0", "json", &records).await.0, 200);
    }
    let one = site.assigned(json!({"format": "json", "fetch.min.bytes": 10_800_000}), "t").await;
    let address = site.proxy.url().replace("http://", "");
    let mut stream = TcpStream::connect(&address).await.unwrap();
    let request = format!("GET {one}/records?timeout=60000 HTTP/1.1\r\nhost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).await.unwrap();
    assert_eq!(&start, b"HTTP/1.1 200");
    drop(stream);

    site.ok("POST", &format!("{one}/offsets"), Value::Null).await;
    assert_eq!(site.committed().await.as_i64().unwrap_or(0), 0);
    let read = site.fetch(&one, "timeout=60000", 12).await;
    assert_eq!(column(&read, "/offset"), (0..12).collect::<Value>());
    site.ok("DELETE", &one, Value::Null).await;
    assert_eq!(site.committed().await, 12);
}
