//! A fake in-memory log for the tiered storage tests. Each batch has two records, and each record's timestamp is ten
//! times its offset.

use crate::{
    AbortedTxn, EpochStart, Error, LocalLog, LocalSegment, LocalState, Manifest, UploadSource,
};
use bytes::Bytes;
use headwater_protocol::records::{BatchBuilder, BatchOptions, Codec, NewRecord};
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;

#[derive(Clone, Default)]
pub struct Log {
    /// All batches by base offset. Those before the local log start are kept so that tests can compare reads against
    /// them.
    pub batches: BTreeMap<i64, Bytes>,
    /// The base offset of each segment, with the active segment last.
    pub bases: Vec<i64>,
    pub aborted: Vec<AbortedTxn>,
    /// How far the last stable offset lies behind the log end offset.
    pub unstable: i64,
    /// When all records arrived. By default a segment's last record arrived at its end offset.
    pub arrived_ms: Option<i64>,
    /// The local log's start and end offsets, leader epochs and tiering settings.
    pub local: LocalState,
}

pub fn batch(base: i64, epoch: i32, timestamps: &[i64], value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Codec::None.into(),
        base_offset: Offset(base),
        leader_epoch: LeaderEpoch(epoch),
        ..BatchOptions::default()
    });
    for &timestamp in timestamps {
        builder.push(NewRecord { timestamp, value: Some(value), ..NewRecord::default() }).unwrap();
    }
    builder.finish().unwrap().into_bytes()
}

impl Log {
    pub fn new() -> Self {
        Self { bases: vec![0], ..Self::default() }
    }

    pub fn begin(&mut self, epoch: i32) {
        let start = self.local.end.next();
        self.local.epochs.retain(|one| one.start < start);
        self.local.epochs.push(EpochStart { epoch: LeaderEpoch(epoch), start });
    }

    pub fn append(&mut self, value: &[u8]) {
        let (base, epoch) = (self.local.end.0, self.local.epochs.last().unwrap().epoch.0);
        self.batches.insert(base, batch(base, epoch, &[base * 10, base * 10 + 10], value));
        self.local.end.0 += 2;
    }

    pub fn roll(&mut self) {
        self.bases.push(self.local.end.0);
        self.bases.dedup();
    }

    /// Appends closed segments that end at these offsets.
    pub fn fill(&mut self, ends: &[i64]) {
        for &end in ends {
            while self.local.end.0 < end {
                self.append(b"value");
            }
            self.roll();
        }
    }

    /// Returns a copy of this log that is truncated at `end`, with its log start offset reset to 0.
    pub fn replica(&self, end: i64) -> Self {
        let mut log = self.clone();
        log.batches.retain(|base, _| *base < end);
        log.bases.retain(|base| *base <= end);
        (log.local.start, log.local.requested_start) = (Offset(0), Offset(0));
        log.local.end = EndOffset(end);
        log
    }

    /// The concatenated bytes of the batches that overlap the offsets `from..end`.
    pub fn bytes(&self, from: i64, end: i64) -> Vec<u8> {
        let batches = self.batches.range(from - 1..end).filter(|_| from < end);
        batches.map(|(_, bytes)| bytes.to_vec()).collect::<Vec<_>>().concat()
    }

    pub fn aborted_in(&self, from: i64, end: i64) -> Vec<AbortedTxn> {
        self.aborted.iter().filter(|one| from <= one.last.0 && one.first.0 < end).copied().collect()
    }

    fn size(&self, base: i64, end: i64) -> u64 {
        self.batches.range(base..end).map(|(_, bytes)| bytes.len() as u64).sum()
    }
}

impl LocalLog for Log {
    fn state(&self) -> Result<LocalState, Error> {
        let mut local = self.local.clone();
        let start = local.start;
        for pair in self.bases.windows(2).filter(|pair| pair[1] > start.0) {
            local.segments.push(LocalSegment {
                base: Offset(pair[0]),
                end: EndOffset(pair[1]),
                bytes: self.size(pair[0], pair[1]),
                newest_ms: pair[1] * 10 - 10,
                modified_ms: self.arrived_ms.unwrap_or(pair[1]),
            });
        }
        local.active_bytes = self.size(*self.bases.last().unwrap(), i64::MAX);
        local.last_stable = EndOffset((local.end.0 - self.unstable).max(start.0));
        let first = local.epochs.iter().rposition(|one| one.start <= start).unwrap();
        local.epochs.drain(..first);
        local.epochs[0].start = start;
        Ok(local)
    }

    fn open(&self, from: Offset, end: EndOffset) -> Result<UploadSource, Error> {
        assert!(from >= self.local.start && self.bases.contains(&end.0));
        Ok(UploadSource {
            batches: Box::new(Cursor::new(self.bytes(from.0, end.0))),
            aborted: self.aborted_in(from.0, end.0),
            snapshot: Some(Bytes::from(format!("producers at {end}"))),
        })
    }

    fn batch_at(&self, offset: Offset) -> Result<Bytes, Error> {
        Ok(self.bytes(offset.0, offset.0 + 1).into())
    }

    fn start_moved(&self, _: Arc<Manifest>) {
        panic!("this log does not change during a step");
    }
}
