//! Tests checkpoint verification, both against the original log and against logs with a different history.

use crate::common::*;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_client::{AdminClient, EndOffset, Uuid};
use headwater_consumer::Isolation::{ReadCommitted, ReadUncommitted};
use headwater_consumer::{Checkpoint, Fingerprint, TopicIdentity, Verdict};
use headwater_producer::{ProducerConfig, Record, TransactionalConfig, TransactionalProducer};

#[tokio::test]
async fn a_checkpoint_is_valid_only_after_its_own_record() {
    let broker = broker().await;
    let client = client(&broker.bootstrap());
    create(&client, "log", 1).await;
    let config = TransactionalConfig::new(ProducerConfig::new(""), "writer");
    let mut writer = TransactionalProducer::on(client.clone(), config).await.unwrap().begin_owned();
    // Write a log that holds records `a` and `b`, a commit marker, record `c` and an abort marker.
    let time = headwater_client::environment::wall_time().as_millis() as i64;
    let record = |value: &'static str| Record::to("log").value(value).timestamp_ms(time);
    drop(writer.send(record("a")).await.unwrap());
    drop(writer.send(record("b")).await.unwrap());
    writer.commit().await.unwrap();
    writer.send(record("c")).await.unwrap().await.unwrap();
    writer.abort().await.unwrap();

    let own = TopicIdentity::fetch(&client, "log").await.unwrap();
    let recreated = TopicIdentity::new(client.cluster().cluster_id().unwrap(), Uuid([7; 16]));
    let foreign = TopicIdentity::new("other", client.cluster().topic("log").unwrap().id);
    let verify = async |identity, offset, value: &str, time, isolation| {
        let fingerprint = Fingerprint::of(None, Some(value.as_bytes()));
        let text = Checkpoint::after_write(identity, offset, fingerprint, time).encode();
        let checkpoint = Checkpoint::decode(&text).unwrap();
        checkpoint.verify(&client, &("log", 0).into(), isolation).await.unwrap()
    };
    assert_eq!(verify(own, 1, "b", time, ReadCommitted).await, Verdict::Valid);
    assert_eq!(verify(own, 3, "c", time, ReadUncommitted).await, Verdict::Valid);
    assert_eq!(verify(recreated, 1, "b", time, ReadCommitted).await, Verdict::OtherTopic);
    assert_eq!(verify(foreign, 1, "b", time, ReadCommitted).await, Verdict::OtherCluster);
    assert_eq!(verify(own, 1, "b", time + 1, ReadCommitted).await, Verdict::Diverged);
    for offset in 0..7 {
        let verdict = verify(own, offset, "c", time, ReadCommitted).await;
        assert_eq!(verdict, Verdict::Diverged, "at {offset}");
    }

    let before = [(PartitionKey::new("log", 0), Some(EndOffset(1)))].into();
    let call = DeleteRecords { before, timeout_ms: 30_000 };
    assert!(AdminClient::on(client.clone()).delete_records(call).await.values().all(Result::is_ok));
    assert_eq!(verify(own, 0, "a", time, ReadCommitted).await, Verdict::Unknown);
    assert_eq!(verify(own, 1, "b", time, ReadCommitted).await, Verdict::Valid);
}

#[test]
fn the_stored_form_does_not_change() {
    // The CRC-32C of "123456789" is the standard check value e3069283, which appears twice in the expected text.
    let identity = TopicIdentity::new("123456789", Uuid::ZERO);
    let checkpoint =
        Checkpoint::after_write(identity, 5, Fingerprint::of(None, Some(b"123456789")), -1);
    let text = "1:e3069283:AAAAAAAAAAAAAAAAAAAAAA:5:-1:ffffffffe3069283";
    assert_eq!((&*checkpoint.encode(), checkpoint.next_offset()), (text, 6));
    assert_eq!(Checkpoint::decode(text), Some(checkpoint));
    for other in ["", "5", &text.replacen('1', "2", 1), &text.replace(":5:", ":-5:")] {
        assert_eq!(Checkpoint::decode(other), None, "{other}");
    }
}

#[test]
fn a_checkpoint_keeps_its_leader_epoch_within_the_promised_length() {
    let (offset, time) = (i64::MAX, i64::MIN);
    let text =
        format!("2:e3069283:AAAAAAAAAAAAAAAAAAAAAA:{offset}:{time}:ffffffffe3069283:7fffffff");
    let checkpoint = Checkpoint::decode(&text).unwrap();
    assert_eq!((checkpoint.leader_epoch(), text.len()), (Some(i32::MAX), 100));
    assert_eq!(checkpoint.encode(), text);
    assert_eq!(Checkpoint::decode(&text.replace(":7fffffff", ":-1")), None);
}
