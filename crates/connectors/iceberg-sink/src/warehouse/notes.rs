//! Decides what a cluster notes about the records that its table has and its log lacks. It has no I/O.

use super::owner::{Addresses, Owner, Source, Standing, Writer};
use crate::offsets::Position;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// An offset for each of some partitions.
pub(super) type ByPartition = BTreeMap<i32, i64>;

/// The file keeps so many notes of each partition. The oldest used one goes first.
const NOTES_MAX: usize = 16;

/// A cluster has one for each partition at most, beside the used ones. A later release may only add fields.
#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(super) struct Note {
    /// A copy at other addresses must not stop the original.
    addresses: Addresses,
    source: Option<Source>,
    /// The ids of the cut-overs and restores that had filled the log.
    copies: Vec<String>,
    /// The log came from tiered storage.
    #[serde(default)]
    is_restored: bool,
    pub partition: i32,
    /// It names the table's position that the log has lacked.
    checkpoint: String,
    /// The table's sequence number at that position. The note also describes each earlier state of the table.
    #[serde(default)]
    sequence: i64,
    /// The first offset of the log that the table lacks. Until a search has found that, it is the log's start, or its restored end.
    pub offset: i64,
    is_exact: bool,
    /// A take-over has used the note. It counts again if a rollback returns the table to `sequence`.
    #[serde(default)]
    is_used: bool,
}

impl Note {
    fn is_from(&self, writer: &Writer) -> bool {
        self.source == writer.source && self.addresses.matches(&writer.addresses)
    }

    fn is_at(&self, owner: &Owner) -> bool {
        owner.addresses.iter().any(|it| it.matches(&self.addresses))
    }

    /// A failback fills the log again, so earlier notes no longer describe it.
    fn is_of_log(&self, writer: &Writer) -> bool {
        self.source == writer.source && copies(writer).iter().all(|it| self.copies.contains(it))
    }
}

fn copies(writer: &Writer) -> Vec<String> {
    let own = writer.source.as_ref().map(|it| &it.cluster_id);
    let copies = writer.requests.iter().filter(|it| it.from.is_some() && it.from.as_ref() != own);
    copies.map(|it| it.id.clone()).collect()
}

/// The notes of all clusters about one table.
#[derive(Clone, PartialEq)]
pub(super) struct Notes {
    pub all: Vec<Note>,
    /// The table's sequence number.
    pub sequence: i64,
}

impl Notes {
    fn counts(&self, note: &Note) -> bool {
        !note.is_used || self.sequence <= note.sequence
    }

    fn counting(&self) -> impl Iterator<Item = &Note> {
        self.all.iter().filter(|it| self.counts(it))
    }

    pub fn concern(&self, writer: &Writer) -> bool {
        self.counting().any(|it| it.is_used || it.source == writer.source)
    }

    /// The offset from which each of the writer's logs lacks the table's records.
    pub fn offsets(&self, writer: &Writer) -> ByPartition {
        let mut offsets = ByPartition::new();
        for it in self.counting().filter(|it| it.is_from(writer) && it.is_of_log(writer)) {
            offsets
                .entry(it.partition)
                .and_modify(|at| *at = it.offset.min(*at))
                .or_insert(it.offset);
        }
        offsets
    }

    /// Replaces the writer's notes. Returns false if that changes nothing.
    pub fn replace(&mut self, writer: &Writer, own: &[Note]) -> bool {
        // A used note stays until it is disproved, because the table may be newer than this look.
        let stays = |it: &Note| it.is_used && own.iter().any(|new| new.partition == it.partition);
        let is_old = |it: &Note| it.is_from(writer) && self.counts(it) && !stays(it);
        let (old, mut all): (Vec<_>, Vec<_>) = self.all.iter().cloned().partition(is_old);
        if old == own {
            return false;
        }
        all.extend_from_slice(own);
        self.all = all;
        self.trim();
        true
    }

    /// Removes each partition's notes beyond [`NOTES_MAX`].
    fn trim(&mut self) {
        self.all.sort_by_key(|it| !it.is_used);
        let mut counts = BTreeMap::<i32, usize>::new();
        self.all.iter().for_each(|it| *counts.entry(it.partition).or_default() += 1);
        self.all.retain(|it| {
            let left = counts.entry(it.partition).or_default();
            *left -= 1;
            *left < NOTES_MAX
        });
    }

    /// Marks the notes that a take-over has used, also those from before the writer moved. Returns false if there are none.
    pub fn mark_used(&mut self, writer: &Writer, former: &Owner) -> bool {
        let (sequence, before) = (self.sequence, self.clone());
        let is_own =
            |it: &Note| it.is_from(writer) || (it.source == writer.source && it.is_at(former));
        for it in self.all.iter_mut().filter(|it| is_own(it) && before.counts(it)) {
            (it.is_used, it.sequence) = (true, sequence);
        }
        *self != before
    }
}

