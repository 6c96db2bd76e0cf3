//! Reads and writes of one store, and the layouts of key-value, window and session stores.
//!
//! | store | key | value |
//! |---|---|---|
//! | key-value | key | value, timestamp |
//! | window | segment, key's length, key, start, sequence number | value, timestamp |
//! | session | segment, key's length, key, end, start | value, timestamp |
//!
//! A segment is a span of time. It leads the key, so that expired rows form one range.

use super::{ByteStore, StoreKind, damaged};
use crate::data::{Reader, fill, length_of, split_time, too_short};
use crate::error::StoreError;
use crate::typed::FormatError;
use std::ops::RangeInclusive;

/// The key of [`Progress`]. It sorts behind all rows. Key-value stores do not have it.
const PROGRESS_KEY: &[u8] = &[0xff];
const SEGMENT_MS_MIN: i64 = 1_000;

/// A window store cuts its retention into at most so many segments. Short segments keep the newest
/// rows together, but a search through all times visits each segment.
const SEGMENTS_MAX: i64 = 16;

/// Facts that follow from the changelog. With them a restart does not reopen closed windows.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Progress {
    /// The largest time in a key. Retention counts from it.
    pub observed: i64,
    /// The largest timestamp of a record.
    pub newest: i64,
    /// The last sequence number of a window store, or the count of a buffer's rows.
    pub counter: i64,
}

/// The part of a store that lives in the task.
#[derive(Default)]
pub(crate) struct Marks {
    pub now: Progress,
    saved: Progress,
    /// No entry of the store's time index is older. Scans start here, behind the deleted entries.
    pub oldest: i64,
    /// A row that is exactly as old as the retention is still live. In Java it has expired.
    pub is_inclusive: bool,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

impl Marks {
    pub fn load(kind: StoreKind, bytes: &mut dyn ByteStore) -> Result<Self, StoreError> {
        let mut marks = Self::default();
        if kind != StoreKind::KeyValue && bytes.get(PROGRESS_KEY, &mut marks.value)? {
            let mut reader = Reader(&marks.value);
            let mut next = || reader.long().map_err(damaged);
            marks.now = Progress { observed: next()?, newest: next()?, counter: next()? };
            marks.oldest = next()?;
            marks.saved = marks.now;
        }
        Ok(marks)
    }

    fn first_live(&self, kind: StoreKind) -> i64 {
        self.now.observed.saturating_sub(kind.retention() - i64::from(!self.is_inclusive)).max(0)
    }

    /// The key ranges of the live rows whose start (window) or end (session) is among `times`.
    pub fn ranges(&self, kind: StoreKind, times: RangeInclusive<i64>) -> Ranges {
        let from = self.first_live(kind).max(*times.start());
        let to = self.now.observed.min(*times.end());
        let last = if from <= to { kind.segment(to) } else { -1 };
        Ranges { segments: kind.segment(from)..=last, from, to }
    }
}

pub(crate) struct Ranges {
    segments: RangeInclusive<i64>,
    from: i64,
    to: i64,
}

impl Ranges {
    /// Writes the bounds of the next range, if there is one.
    pub fn next(&mut self, key: &[u8], from: &mut Vec<u8>, to: &mut Vec<u8>) -> bool {
        let Some(segment) = self.segments.next().map(i64::to_be_bytes) else { return false };
        fill(from, &[&segment, &length_of(key), key, &self.from.to_be_bytes()]);
        fill(to, &[&segment, &length_of(key), key, &(self.to as u64 + 1).to_be_bytes()]);
        true
    }
}

impl StoreKind {
    pub(crate) fn retention(self) -> i64 {
        match self {
            Self::Window { retention, .. }
            | Self::Session { retention }
            | Self::Versioned { retention } => retention,
            Self::KeyValue | Self::Buffer => i64::MAX,
        }
    }

    fn segment(self, time: i64) -> i64 {
        let span = match self {
            Self::Window { size, retention } => size.max(retention / SEGMENTS_MAX),
            _ => self.retention(),
        };
        time / span.max(SEGMENT_MS_MIN)
    }

    /// Splits the key of a window or a session into the front, the time, and the number behind it.
    fn split(self, key: &[u8]) -> Result<(&[u8], i64, i64), FormatError> {
        let (rest, last) = if let Self::Session { .. } = self {
            split_time(key)?
        } else {
            let (rest, sequence) = key.split_last_chunk().ok_or_else(too_short)?;
            (rest, i32::from_be_bytes(*sequence).into())
        };
        let (front, time) = split_time(rest)?;
        Ok((front, time, last))
    }
}

/// A row of a window store or a session store.
pub(crate) struct WindowRow<'a> {
    pub start: i64,
    pub end: i64,
    pub value: &'a [u8],
    pub timestamp: i64,
}

