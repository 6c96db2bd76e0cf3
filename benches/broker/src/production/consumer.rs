//! The fetches of a consumer from one broker, in an incremental fetch session and with the defaults of Java's consumer.

use super::connection::{Fields, Request};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;

const FETCH: (i16, i16) = (1, 7);
const WAIT_MS_MAX: i32 = 500;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;
const PARTITION_BYTES_MAX: i32 = 1 << 20;

/// A batch in the response to a fetch.
pub struct Fetched<'a> {
    pub partition: usize,
    pub offset: i64,
    pub batch: &'a [u8],
}

/// A consumer's session with one broker.
pub struct Session {
    topic: &'static str,
    id: i32,
    epoch: i32,
    /// The next offset of each partition.
    offsets: BTreeMap<usize, i64>,
    /// The broker does not know the offsets of these partitions yet.
    changed: Vec<usize>,
}

impl Session {
    pub fn new(topic: &'static str, offsets: BTreeMap<usize, i64>) -> Self {
        Self { topic, id: 0, epoch: 0, changed: offsets.keys().copied().collect(), offsets }
    }

    /// The next fetch.
    pub fn request(&mut self) -> Request {
        let mut request = Request::new(FETCH);
        // No replica, at least one byte, and read_uncommitted.
        request.i32(-1).i32(WAIT_MS_MAX).i32(1).i32(RESPONSE_BYTES_MAX).bytes(&[0]);
        request.i32(self.id).i32(self.epoch).number(self.changed.len().min(1));
        if !self.changed.is_empty() {
            request.text(self.topic).number(self.changed.len());
        }
        for partition in self.changed.drain(..) {
            let offset = self.offsets.get(&partition).copied().unwrap_or(0);
            request.number(partition).i64(offset).i64(-1).i32(PARTITION_BYTES_MAX);
        }
        request.number(0); // forgotten topics
        self.epoch += 1;
        request
    }

    /// Gives each whole batch of a response to `read`. It fails on a gap or a repeat in the offsets.
    pub fn handle(
        &mut self,
        mut response: Fields<'_>,
        mut read: impl FnMut(Fetched<'_>) -> Result<()>,
    ) -> Result<()> {
        response.i32()?; // throttle time
        response.success("Fetch")?;
        self.id = response.i32()?;
        ensure!(self.id != 0, "the broker has made no fetch session");
        for _ in 0..response.partitions()? {
            let partition = response.number()?;
            response.success("Fetch")?;
            response.bytes(3 * 8)?; // high watermark, last stable offset, log start
            ensure!(response.number()? == 0, "a fetch lists aborted transactions");
            let size = response.number()?;
            let mut records = response.bytes(size)?;
            let next = self.offsets.get_mut(&partition).context("an assigned partition")?;
            let before = *next;
            while let Some((batch, rest)) = split_batch(records) {
                let mut header = Fields(batch);
                let offset = header.i64()?;
                ensure!(offset == *next, "partition {partition} gave offset {offset} for {next}");
                header.bytes(4 + 4 + 1 + 4 + 2)?; // up to the last offset delta
                *next += i64::from(header.i32()?) + 1;
                read(Fetched { partition, offset, batch })?;
                records = rest;
            }
            if *next != before {
                self.changed.push(partition);
            }
        }
        Ok(())
    }
}

/// Splits off the first batch, unless the response ends within it.
fn split_batch(records: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = u32::from_be_bytes(*records.get(8..)?.first_chunk()?);
    records.split_at_checked(12 + length as usize)
}
