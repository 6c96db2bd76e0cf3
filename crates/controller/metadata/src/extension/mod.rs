//! Commands, replies and records from `headwater.version` 3 on: ACLs, SCRAM users, quotas, delegation tokens, mirrors,
//! tiered storage and the balancer.
//!
//! `Command`, `CommandReply` and `record::Kind` are released and cannot get variants. The enums here can. Commands and
//! replies travel as `OpenCommand` and `OpenReply`, and `envelope` wraps records for the log.
//! `docs/contributing/recipes.md` lists the steps for a new variant.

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

use crate::command::open::OpenReply;
use crate::command::{ItemResult, ReassignPartitions};
use crate::record::Kind;
use crate::version;
use headwater_security::acl::{Acl, AclFilter};
use headwater_security::sasl::{ScramCredential, ScramHash};
use headwater_types::{BrokerId, PartitionIndex, TopicId, TopicPartition, Uuid};

/// A stored metadata record, with any extension unwrapped from its config record. New records are added to [`Record`].
pub(crate) enum OpenKind<'a> {
    /// An ordinary record. If it is a `Config` record, it sets a config and does not wrap an extension.
    Plain(&'a Kind),
    Extension(Record),
}

/// A command that was added after the `Command` enum was released. Principals include their type, as in `User:alice`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Extension {
    /// Returns [`Reply::Items`]. Creating an existing ACL is not an error.
    CreateAcls(Vec<Acl>),
    /// Deletes the ACLs that match the filters. Returns [`Reply::Acls`].
    DeleteAcls(Vec<AclFilter>),
    /// Sets or deletes SCRAM credentials. Returns [`Reply::Items`].
    AlterScram(Vec<ScramChange>),
    /// Changes client quotas. Returns [`Reply::Items`].
    AlterQuotas { changes: Vec<QuotaChange>, validate_only: bool },
    /// Returns [`Reply::Token`]. The token expires after `period_ms`, and can be renewed within `lifetime_ms`.
    CreateToken {
        owner: String,
        requester: String,
        renewers: Vec<String>,
        lifetime_ms: i64,
        period_ms: i64,
    },
    /// Renews a delegation token. Returns [`Reply::Token`].
    RenewToken { id: String, by: String, period_ms: i64 },
    /// Changes a delegation token's expiry time, and returns [`Reply::Token`]. A negative `period_ms` removes the
    /// token.
    ExpireToken { id: String, by: String, period_ms: i64 },
    /// Removes the expired delegation tokens. Returns an empty [`Reply::Items`].
    RemoveExpiredTokens,
    /// Changes the named mirror. Returns [`Reply::Items`].
    Mirror { name: String, change: MirrorChange },
    /// Applies a tiered storage change. Returns [`Reply::Items`] with one item.
    Tier(TierChange),
    /// Starts the balancer's moves, and raises `headwater.version` even if there are none. Returns [`Reply::Items`].
    Balance { moves: Vec<AutomaticMove>, moves_per_broker_max: u32 },
    /// Reassigns partitions without pinning them, and unpins them if `unpins` is set. Returns [`Reply::Items`].
    ReassignPlanned { command: ReassignPartitions, unpins: bool },
}

impl Extension {
    /// The minimum `headwater.version` at which a controller can read this command.
    pub fn level(&self) -> i16 {
        match self {
            Self::CreateAcls(_)
            | Self::DeleteAcls(_)
            | Self::AlterScram(_)
            | Self::AlterQuotas { .. }
            | Self::CreateToken { .. }
            | Self::RenewToken { .. }
            | Self::ExpireToken { .. }
            | Self::RemoveExpiredTokens => version::SECURITY,
            Self::Mirror {
                change: MirrorChange::Cut { .. } | MirrorChange::Recovered(_), ..
            } => version::RECOVERY,
            Self::Mirror { .. } => version::MIRRORS,
            Self::Tier(change) => change.level(),
            Self::Balance { .. } | Self::ReassignPlanned { .. } => version::BALANCER,
        }
    }
}

/// The reply to an [`Extension`]. It must hold no secret, because the `Debug` of `CommandReply` prints its bytes.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// One result per item, in the command's order.
    Items(Vec<ItemResult<()>>),
    /// The ACLs that each filter has matched.
    Acls(Vec<Vec<Acl>>),
    /// The token after the change.
    Token(DelegationToken),
}

impl Reply {
    pub fn items(reply: impl Into<OpenReply>) -> Option<Vec<ItemResult<()>>> {
        let OpenReply::Extension(Self::Items(items)) = reply.into() else { return None };
        Some(items)
    }

    pub fn acls(reply: impl Into<OpenReply>) -> Option<Vec<Vec<Acl>>> {
        let OpenReply::Extension(Self::Acls(acls)) = reply.into() else { return None };
        Some(acls)
    }

    pub fn token(reply: impl Into<OpenReply>) -> Option<DelegationToken> {
        let OpenReply::Extension(Self::Token(token)) = reply.into() else { return None };
        Some(token)
    }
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
}

impl Record {
    /// The minimum level of `headwater.version` at which this record may be written to the metadata log.
    pub fn level(&self) -> i16 {
        match self {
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
