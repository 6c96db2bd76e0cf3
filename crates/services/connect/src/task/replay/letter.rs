//! Reads a dead letter's headers, and compares it with the record that they name.

use crate::task::tolerance::OMITTED;
use headwater_consumer::Record as Raw;

/// The first of the headers that the worker adds.
const TOPIC: &str = "__connect.errors.topic";
const PARTITION: &str = "__connect.errors.partition";
const OFFSET: &str = "__connect.errors.offset";

pub(super) struct Letter {
    pub raw: Raw,
    /// The place of the original record.
    pub partition: i32,
    pub offset: i64,
    /// So many headers are the record's own.
    pub own_headers: usize,
    /// The size of the value, if the dead letter was too large to hold it.
    pub omitted_bytes: Option<usize>,
}

impl Letter {
    /// Gives `None` unless the headers name a record of `topic`.
    pub fn parse(raw: &Raw, topic: &str) -> Option<Self> {
        // The record may have such headers itself, so only the last ones count.
        let (own_headers, _) =
            raw.headers().enumerate().filter(|it| it.1.key == TOPIC.as_bytes()).last()?;
        let added = |name: &str| {
            let header = raw.headers().skip(own_headers).find(|it| it.key == name.as_bytes())?;
            str::from_utf8(header.value?).ok()
        };
        added(TOPIC).filter(|it| *it == topic)?;
        Some(Self {
            raw: raw.clone(),
            partition: added(PARTITION)?.parse().ok()?,
            offset: added(OFFSET)?.parse().ok().filter(|it| *it >= 0)?,
            own_headers,
            omitted_bytes: added(OMITTED).map(str::parse).transpose().ok()?,
        })
    }

    pub fn is_copy_of(&self, original: &Raw) -> bool {
        let raw = &self.raw;
        let has_same_content = match self.omitted_bytes {
            Some(bytes) => bytes == original.value().map_or(0, <[u8]>::len),
            None => {
                (raw.key(), raw.value()) == (original.key(), original.value())
                    && raw.headers().take(self.own_headers).eq(original.headers())
            }
        };
        // With LogAppendTime the dead letter has a later timestamp.
        has_same_content && original.timestamp() <= raw.timestamp()
    }
}

/// The bytes of a record's key, value and headers.
pub(super) fn size(raw: &Raw) -> usize {
    let headers = raw.headers().flat_map(|it| [Some(it.key), it.value]);
    headers.chain([raw.key(), raw.value()]).flatten().map(<[u8]>::len).sum()
}
