//! Reconstructs the order of each key from acknowledgements and reads. All checks rely on this order.
//!
//! Offsets come from successful sends, from sends with an unknown outcome that are proven to have happened, and from
//! every poll. Transaction markers leave gaps between offsets, so distances are counted in *ranks*. A rank is a
//! zero-based index into all known offsets, sorted by key and offset.

use crate::history::{Event, History, Row, slice};
use crate::operation::{End, Key, OperationId, Value};
use crate::report::at;
use headwater_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// The index that stands for no send, read or rank.
pub(crate) const NONE: u32 = u32::MAX;

/// This bit is set in an item's `source` if the item comes from an acknowledgement. The other bits are then the index
/// of the send.
const TOLD: u32 = 1 << 31;

/// A history with the reconstructed order of its values.
pub(crate) struct Log<'h> {
    pub history: &'h History,
    /// The keys, sorted. Keys without a known offset are omitted.
    pub keys: Vec<KeyLog>,
    /// Sorted by key, offset and value.
    pub entries: Vec<Entry>,
    pub ranks: Vec<Rank>,
    /// For each rank, the number of lower ranks that every consumer must see.
    due_to_all: Vec<u32>,
    /// Like `due_to_all`, but for a `read_committed` consumer.
    due_committed: Vec<u32>,
    /// One for each send.
    pub sends: Vec<SendFacts>,
    /// One for each read.
    pub reads: Vec<Place>,
    /// For each operation, whether it counts as committed.
    pub committed: Vec<bool>,
    pub declared: BTreeMap<Key, Declared>,
    /// The offset of the last value of each record key in a compacted partition.
    last_of: BTreeMap<(Key, u64), Offset>,
    /// The first operation of the final phase.
    pub final_from: Option<OperationId>,
    /// Pairs of indexes of sends that sent the same value.
    pub twice: Vec<(u32, u32)>,
}

/// The history's declarations about a key: which records may be missing, and whether its offsets are contiguous.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declared {
    pub deleted_below: Option<Offset>,
    /// The first damaged offset, and the first operation invoked after the damage.
    pub damage: Vec<(Offset, OperationId)>,
    pub contiguous: bool,
    /// The number of record keys, if the partition is compacted.
    pub compacted: Option<u64>,
}

/// One key's part of the ranks and entries.
#[derive(Clone, Debug)]
pub(crate) struct KeyLog {
    pub key: Key,
    pub ranks: Range<u32>,
    pub entries: Range<u32>,
}

/// One value at one offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub value: Value,
    pub offset: Offset,
    /// The index of the value's send.
    pub send: u32,
    /// The first operation that read the value at this offset.
    pub reader: Option<OperationId>,
    /// The first `read_committed` operation that read the value at this offset.
    pub strict_reader: Option<OperationId>,
    pub rank: u32,
}

/// One offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rank {
    pub offset: Offset,
    pub first_entry: u32,
}

/// The position of a read in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub entry: u32,
    pub rank: u32,
}

/// The positions of a sent value in the log, and whether it was read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SendFacts {
    /// The value's first and last rank in the log.
    pub first_rank: u32,
    pub last_rank: u32,
    /// The rank of the acknowledged offset, if the log has the value there.
    pub told_rank: u32,
    /// The number of offsets that hold the value.
    pub places: u32,
    pub read: bool,
    pub read_where_told: bool,
    pub read_at_last: bool,
}

impl SendFacts {
    const NOWHERE: Self = Self {
        first_rank: NONE,
        last_rank: NONE,
        told_rank: NONE,
        places: 0,
        read: false,
        read_where_told: false,
        read_at_last: false,
    };
}

/// A value that was acknowledged or read at an offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Item {
    key: Key,
    offset: Offset,
    value: Value,
    /// The index of a read, or the index of a send with the [`TOLD`] bit set.
    source: u32,
}

impl Item {
    fn is_told(&self) -> bool {
        self.source & TOLD != 0
    }
}

