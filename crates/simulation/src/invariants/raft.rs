//! Raft's safety rules, checked on the controllers' messages. They hold across restarts and power cuts.

use super::{Invariant, Observation};
use bytes::Bytes;
use headwater_controller::VoterStatus;
use headwater_controller::core::{HardState, Restored};
use headwater_controller::messages::RaftMessage;
use headwater_types::{BrokerId, EndOffset};
use std::collections::{BTreeMap, BTreeSet};

/// The numeric message types of the `raft` crate.
const APPEND: u32 = 3;
const APPENDED: u32 = 4;
const REQUEST_VOTE: u32 = 5;
const VOTE: u32 = 6;
/// The kind of Raft entry that changes the quorum's membership.
const MEMBERS: u32 = 1;

/// Returns the Raft id that the message's sender voted for, if any. A vote request means that the candidate has voted
/// for itself.
fn vote_in(message: &RaftMessage) -> Option<u64> {
    match message.kind {
        REQUEST_VOTE => Some(message.from),
        VOTE if !message.reject => Some(message.to),
        _ => None,
    }
}

fn acknowledges(message: &RaftMessage) -> bool {
    message.kind == APPENDED && !message.reject
}

fn node_of(raft_id: u64) -> BrokerId {
    VoterStatus { raft_id, log_end: EndOffset(0) }.node()
}

/// The index of the last Raft entry on a controller's disk, in its log or its snapshot.
pub fn last_index_of(durable: &Restored) -> u64 {
    durable.entries.last().map_or(durable.snapshot.index, |last| last.index)
}

/// Whether the sender's disk lacks the vote that a message casts, or the entries that it acknowledges. False if the
/// disk has a later term, in which both may have been replaced.
fn breaks_promise(message: &RaftMessage, durable: HardState, last_index: u64) -> bool {
    let is_held = vote_in(message).map_or(last_index >= message.index, |vote| vote == durable.vote);
    durable.term < message.term || durable.term == message.term && !is_held
}

/// Checks that each voter votes for at most one candidate per term.
#[derive(Debug, Default)]
pub struct OneVote {
    /// The candidate that received each vote, keyed by voter and term.
    votes: BTreeMap<(u64, u64), u64>,
}

impl Invariant for OneVote {
    fn rule(&self) -> &'static str {
        "a voter votes once in a term"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Raft(message) = *observation else { return None };
        let (voter, term) = (message.from, message.term);
        let vote = vote_in(message)?;
        let known = *self.votes.entry((voter, term)).or_insert(vote);
        (known != vote).then(|| format!("{voter} votes for {known} and {vote} in term {term}"))
    }
}

/// Each Raft term has at most one leader.
#[derive(Debug, Default)]
pub struct OneController {
    /// The Raft id of each term's leader.
    leaders: BTreeMap<u64, u64>,
}

impl Invariant for OneController {
    fn rule(&self) -> &'static str {
        "the quorum has one leader in a term"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Raft(message) = *observation else { return None };
        let (leader, term) = (message.kind == APPEND).then_some((message.from, message.term))?;
        let known = *self.leaders.entry(term).or_insert(leader);
        (known != leader).then(|| format!("{known} and {leader} lead in term {term}"))
    }
}

/// Checks that Raft entries with the same index and term have the same content, both in messages and on disk.
#[derive(Debug, Default)]
pub struct SameEntries {
    entries: BTreeMap<(u64, u64), Bytes>,
}

impl Invariant for SameEntries {
    fn rule(&self) -> &'static str {
        "an index and a term name one entry of the metadata log"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let mut compare = |index, term, data: &Bytes| {
            let known = self.entries.entry((index, term)).or_insert_with(|| data.clone());
            (known != data).then(|| format!("entry {index} of term {term} has changed"))
        };
        match *observation {
            Observation::Raft(RaftMessage { entries, .. }) => {
                entries.iter().find_map(|one| compare(one.index, one.term, &one.data))
            }
            Observation::Voter { durable, .. } => {
                durable.entries.iter().find_map(|one| compare(one.index, one.term, &one.data))
            }
            _ => None,
        }
    }
}

/// Checks that a Raft leader has all entries that earlier leaders committed: the entries of its own term must have
/// higher indexes than those.
#[derive(Debug, Default)]
pub struct CompleteController {
    /// The highest commit index that the leader of each term has sent.
    committed: BTreeMap<u64, u64>,
}

impl Invariant for CompleteController {
    fn rule(&self) -> &'static str {
        "a new controller has all committed entries"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Raft(message @ RaftMessage { kind: APPEND, term, .. }) = *observation
        else {
            return None;
        };
        let own = self.committed.entry(*term).or_default();
        *own = message.commit.max(*own);
        let index = message.entries.iter().find(|entry| entry.term == *term)?.index;
        let (earlier, _) = self.committed.range(..term).find(|(_, commit)| **commit >= index)?;
        Some(format!("term {term} replaces entry {index}, which term {earlier} has committed"))
    }
}

