//! Deleted topics, deleted offsets, and clusters that were restored from a backup.

use crate::running::shop::{Instance, PARTITIONS, Shop, topology};
use headwater_client::admin::{
    AlterGroupOffsets, DeleteGroupOffsets, DeleteGroups, DeleteTopics, GroupOffsets,
    ListGroupOffsets, OffsetSpec, PartitionKey, TopicKey,
};
use headwater_harness::wait::until;
use headwater_producer::{
    Producer, ProducerConfig, Record, TransactionalConfig, TransactionalProducer,
};
use headwater_streams::internal::Lookup;
use headwater_streams::{ReadError, StreamsConfig, TaskPhase, Topology};
use std::path::Path;
use std::time::Duration;

const CHANGELOG: &str = "shop-orders-per-city-changelog";
const REPARTITION: &str = "shop-by-city-repartition";

/// Runs the shop for one more order in each city.
async fn round(shop: &Shop, number: i64) {
    let copy = shop.start("only");
    copy.has(4, TaskPhase::Running).await;
    shop.customer.order(1).await;
    shop.customer.expect(number).await;
    copy.close().await;
}

async fn delete(shop: &Shop, topic: &str) {
    let call = DeleteTopics { topics: vec![TopicKey::Name(topic.into())], ..Default::default() };
    shop.customer.admin().delete_topics(call).await.into_values().for_each(Result::unwrap);
    until(async || offsets(shop).await.keys().all(|key| key.topic != topic)).await;
}

async fn offsets(shop: &Shop) -> GroupOffsets {
    let call = ListGroupOffsets { groups: vec!["shop".into()], require_stable: true };
    shop.customer.admin().list_group_offsets(call).await.into_values().next().unwrap().unwrap()
}

/// Commits offsets without their metadata, as the tools do.
async fn set_offsets(shop: &Shop, mut offsets: GroupOffsets) {
    offsets.values_mut().for_each(|it| it.metadata.clear());
    let call = AlterGroupOffsets { group: "shop".into(), offsets };
    shop.customer.admin().alter_group_offsets(call).await.into_values().for_each(Result::unwrap);
}

async fn assert_stops(copy: Instance, reason: &str) {
    let error = copy.error().await;
    assert!(error.contains(reason), "{error}");
}

#[tokio::test]
async fn a_reset_counts_even_if_the_tool_keeps_the_metadata() {
    let shop = Shop::open(&[]).await;
    round(&shop, 1).await;
    let mut offsets = offsets(&shop).await;
    offsets.retain(|key, _| key.topic == "orders");
    offsets.values_mut().for_each(|it| it.offset = 0);
    let call = AlterGroupOffsets { group: "shop".into(), offsets };
    shop.customer.admin().alter_group_offsets(call).await.into_values().for_each(Result::unwrap);
    let copy = shop.start("only");
    shop.customer.expect(2).await;
    assert_eq!(copy.metric("rewinds-total"), 0);
    copy.close().await;
}

#[tokio::test]
async fn a_deleted_internal_topic_stops_the_application_until_it_is_reset() {
    let shop = Shop::open(&[]).await;
    round(&shop, 1).await;
    for (number, topic) in [(2, CHANGELOG), (3, REPARTITION)] {
        delete(&shop, topic).await;
        // The first start creates the topic again.
        for copy in ["only", "other"] {
            assert_stops(shop.start(copy), &format!("{topic} was deleted")).await;
        }
        for topic in [CHANGELOG, REPARTITION, "counts"] {
            delete(&shop, topic).await;
        }
        shop.customer.create("counts", PARTITIONS).await;
        let mut rewound = offsets(&shop).await;
        rewound.values_mut().for_each(|it| it.offset = 0);
        set_offsets(&shop, rewound).await;
        round(&shop, number).await;
    }
}

