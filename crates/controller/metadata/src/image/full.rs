//! The log directories that their brokers have reported as full.
//!
//! The report is a dynamic broker config and not a new kind of record. So a full disk never raises `headwater.version`,
//! which would rule out a downgrade.

use super::{ConfigResource, Image, PartitionImage};
use headwater_types::{BrokerId, DirectoryId};

impl Image {
    /// The broker config that lists the ids of the full log directories.
    pub const FULL_LOG_DIRS: &str = "full.log.dirs";

    /// A broker's value of [`Image::FULL_LOG_DIRS`].
    pub fn full_log_dirs(&self, broker: BrokerId) -> Option<&str> {
        Some(self.configs(&ConfigResource::broker(broker))?.get(Self::FULL_LOG_DIRS)?)
    }

    /// Whether all log directories of a broker are full.
    pub fn is_full(&self, broker: BrokerId) -> bool {
        self.broker(broker).is_some_and(|one| self.are_full(broker, &one.log_dirs))
    }

    /// Whether a broker's replica is in a full log directory.
    pub fn is_replica_full(&self, partition: &PartitionImage, broker: BrokerId) -> bool {
        match partition.directory_of(broker).filter(|log_dir| !log_dir.is_zero()) {
            Some(log_dir) => self.are_full(broker, &[log_dir]),
            None => self.is_full(broker),
        }
    }

    fn are_full(&self, broker: BrokerId, log_dirs: &[DirectoryId]) -> bool {
        self.full_log_dirs(broker)
            .is_some_and(|list| log_dirs.iter().all(|log_dir| list.contains(&log_dir.to_string())))
    }
}
