//! A record that waits in a reader's queue.

use bytes::Bytes;
use headwater_consumer::{Record as Fetched, TopicPartition};
use headwater_formats::lossy_utf8;
use headwater_streams::Header;
use headwater_streams::internal::RawRecord;

pub(crate) enum Record {
    /// It keeps its whole batch in memory.
    Shared(Fetched),
    Copied(Box<Copied>),
}

pub(crate) struct Copied {
    source: TopicPartition,
    offset: i64,
    timestamp: i64,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<Header>,
}

impl Record {
    pub fn copy(record: &Fetched) -> Self {
        Self::Copied(Box::new(Copied {
            source: record.source().clone(),
            offset: record.offset(),
            timestamp: record.timestamp(),
            key: record.key().map(Bytes::copy_from_slice),
            value: record.value().map(Bytes::copy_from_slice),
            headers: headers_of(record),
        }))
    }

    pub fn topic(&self) -> &str {
        match self {
            Self::Shared(it) => it.topic(),
            Self::Copied(it) => &it.source.topic,
        }
    }

    pub fn partition(&self) -> i32 {
        match self {
            Self::Shared(it) => it.partition(),
            Self::Copied(it) => it.source.partition,
        }
    }

    pub fn offset(&self) -> i64 {
        match self {
            Self::Shared(it) => it.offset(),
            Self::Copied(it) => it.offset,
        }
    }

    pub fn timestamp(&self) -> i64 {
        match self {
            Self::Shared(it) => it.timestamp(),
            Self::Copied(it) => it.timestamp,
        }
    }

    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Shared(it) => it.key(),
            Self::Copied(it) => it.key.as_deref(),
        }
    }

    pub fn value(&self) -> Option<&[u8]> {
        match self {
            Self::Shared(it) => it.value(),
            Self::Copied(it) => it.value.as_deref(),
        }
    }

    pub fn into_parts(self) -> (Option<Bytes>, Option<Bytes>) {
        match self {
            Self::Shared(it) => it.into_parts(),
            Self::Copied(it) => (it.key, it.value),
        }
    }

    /// Its estimated memory.
    pub fn bytes(&self) -> usize {
        let own = if matches!(self, Self::Copied(_)) { size_of::<Copied>() } else { 0 };
        own + self.key().map_or(0, <[u8]>::len) + self.value().map_or(0, <[u8]>::len)
    }
}

fn headers_of(record: &Fetched) -> Vec<Header> {
    let headers = record.headers().map(|header| {
        let name = lossy_utf8(header.key);
        header.value.map_or_else(|| Header::null(&*name), |value| Header::new(&*name, value))
    });
    headers.collect()
}

/// Lends a record in the form that a task takes.
pub(super) fn with_raw<T>(record: &Record, take: impl FnOnce(RawRecord<'_>) -> T) -> T {
    let headers = match record {
        Record::Shared(it) => &headers_of(it),
        Record::Copied(it) => &it.headers,
    };
    let (key, value) = (record.key(), record.value());
    take(RawRecord { key, value, timestamp: record.timestamp(), headers })
}
