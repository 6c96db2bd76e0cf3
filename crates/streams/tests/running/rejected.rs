//! Records that a sink, a repartition topic or a changelog rejects.

use crate::running::shop::{CITIES, Instance, PARTITIONS, Shop, topology};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_streams::{JoinWindow, MINUTE, OnError, Topology};

const TWO_HOURS_MS: i64 = 7_200_000;
const AHEAD: &str = "message.timestamp.after.max.ms";

async fn create(shop: &Shop, topic: &str, configs: &[(&str, &str)]) {
    let configs = configs.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
    let new = NewTopic { partitions: Some(PARTITIONS), configs, ..Default::default() };
    let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
    assert!(shop.customer.admin().create_topics(call).await[topic].is_ok());
}

async fn send(shop: &Shop, values: &[&str]) {
    shop.customer.send("orders", values.iter().map(|it| ("k".into(), (*it).into()))).await;
}

/// The values of a topic, up to the first one that ends with a full stop.
async fn read(shop: &Shop, topic: &str) -> Vec<String> {
    let (mut reader, mut values) = (shop.customer.reader(topic), Vec::<String>::new());
    while !values.last().is_some_and(|last| last.ends_with('.')) {
        values.push(soon(reader.poll_one()).await.unwrap().value_as().unwrap());
    }
    values
}

#[tokio::test]
async fn a_rejected_result_follows_the_error_rule() {
    for guarantee in ["exactly_once_v2", "at_least_once"] {
        let shop = Shop::open(&[]).await;
        let before = ("message.timestamp.before.max.ms", "3600000");
        create(
            &shop,
            "strict",
            &[("cleanup.policy", "compact"), ("max.message.bytes", "1000"), before],
        )
        .await;
        create(&shop, "dead", &[]).await;
        let now = shop.customer.time_ms;
        let start = |rule| {
            let mut topology = Topology::new("shop");
            let time = move |_: &String, value: &String| match value.as_str() {
                "ahead" => now + TWO_HOURS_MS,
                "old" => now - TWO_HOURS_MS,
                _ => now,
            };
            topology
                .on_error(rule)
                .stream_with_time("orders", time)
                .map(|key, value| match value.as_str() {
                    "keyless" => (None, value),
                    "large" => (Some(key), value.repeat(400)),
                    "huge." => (Some(key), value.repeat(400_000)),
                    _ => (Some(key), value),
                })
                .to("strict");
            Instance::start(topology, shop.config("only").set("processing.guarantee", guarantee))
        };
        send(&shop, &["a", "ahead"]).await;
        let error = start(OnError::Fail).error().await;
        for part in ["offset 1 of orders-", "strict", AHEAD, "OnError::Skip"] {
            assert!(error.contains(part), "{error}");
        }
        send(&shop, &["old", "b", "keyless", "large", "huge.", "c."]).await;
        let copy = start(OnError::DeadLetter("dead".into()));
        until(async || copy.handle.progress().skipped == 5).await;
        if guarantee == "exactly_once_v2" {
            assert_eq!(read(&shop, "strict").await, ["a", "b", "c."]);
            assert_eq!(read(&shop, "dead").await, ["ahead", "old", "keyless", "large", "huge."]);
        }
        send(&shop, &["d"]).await;
        let (mut reader, mut missing) = (shop.customer.reader("strict"), vec!["a", "b", "c.", "d"]);
        while !missing.is_empty() {
            let record = soon(reader.poll_one()).await.unwrap();
            missing.retain(|value| record.value() != Some(value.as_bytes()));
        }
    }
}

#[tokio::test]
async fn a_row_that_the_changelog_rejects_stays_out_of_the_store() {
    let shop = Shop::open(&[]).await;
    let start = |copy| {
        let mut topology = Topology::new("shop");
        let orders = topology.on_error(OnError::Skip).stream::<String, String>("orders");
        orders.group_by_key().reduce("texts", |all, next| all + &next).to("counts");
        Instance::start(topology, shop.config(copy).set("topic.max.message.bytes", 1_000))
    };
    send(&shop, &["a", &"x".repeat(2_000), "b"]).await;
    let first = start("first");
    until(async || shop.customer.is_consumed("orders").await).await;
    first.close().await;
    let _restored = start("second");
    send(&shop, &["c."]).await;
    let values = read(&shop, "counts").await;
    assert_eq!(values[values.len() - 2..], ["ab", "abc."]);
}