/// Items with the same key, offset and value.
struct Group {
    items: Range<usize>,
    send: u32,
    told: bool,
    reader: Option<OperationId>,
    strict_reader: Option<OperationId>,
}

impl<'h> Log<'h> {
    pub(crate) fn of(history: &'h History) -> Self {
        let (declared, final_from) = declared(history);
        let mut log = Self {
            history,
            keys: Vec::new(),
            entries: Vec::new(),
            ranks: Vec::new(),
            due_to_all: vec![0],
            due_committed: vec![0],
            sends: vec![SendFacts::NOWHERE; history.sends.len()],
            reads: vec![Place { entry: NONE, rank: NONE }; history.reads.len()],
            committed: Vec::new(),
            declared,
            last_of: BTreeMap::new(),
            final_from,
            twice: Vec::new(),
        };
        let items = items(history);
        let groups = log.resolve(&items);
        log.arrange(&items, &groups);
        log.last_of = log.last_of_record_keys();
        log.count_what_is_due();
        log
    }

    /// Finds the send of each value, and the operations that are proven to have happened.
    fn resolve(&mut self, items: &[Item]) -> Vec<Group> {
        let history = self.history;
        let mut by_value: Vec<(Key, Value, u32)> = history
            .sends
            .iter()
            .zip(0..)
            .map(|(send, place)| (send.key, send.value, place))
            .collect();
        by_value.sort_unstable();
        for pair in by_value.windows(2) {
            if let [(key, value, first), (next_key, next_value, second)] = pair
                && (key, value) == (next_key, next_value)
            {
                self.twice.push((*first, *second));
            }
        }
        let mut seen = vec![false; history.operations.len()];
        let mut groups = Vec::new();
        let mut next = 0;
        for chunk in items.chunk_by(|a, b| (a.key, a.offset, a.value) == (b.key, b.offset, b.value))
        {
            let Some(first) = chunk.first() else { continue };
            let found = by_value.partition_point(|one| (one.0, one.1) < (first.key, first.value));
            let send = match by_value.get(found) {
                Some((key, value, send)) if (*key, *value) == (first.key, first.value) => *send,
                _ => NONE,
            };
            let mut group = Group {
                items: next..next + chunk.len(),
                send,
                told: false,
                reader: None,
                strict_reader: None,
            };
            next += chunk.len();
            let mut at_last = false;
            for item in chunk {
                if item.is_told() {
                    group.told = true;
                    continue;
                }
                let Some(reader) = history.reads.get(item.source as usize) else { continue };
                let reader = reader.operation;
                group.reader.get_or_insert(reader);
                at_last |= self.final_from.is_some_and(|from| reader >= from);
                if group.strict_reader.is_none()
                    && history.row(reader).is_some_and(|row| row.flags.read_committed)
                {
                    group.strict_reader = Some(reader);
                }
            }
            if let Some(facts) = self.sends.get_mut(send as usize) {
                facts.read |= group.reader.is_some();
                facts.read_at_last |= at_last;
            }
            if let Some((row, writer)) = writer(history, send)
                && (group.strict_reader.is_some()
                    || (group.reader.is_some() && !row.flags.transactional))
                && let Some(seen) = seen.get_mut(at(writer))
            {
                *seen = true;
            }
            groups.push(group);
        }
        self.committed = history
            .operations
            .iter()
            .zip(seen)
            .map(|(row, seen)| row.end == End::Ok || (row.end == End::Info && seen))
            .collect();
        groups
    }

