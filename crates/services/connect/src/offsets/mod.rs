//! The offsets of connectors. Those of sources are in a topic or a file, and those of sinks in their consumer groups.

mod file;
pub(crate) mod group;
mod topic;

pub(crate) use file::OffsetFile;
pub(crate) use topic::OffsetTopic;

use headwater_connector::{Error, Json};
use std::collections::BTreeMap;

/// A partition of a source, as JSON with sorted keys. So two spellings of one partition are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition(String);

impl Partition {
    pub fn new(json: &Json) -> Self {
        Self(json.to_string())
    }

    pub fn json(&self) -> Json {
        serde_json::from_str(&self.0).unwrap_or_default()
    }
}

/// Offsets of one source. In a write, `null` removes the partition.
pub(crate) type Offsets = BTreeMap<Partition, Json>;

/// Why offsets cannot be read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OffsetsError {
    /// The request is at fault.
    #[error("{0}")]
    Invalid(String),
    /// The config, Kafka or the other system is at fault.
    #[error("{0}")]
    Failed(#[from] Error),
}

/// The offsets of all sources.
pub(crate) enum Store {
    Topic(OffsetTopic),
    File(OffsetFile),
}

impl Store {
    /// Includes each write that ended before the call, on any worker.
    pub async fn read(&self, connector: &str) -> Result<Offsets, Error> {
        match self {
            Self::Topic(topic) => topic.read(connector).await,
            Self::File(file) => Ok(file.read(connector).await),
        }
    }

    /// Returns when the offsets are durable.
    pub async fn write(&self, connector: &str, offsets: &Offsets) -> Result<(), Error> {
        match self {
            Self::Topic(topic) => topic.write(connector, offsets).await,
            Self::File(file) => file.write(connector, offsets.clone()).await,
        }
    }
}

/// Checks Java's rule for a partition or an offset.
pub(crate) fn check_flat(json: &Json) -> Result<(), &'static str> {
    match json {
        Json::Null => Ok(()),
        Json::Object(fields) if fields.values().all(|it| !it.is_array() && !it.is_object()) => {
            Ok(())
        }
        _ => Err("a partition and an offset must be JSON objects with plain values"),
    }
}

/// Reads Java's key, `["connector",{partition}]`.
fn parse_key(key: &[u8]) -> Option<(String, Partition)> {
    let (connector, partition): (String, Json) = serde_json::from_slice(key).ok()?;
    Some((connector, Partition::new(&partition)))
}