#[tokio::test]
async fn a_learned_limit_admits_the_largest_record_that_the_topic_takes() {
    let shop = Shop::open(&[]).await;
    create(&shop, "strict", &[("max.message.bytes", "1000")]).await;
    let [over, largest] = [930, 929].map(|bytes| "x".repeat(bytes));
    send(&shop, &[&over, &largest, "."]).await;
    let mut topology = Topology::new("shop");
    topology.on_error(OnError::Skip).stream::<String, String>("orders").to("strict");
    let _copy = Instance::start(topology, shop.config("only"));
    assert_eq!(read(&shop, "strict").await, [&largest, "."]);
}

#[tokio::test]
async fn a_record_that_a_join_cannot_store_joins_nothing() {
    let shop = Shop::open(&[]).await;
    create(&shop, "payments", &[]).await;
    shop.customer.send("payments", [("k".into(), "paid".into())]).await;
    let mut topology = Topology::new("shop");
    let payments = topology.on_error(OnError::Skip).stream::<String, String>("payments");
    let orders = topology.stream::<String, String>("orders");
    let last = |order: &String, _: &String| order[order.len() - 1..].to_owned();
    orders.join("paid", &payments, JoinWindow::of(MINUTE), last).to("counts");
    let _copy =
        Instance::start(topology, shop.config("only").set("topic.max.message.bytes", 1_000));
    until(async || shop.customer.is_consumed("payments").await).await;
    send(&shop, &["a", &"x".repeat(2_000), "."]).await;
    assert_eq!(read(&shop, "counts").await, ["a", "."]);
}

#[tokio::test]
async fn no_rule_skips_an_answer_of_a_foreign_key_join() {
    let shop = Shop::open(&[]).await;
    create(&shop, "cities", &[]).await;
    let mut topology = Topology::new("shop");
    let cities = topology.on_error(OnError::Skip).table::<String, String>("cities", "cities");
    let orders = topology.table::<String, String>("orders", "orders");
    orders.join_foreign("joined", &cities, |city| Some(city.clone()), |_, _| String::new());
    // The city fits its changelog. The answer also holds the order's key.
    shop.customer.send("cities", [("Ulm".into(), "x".repeat(800))]).await;
    shop.customer.send("orders", [("k".repeat(300), "Ulm".into())]).await;
    let config = shop.config("only").set("topic.max.message.bytes", 1_000);
    let error = Instance::start(topology, config).error().await;
    assert!(error.contains("response") && error.contains("max.message.bytes"), "{error}");
}

#[tokio::test]
async fn a_skipped_record_from_the_future_does_not_advance_the_stream_time() {
    let mut shop = Shop::open(&[("log.message.timestamp.after.max.ms", "86400000")]).await;
    create(&shop, "strict", &[(AHEAD, "3600000")]).await;
    for (step_ms, value) in [(TWO_HOURS_MS, "ahead"), (-TWO_HOURS_MS, ".")] {
        shop.customer.time_ms += step_ms;
        send(&shop, &[value]).await;
    }
    for _ in ["first", "restarted"] {
        let mut topology = Topology::new("shop");
        topology.on_error(OnError::Skip).stream::<String, String>("orders").to("strict");
        let copy = Instance::start(topology, shop.config("only"));
        assert_eq!(read(&shop, "strict").await, ["."]);
        let time = || copy.handle.tasks().iter().filter_map(|it| it.stream_time).max();
        until(async || time() == Some(shop.customer.time_ms)).await;
        copy.close().await;
    }
}

#[tokio::test]
async fn a_skipped_record_from_the_future_closes_no_window() {
    for strict in ["shop-by-city-repartition", "shop-orders-per-city-changelog"] {
        let mut shop = Shop::open(&[("log.message.timestamp.after.max.ms", "86400000")]).await;
        let policy = if strict.ends_with("changelog") { "compact" } else { "delete" };
        create(&shop, strict, &[(AHEAD, "3600000"), ("cleanup.policy", policy)]).await;
        for step_ms in [0, TWO_HOURS_MS, -TWO_HOURS_MS] {
            shop.customer.time_ms += step_ms;
            shop.customer.order(1).await;
        }
        let mut topology = topology();
        topology.on_error(OnError::Skip);
        let copy = Instance::start(topology, shop.config("only"));
        shop.customer.expect(2).await;
        until(async || copy.handle.progress().skipped == CITIES as u64).await;
    }
}
