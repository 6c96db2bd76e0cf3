//! The records that readers get by default: all committed ones, and no others.

use crate::support::*;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_client::{AdminClient, Client, ClientConfig, EndOffset, parse_bootstrap};
use headwater_producer::{Record, TransactionalProducer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// An instance that subscribes to `t`, with no other settings than these.
async fn subscriber(site: &Site, group: &str, mut settings: Value) -> String {
    (settings["name"], settings["format"]) = ("a".into(), "json".into());
    site.ok("POST", &format!("/consumers/{group}"), settings).await;
    let path = format!("/consumers/{group}/instances/a");
    site.ok("POST", &format!("{path}/subscription"), json!({"topics": ["t"]})).await;
    path
}

async fn values(site: &Site, instance: &str, count: usize) -> Value {
    column(&site.fetch(instance, "", count).await, "/value")
}

#[tokio::test]
async fn both_readers_deliver_only_committed_records() {
    let site = Site::start(&[]).await;
    let brokers = site.registry.as_ref().unwrap().bootstrap();
    let settings = [("bootstrap.servers", &*brokers), ("transactional.id", "bank")];
    let mut producer = TransactionalProducer::from_properties(settings).await.unwrap();
    let record = |value: &'static str| Record::to("t").partition(0).value(value);
    let aborted = producer.begin();
    aborted.send(record("1")).await.unwrap().await.unwrap();
    aborted.abort().await.unwrap();
    let committed = producer.begin();
    committed.send(record("2")).await.unwrap().await.unwrap();
    committed.commit().await.unwrap();
    let open = producer.begin();
    open.send(record("3")).await.unwrap().await.unwrap();

    assert_eq!(values(&site, &subscriber(&site, "g", json!({})).await, 1).await, json!([2]));
    let all = subscriber(&site, "all", json!({"isolation.level": "read_uncommitted"})).await;
    assert_eq!(values(&site, &all, 3).await, json!([1, 2, 3]));

    let path = "~/topics/t/records?value_format=JSON";
    assert_eq!(column(&site.lines("GET", path, "").await, "/value/data"), json!([2]));
    let other = site.sibling(&[("consumer.isolation.level", "read_uncommitted")]).await;
    assert_eq!(column(&other.lines("GET", path, "").await, "/value/data"), json!([1, 2, 3]));

    let address = site.proxy.url().replace("http://", "");
    let mut socket = tokio::net::TcpStream::connect(&address).await.unwrap();
    let head = format!("host: {address}\r\nconnection: close\r\n\r\n");
    let request = format!("GET {}/topics/t/records HTTP/1.1\r\n{head}", site.v3);
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("headwater-open-transactions: 0:4\r\n"), "{answer}");
    open.abort().await.unwrap();
}

#[tokio::test]
async fn a_group_reads_an_added_partition_from_its_start() {
    let (site, latest) = (Site::start(&[]).await, json!({"auto.offset.reset": "latest"}));
    site.fill(0, [1]).await;
    site.fill(1, [1]).await;
    let one = subscriber(&site, "g", json!({})).await;
    assert_eq!(values(&site, &one, 2).await, json!([1, 1]), "a new group reads the backlog");
    site.ok("DELETE", &one, Value::Null).await;

    for (partition, settings) in [(2, json!({})), (3, latest)] {
        site.ok("PATCH", "~/topics/t", json!({"partitions_count": partition + 1})).await;
        site.expect(&format!("/topics/t/partitions/{partition}/offsets"), "/end_offset", 0.into())
            .await;
        site.fill(partition, [7, 8]).await;
        let next = subscriber(&site, "g", settings).await;
        assert_eq!(values(&site, &next, 2).await, json!([7, 8]), "{partition}");
        site.ok("DELETE", &next, Value::Null).await;
    }
}

#[tokio::test]
async fn latest_still_skips_the_backlog_of_an_old_partition() {
    let site = Site::start(&[("consumer.auto.offset.reset", "latest")]).await;
    site.fill(1, [1]).await;
    site.fill(0, [2]).await;
    // The group has passed a newer record, so it is younger than the other partition.
    let passed = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 0}]});
    let other = site.instance(json!({"name": "b"})).await;
    site.ok("POST", &format!("{other}/offsets"), passed).await;
    let one = subscriber(&site, "g", json!({})).await;
    let read = headwater_harness::wait::until(async || {
        site.fill(1, [3]).await;
        site.get(&format!("{one}/records")).await.get(0).cloned()
    });
    assert_eq!(read.await["value"], 3);
}

#[tokio::test]
async fn an_offset_outside_of_the_log_stops_a_group_until_it_seeks() {
    let site = Site::start(&[]).await;
    site.fill(0, 0..4).await;
    let brokers = parse_bootstrap(&site.registry.as_ref().unwrap().bootstrap()).unwrap();
    let admin = AdminClient::on(Client::new(ClientConfig::new(brokers)));
    let before = [(PartitionKey::new("t", 0), Some(EndOffset(2)))].into();
    let deleted = admin.delete_records(DeleteRecords { before, ..Default::default() }).await;
    assert!(deleted.values().all(Result::is_ok), "{deleted:?}");
    let first = json!({"partitions": [{"topic": "t", "partition": 0}]});
    for (offset, reset) in [(0, None), (9, None), (0, Some("earliest"))] {
        let settings = json!({"name": "a", "format": "json", "auto.offset.reset": reset});
        site.ok("POST", "/consumers/g", settings).await;
        let one = "/consumers/g/instances/a";
        let read = json!({"offsets": [{"topic": "t", "partition": 0, "offset": offset}]});
        site.ok("POST", &format!("{one}/offsets"), read).await;
        site.ok("POST", &format!("{one}/assignments"), first.clone()).await;
        if reset.is_none() {
            let answer =
                site.json("GET", &format!("{one}/records?timeout=60000"), Value::Null).await;
            assert!(answer.1.to_string().contains("positions/beginning"), "{answer:?}");
            assert_eq!(code(answer), 50002);
            site.ok("POST", &format!("{one}/positions/beginning"), first.clone()).await;
        }
        assert_eq!(values(&site, one, 2).await, json!([2, 3]));
        site.ok("DELETE", one, Value::Null).await;
    }
}
