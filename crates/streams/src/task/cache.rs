//! The record cache: it merges the updates of a key between two commits.
//!
//! The store already has each update, so reads never look here. The cache holds back only the
//! record for the changelog and for later operators. All bytes lie in one buffer.

use super::{Origin, Update};
use crate::data::{Header, RawRecord};
use hashbrown::HashTable;
use twox_hash::XxHash3_64;

/// An entry with its places in the index and in the order of a drain.
const ENTRY_BYTES: usize = size_of::<Entry>() + 32;

#[derive(Default)]
pub(super) struct Cache {
    index: HashTable<usize>,
    entries: Vec<Entry>,
    bytes: Vec<u8>,
    updates_count: u64,
    size_bytes: usize,
}

struct Entry {
    key: Span,
    /// The value before the first update.
    old: Span,
    new: Span,
    /// The count of bytes that `new` may fill.
    room: usize,
    timestamp: i64,
    /// The number of the last update. The fields below belong to its input.
    number: u64,
    time: i64,
    topic: Option<u32>,
    offset: i64,
    headers: Box<[Header]>,
}

/// A part of the buffer, or null.
#[derive(Clone, Copy)]
struct Span {
    start: usize,
    length: Option<u32>,
}

impl Span {
    fn append(buffer: &mut Vec<u8>, bytes: Option<&[u8]>) -> Self {
        let start = buffer.len();
        buffer.extend_from_slice(bytes.unwrap_or_default());
        Self { start, length: bytes.map(|bytes| bytes.len() as u32) }
    }

    fn of(self, buffer: &[u8]) -> Option<&[u8]> {
        Some(&buffer[self.start..][..self.length? as usize])
    }
}

fn size_of_headers(headers: &[Header]) -> usize {
    headers
        .iter()
        .map(|header| {
            size_of::<Header>() + header.name.len() + header.value.as_ref().map_or(0, Vec::len)
        })
        .sum()
}

impl Cache {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Gives the count of bytes by which the cache has grown.
    pub fn put(&mut self, update: Update<'_>, origin: Origin<'_>, time: i64) -> usize {
        let Self { index, entries, bytes, .. } = self;
        let before = bytes.len() + entries.len() * ENTRY_BYTES;
        let key_of = |at: &usize| entries[*at].key.of(bytes).unwrap_or_default();
        let found = index.entry(
            XxHash3_64::oneshot(update.key),
            |at| key_of(at) == update.key,
            |at| XxHash3_64::oneshot(key_of(at)),
        );
        let at = *found.or_insert(entries.len()).get();
        if at == entries.len() {
            let [key, old, new] =
                [Some(update.key), update.old, None].map(|part| Span::append(bytes, part));
            entries.push(Entry {
                key,
                old,
                new,
                room: 0,
                timestamp: 0,
                number: 0,
                time,
                topic: None,
                offset: 0,
                headers: Box::default(),
            });
        }
        let (entry, new) = (&mut entries[at], update.new.unwrap_or_default());
        if new.len() > entry.room {
            // The room doubles, so that a growing value moves seldom.
            (entry.new.start, entry.room) = (bytes.len(), new.len().max(entry.room * 2));
            bytes.resize(bytes.len() + entry.room, 0);
        }
        bytes[entry.new.start..][..new.len()].copy_from_slice(new);
        entry.new.length = update.new.map(|new| new.len() as u32);
        self.updates_count += 1;
        (entry.timestamp, entry.number, entry.time) = (update.timestamp, self.updates_count, time);
        (entry.topic, entry.offset) = (origin.topic.map(|topic| topic as u32), origin.offset);
        let mut grown = 0;
        if *entry.headers != *origin.record.headers {
            grown = size_of_headers(origin.record.headers)
                .saturating_sub(size_of_headers(&entry.headers));
            entry.headers = origin.record.headers.into();
        }
        grown += bytes.len() + entries.len() * ENTRY_BYTES - before;
        self.size_bytes += grown;
        grown
    }

    /// Hands out all entries in the order of their last updates, and gives the freed size.
    ///
    /// In another order, `suppress` could see a window close before the window's last update.
    pub fn drain(&mut self, publish: &mut dyn FnMut(Update<'_>, Origin<'_>)) -> usize {
        let mut order: Vec<_> = self.entries.iter().map(|entry| (entry.number, entry)).collect();
        order.sort_unstable_by_key(|(number, _)| *number);
        for (_, entry) in order {
            let [key, old, new] =
                [entry.key, entry.old, entry.new].map(|span| span.of(&self.bytes));
            let record =
                RawRecord { key, value: new, timestamp: entry.time, headers: &entry.headers };
            let origin = Origin {
                topic: entry.topic.map(|topic| topic as usize),
                offset: entry.offset,
                record,
            };
            publish(
                Update { key: key.unwrap_or_default(), new, old, timestamp: entry.timestamp },
                origin,
            );
        }
        // A cache that has become quiet gives its memory back.
        self.index.clear();
        self.index.shrink_to(self.entries.len() * 4, |_| 0);
        self.entries.shrink_to(self.entries.len() * 4);
        self.bytes.shrink_to(self.bytes.len() * 4);
        self.entries.clear();
        self.bytes.clear();
        std::mem::take(&mut self.size_bytes)
    }
}
