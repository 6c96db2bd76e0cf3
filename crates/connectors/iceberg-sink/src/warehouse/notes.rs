//! Decides what a cluster notes about the records that its table has and its log lacks. It has no I/O.

use super::owner::{Addresses, Owner, Source, Standing, Writer};
use crate::offsets::Position;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// An offset for each of some partitions.
pub(super) type ByPartition = BTreeMap<i32, i64>;

/// A cluster has one for each partition at most, beside a used one. A later release may only add fields.
#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(super) struct Note {
    /// A copy at other addresses must not stop the original.
    addresses: Addresses,
    pub source: Option<Source>,
    /// The ids of the cut-overs and restores that had filled the log.
    copies: Vec<String>,
    /// The log came from tiered storage.
    #[serde(default)]
    is_restored: bool,
    pub partition: i32,
    /// It names the table's position that the log has lacked.
    pub checkpoint: String,
    /// The first offset of the log that the table lacks. Until a search has found that, it is the log's start.
    pub offset: i64,
    is_exact: bool,
    /// A take-over has used the note. It counts again if a rollback returns the table to `checkpoint`.
    #[serde(default)]
    pub is_used: bool,
}

impl Note {
    pub fn is_from(&self, writer: &Writer) -> bool {
        self.source == writer.source && self.addresses.matches(&writer.addresses)
    }

    /// A failback fills the log again, so earlier notes no longer describe it.
    pub fn is_of_log(&self, writer: &Writer) -> bool {
        self.source == writer.source && copies(writer).iter().all(|it| self.copies.contains(it))
    }
}

fn copies(writer: &Writer) -> Vec<String> {
    let own = writer.source.as_ref().map(|it| &it.cluster_id);
    let copies = writer.requests.iter().filter(|it| it.from.is_some() && it.from.as_ref() != own);
    copies.map(|it| it.id.clone()).collect()
}

/// One cluster's look at its logs and at the table.
pub(super) struct Look<'a> {
    pub writer: &'a Writer,
    pub standing: Standing,
    pub positions: &'a BTreeMap<i32, Position>,
    pub logs: &'a BTreeMap<i32, Range<i64>>,
    /// The partitions that visibly lack their position. Each differs from the given offset on, or from an earlier one.
    pub lost: &'a ByPartition,
}

impl Look<'_> {
    /// The cluster's notes after this look.
    pub fn notes(&self, all: &[Note], owner: &Owner) -> Vec<Note> {
        let Writer { addresses, source, requests, .. } = self.writer;
        let stored = || all.iter().filter(|it| it.is_of_log(self.writer));
        // The owner may have moved.
        let was_own = |it: &&Note| owner.addresses.iter().any(|old| old.matches(&it.addresses));
        let is_restored = requests.iter().any(|it| it.from.is_none());
        // A copy of a cluster that never got the table lacks the same records. A restore does not name that cluster.
        let is_of_original = |it: &&Note| {
            let id = it.source.as_ref().map(|it| &it.cluster_id);
            let is_named = requests.iter().any(|request| request.from.as_ref() == id);
            let has_owned =
                it.source == owner.source || it.source.iter().any(|it| owner.former.contains(it));
            (is_named || (is_restored && it.is_restored))
                && self.standing == Standing::Foreign
                && it.source != *source
                && !has_owned
        };
        let of = |(&partition, position): (&i32, &Position)| {
            let (checkpoint, log) = (position.checkpoint.clone()?, self.logs.get(&partition)?);
            let own = stored().filter(|it| it.is_from(self.writer));
            // The owner may go on committing beside a copy.
            let own =
                own.filter(|it| self.standing != Standing::Owner || it.checkpoint == checkpoint);
            let inherited = stored().filter(was_own).chain(all.iter().filter(is_of_original));
            let inherited = inherited.filter(|it| it.checkpoint == checkpoint);
            let known = own.chain(inherited).find(|it| it.partition == partition);
            let (offset, is_exact) = match (known, self.lost.get(&partition)) {
                (None, None) => return None,
                (Some(it), lost) if lost.is_none_or(|from| *from >= it.offset) => {
                    (it.offset, it.is_exact)
                }
                // The loss is new, or the cluster was restored again from an older backup.
                (_, lost) => (log.start.min(*lost?).min(position.next - 1), false),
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
                offset,
                is_exact,
                is_used: false,
            })
        };
        self.positions.iter().filter_map(of).collect()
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
