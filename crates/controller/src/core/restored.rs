//! Validates the snapshot and log found at startup, and derives the commit index, members and image from them.

use super::parts::PartialDecision;
use super::{
    CoreError, CoreOptions, EntryKind, LogEntry, Restored, VERSION_FEATURE, applied_index, voters,
};
use headwater_metadata::decide::Policy;
use headwater_metadata::image::{Image, ImageBuilder};
use headwater_metadata::record::MetadataEntry;
use prost::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType};
use std::collections::BTreeSet;

impl Restored {
    /// The index of the last entry.
    pub(crate) fn last_index(&self) -> u64 {
        self.entries.last().map_or(self.snapshot.index, |entry| entry.index)
    }

    /// The highest index that is known to be committed.
    ///
    /// The commit index on disk may lag. But a leader proposes a membership change only after the previous one is
    /// committed, so every membership change except the last counts as committed. Otherwise a node could count votes in
    /// a membership that is two changes old, whose majority need not overlap with the current one's.
    pub(crate) fn committed_index(&self) -> u64 {
        let proven = self.member_changes().nth_back(1).map_or(0, |entry| entry.index);
        self.hard_state.commit.max(proven).clamp(self.snapshot.index, self.last_index())
    }

    fn member_changes(&self) -> impl DoubleEndedIterator<Item = &LogEntry> {
        self.entries.iter().filter(|entry| entry.kind == EntryKind::Voters)
    }

    /// The Raft ids of all members, including those whose addition or removal is not yet committed. `first` lists the
    /// quorum's initial voters.
    pub(crate) fn members(&self, first: &[u64]) -> BTreeSet<u64> {
        let mut members: BTreeSet<u64> = match self.snapshot.index {
            0 => first.iter().copied().collect(),
            _ => self.snapshot.voters.iter().chain(&self.snapshot.learners).copied().collect(),
        };
        let committed = self.committed_index();
        for entry in self.member_changes() {
            // Skip an unreadable change here. It causes an error later, when it is applied.
            let Some((change, _)) = voters::decode(&entry.data) else { continue };
            if change.get_change_type() != ConfChangeType::RemoveNode {
                members.insert(change.node_id);
            } else if entry.index <= committed {
                members.remove(&change.node_id);
            }
        }
        members
    }

    /// Builds the metadata image from the snapshot and all later log entries, including uncommitted ones.
    pub(crate) fn replay(&self) -> Result<Image, CoreError> {
        let (mut builder, mut partial_decision) =
            (ImageBuilder::new(&self.image), PartialDecision::default());
        for entry in &self.entries {
            apply_entry(entry, &mut partial_decision, &mut builder)?;
        }
        Ok(builder.finish(self.entries.last().map_or(self.image.position(), LogEntry::position)))
    }
}

/// Applies an entry's records to the image. Returns the entry's Raft membership change, if it has one.
pub(super) fn apply_entry(
    entry: &LogEntry,
    partial_decision: &mut PartialDecision,
    builder: &mut ImageBuilder,
) -> Result<Option<ConfChange>, CoreError> {
    let index = entry.index;
    let unreadable = |reason: &str| CoreError::Unreadable { index, reason: reason.to_owned() };
    let (change, records) = match entry.kind {
        EntryKind::Metadata => {
            let part = MetadataEntry::decode(entry.data.clone())
                .map_err(|error| unreadable(&error.to_string()))?;
            (None, partial_decision.push(entry.term, part))
        }
        EntryKind::Voters => {
            let (change, record) = voters::decode(&entry.data)
                .ok_or_else(|| unreadable("it is no change of the voters"))?;
            (Some(change), Vec::from_iter(record))
        }
        EntryKind::VotersJoint => {
            return Err(unreadable("it changes several voters at once, which this version cannot"));
        }
    };
    for record in &records {
        builder.apply(record).map_err(|error| CoreError::Apply { index, error })?;
    }
    Ok(change)
}

/// Rejects metadata written by a newer version, because unknown records or fields would be silently lost.
pub(super) fn check_version(policy: &Policy, image: &Image) -> Result<(), CoreError> {
    let level = image.feature_level(VERSION_FEATURE);
    let known = policy.features.iter().find(|(name, _)| &**name == VERSION_FEATURE);
    match known {
        Some((_, range)) if level > range.max_level => {
            Err(CoreError::Newer { level, supported: range.max_level })
        }
        _ => Ok(()),
    }
}

/// Rejects restored state that would make the `raft` crate panic, or with which this node must not vote.
pub(super) fn check_restored(options: &CoreOptions, restored: &Restored) -> Result<(), CoreError> {
    let refuse = |reason: String| Err(CoreError::Inconsistent(reason));
    if options.raft_id == 0 || options.voters.is_empty() {
        return refuse("no Raft id, or no voters".to_owned());
    }
    if restored.snapshot.index > 0 && !restored.snapshot.is_valid() {
        return refuse(format!("the snapshot's members are {:?}", restored.snapshot));
    }
    let mut expected = restored.snapshot.index;
    let mut term = restored.snapshot.term;
    for entry in &restored.entries {
        expected += 1;
        if entry.index != expected {
            return refuse(format!("entry {} follows where {expected} should", entry.index));
        }
        if entry.term < term {
            return refuse(format!("entry {} is of an earlier term than the one before", expected));
        }
        term = entry.term;
    }
    if restored.hard_state.term < term {
        return refuse(format!(
            "its log is of term {term}, its Raft state of term {}",
            restored.hard_state.term
        ));
    }
    // Reject a log that ends before its commit index. With such a log, this node could vote for a leader that lacks
    // committed entries.
    let committed = restored.hard_state.commit;
    if committed > expected && restored.members(&options.voters).len() > 1 {
        return refuse(format!(
            "its log ends with entry {expected}, but entry {committed} was committed; move the directory \
             __cluster_metadata-0 away, and this node copies the metadata from the others"
        ));
    }
    if term > i32::MAX as u64 {
        return refuse(format!("term {term} is out of range"));
    }
    if applied_index(&restored.image) != restored.snapshot.index {
        return refuse("the snapshot's image is of another position".to_owned());
    }
    Ok(())
}