#[tokio::test]
async fn a_deleted_group_or_source_stops_the_application_until_it_has_offsets() {
    let shop = Shop::open(&[]).await;
    round(&shop, 1).await;
    let before = offsets(&shop).await;
    let call = DeleteGroups { groups: vec!["shop".into()] };
    shop.customer.admin().delete_groups(call).await.into_values().for_each(Result::unwrap);
    for config in [shop.config("only"), shop.config("other").at_least_once()] {
        assert_stops(Instance::start(topology(), config), "shop --topic orders:0,1").await;
    }
    set_offsets(&shop, before).await;
    round(&shop, 2).await;

    let mut old = offsets(&shop).await;
    delete(&shop, "orders").await;
    shop.customer.create("orders", PARTITIONS).await;
    shop.customer.order(3).await;
    assert_stops(shop.start("only"), "shop --topic orders:0,1`").await;
    // A commit for the old topic may arrive late. Its offset must not skip records of the new one.
    old.retain(|key, _| key.topic == "orders");
    let call = AlterGroupOffsets { group: "shop".into(), offsets: old };
    shop.customer.admin().alter_group_offsets(call).await.into_values().for_each(Result::unwrap);
    round(&shop, 6).await;
}

#[tokio::test]
async fn a_source_that_is_recreated_while_it_is_empty_counts_once() {
    let shop = Shop::open(&[]).await;
    let copy = shop.start("only");
    until(async || offsets(&shop).await.keys().filter(|key| key.topic == "orders").count() == 2)
        .await;
    delete(&shop, "orders").await;
    shop.customer.create("orders", PARTITIONS).await;
    shop.customer.order(1).await;
    shop.customer.expect(1).await;
    copy.close().await;
    round(&shop, 2).await;
}

#[tokio::test]
async fn a_task_without_state_stops_too_after_the_group_was_deleted() {
    let shop = Shop::open(&[]).await;
    let start = || {
        let mut topology = Topology::new("shop");
        topology.stream::<String, String>("orders").to("counts");
        topology.stream::<String, String>("counts").group_by_key().count("n");
        Instance::start(topology, shop.config("only"))
    };
    shop.customer.order(1).await;
    let copy = start();
    until(async || {
        shop.customer.is_consumed("orders").await && shop.customer.is_consumed("counts").await
    })
    .await;
    copy.close().await;
    let call = DeleteGroups { groups: vec!["shop".into()] };
    shop.customer.admin().delete_groups(call).await.into_values().for_each(Result::unwrap);
    assert_stops(start(), "--topic counts:0,1 --topic orders:0,1").await;
    assert_eq!(offsets(&shop).await.len(), 0);
}

#[tokio::test]
async fn a_copy_that_is_cut_off_from_its_group_gives_no_current_rows() {
    let mut shop = Shop::open(&[]).await;
    let copies = [1, 2].map(|port| {
        let config = shop.config(&port.to_string()).set("http.listener", "none");
        start_joining(config.set("application.server", format!("127.0.0.1:{port}")))
    });
    add(&shop, "a", "1").await;
    let key = "a".to_owned();
    let read = async |copy: &Instance| copy.handle.get::<String>("joined", &key).await;
    until(async || {
        let [first, second] = [read(&copies[0]).await, read(&copies[1]).await];
        matches!(
            (first, second),
            (Ok(Some(_)), Err(ReadError::Elsewhere { endpoint: Some(_) }))
                | (Err(ReadError::Elsewhere { endpoint: Some(_) }), Ok(Some(_)))
        )
    })
    .await;
    until(async || copies.iter().all(|copy| !copy.handle.peers().is_empty())).await;
    shop.broker.stop();
    until(async || read(&copies[0]).await.is_err() && read(&copies[1]).await.is_err()).await;
    shop.broker.restart();
    until(async || read(&copies[0]).await.is_ok() || read(&copies[1]).await.is_ok()).await;
}

#[tokio::test]
async fn a_task_misses_one_of_its_offsets_only_if_it_has_committed_it() {
    let shop = Shop::open(&[]).await;
    shop.customer.create("returns", PARTITIONS).await;
    let start = || {
        let mut topology = Topology::new("shop");
        let names = topology.table::<String, String>("returns", "names");
        let orders = topology.stream::<String, String>("orders");
        orders.join_table("named", &names, |_, name| name.clone()).to("counts");
        Instance::start(topology, shop.config("only"))
    };
    shop.customer.order(1).await;
    shop.customer.send("returns", (0..10).map(|key| (key.to_string(), "x".into()))).await;
    let run = async || {
        let copy = start();
        until(async || shop.customer.is_consumed("orders").await).await;
        copy.close().await;
    };
    run().await;
    let partitions = vec![PartitionKey::new("orders", 1)];
    let call = DeleteGroupOffsets { group: "shop".into(), partitions };
    shop.customer.admin().delete_group_offsets(call).await.into_values().for_each(Result::unwrap);
    assert_stops(start(), "shop --topic orders:1`").await;
    // Java records no topic ids, and commits only the partitions that had records.
    set_offsets(&shop, offsets(&shop).await).await;
    run().await;
}

