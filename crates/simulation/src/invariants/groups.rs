//! Invariants for consumer groups: partition ownership and committed offsets.

use super::{Invariant, Observation};
use headwater_history::Key;
use std::collections::BTreeMap;

/// Checks that no partition is assigned to two members in the same generation of a group.
#[derive(Debug, Default)]
pub struct OneOwner {
    owners: BTreeMap<(String, i32, Key), String>,
}

impl Invariant for OneOwner {
    fn rule(&self) -> &'static str {
        "a partition has one owner in a generation"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Assigned { group, generation, key, member } = *observation else {
            return None;
        };
        let place = (group.to_owned(), generation, key);
        let owner = self.owners.entry(place).or_insert_with(|| member.to_owned());
        (owner != member)
            .then(|| format!("{group} generation {generation}, {key}: {owner} and {member}"))
    }
}

/// Checks that the coordinator rejects a member's offset commit for a partition that another member now owns.
#[derive(Debug)]
pub struct FencedCommits;

impl Invariant for FencedCommits {
    fn rule(&self) -> &'static str {
        "a former owner commits nothing"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::OffsetCommitted { rival } = *observation else { return None };
        rival.map(str::to_owned)
    }
}

/// An acknowledged offset commit survives coordinator restarts and failovers.
#[derive(Debug)]
pub struct KeptOffsets;

impl Invariant for KeptOffsets {
    fn rule(&self) -> &'static str {
        "a committed offset that was answered stays"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::OffsetFetched { group, key, found, floor } = *observation else {
            return None;
        };
        (found.unwrap_or(0) < floor).then(|| format!("{group} {key}: {found:?} after {floor}"))
    }
}
