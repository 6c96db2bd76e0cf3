//! Tests what a memory limit does to batches.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use super::{create, outcomes, produce_request};
use crate::support::{Broker, Options};
use headwater_protocol::records::{BatchBuilder, BatchOptions, Codec, Compression, NewRecord};
use headwater_protocol::wire::Records;
use headwater_types::ErrorCode;

/// Produces a zstd batch with `count` values of zeros.
fn produce(settings: &[(&'static str, &'static str)], count: usize, bytes: usize) -> ErrorCode {
    let mut broker =
        Broker::start_with(Options { settings: settings.into(), ..Options::default() });
    create(&mut broker, "t", 1, &[]);
    let compression = Compression { codec: Codec::Zstd, level: None };
    let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
    let (timestamp, value) = (broker.now.wall_ms, vec![0; bytes]);
    for _ in 0..count {
        batch.push(NewRecord { timestamp, value: Some(&value), ..NewRecord::default() }).unwrap();
    }
    let records = Records::in_memory(batch.finish().unwrap().into_bytes());
    outcomes(&broker.request(9, &produce_request(1, vec![(0, records)])))[0].1
}

#[test]
fn a_batch_decompresses_to_no_more_than_the_largest_request() {
    // The largest request has 2 MiB.
    let limit = ("memory.limit.bytes", "67108864");
    assert_eq!(produce(&[limit], 1, 2_000_000), ErrorCode::None);
    assert_eq!(produce(&[limit], 1, 3_000_000), ErrorCode::InvalidRecord);
    assert_eq!(produce(&[limit], 40_000, 0), ErrorCode::InvalidRecord);
    let raised = [limit, ("socket.request.max.bytes", "4000000")];
    assert_eq!(produce(&raised, 1, 3_000_000), ErrorCode::None);
    assert_eq!(produce(&[], 40_000, 100), ErrorCode::None);
}
