//! The partitions of one consumer's fetch session. Each is either due or idle, and a fetch reads only the due ones.
//!
//! A partition becomes idle when the consumer has all its records and knows its offsets. It becomes due when a request
//! changes it, when it queues itself in [`SessionPartitions::updates`], or when the [`ReadConditions`] change. So a
//! partition with an error, or with records that the consumer has not passed, is read by every fetch.

use super::fetch_session::{FetchKey, PartitionFetch};
use crate::node::View;
use crate::partition::{Isolation, Partition, Subscriber};
use crate::update_queue::UpdateQueue;
use bytestring::ByteString;
use headwater_types::{EndOffset, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

/// Names a partition within its session. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EntryId(u64);

/// The offsets that a response has reported for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedOffsets {
    pub high_watermark: EndOffset,
    pub last_stable: EndOffset,
    pub log_start: Offset,
}

/// The inputs of a read other than the metadata, the partition and the position in it.
#[derive(PartialEq, Eq)]
pub(crate) struct ReadConditions {
    /// ACLs may name hosts. The principal of a session cannot change.
    pub peer: IpAddr,
    pub api_version: i16,
    pub isolation: Isolation,
    pub rack: Option<ByteString>,
    pub may_lead: bool,
}

/// One partition of a session.
pub(crate) struct Entry {
    pub requested: PartitionFetch,
    /// `None` before the first response, and after an error or a hint.
    pub reported: Option<ReportedOffsets>,
    /// The partition with which the session is registered.
    watched: Weak<Partition>,
    /// The position in the read order.
    position: u64,
    is_due: bool,
    /// The number of the last fetch without a session that listed the partition.
    listed_by: u64,
}

/// The state of a partition after a visit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Visited {
    Idle,
    Due,
    /// The response has its records. It stays due, and moves to the end of the read order, so that none starves.
    Served,
}

#[derive(Default)]
pub(crate) struct SessionPartitions {
    pub updates: Arc<UpdateQueue<EntryId>>,
    /// The number of fetches so far. Only the latest one may use the session.
    pub fetches_count: u64,
    /// Includes the topics of all idle partitions, if an embedding program's authorizer has to be asked about them.
    pub allowed_topics: BTreeSet<Arc<str>>,
    ids: BTreeMap<FetchKey, EntryId>,
    entries: BTreeMap<EntryId, Entry>,
    /// The due partitions with their positions, each once.
    due: Vec<(u64, EntryId)>,
    next_position: u64,
    /// The view in which the idle partitions were read. The weak reference keeps its address from being reused.
    view: Weak<View>,
    conditions: Option<ReadConditions>,
}

impl SessionPartitions {
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn has_idle(&self) -> bool {
        self.due.len() < self.entries.len()
    }

    /// Applies the changes in a request.
    pub fn update(&mut self, named: Vec<PartitionFetch>, forgotten: &[FetchKey]) {
        self.fetches_count += 1;
        if !forgotten.is_empty() {
            self.forget(forgotten);
        }
        for requested in named {
            if let Some(&id) = self.ids.get(&requested.key)
                && let Some(entry) = self.entries.get_mut(&id)
            {
                entry.requested = requested;
                entry.mark_due(id, &mut self.due);
            } else {
                self.add(requested);
            }
        }
    }

    /// Applies a request that lists all partitions, in their read order. Returns the offsets that were reported for
    /// each, or `None` if one is listed twice.
    pub fn replace(&mut self, listed: &[PartitionFetch]) -> Option<Vec<Option<ReportedOffsets>>> {
        self.fetches_count += 1;
        let (mut reported, mut due) = (Vec::with_capacity(listed.len()), Vec::new());
        let mut rest = (0..).zip(listed).peekable();
        while let Some(&(_, first)) = rest.peek() {
            let known = self.ids.get(&first.key).copied();
            let first = known.unwrap_or_else(|| self.add(first.clone()));
            // A client mostly keeps its order or rotates it, so the following partitions need no lookup.
            for (id, entry) in self.entries.range_mut(first..) {
                let next = rest.next_if(|(_, next)| next.key == entry.requested.key);
                let Some((position, requested)) = next else { break };
                if std::mem::replace(&mut entry.listed_by, self.fetches_count) == self.fetches_count
                {
                    return None;
                }
                entry.position = position;
                if entry.requested != *requested {
                    (entry.requested, entry.is_due) = (requested.clone(), true);
                }
                due.extend(entry.is_due.then_some((position, *id)));
                reported.push(entry.reported);
            }
        }
        self.due = due;
        if self.entries.len() > listed.len() {
            let left_out = self.entries.values().filter(|one| one.listed_by < self.fetches_count);
            self.forget(&Vec::from_iter(left_out.map(|one| one.requested.key.clone())));
        }
        Some(reported)
    }

