//! The feature `headwater.version`. Its finalised level says which records the metadata log may hold.

use crate::image::FeatureRange;

/// The feature's name.
pub const FEATURE: &str = "headwater.version";

/// The level of a new cluster. A single node stays at it until it needs a higher one, so that the first release can
/// open its directories.
pub const FIRST: i16 = 1;

/// The level that allows records about the members of the quorum.
pub const MEMBERS: i16 = 2;

/// The level that allows ACLs, SCRAM users, client quotas and delegation tokens. The first of them raises the level.
pub const SECURITY: i16 = 3;

/// The level that allows mirrors. The first one raises the level.
pub const MIRRORS: i16 = 4;

/// The level that allows tiered topics. The first one raises the level.
pub const TIERS: i16 = 4;

/// The levels that this program supports.
pub const SUPPORTED: FeatureRange = FeatureRange { min_level: FIRST, max_level: MIRRORS };

/// Kafka's feature for share groups (KIP-932). They work from level 1, and so do their dead letter topics.
#[doc(hidden)]
pub const SHARE_FEATURE: &str = "share.version";

/// The levels of [`SHARE_FEATURE`]. Releases without share groups name level 1 as their highest.
#[doc(hidden)]
pub const SHARE_LEVELS: FeatureRange = FeatureRange { min_level: 0, max_level: 2 };