/// A node makes a vote or an entry durable before it sends the message that grants the vote or acknowledges the entry.
#[derive(Debug)]
pub struct DurablePromises;

impl DurablePromises {
    /// Reading the disk is slow, so only one in this many entries is checked.
    const ENTRIES_PER_SAMPLE: u64 = 32;

    /// Whether the sender's disk should be checked for this message.
    pub fn is_sampled(message: &RaftMessage) -> bool {
        vote_in(message).is_some()
            || acknowledges(message) && message.index.is_multiple_of(Self::ENTRIES_PER_SAMPLE)
    }
}

impl Invariant for DurablePromises {
    fn rule(&self) -> &'static str {
        "a voter's disk holds its promises"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Promised { message, durable, last_index } = *observation else {
            return None;
        };
        breaks_promise(message, durable, last_index)
            .then(|| format!("it has {durable:?} and {last_index} entries, and sends {message:?}"))
    }
}

/// Checks that a running voter's disk still holds the vote that it cast and the entries that it acknowledged, even
/// after crashes.
#[derive(Debug, Default)]
pub struct KeptPromises {
    promises: BTreeMap<BrokerId, Promises>,
}

#[derive(Debug, Default)]
struct Promises {
    /// The last message in which the voter cast a vote, for itself or for another node.
    vote: Option<RaftMessage>,
    /// The voter's append response with the highest log index in its latest term.
    acknowledgement: Option<RaftMessage>,
    /// The highest log index that the voter has acknowledged and knew to be committed. No later term may overwrite that
    /// entry.
    committed: u64,
}

impl Promises {
    fn record(&mut self, message: &RaftMessage) {
        if vote_in(message).is_some() {
            self.vote = Some(message.clone());
        } else if acknowledges(message) {
            self.committed = self.committed.max(message.index.min(message.commit));
            let place = |one: &RaftMessage| (one.term, one.index);
            if self.acknowledgement.as_ref().map(place) < Some(place(message)) {
                self.acknowledgement = Some(message.clone());
            }
        }
    }

    fn are_held_by(&self, durable: HardState, last_index: u64) -> bool {
        let mut messages = self.vote.iter().chain(&self.acknowledgement);
        last_index >= self.committed
            && !messages.any(|one| breaks_promise(one, durable, last_index))
    }
}

impl Invariant for KeptPromises {
    fn rule(&self) -> &'static str {
        "a voter keeps its earlier promises"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        match *observation {
            Observation::Raft(message) => {
                self.promises.entry(node_of(message.from)).or_default().record(message)
            }
            Observation::DiskLost(node) => drop(self.promises.remove(&node)),
            Observation::QuorumRecovered => self.promises.clear(),
            Observation::Voter { node, durable } => {
                let (state, last_index) = (durable.hard_state, last_index_of(durable));
                let broken =
                    self.promises.get(&node).filter(|one| !one.are_held_by(state, last_index))?;
                return Some(format!(
                    "node {node} has {state:?} and {last_index} entries after {broken:?}"
                ));
            }
            _ => {}
        }
        None
    }
}

/// A Raft leader changes the quorum's membership only after the first entry of its term and its previous membership
/// change are committed. Otherwise two changes could be in flight, and their majorities need not overlap.
#[derive(Debug, Default)]
pub struct OneChange {
    /// The term and index of each leader's first entry, and of each of its membership changes.
    marks: BTreeSet<(u64, u64)>,
}

impl Invariant for OneChange {
    fn rule(&self) -> &'static str {
        "the voters change one at a time, after the leader's first entry"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Raft(message) = *observation else { return None };
        let (term, committed) = (message.term, message.commit);
        message.entries.iter().filter(|entry| entry.term == term).find_map(|entry| {
            let (index, is_change) = (entry.index, entry.kind == MEMBERS);
            let before = self.marks.range((term, 0)..(term, index)).next_back().copied();
            if is_change || before.is_none() {
                self.marks.insert((term, index));
            }
            let (_, open) = before.filter(|(_, mark)| is_change && committed < *mark)?;
            Some(format!("entry {index} of term {term} is a change, and {open} is not committed"))
        })
    }
}

/// A node that has lost its disk has forgotten its votes and log entries, so it must never send a message with its old
/// Raft id.
#[derive(Debug, Default)]
pub struct NewIdentity {
    /// For each Raft id that has sent a message, whether its node has since lost its disk.
    is_lost: BTreeMap<u64, bool>,
}

