//! The layout of a versioned store (KIP-889).
//!
//! | key | value |
//! |---|---|
//! | 0, key's length, key, inverted timestamp | 1 and the value, or nothing for a tombstone |
//! | 1, timestamp, key | nothing |
//!
//! The newest version of a key sorts first. The second kind of row finds expired versions.

use super::{Open, Put, damaged};
use crate::data::{Reader, fill, length_of, split_time};
use crate::error::StoreError;

/// The count of index rows that expiry holds in memory.
const EXPIRY_ROWS_MAX: usize = 1_024;

fn version_key<'a>(out: &'a mut Vec<u8>, key: &[u8], time: i64) -> &'a [u8] {
    fill(out, &[&[0], &length_of(key), key, &i64::MAX.wrapping_sub(time).to_be_bytes()])
}

impl Open<'_> {
    fn history_start(&self) -> i64 {
        (self.marks.now.observed - self.kind.retention()).max(0)
    }

    /// Finds the newest version up to `as_of`. Gives its time, and whether it has a value.
    fn version(
        &mut self,
        key: &[u8],
        as_of: i64,
        mut value: Option<&mut Vec<u8>>,
    ) -> Result<Option<(i64, bool)>, StoreError> {
        if as_of < 0 {
            return Ok(None);
        }
        let from = version_key(&mut self.marks.key, key, as_of);
        let to = version_key(&mut self.marks.value, key, -1);
        let mut found = None;
        self.bytes.scan(from, Some(to), &mut |key, row| {
            found = Some(
                split_time(key).map(|(_, time)| (i64::MAX.wrapping_sub(time), !row.is_empty())),
            );
            if let Some(value) = &mut value {
                value.extend_from_slice(row.get(1..).unwrap_or_default());
            }
            false
        })?;
        found.transpose().map_err(damaged)
    }

    pub(super) fn get_version(
        &mut self,
        key: &[u8],
        as_of: Option<i64>,
        value: &mut Vec<u8>,
    ) -> Result<Option<i64>, StoreError> {
        let as_of = as_of.unwrap_or(i64::MAX);
        // Before the start of the history, only the latest version can answer.
        let bound = if as_of < self.history_start() { i64::MAX } else { as_of };
        let found = self.version(key, bound, Some(value))?;
        Ok(found.and_then(|(time, present)| (present && time <= as_of).then_some(time)))
    }

    pub(super) fn put_version(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        time: i64,
    ) -> Result<Put, StoreError> {
        if time < self.history_start() {
            return Ok(Put::Expired);
        }
        let older = time < self.marks.now.observed
            && self.version(key, i64::MAX, None)?.is_some_and(|(latest, _)| time < latest);
        self.marks.now.observed = self.marks.now.observed.max(time);
        let row =
            value.map(|value| fill(&mut self.marks.value, &[&[1], value])).unwrap_or_default();
        self.bytes.put(version_key(&mut self.marks.key, key, time), Some(row))?;
        self.bytes.put(fill(&mut self.marks.key, &[&[1], &time.to_be_bytes(), key]), Some(&[]))?;
        Ok(if older { Put::Older } else { Put::Latest })
    }

    /// A version that leaves the history replaces the one before it. A tombstone goes as well.
    pub(super) fn expire_versions(&mut self) -> Result<(), StoreError> {
        let start = self.history_start();
        while self.marks.oldest < start {
            let from = fill(&mut self.marks.key, &[&[1], &self.marks.oldest.to_be_bytes()]);
            let to = fill(&mut self.marks.value, &[&[1], &start.to_be_bytes()]);
            let mut rows = Vec::new();
            self.bytes.scan(from, Some(to), &mut |row, _| {
                rows.push(row.to_vec());
                rows.len() < EXPIRY_ROWS_MAX
            })?;
            self.marks.oldest = start;
            for row in rows {
                let mut reader = Reader(row.get(1..).unwrap_or_default());
                let (time, key) = (reader.long().map_err(damaged)?, reader.0);
                let replaced = self.version(key, time - 1, None)?;
                let tombstone = self.version(key, time, None)?.filter(|(_, present)| !present);
                for (time, _) in replaced.into_iter().chain(tombstone) {
                    self.bytes.put(version_key(&mut self.marks.key, key, time), None)?;
                }
                self.bytes.put(&row, None)?;
                self.marks.oldest = time;
            }
        }
        Ok(())
    }
}
