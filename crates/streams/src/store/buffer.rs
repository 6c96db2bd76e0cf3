//! The layout of the buffer of `suppress`, and the values of its changelog.
//!
//! | key | value |
//! |---|---|
//! | 0, key | the changelog's value |
//! | 1, buffer time, key | nothing |

use super::{Open, damaged};
use crate::data::{Header, Reader, fill, put_sized, split_time};
use crate::error::StoreError;
use crate::typed::{Deserialize, FormatError};
use std::borrow::Cow;

/// The first byte of the rows that order the keys by time.
pub const BY_TIME: u8 = 1;
const VERSION: u8 = 3;
/// Stands for an old value that equals the prior value.
const SAME_AS_PRIOR: [u8; 4] = (-2i32).to_be_bytes();

pub fn version_header() -> Header {
    Header::new("v", [VERSION])
}

pub(super) fn check_version(headers: &[Header]) -> Result<(), StoreError> {
    let known = headers
        .iter()
        .any(|header| header.name == "v" && header.value.as_deref() == Some(&[VERSION]));
    known
        .then_some(())
        .ok_or_else(|| StoreError::new("a record lacks the header v=3 of a suppress buffer"))
}

/// An update that is held back, with the record that caused it. Java calls it `BufferValue`.
pub struct Held<'a> {
    pub timestamp: i64,
    pub offset: i64,
    pub topic: &'a [u8],
    pub partition: i32,
    pub headers: Cow<'a, [Header]>,
    /// The value that later operators saw last.
    pub prior: Option<&'a [u8]>,
    pub old: Option<&'a [u8]>,
    pub new: Option<&'a [u8]>,
    /// The wait counts from this time.
    pub since: i64,
}

impl<'a> Held<'a> {
    pub fn write(&self, out: &mut Vec<u8>) {
        fill(out, &[&self.timestamp.to_be_bytes(), &self.offset.to_be_bytes()]);
        put_sized(out, Some(self.topic));
        out.extend(self.partition.to_be_bytes());
        out.extend((self.headers.len() as u32).to_be_bytes());
        for header in self.headers.iter() {
            put_sized(out, Some(header.name.as_bytes()));
            put_sized(out, header.value.as_deref());
        }
        put_sized(out, self.prior);
        if self.old.is_some() && self.old == self.prior {
            out.extend(SAME_AS_PRIOR);
        } else {
            put_sized(out, self.old);
        }
        put_sized(out, self.new);
        out.extend(self.since.to_be_bytes());
    }

    pub fn parse(bytes: &'a [u8]) -> Result<Self, FormatError> {
        let (front, since) = split_time(bytes)?;
        let mut reader = Reader(front);
        let (timestamp, offset) = (reader.long()?, reader.long()?);
        let (topic, partition) = (reader.sized()?.unwrap_or_default(), reader.int()?);
        let mut headers = Vec::new();
        for _ in 0..reader.int()? {
            let name = String::deserialize(reader.sized()?)?;
            headers.push(Header { name, value: reader.sized()?.map(<[u8]>::to_vec) });
        }
        let prior = reader.sized()?;
        let same = reader.0.starts_with(&SAME_AS_PRIOR);
        let (old, new) = (reader.sized()?.or(prior.filter(|_| same)), reader.sized()?);
        if since < 0 || timestamp < 0 {
            return Err(FormatError::new("a time is negative"));
        }
        Ok(Self {
            timestamp,
            offset,
            topic,
            partition,
            headers: headers.into(),
            prior,
            old,
            new,
            since,
        })
    }
}

impl Open<'_> {
    /// Reads the changelog's value, and gives its buffer time.
    pub(super) fn get_held(
        &mut self,
        key: &[u8],
        value: &mut Vec<u8>,
    ) -> Result<Option<i64>, StoreError> {
        let found = self.bytes.get(fill(&mut self.marks.key, &[&[0], key]), value)?;
        found.then(|| split_time(value).map(|(_, since)| since)).transpose().map_err(damaged)
    }

    pub(super) fn put_held(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        let held = value.map(Held::parse).transpose().map_err(damaged)?;
        let mut scratch = std::mem::take(&mut self.marks.value);
        scratch.clear();
        let before = self.get_held(key, &mut scratch)?;
        self.marks.value = scratch;
        self.bytes.put(&self.marks.key, value)?;
        if let Some(held) = &held {
            self.marks.now.newest = self.marks.now.newest.max(held.timestamp);
            self.marks.oldest = self.marks.oldest.min(held.since);
        }
        let after = held.map(|held| held.since);
        if before != after {
            for (since, row, count) in [(before, None, -1), (after, Some([].as_slice()), 1)] {
                let Some(since) = since else { continue };
                self.bytes.put(
                    fill(&mut self.marks.key, &[&[BY_TIME], &since.to_be_bytes(), key]),
                    row,
                )?;
                self.marks.now.counter += count;
            }
        }
        Ok(())
    }
}
