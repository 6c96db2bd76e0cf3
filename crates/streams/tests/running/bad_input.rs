//! Topics, topologies and records that do not fit.

use crate::running::shop::{CITIES, Instance, Shop, topology};
use headwater_client::admin::{DeleteRecords, OffsetSpec, PartitionKey};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Header, Record};
use headwater_streams::{OnError, Streams, TaskPhase, Topology};

#[tokio::test]
async fn missing_and_mismatched_topics_are_named() {
    let shop = Shop::open(&[]).await;
    let start = || {
        let mut topology = Topology::new("shop");
        let customers = topology.table::<String, String>("customers", "names");
        topology
            .stream::<String, String>("orders")
            .join_table("named", &customers, |_, name| name.clone())
            .to("counts");
        Instance::start(topology, shop.config("only"))
    };
    assert_eq!(start().error().await, "these topics do not exist: customers");
    shop.customer.create("customers", 3).await;
    assert!(start().error().await.contains("customers has 3 and orders has 2"));
    shop.customer.create("shop-orders-per-city-changelog", 5).await;
    assert!(
        shop.start("only")
            .error()
            .await
            .contains("shop-orders-per-city-changelog has 5 partitions and needs 2")
    );
}

#[tokio::test]
async fn another_topology_is_refused_with_the_differences() {
    for protocol in ["streams", "classic"] {
        let (shop, mut other) = (Shop::open(&[]).await, Topology::new("shop"));
        let config = |copy| shop.config(copy).set("group.protocol", protocol);
        let first = Instance::start(topology(), config("first"));
        first.has(4, TaskPhase::Running).await;
        other.stream::<String, String>("orders").group_by_key().count("per-key");
        let error = Instance::start(other, config("other")).error().await;
        assert!(error.contains("only in this program, subtopology 0 keeps shop-per-key-changelog"));
        assert!(error.contains("only in the group, subtopology 1 reads shop-by-city-repartition"));
        // Other settings of the topics make no other topology.
        let second = Instance::start(topology(), config("second").set("topic.segment.ms", 600_000));
        second.has(2, TaskPhase::Running).await;
        shop.customer.order(1).await;
        shop.customer.expect(1).await;
    }
}

#[tokio::test]
async fn a_bad_record_stops_the_application_or_is_skipped_or_becomes_a_dead_letter() {
    let shop = Shop::open(&[]).await;
    shop.customer.create("dead", 2).await;
    for (round, bad) in (1..).zip(["no JSON", r#"{"city":"Atlantis","total":1}"#]) {
        shop.customer.order(1).await;
        shop.customer.send("orders", [("bad".into(), bad.into())]).await;
        assert!(shop.start("only").error().await.contains("orders"));
        let mut tolerant = topology();
        tolerant.on_error(OnError::Skip);
        let copy = Instance::start(
            tolerant,
            shop.config("only")
                .set("errors.dead.letter.queue.topic.name", if round == 2 { "dead" } else { "" }),
        );
        shop.customer.expect(round).await;
        copy.close().await;
    }
    let letter = soon(shop.customer.reader("dead").poll_one()).await.unwrap();
    assert!(letter.value_as::<&str>().unwrap().contains("Atlantis"));
    assert_eq!(letter.header("__streams.errors.topic"), Some(&b"orders"[..]));
}

#[tokio::test]
async fn late_records_are_dropped_and_counted() {
    let mut shop = Shop::open(&[]).await;
    let copy = shop.start("only");
    shop.customer.order(2).await;
    shop.customer.expect(2).await;
    shop.customer.time_ms -= 3 * 3_600_000;
    shop.customer.order(1).await;
    shop.customer.expect(2).await;
    until(async || copy.metric("dropped-records-total") == CITIES as u64).await;
}

#[tokio::test]
async fn a_result_that_the_broker_refuses_stops_the_application() {
    let shop = Shop::open(&[]).await;
    shop.customer.send("orders", [("key".into(), "x".into())]).await;
    for config in [shop.config("only"), shop.config("only").at_least_once()] {
        let mut topology = Topology::new("shop");
        topology
            .stream::<String, String>("orders")
            .map_values(|value| value.repeat(2 << 20))
            .to("counts");
        assert!(
            Instance::start(topology, config.set("max.request.size", 4 << 20))
                .error()
                .await
                .contains("MESSAGE_TOO_LARGE")
        );
        assert!(!shop.customer.is_consumed("orders").await);
    }
}

#[tokio::test]
async fn start_at_is_checked_and_counts_until_the_first_commit() {
    let shop = Shop::open(&[]).await;
    for (topic, offset, text) in [("order", 0, "start_at=order"), ("orders", -1, "from 0")] {
        let config = shop.config("only").start_at(topic, vec![offset]);
        let error = Streams::new(topology(), config).err().unwrap().to_string();
        assert!(error.contains(text), "{error}");
    }
    shop.customer.order(2).await;
    let ends = shop.customer.offsets("orders", OffsetSpec::Latest).await.unwrap();
    for round in 1..=2 {
        shop.customer.order(1).await;
        let config = shop.config("only").start_at("orders", ends.clone());
        let copy = Instance::start(topology(), config);
        shop.customer.expect(round).await;
        copy.close().await;
    }
}

#[tokio::test]
async fn an_offset_that_retention_has_passed_follows_auto_offset_reset() {
    let shop = Shop::open(&[]).await;
    let copy = shop.start("only");
    shop.customer.order(1).await;
    shop.customer.expect(1).await;
    copy.close().await;
    shop.customer.order(1).await;
    let before = [0, 1].map(|partition| (PartitionKey::new("orders", partition), None)).into();
    shop.customer.admin().delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    shop.customer.order(1).await;
    let strict = Instance::start(topology(), shop.config("only").set("auto.offset.reset", "none"));
    assert!(strict.error().await.contains("outside of the log"));
    let _copy = shop.start("only");
    shop.customer.expect(2).await;
}

#[tokio::test]
async fn a_header_name_that_is_not_utf8_is_counted_and_its_record_is_kept() {
    let shop = Shop::open(&[]).await;
    let mut topology = Topology::new("shop");
    topology.stream::<String, String>("orders").to("counts");
    let copy = Instance::start(topology, shop.config("a"));
    let before = copy.metric("invalid-utf8-texts-total");
    let headers = [Header { key: b"cut \xc3", value: None }];
    let record = Record::to("orders").key("k").value("v").headers(&headers);
    shop.customer.producer.send(record).await.unwrap().await.unwrap();
    let result = soon(shop.customer.reader("counts").poll_one()).await.unwrap();
    assert_eq!(Vec::from_iter(result.headers().map(|it| it.key)), ["cut \u{fffd}".as_bytes()]);
    assert!(copy.metric("invalid-utf8-texts-total") > before);
    copy.close().await;
}