impl Invariant for NewIdentity {
    fn rule(&self) -> &'static str {
        "a voter with an empty disk is a new voter"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        match *observation {
            Observation::DiskLost(node) => {
                for (&raft_id, is_lost) in &mut self.is_lost {
                    *is_lost |= node_of(raft_id) == node;
                }
                None
            }
            // Forget the old Raft ids. A recovered quorum has a new identity, so its members cannot be mistaken for the
            // old ones.
            Observation::QuorumRecovered => {
                self.is_lost.clear();
                None
            }
            Observation::Raft(message) => (*self.is_lost.entry(message.from).or_default())
                .then(|| format!("{} sends again in term {}", message.from, message.term)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_controller::messages::RaftEntry;

    fn broken<const N: usize>(mut rule: impl Invariant, messages: [RaftMessage; N]) -> [bool; N] {
        messages.map(|message| rule.see(&Observation::Raft(&message)).is_some())
    }

    fn message(kind: u32, from: u64, term: u64) -> RaftMessage {
        RaftMessage { kind, from, to: 9, term, ..RaftMessage::default() }
    }

    #[test]
    fn a_candidate_cannot_vote_for_another_node_in_its_term() {
        let refusal = RaftMessage { reject: true, ..message(VOTE, 1, 4) };
        let sent = [message(REQUEST_VOTE, 1, 4), refusal, message(VOTE, 1, 5), message(VOTE, 1, 4)];
        assert_eq!(broken(OneVote::default(), sent), [false, false, false, true]);
    }

    #[test]
    fn a_second_leader_of_a_term_is_reported() {
        let sent = [message(APPEND, 1, 4), message(APPEND, 2, 5), message(APPEND, 2, 4)];
        assert_eq!(broken(OneController::default(), sent), [false, false, true]);
    }

    #[test]
    fn only_a_later_term_replaces_an_entry() {
        let sent = [(4, "a"), (5, "b"), (4, "b")].map(|(term, data)| {
            let entry = RaftEntry { index: 7, term, data: data.into(), ..RaftEntry::default() };
            RaftMessage { entries: vec![entry], ..message(APPEND, 1, term) }
        });
        assert_eq!(broken(SameEntries::default(), sent), [false, false, true]);
    }

    #[test]
    fn a_change_waits_for_the_first_entry_and_for_the_change_before() {
        let entries = [(7, 0, 6), (8, MEMBERS, 6), (8, MEMBERS, 7), (9, 0, 7), (10, MEMBERS, 7)];
        let sent = entries.map(|(index, kind, commit)| {
            let entry = RaftEntry { index, term: 4, kind, ..RaftEntry::default() };
            RaftMessage { entries: vec![entry], commit, ..message(APPEND, 1, 4) }
        });
        assert_eq!(broken(OneChange::default(), sent), [false, true, false, false, true]);
    }

    #[test]
    fn only_the_raft_id_of_the_lost_disk_must_not_send_again() {
        let node = headwater_types::BrokerId(1);
        let old = headwater_controller::core::raft_id_of(node);
        let mut rule = NewIdentity::default();
        for from in [old, old + 1] {
            assert_eq!(rule.see(&Observation::Raft(&message(VOTE, from, 4))), None);
        }
        rule.see(&Observation::DiskLost(node));
        let sent = [old, old + 1, (7 << 32) | old].map(|from| message(VOTE, from, 5));
        assert_eq!(broken(rule, sent), [true, false, false]);
    }

    #[test]
    fn a_leader_replaces_only_entries_that_are_not_committed() {
        let sent = [(4, 8, 7), (5, 8, 0), (6, 7, 0)].map(|(term, index, commit)| {
            let entry = RaftEntry { index, term, ..RaftEntry::default() };
            RaftMessage { entries: vec![entry], commit, ..message(APPEND, 1, term) }
        });
        assert_eq!(broken(CompleteController::default(), sent), [false, false, true]);
    }

    #[test]
    fn votes_and_acknowledged_entries_are_on_disk_unless_a_later_term_is() {
        for kind in [VOTE, APPENDED] {
            let message = &RaftMessage { index: 7, ..message(kind, 1, 4) };
            let broken =
                [(4, 9, 7), (5, 0, 6), (4, 0, 6), (3, 9, 7)].map(|(term, vote, last_index)| {
                    let durable = HardState { term, vote, commit: 0 };
                    DurablePromises
                        .see(&Observation::Promised { message, durable, last_index })
                        .is_some()
                });
            assert_eq!(broken, [false, false, true, true], "{kind}");
        }
    }

    #[test]
    fn a_voter_must_keep_a_committed_entry_unless_its_disk_is_lost() {
        let (node, mut rule) = (BrokerId(1), KeptPromises::default());
        let from = headwater_controller::core::raft_id_of(node);
        for (kind, index) in [(VOTE, 0), (APPENDED, 7), (APPENDED, 5)] {
            rule.see(&Observation::Raft(&RaftMessage {
                index,
                commit: 5,
                ..message(kind, from, 4)
            }));
        }
        let is_broken = |rule: &mut KeptPromises, (term, vote, index)| {
            let mut durable =
                Restored { hard_state: HardState { term, vote, commit: 0 }, ..Restored::default() };
            durable.snapshot.index = index;
            rule.see(&Observation::Voter { node, durable: &durable }).is_some()
        };
        let disks = [(4, 9, 7), (5, 0, 5), (4, 0, 7), (4, 9, 6), (5, 0, 4)];
        assert_eq!(disks.map(|disk| is_broken(&mut rule, disk)), [false, false, true, true, true]);
        rule.see(&Observation::DiskLost(node));
        assert!(!is_broken(&mut rule, (0, 0, 0)));
    }
}
