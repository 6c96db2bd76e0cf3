//! Orders Raft's disk writes. Only one write is in flight at a time, and changes made meanwhile are merged into the
//! next.
//!
//! Raft requests writes in numbered steps. A node with peers keeps running during a sync, so that a slow disk does not
//! stop its heartbeats. The entries and votes of all steps that arrive during the sync are merged into one write, and
//! their messages are sent when that write is durable.

use super::Write;
use crate::generated::controller as wire;

/// The maximum number of Raft messages queued behind a stalled disk write. Older ones are dropped, which Raft
/// tolerates.
const MESSAGES_MAX: usize = 4_096;

/// The in-flight write and the queued one.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// The number of the last `Step` in the write that is in flight, if there is one.
    in_flight: Option<u64>,
    /// The number of the last `Step` whose data is durable.
    durable: u64,
    waiting: Option<Step>,
    /// The total size of the log entries in `waiting`.
    waiting_bytes: u64,
}

/// The data that Raft asks to persist at one time, and the messages that depend on it. Queued steps are merged into
/// one.
#[derive(Debug)]
pub(super) struct Step {
    /// Raft's sequence number for this step. Merged steps keep the highest number.
    pub(super) number: u64,
    /// The data to write. It may be empty.
    pub(super) write: Write,
    /// The messages to send once this write and all earlier ones are durable.
    pub(super) then: Vec<wire::RaftMessage>,
}

impl Writes {
    /// Whether all of Raft's writes are durable, so none is queued or in flight.
    pub(super) fn are_done(&self) -> bool {
        self.in_flight.is_none() && self.waiting.is_none()
    }

    /// Whether the writes of the `Step` with this sequence number are durable.
    pub(super) fn is_durable(&self, number: u64) -> bool {
        number <= self.durable
    }

    /// The bytes of entries queued behind the in-flight write.
    pub(super) fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Queues a step after all earlier ones.
    pub(super) fn push(&mut self, step: Step) {
        self.waiting_bytes +=
            step.write.entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
        match &mut self.waiting {
            None => self.waiting = Some(step),
            Some(waiting) => {
                debug_assert!(waiting.number < step.number);
                waiting.number = step.number;
                waiting.write.append(step.write);
                waiting.then.extend(step.then);
                waiting.then.drain(..waiting.then.len().saturating_sub(MESSAGES_MAX));
            }
        }
    }

    /// Returns the next step to carry out, unless a write is in flight.
    pub(super) fn begin(&mut self) -> Option<Step> {
        if self.in_flight.is_some() {
            return None;
        }
        let step = self.waiting.take()?;
        self.waiting_bytes = 0;
        if step.write.is_empty() {
            self.durable = step.number;
        } else {
            self.in_flight = Some(step.number);
        }
        Some(step)
    }

    /// Marks the in-flight write as durable. Returns the sequence number of the last `Step` merged into that write.
    pub(super) fn complete(&mut self) -> Option<u64> {
        self.durable = self.in_flight.take()?;
        Some(self.durable)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{EntryKind, HardState, LogEntry, SnapshotMark};
    use super::*;

    fn step(number: u64, term: u64, indexes: std::ops::Range<u64>) -> Step {
        let entry =
            |index| LogEntry { index, term, kind: EntryKind::Metadata, data: vec![7].into() };
        let hard_state = Some(HardState { term, vote: 0, commit: 0 });
        let write = Write { install: None, hard_state, entries: indexes.map(entry).collect() };
        Step {
            number,
            write,
            then: vec![wire::RaftMessage { index: number, ..Default::default() }],
        }
    }

    fn shape(write: &Write) -> (u64, Vec<(u64, u64)>) {
        let entries = write.entries.iter().map(|entry| (entry.index, entry.term)).collect();
        (write.hard_state.unwrap().term, entries)
    }

    #[test]
    fn steps_that_come_during_a_write_become_one_write() {
        let mut writes = Writes::default();
        writes.push(step(1, 1, 1..3));
        assert_eq!(writes.begin().unwrap().number, 1);
        writes.push(step(2, 1, 3..6));
        assert_eq!(writes.waiting_bytes(), 3);
        // A new leader overwrites the log's tail.
        writes.push(step(3, 2, 4..5));
        assert!(writes.begin().is_none(), "one at a time");
        assert_eq!(writes.complete(), Some(1));
        let merged = writes.begin().unwrap();
        assert_eq!((merged.number, shape(&merged.write)), (3, (2, vec![(3, 1), (4, 2)])));
        assert_eq!(merged.then.iter().map(|message| message.index).collect::<Vec<_>>(), [2, 3]);
        assert!(!writes.are_done());
        assert_eq!(writes.complete(), Some(3));
        assert!(writes.are_done());
    }

    #[test]
    fn messages_alone_wait_for_earlier_writes_and_need_none_of_their_own() {
        let mut writes = Writes::default();
        writes.push(step(1, 1, 1..3));
        writes.begin().unwrap();
        writes.push(Step { write: Write::default(), ..step(2, 1, 0..0) });
        assert!(writes.begin().is_none());
        writes.complete();
        assert_eq!(writes.begin().unwrap().then.len(), 1);
        assert!(writes.are_done());
    }

    #[test]
    fn only_the_newest_messages_wait_for_a_write_that_hangs() {
        let mut writes = Writes::default();
        (0..=MESSAGES_MAX as u64).for_each(|number| writes.push(step(number, 1, 0..0)));
        let then = writes.begin().unwrap().then;
        assert_eq!((then.len(), then[0].index), (MESSAGES_MAX, 1));
    }

    #[test]
    fn an_installed_snapshot_replaces_the_entries_before_it() {
        let mut write = step(1, 1, 1..9).write;
        let mark = SnapshotMark { index: 20, term: 2, ..SnapshotMark::default() };
        write.append(Write { install: Some(mark.clone()), ..Write::default() });
        assert!(write.entries.is_empty());
        write.append(step(2, 2, 21..23).write);
        assert_eq!(write.install, Some(mark));
        assert_eq!(shape(&write), (2, vec![(21, 2), (22, 2)]));
    }
}
