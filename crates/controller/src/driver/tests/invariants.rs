//! Checks the invariants that the test quorum must keep after every event, despite any node or network fault.

use crate::core::{Committed, LogEntry};
use crate::driver::Driver;
use crate::generated::controller::RaftMessage;
use crate::storage::Storage;
use headwater_log::{Fate, MemoryDisk};
use headwater_types::SplitMix64;
use prost::Message as _;
use raft::eraftpb::MessageType;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// One in this many acknowledged entries is verified on disk.
const SAMPLE: u64 = 7;

/// Records the state seen on all nodes, and checks the invariants against it.
#[derive(Default)]
pub(super) struct InvariantChecker {
    /// The Raft id of each term's leader.
    leaders: BTreeMap<u64, u64>,
    /// Terms in which a leader has sent a message.
    led: BTreeSet<u64>,
    /// Committed entries by index: term, and a hash of the content.
    entries: BTreeMap<u64, (u64, u64)>,
    /// The hashes of the metadata images, by their position in the metadata log.
    images: BTreeMap<i64, u64>,
    /// The index of the last checked entry of each node.
    last_checked: BTreeMap<u64, u64>,
    /// For each node, the last Raft log entry known to be durable on its disk.
    durable: BTreeMap<u64, (u64, u64)>,
}

impl InvariantChecker {
    /// Checks the invariants on one node after an event.
    pub(super) fn check(&mut self, id: u64, driver: &Driver<u64>, committed: &mut Vec<Committed>) {
        let quorum = driver.quorum();
        let term = quorum.epoch.0 as u64;
        if let Some(leader) = quorum.leader {
            let known = *self.leaders.entry(term).or_insert(leader);
            assert_eq!(known, leader, "two leaders in term {term}, says node {id}");
        }
        let looked_at = self.last_checked.entry(id).or_default();
        for entry in driver.core.committed_entries_after(*looked_at) {
            let content = (entry.term, hash(&entry.data));
            let known = *self.entries.entry(entry.index).or_insert(content);
            assert_eq!(known, content, "entry {} has changed on node {id}", entry.index);
            *looked_at = entry.index;
        }
        for Committed { image, .. } in committed.drain(..) {
            let records = image
                .to_records()
                .fold(0, |sum, record| SplitMix64::mix(sum ^ hash(&record.encode_to_vec())));
            let at = image.position().end.0;
            let known = *self.images.entry(at).or_insert(records);
            assert_eq!(known, records, "the image at {at} is another one on node {id}");
        }
    }

    /// Checks that the term, vote and entries that an outgoing message acknowledges would survive a power loss at this
    /// moment.
    pub(super) fn check_durable(
        &mut self,
        message: &RaftMessage,
        driver: &Driver<u64>,
        disk: &MemoryDisk,
    ) {
        let RaftMessage { from, term, index, .. } = *message;
        let is = |kind: MessageType| message.kind == kind as u32;
        let leads = is(MessageType::MsgAppend) || is(MessageType::MsgHeartbeat);
        let vote = if is(MessageType::MsgRequestVote) || (leads && self.led.insert(term)) {
            Some(from)
        } else if is(MessageType::MsgRequestVoteResponse) && !message.reject {
            Some(message.to)
        } else {
            None
        };
        let accepted = is(MessageType::MsgAppendResponse) && !message.reject && index > 0;
        // Look up the entry's term only if the node is still in the message's term. After that, a new leader may have
        // replaced the entry.
        let is_current = driver.quorum().epoch.0 as u64 == term;
        let last = (index, if accepted && is_current { driver.core.term_of(index) } else { 0 });
        // Check every vote but only a sample of the acknowledged entries, because reopening the storage is slow.
        let is_sample = accepted && index % SAMPLE == 0 && self.durable.get(&from) != Some(&last);
        if vote.is_none() && !is_sample {
            return;
        }
        let found = disk.crash(|_| Fate::Lost);
        let found = Storage::open(Arc::new(found), Path::new("/data"), 0).unwrap().restored;
        let state = found.hard_state;
        assert!(state.term >= term, "node {from} forgets term {term}: {message:?}");
        if let Some(vote) = vote
            && state.term == term
        {
            assert_eq!(state.vote, vote, "node {from} forgets its vote in term {term}");
        }
        if accepted {
            let is_promised =
                |entry: &LogEntry| entry.index == index && (!is_current || entry.term == last.1);
            let is_covered = found.snapshot.index >= index;
            assert!(
                is_covered || found.entries.iter().any(is_promised),
                "node {from} forgets entry {last:?}: {message:?}"
            );
            self.durable.insert(from, last);
        }
    }

    /// Resets a restarted node's progress, so that all its entries are checked again.
    pub(super) fn restarted(&mut self, id: u64) {
        self.last_checked.remove(&id);
        self.durable.remove(&id);
    }

    /// A hash of the run's metadata images and leaders, for checking that two runs were identical.
    pub(super) fn fingerprint(&self) -> u64 {
        let images = self.images.iter().map(|(&at, &image)| at as u64 ^ image);
        let leaders = self.leaders.iter().map(|(&term, &leader)| term << 8 ^ leader);
        images.chain(leaders).fold(0, |sum, value| SplitMix64::mix(sum ^ value))
    }
}

fn hash(bytes: &[u8]) -> u64 {
    u64::from(crc32fast::hash(bytes))
}
