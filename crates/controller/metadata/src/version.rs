//! The feature `headwater.version`. Its finalised level says which records the metadata log may hold.
//!
//! A new cluster starts at the newest level. An upgraded one reaches a level when it first needs it, and the newest one
//! by itself (`decide/raise.rs`). So a level says what all nodes can do, and never that a feature is in use.

use crate::image::FeatureRange;

/// The feature's name.
pub const FEATURE: &str = "headwater.version";

/// The setting that delays or holds back the automatic raise to the newest level.
pub const RAISE_DELAY: &str = "version.raise.delay.ms";

/// A broker registers this feature if its own file holds the level back, because the active controller cannot read that
/// file. It is never finalised.
pub const RAISE_HOLD: &str = "headwater.version.hold";

/// The lowest level. A new cluster starts here if one of its first voters is older, or if [`RAISE_DELAY`] holds it back.
pub const FIRST: i16 = 1;

/// The feature level that introduces quorum member records.
pub const MEMBERS: i16 = 2;

/// The level that allows ACLs, SCRAM users, client quotas and delegation tokens. The cluster upgrades to it when the
/// first of these is created.
pub const SECURITY: i16 = 3;

/// The level that allows mirrors. The cluster upgrades to it when the first mirror is created.
pub const MIRRORS: i16 = 4;

/// The feature level that allows tiered topics. The cluster upgrades to this level when tiering is first enabled.
pub const TIERS: i16 = 4;

/// The feature level that allows the records for a failback and for a restore: recorded cuts, and the identity of the
/// remote store. The cluster upgrades to it with the first such record.
pub const RECOVERY: i16 = 5;

/// The feature level that allows the balancer's moves and pinned partitions. The cluster upgrades to it when
/// its balancer is first on.
pub const BALANCER: i16 = 6;

/// The feature level that allows the recorded placement of a pinned partition. The cluster upgrades to it when the
/// balancer first heals one.
pub const PLACEMENTS: i16 = 7;

/// The feature level whose nodes enforce `topic.rules` and `deletion.protection`. The cluster upgrades to it when one of
/// them is first stored.
pub(crate) const RULES: i16 = headwater_types::topics::PROTECTION_LEVEL;

/// The level from which a record says whether the balancer has been on. Release 0.1.4 concludes that from any level
/// from [`BALANCER`] on, so a cluster must not stop at those levels without need.
pub const BALANCER_MARK: i16 = 8;

/// The level from which a record marks the topics that took the default replication factor. No topic raises the level.
pub(crate) const GROWTH: i16 = 8;

/// The level whose coordinators keep the producers of a deleted transactional id fenced.
pub const TRANSACTIONAL_ID_DELETION: i16 = 8;

/// The level from which a leader tells a late follower when its records arrived.
pub const ARRIVALS: i16 = 8;

/// The level whose controllers can unregister a controller.
pub(crate) const UNREGISTER_CONTROLLER: i16 = 8;

/// The level whose brokers enforce ACLs for subnets. The cluster upgrades to it when one is first created.
pub const SUBNET_ACLS: i16 = 8;

/// The level whose nodes know the configs that Kafka 4.4 has added. The cluster upgrades to it when one is first stored.
pub(crate) const KAFKA_4_4_CONFIGS: i16 = 8;

/// The feature levels that this release supports.
pub const SUPPORTED: FeatureRange = FeatureRange { min_level: FIRST, max_level: BALANCER_MARK };

/// Each broker registers this feature, because a controller of 0.1.4 asks only such a leader to transfer its
/// leadership. It is never finalised.
pub const LEADER_TRANSFER: &str = "headwater.leader.transfer";

/// Kafka's feature flag for share groups (KIP-932). Level 1 enables both share groups and their dead-letter topics.
pub const SHARE_FEATURE: &str = "share.version";

/// The supported levels of [`SHARE_FEATURE`]. Releases without share groups advertise level 1 as their maximum.
pub const SHARE_LEVELS: FeatureRange = FeatureRange { min_level: 0, max_level: 2 };