#[tokio::test]
async fn an_aborted_first_transaction_is_no_loss() {
    let shop = Shop::open(&[]).await;
    let config = TransactionalConfig::new(ProducerConfig::new(""), "earlier");
    let producer = TransactionalProducer::on(shop.customer.client.clone(), config).await;
    let mut transaction = producer.unwrap().begin_owned();
    for topic in [CHANGELOG, REPARTITION] {
        shop.customer.create(topic, PARTITIONS).await;
        transaction.send(Record::to(topic).key("k").value("v")).await.unwrap().await.unwrap();
    }
    transaction.abort().await.unwrap();
    shop.customer.order(1).await;
    round(&shop, 2).await;
}

/// Joins the values of each key in the store `joined`, and has the last one of `counts` in the global table `last`.
fn start_joining(config: StreamsConfig) -> Instance {
    let mut topology = Topology::new("shop");
    let orders = topology.stream::<String, String>("orders").group_by_key();
    orders.reduce("joined", |all, value| format!("{all}{value}"));
    topology.global_table::<String, String>("counts", "last");
    Instance::start(topology, config.set("statestore.cache.max.bytes", 0))
}

/// A new producer writes, because an old one does not survive a restore.
async fn add(shop: &Shop, key: &str, value: &str) {
    let producer =
        Producer::on(shop.config("").client().unwrap(), ProducerConfig::new("")).unwrap();
    for topic in ["orders", "counts"] {
        // The neighbours of the key `a` must lie in its partition.
        let partition = (headwater_producer::murmur2(b"a") & i32::MAX) % PARTITIONS;
        let record = Record::to(topic).partition(partition).key(key).value(value);
        producer.send(record).await.unwrap().await.unwrap();
    }
}

async fn await_value(copy: &Instance, store: &str, expected: &str) {
    let (key, expected) = ("a".to_owned(), Some(expected.to_owned()));
    until(async || copy.handle.get::<String>(store, &key).await.is_ok_and(|it| it == expected))
        .await;
}

fn copy_directory(from: &Path, to: &Path) {
    let mut copy = std::process::Command::new("cp");
    assert!(copy.arg("-a").arg(from.join(".")).arg(to).status().unwrap().success());
}

/// Processes `1`, makes a backup, and processes `2`. Returns the copy that did so.
async fn run_past_a_backup(shop: &mut Shop, config: StreamsConfig) -> Instance {
    let copy = start_joining(config.clone());
    add(shop, "a", "1").await;
    await_value(&copy, "joined", "1").await;
    copy.close().await;
    shop.broker.stop();
    copy_directory(shop.broker.log_dir(), &shop.folder.path().join("backup"));
    shop.broker.restart();
    let copy = start_joining(config);
    add(shop, "a", "2").await;
    await_value(&copy, "joined", "12").await;
    await_value(&copy, "last", "2").await;
    copy
}

fn restore(shop: &mut Shop) {
    shop.broker.lose_disk();
    copy_directory(&shop.folder.path().join("backup"), shop.broker.log_dir());
    shop.broker.restart();
}

#[tokio::test]
async fn state_files_from_before_a_restore_are_rebuilt() {
    let mut shop = Shop::open(&[]).await;
    let config = shop.config("late");
    run_past_a_backup(&mut shop, config.clone()).await.close().await;
    restore(&mut shop);
    // The logs grow past the offsets in the files.
    let other = start_joining(shop.config("other"));
    for key in ["b", "c", "d", "e"] {
        add(&shop, key, "x").await;
    }
    until(async || shop.customer.is_consumed("orders").await).await;
    other.close().await;
    let copy = start_joining(config);
    await_value(&copy, "last", "1").await;
    add(&shop, "a", "3").await;
    await_value(&copy, "joined", "13").await;
}