    /// Builds the entries and ranks from the values that were read, or whose acknowledged offset is binding.
    fn arrange(&mut self, items: &[Item], groups: &[Group]) {
        for group in groups {
            let chunk = items.get(group.items.clone()).unwrap_or_default();
            let Some(first) = chunk.first() else { continue };
            if group.reader.is_none() && !self.binds(first, group.send) {
                continue;
            }
            let entry = self.entries.len() as u32;
            let rank = self.rank_for(first, entry);
            self.entries.push(Entry {
                value: first.value,
                offset: first.offset,
                send: group.send,
                reader: group.reader,
                strict_reader: group.strict_reader,
                rank,
            });
            for item in chunk.iter().filter(|item| !item.is_told()) {
                if let Some(place) = self.reads.get_mut(item.source as usize) {
                    *place = Place { entry, rank };
                }
            }
            if let Some(facts) = self.sends.get_mut(group.send as usize) {
                if facts.places == 0 {
                    facts.first_rank = rank;
                }
                facts.last_rank = rank;
                facts.places += 1;
                if group.told {
                    facts.told_rank = rank;
                    facts.read_where_told = group.reader.is_some();
                }
            }
        }
    }

    /// Returns the rank of an item's offset. Adds a new rank unless the previous entry has the same offset.
    fn rank_for(&mut self, item: &Item, entry: u32) -> u32 {
        let rank = self.ranks.len() as u32;
        match self.keys.last_mut() {
            Some(last) if last.key == item.key => {
                last.entries.end = entry + 1;
                if self.ranks.last().is_some_and(|last| last.offset == item.offset) {
                    return rank - 1;
                }
                last.ranks.end = rank + 1;
            }
            _ => self.keys.push(KeyLog {
                key: item.key,
                ranks: rank..rank + 1,
                entries: entry..entry + 1,
            }),
        }
        self.ranks.push(Rank { offset: item.offset, first_entry: entry });
        rank
    }

    /// Whether the value must be at its acknowledged offset, although no consumer has read it there.
    fn binds(&self, item: &Item, send: u32) -> bool {
        let (Some(row), Some(facts)) =
            (self.history.sends.get(send as usize), self.sends.get(send as usize))
        else {
            return false;
        };
        let Some((operation, id)) = writer(self.history, send) else { return false };
        if !self.committed.get(at(id)).copied().unwrap_or(false) {
            return false;
        }
        // If the value may be lost, its offset may be reused. The offset is then binding only if the value was read and
        // the producer is idempotent, because its retries keep their offset.
        let may_be_lost = row.weak || self.is_damaged(item.key, Some(item.offset), id);
        !may_be_lost || (facts.read && operation.flags.idempotent)
    }

    fn last_of_record_keys(&self) -> BTreeMap<(Key, u64), Offset> {
        let mut last_of = BTreeMap::new();
        for (key, declared) in &self.declared {
            let log = self.index_of(*key).and_then(|index| self.keys.get(index as usize));
            let (Some(record_keys), Some(log)) = (declared.compacted, log) else { continue };
            // The entries are in offset order, so the last value wins.
            for entry in slice(&self.entries, &log.entries) {
                last_of.insert((*key, entry.value.0 % record_keys), entry.offset);
            }
        }
        last_of
    }

    fn count_what_is_due(&mut self) {
        let (mut all, mut committed) = (0, 0);
        let mut entries = self.entries.iter().peekable();
        let mut keys = self.keys.iter();
        let mut key = keys.next();
        for rank in 0..self.ranks.len() as u32 {
            while key.is_some_and(|one| one.ranks.end <= rank) {
                key = keys.next();
            }
            let (mut due_to_all, mut due_committed) = (false, false);
            while let Some(entry) = entries.next_if(|entry| entry.rank == rank) {
                let Some((_, id)) = writer(self.history, entry.send) else { continue };
                let gone = key.is_some_and(|one| {
                    self.may_be_gone(one.key, entry.value, Some(entry.offset), id)
                });
                if !gone {
                    due_to_all = true;
                    due_committed |= self.committed.get(at(id)).copied().unwrap_or(false);
                }
            }
            all += u32::from(due_to_all);
            committed += u32::from(due_committed);
            self.due_to_all.push(all);
            self.due_committed.push(committed);
        }
    }

