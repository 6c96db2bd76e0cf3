//! Admin calls for groups: listing and describing them, managing their committed offsets, and removing members, offsets
//! or whole groups. A request about a group goes to its coordinator.

/// Implements `keys`, `subject` and `destination` for an operation whose keys are its field `groups`.
macro_rules! keyed_by_group {
    () => {
        fn keys(&self) -> Vec<String> {
            self.groups.clone()
        }

        fn subject(&self, key: &String) -> $crate::core::Subject {
            super::subject(key)
        }

        fn destination(&self, key: &String) -> $crate::core::Destination {
            super::coordinator(key)
        }
    };
}

mod alter_offsets;
mod delete;
mod delete_offsets;
mod describe_classic;
mod describe_consumer;
mod describe_share;
mod describe_streams;
mod description;
mod list;
mod offsets;
mod remove_members;
mod share_offsets;

pub use alter_offsets::AlterGroupOffsets;
pub use delete::DeleteGroups;
pub use delete_offsets::DeleteGroupOffsets;
pub use describe_classic::DescribeClassicGroups;
pub use describe_consumer::DescribeConsumerGroups;
pub use describe_share::DescribeShareGroups;
pub use describe_streams::DescribeStreamsGroups;
pub use description::{GroupDescription, GroupMember, GroupState, GroupType};
pub use list::{GroupListing, ListGroups};
pub use offsets::{CommittedOffset, GroupOffsets, ListGroupOffsets};
pub use remove_members::{MemberToRemove, RemoveGroupMembers};
pub use share_offsets::{
    AlterShareOffsets, DeleteShareOffsets, ListShareOffsets, ShareOffset, ShareOffsets,
};

use crate::core::{Advice, Destination, Refusal, Subject, advice_for};
use headwater_types::ErrorCode;

fn coordinator(group: &str) -> Destination {
    Destination::Coordinator { group: group.to_owned() }
}

fn subject(group: &str) -> Subject {
    Subject::Group(group.to_owned())
}

/// Retries if the coordinator has moved or is not ready, or an offset commit is pending. Errors about a group, topic or
/// member are final.
fn advice(refusal: &Refusal) -> Advice {
    match refusal.error_code() {
        Some(
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::UnstableOffsetCommit,
        ) => advice_for(refusal.code),
        _ => Advice::GiveUp,
    }
}

#[cfg(test)]
mod tests;