    fn add(&mut self, requested: PartitionFetch) -> EntryId {
        let (id, position) = (EntryId(self.next_position), self.next_position);
        self.next_position += 1;
        self.ids.insert(requested.key.clone(), id);
        let entry = Entry {
            requested,
            reported: None,
            watched: Weak::new(),
            position,
            is_due: true,
            listed_by: 0,
        };
        self.entries.insert(id, entry);
        self.due.push((position, id));
        id
    }

    fn forget(&mut self, keys: &[FetchKey]) {
        for key in keys {
            if let Some(entry) = self.ids.remove(key).and_then(|id| self.entries.remove(&id)) {
                entry.unsubscribe(&self.updates);
            }
        }
        self.due.retain(|(_, id)| self.entries.contains_key(id));
        if self.due.capacity() > 4 * self.entries.len() {
            self.due.shrink_to(2 * self.entries.len());
        }
        if self.allowed_topics.len() > 2 * self.entries.len() {
            self.mark_all_due();
        }
    }

    /// Makes all partitions due if they were read in another view or under other conditions.
    pub fn set_conditions(&mut self, view: &Arc<View>, conditions: ReadConditions) {
        if self.view.as_ptr() != Arc::as_ptr(view) || self.conditions.as_ref() != Some(&conditions)
        {
            (self.view, self.conditions) = (Arc::downgrade(view), Some(conditions));
            self.mark_all_due();
        }
    }

    pub fn mark_all_due(&mut self) {
        self.allowed_topics.clear();
        self.entries.iter_mut().for_each(|(id, entry)| entry.mark_due(*id, &mut self.due));
    }

    /// Makes the partitions with updates due, and puts the due ones into the read order.
    pub fn collect_due(&mut self) {
        self.updates.drain(|id| {
            if let Some(entry) = self.entries.get_mut(&id) {
                entry.mark_due(id, &mut self.due);
            }
        });
        self.due.sort_unstable();
    }

    /// Visits the due partitions in the order of the last [`Self::collect_due`].
    pub fn visit_due(&mut self, mut visit: impl FnMut(&mut Entry, Subscriber<'_>) -> Visited) {
        self.due.retain_mut(|(position, id)| {
            let Some(entry) = self.entries.get_mut(id) else { return false };
            match visit(entry, (&self.updates, *id)) {
                Visited::Idle => entry.is_due = false,
                Visited::Due => {}
                Visited::Served => {
                    (*position, entry.position) = (self.next_position, self.next_position);
                    self.next_position += 1;
                }
            }
            entry.is_due
        });
    }
}

impl Drop for SessionPartitions {
    fn drop(&mut self) {
        self.entries.values().for_each(|entry| entry.unsubscribe(&self.updates));
    }
}

impl Entry {
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Records the partition that was read. It changes only after the previous one has left this broker.
    pub fn watch(&mut self, partition: &Arc<Partition>) {
        if self.watched.as_ptr() != Arc::as_ptr(partition) {
            self.watched = Arc::downgrade(partition);
        }
    }

    fn mark_due(&mut self, id: EntryId, due: &mut Vec<(u64, EntryId)>) {
        if !std::mem::replace(&mut self.is_due, true) {
            due.push((self.position, id));
        }
    }

    fn unsubscribe(&self, queue: &UpdateQueue<EntryId>) {
        if let Some(partition) = self.watched.upgrade() {
            partition.unsubscribe(queue);
        }
    }
}