    /// The number of these ranks that a consumer must see.
    pub(crate) fn due(&self, ranks: Range<u32>, read_committed: bool) -> u32 {
        let counts = if read_committed { &self.due_committed } else { &self.due_to_all };
        let count = |rank: u32| counts.get(rank as usize).copied().unwrap_or(0);
        count(ranks.end).saturating_sub(count(ranks.start))
    }

    /// Whether this operation's value may have been deleted, compacted away or damaged. If the offset is unknown, the
    /// value is assumed to be at any offset of the key.
    pub(crate) fn may_be_gone(
        &self,
        key: Key,
        value: Value,
        offset: Option<Offset>,
        id: OperationId,
    ) -> bool {
        let declared = self.declared.get(&key);
        let is_before = |end: Offset| offset.is_none_or(|offset| offset < end);
        let last = declared
            .and_then(|declared| declared.compacted)
            .and_then(|record_keys| self.last_of.get(&(key, value.0 % record_keys)).copied());
        last.is_some_and(is_before)
            || declared.and_then(|declared| declared.deleted_below).is_some_and(is_before)
            || self.is_damaged(key, offset, id)
    }

    /// Whether damage may have destroyed the value that this operation wrote at this offset.
    pub(crate) fn is_damaged(&self, key: Key, offset: Option<Offset>, id: OperationId) -> bool {
        let damage = self.declared.get(&key).map(|declared| declared.damage.as_slice());
        damage
            .unwrap_or_default()
            .iter()
            .any(|(from, before)| id < *before && offset.is_none_or(|offset| offset >= *from))
    }

    pub(crate) fn offset_of(&self, rank: u32) -> Option<Offset> {
        self.ranks.get(rank as usize).map(|rank| rank.offset)
    }

    /// The index of a key in [`Self::keys`].
    pub(crate) fn index_of(&self, key: Key) -> Option<u32> {
        self.keys.binary_search_by_key(&key, |one| one.key).ok().map(|index| index as u32)
    }

    pub(crate) fn is_committed(&self, id: OperationId) -> bool {
        self.committed.get(at(id)).copied().unwrap_or(false)
    }
}

/// The operation of a send.
pub(crate) fn writer(history: &History, send: u32) -> Option<(&Row, OperationId)> {
    let id = history.sends.get(send as usize)?.operation;
    Some((history.row(id)?, id))
}

fn items(history: &History) -> Vec<Item> {
    let mut items = Vec::with_capacity(history.reads.len() + history.sends.len());
    items.extend(history.reads.iter().zip(0..).map(|(read, source)| Item {
        key: read.key,
        offset: read.offset,
        value: read.value,
        source,
    }));
    items.extend(history.sends.iter().zip(0..).filter_map(|(send, place): (_, u32)| {
        Some(Item { key: send.key, offset: send.offset?, value: send.value, source: place | TOLD })
    }));
    items.sort_unstable();
    items
}

fn declared(history: &History) -> (BTreeMap<Key, Declared>, Option<OperationId>) {
    let mut declared: BTreeMap<Key, Declared> = BTreeMap::new();
    let mut final_from = None;
    let mut invoked = OperationId(0);
    for event in &history.events {
        match *event {
            Event::Invoke(id) => invoked = OperationId(id.0 + 1),
            Event::DeletedBelow(key, offset) => {
                let below = &mut declared.entry(key).or_default().deleted_below;
                *below = (*below).max(Some(offset));
            }
            Event::Damaged(key, offset) => {
                declared.entry(key).or_default().damage.push((offset, invoked));
            }
            Event::Contiguous(key) => declared.entry(key).or_default().contiguous = true,
            Event::Compacted(key, record_keys) => {
                declared.entry(key).or_default().compacted = Some(record_keys);
            }
            Event::FinalPhase => final_from = Some(invoked),
            Event::Complete(_) | Event::Assign(_) | Event::Crash(_) | Event::Commit(_) => {}
        }
    }
    (declared, final_from)
}
