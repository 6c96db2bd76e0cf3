//! The features that this broker advertises to clients, under Kafka's names.
//!
//! Clients choose their protocol by some of them (`group.version`, `transaction.version`), and tools show them all. A
//! level reflects what Headwater implements: an unimplemented feature is at level 0, which Kafka leaves out of the
//! finalised list.

use headwater_metadata::image::{FeatureRange, Image};
use headwater_metadata::version::{self, SHARE_FEATURE, SHARE_LEVELS};

/// One feature and the levels that this broker supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Feature {
    /// The feature's name in Kafka.
    pub name: &'static str,
    /// The lowest supported level.
    pub min_level: i16,
    /// Highest level.
    pub max_level: i16,
    /// The finalised level, for a feature whose level does not come from the cluster metadata.
    level: i16,
}

const fn feature(name: &'static str, levels: (i16, i16), level: i16) -> Feature {
    Feature { name, min_level: levels.0, max_level: levels.1, level }
}

/// `metadata.version` 4.4-IV2, the level that Apache Kafka 4.4.0 formats a new cluster with.
const METADATA_VERSION: i16 = 33;

/// Level 1 says that voters can be added and removed (KIP-853).
const KRAFT_VERSION: &str = "kraft.version";

/// At level 2, the producer epoch is bumped after every transaction (KIP-890). A new cluster starts at level 2. An
/// older cluster stays at 0 until an operator upgrades it.
pub(crate) const TRANSACTION_VERSION: &str = "transaction.version";

/// The levels of [`TRANSACTION_VERSION`].
pub(crate) const TRANSACTION_LEVELS: FeatureRange = FeatureRange { min_level: 0, max_level: 2 };

/// Whether a feature's level is stored in the metadata. The levels of other features only reflect what this broker
/// implements.
pub(crate) fn is_in_metadata(name: &str) -> bool {
    [version::FEATURE, SHARE_FEATURE, TRANSACTION_VERSION].contains(&name)
}

/// Whether share groups are enabled. A new cluster enables them by default. In an older cluster, an operator must raise
/// the feature level.
pub(crate) fn has_share_groups(image: &Image) -> bool {
    image.feature_level(SHARE_FEATURE) > 0
}

/// The features that ApiVersions lists, sorted by name.
pub(crate) static SUPPORTED: &[Feature] = &[
    feature("eligible.leader.replicas.version", (0, 1), 1),
    feature("group.version", (0, 1), 1),
    feature(version::FEATURE, (version::SUPPORTED.min_level, version::SUPPORTED.max_level), 0),
    feature(KRAFT_VERSION, (0, 1), 0),
    feature("metadata.version", (7, METADATA_VERSION), METADATA_VERSION),
    feature(SHARE_FEATURE, (SHARE_LEVELS.min_level, SHARE_LEVELS.max_level), 0),
    feature("streams.version", (0, 1), 1),
    feature(TRANSACTION_VERSION, (TRANSACTION_LEVELS.min_level, TRANSACTION_LEVELS.max_level), 0),
];

/// The finalised features with their levels; those at level 0 are left out.
pub(crate) fn finalized(image: &Image) -> impl Iterator<Item = (&'static str, i16)> {
    let own = image.feature_level(version::FEATURE);
    let levels = SUPPORTED.iter().map(move |feature| match feature.name {
        name if is_in_metadata(name) => (name, image.feature_level(name)),
        KRAFT_VERSION => (feature.name, i16::from(own >= version::MEMBERS)),
        name => (name, feature.level),
    });
    levels.filter(|(_, level)| *level > 0)
}
