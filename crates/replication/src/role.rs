//! A replica's role in its partition.

use crate::follower::Follower;
use crate::in_sync::IsrMetadata;
use crate::leader::{Leader, LeaderStart};
use headwater_types::{BrokerId, EndOffset};

/// A replica's role. The high watermark carries over from one role to the next.
#[derive(Clone, Debug)]
pub enum Role {
    /// This broker leads.
    Leader(Leader),
    /// Another broker leads.
    Follower(Follower),
    /// The partition has no leader, or a reassignment has removed this broker from its replicas.
    Unassigned {
        /// The last known high watermark.
        high_watermark: EndOffset,
    },
}

impl Role {
    /// Chooses the role of the replica that `start` describes. `leader` is the partition's leader, if any, which may be
    /// this broker.
    pub fn new(leader: Option<BrokerId>, start: LeaderStart, isr_metadata: IsrMetadata) -> Self {
        let high_watermark = start.high_watermark.min(start.log_end);
        match leader {
            Some(leader) if leader == start.me => {
                Self::Leader(Leader::with_isr_metadata(start, isr_metadata))
            }
            Some(_) => Self::Follower(Follower::new(start.epoch, high_watermark)),
            None => Self::Unassigned { high_watermark },
        }
    }

    /// The leader's state, if this broker leads.
    pub fn leader(&self) -> Option<&Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            Self::Follower(_) | Self::Unassigned { .. } => None,
        }
    }

    /// Mutable access to the leader's state, if this broker leads.
    pub fn leader_mut(&mut self) -> Option<&mut Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            Self::Follower(_) | Self::Unassigned { .. } => None,
        }
    }

    /// The high watermark. All records before it are committed.
    pub fn high_watermark(&self) -> EndOffset {
        match self {
            Self::Leader(leader) => leader.high_watermark(),
            Self::Follower(follower) => follower.high_watermark(),
            Self::Unassigned { high_watermark } => *high_watermark,
        }
    }
}