#[tokio::test]
async fn an_application_that_outlives_a_restore_goes_back_with_it() {
    for guarantee in ["exactly_once_v2", "at_least_once"] {
        let mut shop = Shop::open(&[]).await;
        let config = shop.config("only").set("processing.guarantee", guarantee);
        let copy = run_past_a_backup(&mut shop, config).await;
        restore(&mut shop);
        await_value(&copy, "joined", "1").await;
        await_value(&copy, "last", "1").await;
        add(&shop, "a", "3").await;
        await_value(&copy, "joined", "13").await;
    }
}

#[tokio::test]
async fn a_global_table_notices_a_restored_log_that_has_passed_its_position() {
    let mut shop = Shop::open(&[]).await;
    let [backup, longer] = ["backup", "longer"].map(|name| shop.folder.path().join(name));
    for (keys, directory) in [(&["a"][..], &backup), (&["b", "c"][..], &longer)] {
        for key in keys {
            add(&shop, key, "1").await;
        }
        shop.broker.stop();
        copy_directory(shop.broker.log_dir(), directory);
        shop.broker.restart();
    }
    restore(&mut shop);
    let mut topology = Topology::new("shop");
    topology.global_table::<String, String>("counts", "last");
    let copy = Instance::start(topology, shop.config("only"));
    add(&shop, "a", "2").await;
    await_value(&copy, "last", "2").await;
    shop.broker.lose_disk();
    // The outage is part of the scenario: a real restore takes longer than 10 s.
    let outage = tokio::time::timeout(Duration::from_secs(11), await_value(&copy, "last", "1"));
    assert!(outage.await.is_err());
    copy_directory(&longer, shop.broker.log_dir());
    shop.broker.restart();
    await_value(&copy, "last", "1").await;
}

#[tokio::test]
async fn a_crash_before_the_first_commit_interval_is_no_loss() {
    let shop = Shop::open(&[]).await;
    let config = shop.config("only").at_least_once().set("commit.interval.ms", 3_600_000);
    shop.customer.create("shop-joined-changelog", PARTITIONS).await;
    add(&shop, "a", "1").await;
    let copy = start_joining(config.clone());
    until(async || {
        let ends = shop.customer.offsets("shop-joined-changelog", OffsetSpec::Latest).await;
        ends.is_some_and(|ends| ends.contains(&1))
    })
    .await;
    copy.kill().await;
    start_joining(config).has(2, TaskPhase::Running).await;
}

#[tokio::test]
async fn a_standby_that_verifies_its_state_answers_despite_an_open_transaction() {
    let shop = Shop::open(&[("group.streams.num.standby.replicas", "1")]).await;
    let copies = ["first", "second"].map(|name| start_joining(shop.config(name)));
    let copies_with = async |value: &str| {
        let mut count = 0;
        for copy in &copies {
            let page =
                copy.handle.look_up_standby("joined", None, Lookup::Key(b"a".to_vec())).await;
            let rows = page.map(|page| page.rows).unwrap_or_default();
            count += rows.iter().filter(|(_, row)| row.value == value.as_bytes()).count();
        }
        count
    };
    add(&shop, "a", "1").await;
    until(async || copies_with("1").await == 2).await;
    let write = async |value: &'static str| {
        let config = TransactionalConfig::new(ProducerConfig::new(""), value)
            .timeout(Duration::from_secs(600));
        let producer = TransactionalProducer::on(shop.customer.client.clone(), config).await;
        let mut transaction = producer.unwrap().begin_owned();
        let record = Record::to("shop-joined-changelog").key("a").value(value);
        transaction.send(record).await.unwrap().await.unwrap();
        transaction
    };
    let (mut first, _open) = (write("2").await, write("3").await);
    // A standby verifies its state after 10 s without a committed record.
    let early = until(async || copies_with("2").await > 0);
    assert!(tokio::time::timeout(Duration::from_secs(11), early).await.is_err());
    first.commit().await.unwrap();
    until(async || copies_with("2").await > 0).await;
}
