//! Tests tiered storage when the object store fails, loses objects, or belongs to another cluster.

use super::support::until;
use crate::mirror::support::{Side, UNCOMMITTED, same, write};
use crate::tier::bucket::State;
use crate::tier::support::{TIERED, TOPIC, metric, numbered, start, until_positive};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, CreateTopics, NewTopic, OffsetSpec,
};
use headwater_consumer::StartAt;
use std::fs;

#[tokio::test]
async fn in_an_outage_local_records_are_served_and_kept() {
    let (bucket, mut broker, side) = start(&[]).await;
    side.fill(0..60).await;
    bucket.set(State::Down);
    side.write(TOPIC, 60..90).await;
    side.until_status("The bucket is down.").await;
    until("the check", async || same(metric(&broker, "store_up").await?, 0)).await;
    // After a restart during the outage, the leader cannot load its manifest.
    broker.restart();

    let outage = async {
        side.write(TOPIC, 90..120).await;
        assert_eq!(side.read(StartAt::Offset(60), UNCOMMITTED).await.unwrap(), numbered(60..120));
        until_positive(&broker, "pending_bytes").await;
        side.create_topic("growing", 1, &TIERED).await;
        let producer = side.producer(&[]);
        until("an estimate for the disk", async || {
            write(&producer, "growing", 0..1).await;
            metric(&broker, "seconds_until_full").await
        })
        .await;
        bucket.set(State::Up);
    };
    // Use a second client, because a waiting request blocks later ones on its connection.
    let other = Side::new(broker.bootstrap(), Vec::new());
    let earliest = until("the start", async || other.offset(OffsetSpec::Earliest).await);
    assert_eq!(tokio::join!(earliest, outage).0, Some(0));
    side.until_local_start(90).await;
    until_positive(&broker, "store_up").await;
    side.expect(&numbered(0..120)).await;
}

#[tokio::test]
async fn a_hanging_store_holds_up_neither_local_clients_nor_a_restart() {
    let (bucket, mut broker, side) = start(&[]).await;
    side.fill(0..60).await;
    bucket.set(State::Hanging);
    let local = async {
        side.write(TOPIC, 60..90).await;
        side.read(StartAt::Offset(60), UNCOMMITTED).await.unwrap()
    };
    tokio::select! {
        read = side.read(StartAt::Offset(0), UNCOMMITTED) => panic!("{read:?}"),
        read = local => assert_eq!(read, numbered(60..90)),
    }
    broker.restart();
    bucket.set(State::Up);
    side.until_local_start(60).await;
    side.expect(&numbered(0..90)).await;
}

#[tokio::test]
async fn a_missing_or_changed_object_is_reported_and_never_skipped() {
    for kind in ["missing", "damaged"] {
        let (bucket, broker, side) = start(&[]).await;
        side.fill(0..60).await;
        let key = bucket.keys("topics/", ".log").remove(1);
        let (path, sound) = (bucket.path(&key), fs::read(bucket.path(&key)).unwrap());
        if kind == "missing" {
            fs::remove_file(&path).unwrap();
        } else {
            // Corrupt the batch's base offset, which the batch's own checksum does not cover.
            let mut changed = sound.clone();
            changed[7] ^= 1;
            fs::write(&path, changed).unwrap();
        }
        tokio::select! {
            Ok(read) = side.read(StartAt::Earliest, UNCOMMITTED) => panic!("{read:?}"),
            () = side.until_status(&key) => {}
        }
        until_positive(&broker, &format!(r#"errors_total{{operation="read",kind="{kind}"}}"#))
            .await;
        fs::write(&path, sound).unwrap();
        side.expect(&numbered(0..60)).await;
    }
}

#[tokio::test]
async fn a_missing_manifest_is_not_replaced() {
    let (bucket, mut broker, side) = start(&[("local.retention.bytes", "0")]).await;
    side.write(TOPIC, 0..20).await;
    side.until_local_start(20).await;
    broker.stop();
    let key = bucket.keys("topics/", "manifest.json").remove(0);
    let manifest = fs::read(bucket.path(&key)).unwrap();
    fs::remove_file(bucket.path(&key)).unwrap();
    let objects = bucket.keys("topics/", "");

    broker.restart();
    side.write(TOPIC, 20..40).await;
    side.until_status(&key).await;
    assert_eq!(bucket.keys("topics/", ""), objects);
    assert_eq!(side.offset(OffsetSpec::EarliestLocal).await.unwrap(), Some(20));
    fs::write(bucket.path(&key), manifest).unwrap();
    side.until_local_start(40).await;
    side.expect(&numbered(0..40)).await;
}

#[tokio::test]
async fn nothing_is_written_below_the_prefix_of_another_cluster() {
    let (bucket, first, _) = start(&[]).await;
    until_positive(&first, "store_up").await;
    // While the object store is down, the second cluster cannot see that the first cluster owns the prefix. It
    // therefore allows a tiered topic to be created.
    bucket.set(State::Down);
    let second = bucket.broker("second");
    let side = Side::new(second.bootstrap(), Vec::new());
    side.create_topic("orders", 1, &TIERED).await;
    side.write("orders", 0..60).await;
    bucket.set(State::Up);
    side.until_status("belongs to the cluster first").await;
    side.until_status("`headwater tier restore`").await;
    assert_eq!(metric(&second, "store_up").await.unwrap(), 0);
    assert_eq!(bucket.keys("topics/orders/", ""), Vec::<String>::new());

    let on = ("remote.storage.enable".to_owned(), "true".to_owned());
    let topic = NewTopic { configs: [on.clone()].into(), ..Default::default() };
    let call = CreateTopics { topics: [("new".to_owned(), topic)].into(), ..Default::default() };
    let error = side.admin.create_topics(call).await.remove("new").unwrap().unwrap_err();
    assert!(error.to_string().contains("belongs to the cluster first"), "{error}");

    side.create_topic("old", 1, &[]).await;
    let change = ConfigChange { name: on.0, operation: ConfigOperation::Set(on.1) };
    let resources = [(ConfigResource::topic("old"), vec![change])].into();
    let altered = side.admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    let error = altered.into_values().next().unwrap().unwrap_err();
    assert!(error.to_string().contains("belongs to the cluster first"), "{error}");
    side.alter_config("orders", "remote.storage.enable", ConfigOperation::Set("true".into())).await;
}
