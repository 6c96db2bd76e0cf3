//! The folders of the broker that adopts.

use crate::{Error, system};
use headwater_controller::storage::METADATA_TOPIC;
use headwater_log::Disk;
use headwater_log::check::{LogDirIdentity, log_dir_identity};
use std::path::PathBuf;
use std::sync::Arc;

/// Where the topics go.
#[derive(Debug)]
pub struct Place {
    pub disk: Arc<dyn Disk>,
    pub data: PathBuf,
    pub metadata: PathBuf,
    pub identity: LogDirIdentity,
}

impl Place {
    /// Checks that a broker has run there.
    pub fn find(data: PathBuf, metadata: Option<PathBuf>) -> Result<Self, Error> {
        let disk = system::disk()?;
        let identity =
            log_dir_identity(&*disk, &data)?.ok_or_else(|| Error::Unused(data.clone()))?;
        let metadata = metadata.unwrap_or_else(|| data.clone());
        let folder = metadata.join(format!("{METADATA_TOPIC}-0"));
        let entries = disk.list(&folder).unwrap_or_default();
        if entries.iter().any(|entry| entry.name == "quorum-state") {
            return Err(Error::KafkaMetadata(folder));
        }
        if !entries.iter().any(|entry| entry.name.ends_with(".log")) {
            return Err(Error::NoMetadata(metadata));
        }
        Ok(Self { disk, data, metadata, identity })
    }

    pub fn metadata_apart(&self) -> Option<&PathBuf> {
        Some(&self.metadata).filter(|metadata| !system::same_file(metadata, &self.data))
    }
}
