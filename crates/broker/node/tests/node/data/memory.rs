//! Tests what a memory limit does to batches.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use super::{create, outcomes, produce_request};
use crate::support::{Broker, Options};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, Codec, Compression, NewRecord};
use headwater_protocol::wire::Records;
use headwater_settings::Budget;
use headwater_types::ErrorCode;

const MIB: usize = 1 << 20;
/// With this limit, the broker holds 10 MiB for one batch, and a request has 2.8 MiB.
const LIMIT: (&str, &str) = ("memory.limit.bytes", "92274688");
/// Zstandard's level 20 has a window of 32 MiB.
const WIDE: Compression = Compression { codec: Codec::Zstd, level: Some(20) };

fn start(configs: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start_with(Options { settings: vec![LIMIT], ..Options::default() });
    create(&mut broker, "t", 1, configs);
    broker
}

/// Produces `count` values of zeros, each a millisecond after the last.
fn produce(broker: &mut Broker, compression: Compression, count: i64, bytes: usize) -> ErrorCode {
    let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    let value = vec![0; bytes];
    for timestamp in broker.now.wall_ms..broker.now.wall_ms + count {
        let (key, value) = (Some(&b"k"[..]), Some(&value[..]));
        batch.push(NewRecord { timestamp, key, value, ..NewRecord::default() }).unwrap();
    }
    let records = Records::in_memory(batch.finish().unwrap().into_bytes());
    outcomes(&broker.request(9, &produce_request(1, vec![(0, records)])))[0].1
}

fn look_up(broker: &mut Broker, later_ms: i64) -> (ErrorCode, i64) {
    let timestamp = broker.now.wall_ms + later_ms;
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
    let response =
        broker.request(2, &ListOffsetsRequest { replica_id: -1, topics, ..Default::default() });
    let found = &response.topics[0].partitions[0];
    (ErrorCode::from_code(found.error_code).unwrap(), found.offset)
}

#[test]
fn a_batch_that_can_be_streamed_passes_with_each_codec_while_the_pool_is_full() {
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let broker = &mut start(&[]);
        let _everything = broker.node.memory().account(Budget::Groups).charge(100 * MIB);
        assert_eq!(produce(broker, codec.into(), 11, MIB), ErrorCode::None, "{codec}");
        assert_eq!(look_up(broker, 10), (ErrorCode::None, 10), "{codec}");
    }
    assert_eq!(produce(&mut start(&[]), Codec::Zstd.into(), 60_000, 0), ErrorCode::None);
}

#[test]
fn a_batch_that_must_be_held_is_split_if_it_can_never_fit() {
    for config in [("cleanup.policy", "compact"), ("compression.type", "lz4")] {
        let broker = &mut start(&[config]);
        assert_eq!(produce(broker, Codec::Zstd.into(), 4, MIB), ErrorCode::None);
        assert_eq!(produce(broker, Codec::Zstd.into(), 6, MIB), ErrorCode::MessageTooLarge);
        let usage = broker.node.memory().usage();
        let account = usage.iter().find(|one| one.budget == Budget::Decompression).unwrap();
        assert_eq!((account.used_bytes, account.refusals), (0, 1));
    }
    assert_eq!(produce(&mut start(&[]), WIDE, 11, MIB), ErrorCode::MessageTooLarge);
}

#[test]
fn a_passing_shortage_gets_a_retriable_error() {
    let recompressing = &mut start(&[("compression.type", "lz4")]);
    let everything = recompressing.node.memory().account(Budget::Groups).charge(100 * MIB);
    assert_eq!(produce(recompressing, Codec::Zstd.into(), 3, MIB), ErrorCode::RequestTimedOut);
    assert_eq!(produce(recompressing, Codec::Zstd.into(), 1, MIB), ErrorCode::None);
    drop(everything);
    assert_eq!(produce(recompressing, Codec::Zstd.into(), 3, MIB), ErrorCode::None);

    let broker = &mut start(&[]);
    assert_eq!(produce(broker, WIDE, 5, MIB), ErrorCode::None);
    let everything = broker.node.memory().account(Budget::Groups).charge(100 * MIB);
    assert_eq!(produce(broker, WIDE, 5, MIB), ErrorCode::RequestTimedOut);
    assert_eq!(look_up(broker, 3).0, ErrorCode::RequestTimedOut);
    drop(everything);
    assert_eq!(look_up(broker, 3), (ErrorCode::None, 3));
}
