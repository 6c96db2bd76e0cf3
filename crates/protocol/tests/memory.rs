//! Checks the memory bounds of decoding with a counting allocator. Freed allocations count too.
//!
//! One test, so that no other thread allocates meanwhile.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]
#![cfg(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd"))]

use bytes::Bytes;
use headwater_protocol::records::{
    BatchBuilder, BatchOptions, Codec, CompressionError, NewRecord, compress, decompress,
};
use headwater_protocol::wire::{MEMORY_BASE_BYTES, MEMORY_FACTOR, Reader};
use headwater_protocol::{Message, for_each_api, messages};
use headwater_types::SplitMix64;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Buffers of fixed size that a decoder may have besides its output: LZ4 has blocks of 4 MiB.
const DECODER_BYTES: usize = 13 << 20;

/// The allocation limit for scanning a batch of any size. It covers gzip's state and Zstandard's window.
const SCAN_BYTES: usize = 9 << 20;

/// Runs `work`, and returns the bytes allocated (including reallocations) and its result.
fn allocated<T>(work: impl FnOnce() -> T) -> (usize, T) {
    let region = Region::new(ALLOCATOR);
    let result = work();
    let stats = region.change();
    let grown = usize::try_from(stats.bytes_reallocated).unwrap_or(0);
    (stats.bytes_allocated + grown, result)
}

fn costs_little<T: Message>(frame: &Bytes) {
    for version in T::VERSIONS {
        let (bytes, _) = allocated(|| T::decode(&mut Reader::new(frame.clone()), version));
        let allowed = MEMORY_FACTOR * frame.len() + MEMORY_BASE_BYTES;
        assert!(bytes <= allowed, "{} version {version}: {bytes} of {allowed}", T::NAME);
    }
}

macro_rules! every_message {
    ($($key:ident $module:ident $request:ident $response:ident;)*) => {
        fn every_message_costs_little(frame: &Bytes) {
            $(
                costs_little::<messages::$module::$request>(frame);
                costs_little::<messages::$module::$response>(frame);
            )*
        }
    };
}

for_each_api!(every_message);

#[test]
fn memory_is_bounded() {
    hostile_frames();
    bombs();
    records_are_slices();
    scans_keep_nothing();
}

fn hostile_frames() {
    // Frames that try to maximise allocation: all ones, all twos (one element or character each), huge non-compact
    // counts, and random bytes.
    let mut random = SplitMix64::new(1);
    let mut noise =
        |limit: u64| (0..20_000).map(|_| (random.draw() % limit) as u8).collect::<Bytes>();
    let mut frames = vec![
        Bytes::from_static(&[0x7f; 12]),
        Bytes::from(vec![0; 100_000]),
        Bytes::from(vec![1; 100_000]),
        Bytes::from(vec![2; 100_000]),
        Bytes::from([0u8, 0, 0, 1].repeat(20_000)),
        Bytes::from([0u8, 0, 0xff, 0xff].repeat(20_000)),
        Bytes::from([0xff, 0xff, 3, 1].repeat(20_000)),
    ];
    frames.extend([2, 3, 4, 16, 256].map(&mut noise));
    // Array counts of about the frame's length, and of twice that.
    for claimed in [99_990u32, 199_980] {
        let mut frame = vec![0; 100_000];
        frame[..4].copy_from_slice(&claimed.to_be_bytes());
        frames.push(Bytes::from(frame));
        let mut frame = vec![0; 100_000];
        frame[..3].copy_from_slice(&[
            0x80 | (claimed as u8 & 0x7f),
            0x80 | ((claimed >> 7) as u8 & 0x7f),
            (claimed >> 14) as u8,
        ]);
        frames.push(Bytes::from(frame));
    }
    for frame in &frames {
        every_message_costs_little(frame);
    }
}

fn bombs() {
    let zeros = vec![0; 16 << 20];
    let limit_bytes = 1 << 20;
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let bomb = compress(codec.into(), &zeros).unwrap();
        let (bytes, result) = allocated(|| decompress(codec, &bomb, limit_bytes));
        assert_eq!(result, Err(CompressionError::TooLarge { limit_bytes }), "{codec}");
        let allowed = DECODER_BYTES + 3 * bomb.len() + 4 * limit_bytes;
        assert!(bytes <= allowed, "{codec}: {bytes} of {allowed}");
        assert_eq!(decompress(codec, &bomb, zeros.len()).unwrap().len(), zeros.len());
    }
}

/// Reading a Produce request and walking through its records allocates per batch, not per record.
fn records_are_slices() {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for _ in 0..10_000 {
        builder
            .push(NewRecord { key: Some(b"key"), value: Some(b"value"), ..NewRecord::default() })
            .unwrap();
    }
    let batch = builder.finish().unwrap();
    let records = batch.records(1 << 30).unwrap();
    let region = Region::new(ALLOCATOR);
    let summary = records.summarize().unwrap();
    let mut key_bytes = 0;
    for record in records {
        key_bytes += record.unwrap().key.unwrap().len();
    }
    assert!(region.change().allocations <= 4, "{:?}", region.change());
    assert_eq!((summary.records, key_bytes), (10_000, 30_000));
}

/// Scanning allocates neither per record nor for what the records decompress to, and hardly anything
/// once a thread has its buffers.
fn scans_keep_nothing() {
    for codec in Codec::ALL {
        let mut builder =
            BatchBuilder::new(BatchOptions { compression: codec.into(), ..Default::default() });
        let value = vec![7; 4 << 20];
        for value in [&value[..], b"short"].into_iter().cycle().take(10) {
            builder.push(NewRecord { value: Some(value), ..NewRecord::default() }).unwrap();
        }
        let batch = builder.finish().unwrap();
        batch.scan(1 << 30, |_| ()).unwrap();
        let mut records = 0;
        let (bytes, summary) = allocated(|| batch.scan(1 << 30, |_| records += 1).unwrap());
        assert_eq!((records, summary.records), (10, 10));
        assert!(bytes <= SCAN_BYTES, "{codec}: {bytes}");
    }
}