/// One cluster's look at its logs and at the table.
pub(super) struct Look<'a> {
    pub writer: &'a Writer,
    pub standing: Standing,
    pub positions: &'a BTreeMap<i32, Position>,
    pub logs: &'a BTreeMap<i32, Range<i64>>,
    /// The partitions that visibly lack their position. Each differs from the given offset on, or from an earlier one.
    pub lost: &'a ByPartition,
    /// The consumer group's offset in those partitions, where retention has passed it.
    pub unread: &'a ByPartition,
}

impl Look<'_> {
    /// The cluster's notes after this look.
    pub fn notes(&self, all: &Notes, owner: &Owner) -> Vec<Note> {
        let Writer { addresses, source, requests, .. } = self.writer;
        let is_restored = self.is_restored();
        let of = |(&partition, position): (&i32, &Position)| {
            let (checkpoint, log) = (position.checkpoint.clone()?, self.logs.get(&partition)?);
            let known = self.known(all, owner, partition, &checkpoint);
            let (offset, is_exact) = match (known, self.lost.get(&partition)) {
                (None, None) => return None,
                (Some(it), lost) if lost.is_none_or(|from| *from >= it.offset) => {
                    (it.offset, it.is_exact && it.is_from(self.writer))
                }
                // A restore from the store knows its end.
                (_, Some(end))
                    if requests.iter().any(|it| it.ends.get(&partition) == Some(end)) =>
                {
                    (*end, false)
                }
                // The loss is new, or the cluster was restored again from an older backup.
                (_, lost) => {
                    let start = self.unread.get(&partition).unwrap_or(&log.start);
                    (*start.min(lost?).min(&(position.next - 1)), false)
                }
            };
            let (addresses, source, copies) =
                (addresses.clone(), source.clone(), copies(self.writer));
            Some(Note {
                addresses,
                source,
                copies,
                is_restored,
                partition,
                checkpoint,
                sequence: all.sequence,
                offset,
                is_exact,
                is_used: false,
            })
        };
        self.positions.iter().filter_map(of).collect()
    }

    /// The stored note that describes this partition's log.
    fn known<'n>(
        &self,
        all: &'n Notes,
        owner: &Owner,
        partition: i32,
        checkpoint: &str,
    ) -> Option<&'n Note> {
        let notes = || all.counting().filter(|it| it.partition == partition);
        let of_log = || notes().filter(|it| it.is_of_log(self.writer));
        let is_current = |it: &&Note| it.checkpoint == checkpoint || all.sequence <= it.sequence;
        let is_owner = self.standing == Standing::Owner;
        // The owner may go on committing beside a copy.
        let own = of_log().filter(|it| it.is_from(self.writer) && (!is_owner || is_current(it)));
        // The owner may have moved.
        let moved = of_log().filter(|it| it.is_at(owner));
        let inherited = moved.chain(notes().filter(|it| self.is_of_original(it, owner)));
        // A rollback has undone these take-overs, and this cluster may be a copy of theirs.
        let is_copy = !is_owner || !self.writer.open_requests(owner).is_empty();
        let undone = notes().filter(|it| it.is_used && is_copy);
        let known = lowest(own).or_else(|| lowest(inherited.filter(is_current)));
        lowest(known.into_iter().chain(undone))
    }

    /// Whether this cluster may be a copy of the note's cluster. It then lacks the same records, unless that cluster
    /// has had the table since.
    fn is_of_original(&self, note: &Note, owner: &Owner) -> bool {
        let id = note.source.as_ref().map(|it| &it.cluster_id);
        let is_named = self.writer.requests.iter().any(|it| it.from.as_ref() == id);
        // A restore does not name the cluster.
        let may_be_restored = self.is_restored() && note.is_restored && note.source != owner.source;
        let is_other = |it| Some(it) != self.writer.source.as_ref() && !owner.former.contains(it);
        self.standing == Standing::Foreign
            && (is_named || may_be_restored)
            && note.source.iter().all(is_other)
    }

    fn is_restored(&self) -> bool {
        self.writer.requests.iter().any(|it| it.from.is_none())
    }

    /// The offsets of the notes that a search must make exact, or may end.
    pub fn in_doubt(&self, notes: &[Note]) -> ByPartition {
        // Only a cluster with the owner's ids is refused because of a note.
        let may_end = |it: &Note| {
            self.standing != Standing::Foreign && !self.lost.contains_key(&it.partition)
        };
        let doubted = notes.iter().filter(|it| !it.is_exact || may_end(it));
        doubted.map(|it| (it.partition, it.offset)).collect()
    }

    /// Takes the offsets at which a take-over would continue.
    pub fn settle(&self, notes: &mut Vec<Note>, found: &ByPartition) {
        notes.retain_mut(|note| {
            let (partition, lost) = (&note.partition, self.lost.get(&note.partition));
            let Some((&next, position)) = found.get(partition).zip(self.positions.get(partition))
            else {
                return true;
            };
            if !std::mem::replace(&mut note.is_exact, true) {
                note.offset = next.min(position.next - 1).min(*lost.unwrap_or(&next));
            }
            // A deposed leader looks like a backup for a moment.
            lost.is_some() || next < position.next
        });
    }
}

fn lowest<'a>(notes: impl Iterator<Item = &'a Note>) -> Option<&'a Note> {
    notes.min_by_key(|it| it.offset)
}
