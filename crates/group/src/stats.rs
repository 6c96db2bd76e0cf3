//! Read access to groups for metrics, without a request.

use crate::Groups;
use crate::groups::{Group, Members};
use headwater_protocol::wire::Str;

/// The current state of one group. Some of it may not be committed yet.
#[derive(Clone, Copy, Debug)]
pub struct GroupStats<'a> {
    /// The group id.
    pub group: &'a Str,
    group_state: &'a Group,
}

impl Groups {
    /// Every group except share groups, by id.
    pub fn stats(&self) -> impl Iterator<Item = GroupStats<'_>> {
        self.groups.iter().map(|(group, group_state)| GroupStats { group, group_state })
    }
}

impl<'a> GroupStats<'a> {
    /// The group's type, as Kafka names it.
    pub fn kind(&self) -> &'static str {
        match &self.group_state.members {
            Members::Classic(_) => "classic",
            Members::Consumer(_) => "consumer",
            Members::Streams(_) => "streams",
        }
    }

    /// The group's state, as Kafka names it.
    pub fn state(&self) -> &'static str {
        match &self.group_state.members {
            Members::Classic(group) => group.state(),
            Members::Consumer(group) => group.state(),
            Members::Streams(group) => group.state(),
        }
    }

    /// The number of members in the group.
    pub fn members(&self) -> usize {
        match &self.group_state.members {
            Members::Classic(group) => group.members().len(),
            Members::Consumer(group) => group.members_count(),
            Members::Streams(group) => group.members().count(),
        }
    }

    /// Its committed offsets, as topic, partition and next offset to read.
    pub fn offsets(&self) -> impl Iterator<Item = (&'a Str, i32, i64)> + use<'a> {
        let offsets = self.group_state.offsets.iter();
        offsets.map(|(topic, partition, committed)| (topic, partition, committed.offset))
    }
}
