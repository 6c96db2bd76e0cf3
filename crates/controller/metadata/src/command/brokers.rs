//! Commands about brokers and features.

use crate::image::{Endpoint, FeatureRange};
use headwater_types::{BrokerId, DirectoryId, TopicId, Uuid};

/// Registers a broker's incarnation. If the same incarnation registers again, it keeps its epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisterBroker {
    /// The broker's node id.
    pub broker: BrokerId,
    /// The cluster id stored in the broker's log directories, if any.
    pub cluster_id: Option<String>,
    /// A random id that the broker process generates at startup.
    pub incarnation_id: Uuid,
    /// Its advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that it supports.
    pub features: Vec<(String, FeatureRange)>,
    /// Its rack, if one is configured.
    pub rack: Option<String>,
    /// The ids of the broker's log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// Whether the broker starts fenced. In a multi-node cluster it does, and stays fenced until it has caught up. A
    /// single node may start unfenced.
    pub fenced: bool,
}

/// Changes whether a broker is active. Rejected if another incarnation of the broker has registered since, so that a
/// late command does not affect a broker that has just started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeBrokerState {
    /// The broker.
    pub broker: BrokerId,
    /// The broker epoch.
    pub broker_epoch: i64,
    /// The state change.
    pub change: BrokerStateChange,
}

/// The change that [`ChangeBrokerState`] makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum BrokerStateChange {
    /// Removes the broker from its leaderships and ISRs.
    Fence = 0,
    /// Unfences the broker, so that it may lead partitions again.
    Unfence = 1,
    /// Hands the broker's leaderships over before it stops.
    ControlledShutdown = 2,
}

/// Reports that a broker has started with log directories that may have lost records. Replicas that may lack committed
/// records are neither in sync nor eligible as leaders until they have caught up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoseDirectories {
    /// The broker.
    pub broker: BrokerId,
    /// The broker's current broker epoch.
    pub broker_epoch: i64,
    /// Empty log directories that may have replaced lost ones under the same ids.
    pub directories: Vec<DirectoryId>,
    /// Log directories without a clean shutdown marker. They may lack records that were not synced.
    pub crashed: Vec<DirectoryId>,
    /// Topics whose committed records may not have been synced at the crash, regardless of their current `durability`
    /// setting.
    pub unsynced: Vec<TopicId>,
    /// Whether the broker's static config makes `durability=fsync` the default.
    pub syncs_by_default: bool,
}

/// Hands a broker the next block of producer ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AllocateProducerIds {
    /// The requesting broker.
    pub broker: BrokerId,
    /// The requesting broker's epoch.
    pub broker_epoch: i64,
}

/// Changes the finalised levels of features: all of them or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateFeatures {
    /// The requested updates.
    pub updates: Vec<FeatureUpdate>,
    /// Whether to only validate the updates, without applying them.
    pub validate_only: bool,
}

/// The requested level of one feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The feature's name.
    pub name: String,
    /// The new feature level. Level 0 removes the feature from the finalised features.
    pub level: i16,
    /// The direction in which the level may change.
    pub upgrade_type: UpgradeType,
}

/// The direction in which a feature's level may change, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum UpgradeType {
    /// A code that Kafka does not define.
    Unknown = 0,
    /// Allows only an upgrade.
    Upgrade = 1,
    /// Allows a downgrade that loses no metadata.
    SafeDowngrade = 2,
    /// Allows any downgrade.
    UnsafeDowngrade = 3,
}

impl UpgradeType {
    /// Converts the upgrade type code of an UpdateFeatures request. An unrecognized code gives `Unknown`.
    pub const fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Upgrade,
            2 => Self::SafeDowngrade,
            3 => Self::UnsafeDowngrade,
            _ => Self::Unknown,
        }
    }
}