impl<'a> WindowRow<'a> {
    pub fn parse(kind: StoreKind, key: &[u8], value: &'a [u8]) -> Result<Self, FormatError> {
        let ((_, time, last), (value, timestamp)) = (kind.split(key)?, split_time(value)?);
        Ok(match kind {
            StoreKind::Window { size, .. } => {
                Self { start: time, end: time.saturating_add(size), value, timestamp }
            }
            _ => Self { start: last, end: time, value, timestamp: time },
        })
    }
}

/// The outcome of a write.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Put {
    Latest,
    /// A versioned store has a newer version.
    Older,
    /// The row is older than the retention, so the store did not take it.
    Expired,
}

/// A store with its bytes at hand.
pub(crate) struct Open<'a> {
    pub kind: StoreKind,
    pub marks: &'a mut Marks,
    pub bytes: &'a mut dyn ByteStore,
}

impl Open<'_> {
    /// Reads a row into `value`, and gives its timestamp. Only a versioned store heeds `as_of`.
    pub fn get(
        &mut self,
        key: &[u8],
        as_of: Option<i64>,
        value: &mut Vec<u8>,
    ) -> Result<Option<i64>, StoreError> {
        value.clear();
        let mut session_end = None;
        let found = match self.kind {
            StoreKind::KeyValue => self.bytes.get(key, value)?,
            StoreKind::Versioned { .. } => return self.get_version(key, as_of, value),
            StoreKind::Buffer => return self.get_held(key, value),
            StoreKind::Window { .. } | StoreKind::Session { .. } => {
                let (time, _) = self.locate(key)?;
                session_end = matches!(self.kind, StoreKind::Session { .. }).then_some(time);
                time >= self.marks.first_live(self.kind)
                    && self.bytes.get(&self.marks.key, value)?
            }
        };
        if !found {
            return Ok(None);
        }
        let (front, timestamp) = split_time(value).map_err(damaged)?;
        value.truncate(front.len());
        Ok(session_end.or(Some(timestamp)))
    }

    /// Applies one record of the changelog.
    pub fn put(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<Put, StoreError> {
        let key = match self.kind {
            StoreKind::KeyValue => key,
            StoreKind::Versioned { .. } => return self.put_version(key, value, timestamp),
            StoreKind::Buffer => return self.put_held(key, value).map(|()| Put::Latest),
            StoreKind::Window { .. } | StoreKind::Session { .. } => {
                let (time, last) = self.locate(key)?;
                if time > self.marks.now.observed {
                    let before = self.kind.segment(self.marks.first_live(self.kind));
                    self.marks.now.observed = time;
                    let first = self.kind.segment(self.marks.first_live(self.kind));
                    if first > before {
                        self.bytes.expire(&first.to_be_bytes())?;
                    }
                }
                let now = &mut self.marks.now;
                now.newest = now.newest.max(timestamp).max(time);
                now.counter = last;
                if time < self.marks.first_live(self.kind) {
                    return Ok(Put::Expired);
                }
                &self.marks.key
            }
        };
        let value =
            value.map(|value| fill(&mut self.marks.value, &[value, &timestamp.to_be_bytes()]));
        self.bytes.put(key, value).map(|()| Put::Latest)
    }

    /// Writes the local key of a window or a session to `marks.key`, and gives its two numbers.
    fn locate(&mut self, key: &[u8]) -> Result<(i64, i64), StoreError> {
        let (front, time, last) = self.kind.split(key).map_err(damaged)?;
        fill(
            &mut self.marks.key,
            &[&self.kind.segment(time).to_be_bytes(), &length_of(front), key],
        );
        Ok((time, last))
    }

    /// Deletes expired versions and writes the progress. It must run before each commit.
    pub fn save(&mut self) -> Result<(), StoreError> {
        let Marks { now, saved, .. } = *self.marks;
        if now == saved {
            return Ok(());
        }
        // A buffer can get an older row without progress, so its mark does not outlive the task.
        let mut oldest = 0;
        if let StoreKind::Versioned { .. } = self.kind {
            self.expire_versions()?;
            oldest = self.marks.oldest;
        }
        self.marks.saved = now;
        let fields = [now.observed, now.newest, now.counter, oldest].map(i64::to_be_bytes);
        self.bytes.put(PROGRESS_KEY, Some(fields.as_flattened()))
    }
}
