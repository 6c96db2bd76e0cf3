//! Tests that Headwater's `__consumer_offsets` records match those of Apache Kafka 4.3.1.

use super::admin::list;
use super::offsets::{committing, fetching, offset_of};
use crate::classic::Random;
use crate::harness::{Cluster, Coordinator, to_batch};

use bytes::Bytes;
use headwater_coordinator::{Loader, LogRecord};
use headwater_group::{Groups, Record};
use headwater_protocol::messages::classic_group_records::{
    GroupMetadataValue, MemberMetadata, OffsetCommitValue,
};
use headwater_types::Uuid;

pub const EVERY_RECORD: &str = include_str!("../../testdata/every-record.txt");
const REAL_LOG: &str = include_str!("../../testdata/consumer-offsets-0.txt");

pub fn bytes(hex: &str) -> Bytes {
    let digits: Vec<u8> = hex.chars().map(|it| it.to_digit(16).expect("hex") as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

pub fn records(text: &str) -> impl Iterator<Item = LogRecord> {
    text.lines().filter(|line| !line.starts_with('#')).map(|line| {
        let (key, value) = line.split_once(' ').expect("two columns");
        LogRecord { key: bytes(key), value: (value != "-").then(|| bytes(value)) }
    })
}

fn decode(record: &LogRecord) -> Option<Record> {
    Record::decode(record.key.clone(), record.value.clone()).expect("legible")
}

#[test]
fn current_kafka_records_are_encoded_to_the_same_bytes() {
    for record in records(REAL_LOG) {
        let read = decode(&record).expect("a record of ours");
        assert_eq!(read.encode().expect("written"), record, "{read:?}");
    }
    // `EVERY_RECORD` also has versions that the coordinator does not write. Only records in the versions that it writes
    // re-encode to the same bytes.
    let same = records(EVERY_RECORD).filter(|record| {
        decode(record).is_some_and(|read| read.encode().expect("written") == *record)
    });
    assert_eq!(same.count(), 2 + 1 + 7 + 1 + 1);
}

#[test]
fn every_version_of_an_offset_is_read() {
    let read: Vec<OffsetCommitValue> = records(EVERY_RECORD)
        .filter_map(|record| match decode(&record) {
            Some(Record::OffsetCommit(key, value)) => {
                assert_eq!((&*key.group, &*key.topic, key.partition), ("g", "t", 3));
                value
            }
            _ => None,
        })
        .collect();
    let oldest = OffsetCommitValue {
        offset: 7,
        metadata: "m".into(),
        commit_timestamp: 1_000,
        ..Default::default()
    };
    let with_expiry = OffsetCommitValue { expire_timestamp: 2_000, ..oldest.clone() };
    let with_epoch = OffsetCommitValue { leader_epoch: 5, ..oldest.clone() };
    let topic_id = Uuid(*b"\x01\x23\x45\x67\x89\xab\x4d\xef\x01\x23\x45\x67\x89\xab\xcd\xef");
    let newest = OffsetCommitValue { topic_id, ..with_epoch.clone() };
    let older = oldest.clone();
    assert_eq!(read, [oldest, older.clone(), with_expiry, older, with_epoch, newest]);
}

#[test]
fn every_version_of_a_group_is_read() {
    let read = records(EVERY_RECORD).filter_map(|record| match decode(&record) {
        Some(Record::GroupMetadata(_, value)) => value,
        _ => None,
    });
    for (version, value) in read.enumerate() {
        let member = MemberMetadata {
            member_id: "m-1".into(),
            group_instance_id: (version >= 3).then(|| "i".into()),
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout: if version >= 1 { 20 } else { -1 },
            session_timeout: 10,
            subscription: Bytes::from_static(&[1]),
            assignment: Bytes::from_static(&[2, 3]),
            ..Default::default()
        };
        let expected = GroupMetadataValue {
            protocol_type: "consumer".into(),
            generation: 4,
            protocol: Some("range".into()),
            leader: Some("m-1".into()),
            current_state_timestamp: if version >= 2 { 3_000 } else { -1 },
            members: vec![member],
            ..Default::default()
        };
        assert_eq!(value, expected, "version {version}");
    }
}

#[test]
fn known_records_are_decoded_and_unknown_records_are_errors() {
    assert!(records(EVERY_RECORD).all(|record| decode(&record).is_some()));
    assert!(Record::decode(bytes("0063000167"), None).is_err(), "kind 99");
    let newer = Record::decode(bytes("0002000167"), Some(bytes("000500")));
    assert!(newer.is_err(), "version 5 of a group");
}

#[test]
fn a_log_written_by_kafka_can_be_loaded() {
    let log = vec![records(REAL_LOG).collect()];
    let mut coordinator = Coordinator::with_log(Cluster::default(), log);
    let mut read = |group: &str| offset_of(Some(coordinator.request(fetching(group))));
    assert_eq!((read("classic-group"), read("new-group"), read("simple")), (0, 0, -1));
}

#[test]
fn the_loader_skips_only_the_damaged_records() {
    let mut all: Vec<LogRecord> = records(REAL_LOG).collect();
    let whole = all.len();
    for cut in 0..whole {
        let mut broken = all[cut].clone();
        broken.value = Some(Bytes::from_static(&[0]));
        all.push(broken);
    }
    all.push(LogRecord { key: Bytes::new(), value: None });
    let mut loader = Loader::new(Groups::new());
    loader.apply(&to_batch(&all, 0));
    assert_eq!(loader.skipped().count, whole + 1);
}

#[test]
fn corrupted_record_values_affect_only_their_own_keys() {
    let all: Vec<LogRecord> = records(EVERY_RECORD).chain(records(REAL_LOG)).collect();
    for seed in 0..200 {
        let mut random = Random::from_seed(seed);
        let mut log: Vec<LogRecord> = Vec::new();
        for _ in 0..40 {
            let mut record = all[random.below(all.len())].clone();
            let value = record.value.take().map(Vec::from);
            record.value = value.filter(|_| !random.one_in(10)).map(|mut value| {
                for _ in 0..random.below(3) {
                    let place = random.below(value.len());
                    value[place] = [0, 1, 2, 0x7f, 0x80, 0xff][random.below(6)];
                }
                value.into()
            });
            log.push(record);
        }
        let mut coordinator = Coordinator::with_log(Cluster::with(&[("orders", 3)]), vec![log]);
        coordinator.commits_at_once = true;
        coordinator.request(committing("s", "", -1, 5));
        for _ in 0..10 {
            coordinator.advance_time(100_000_000);
            list(&mut coordinator, &[], &[]);
        }
        coordinator.request(committing("s", "", -1, 6));
        assert_eq!(offset_of(Some(coordinator.request(fetching("s")))), 6);
    }
}
