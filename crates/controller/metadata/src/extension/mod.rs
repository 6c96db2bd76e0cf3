//! The records from `headwater.version` 3 on, and the types that they share with their commands: ACLs, SCRAM users,
//! quotas, delegation tokens, mirrors, tiered storage and the balancer.
//!
//! `envelope` wraps these records for the log. `docs/contributing/recipes.md` lists the steps for a new one.

mod balancer;
mod cut;
mod envelope;
mod mirror;
mod quota;
#[cfg(test)]
mod tests;
mod tier;

pub use balancer::AutomaticMove;
pub use cut::{Cut, TopicCuts};
pub use envelope::describe_if_secret;
pub use mirror::{Mirror, MirrorChange, MirrorSettings, MirrorState, MirrorTopic, SourceTopic};
pub use quota::{QuotaChange, QuotaEntity, QuotaKey, Quotas};
pub use tier::{TierChange, TierDeletion, TierPartition, TierStore, TierTopic};

use crate::record::Kind;
use crate::version;
use headwater_security::acl::Acl;
use headwater_security::sasl::{ScramCredential, ScramHash};
use headwater_types::{BrokerId, PartitionIndex, TopicId, TopicPartition, Uuid};

/// A stored metadata record, with any extension unwrapped from its config record. New records are added to [`Record`].
pub(crate) enum OpenKind<'a> {
    /// An ordinary record. If it is a `Config` record, it sets a config and does not wrap an extension.
    Plain(&'a Kind),
    Extension(Record),
}

/// An extension record, which makes one change to the metadata image.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Record {
    Acl(Acl),
    RemoveAcl(Acl),
    Scram(ScramChange),
    Quota(QuotaChange),
    Token(DelegationToken),
    RemoveToken(String),
    Mirror(Mirror),
    /// Removes a mirror, and its list of copied ACLs and quotas.
    RemoveMirror(String),
    MirrorTopic(MirrorTopic),
    RemoveMirrorTopic(String),
    MirrorMark {
        mirror: String,
        key: String,
        is_set: bool,
    },
    EarlyProducerIds(i64),
    Cut(Cut),
    TierTopic(TierTopic),
    TierStore(TierStore),
    TierPartition(TopicPartition, TierPartition),
    RemoveTierTopic(TopicId),
    TierDeletion(TierDeletion),
    /// Removes the pending deletion of remote data with this tier id.
    RemoveTierDeletion(Uuid),
    /// Marks a running reassignment as the balancer's, or removes that mark. The end of the reassignment removes it too.
    MoveMark {
        partition: TopicPartition,
        is_set: bool,
    },
    /// Pins or unpins partitions of a topic.
    Pins {
        topic: TopicId,
        partitions: Vec<PartitionIndex>,
        is_set: bool,
    },
    /// The replicas to which a healed partition shall return. An empty list forgets them, and so does the return.
    Placement {
        partition: TopicPartition,
        replicas: Vec<BrokerId>,
    },
    /// Marks a topic that gains replicas as brokers join, or removes that mark.
    GrowthMark {
        topic: TopicId,
        is_set: bool,
    },
}

impl Record {
    /// The minimum level of `headwater.version` at which this record may be written to the metadata log.
    pub fn level(&self) -> i16 {
        match self {
            Self::Acl(acl) if acl.has_cidr_host() => version::SUBNET_ACLS,
            Self::Acl(_)
            | Self::RemoveAcl(_)
            | Self::Scram(_)
            | Self::Quota(_)
            | Self::Token(_)
            | Self::RemoveToken(_) => version::SECURITY,
            Self::Mirror(_)
            | Self::RemoveMirror(_)
            | Self::MirrorTopic(_)
            | Self::RemoveMirrorTopic(_)
            | Self::MirrorMark { .. }
            | Self::EarlyProducerIds(_) => version::MIRRORS,
            Self::Cut(_)
            | Self::TierStore(_)
            | Self::TierPartition(..)
            | Self::TierTopic(TierTopic { resume_epoch: Some(_), .. }) => version::RECOVERY,
            Self::TierTopic(_)
            | Self::RemoveTierTopic(_)
            | Self::TierDeletion(_)
            | Self::RemoveTierDeletion(_) => version::TIERS,
            Self::MoveMark { .. } | Self::Pins { .. } => version::BALANCER,
            Self::Placement { .. } => version::PLACEMENTS,
            Self::GrowthMark { .. } => version::GROWTH,
        }
    }
}

/// Sets or deletes a user's credential for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramChange {
    pub user: String,
    pub hash: ScramHash,
    /// The new credential, or `None` to delete the existing one.
    pub credential: Option<ScramCredential>,
}

/// A delegation token without its secret (KIP-48). Times are those of the controller's wall clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationToken {
    pub id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    pub issued_ms: i64,
    /// When the token expires. It is never later than `max_ms`.
    pub expiry_ms: i64,
    /// The latest expiry time that a renewal can set.
    pub max_ms: i64,
}
