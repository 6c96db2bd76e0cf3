//! The service that owns a topic or a group, and the consequence of deleting it.

use crate::config::ClusterConfig;
use headwater_operations::groups::GroupKind;
use headwater_operations::services::TopicKind;
use serde::Serialize;
use ts_rs::TS;

#[derive(Serialize, TS)]
pub(super) struct Owner {
    /// A short name for a list.
    service: &'static str,
    /// A sentence that names the consequence of a deletion.
    loss: &'static str,
}

impl Owner {
    pub fn of_topic(config: &ClusterConfig, topic: &str, kind: TopicKind) -> Owner {
        if config.has_only_name_of(topic) {
            return Owner { service: "service", loss: "The service would lose its state." };
        }
        let loss = match kind {
            TopicKind::Schemas => {
                "The registry would lose all schemas, and consumers could not decode the records that use them."
            }
            TopicKind::ConnectConfigs => "Connect would lose all connectors and their settings.",
            TopicKind::ConnectOffsets => {
                "All source connectors would lose their offsets, and then repeat or miss records."
            }
            TopicKind::ConnectStatus => {
                "Connect would lose the states of its connectors and tasks."
            }
            TopicKind::SqlCatalog => "SQL would lose all streams, tables and persistent queries.",
            TopicKind::SqlQuery => {
                "A persistent query would lose its state, or records that it has not processed yet."
            }
            TopicKind::SqlLog => "SQL would lose its log of the records that it could not process.",
            _ => "The service would lose its state.",
        };
        Owner { service: kind.service_id(), loss }
    }

    pub fn of_group(kind: GroupKind) -> Owner {
        let loss = match kind {
            GroupKind::ConnectSink => {
                "The sink connector would lose its offsets, and may then write all records again."
            }
            GroupKind::SqlQuery => {
                "The persistent query would lose its offsets, and then repeat or miss records."
            }
            _ => "The group has no offsets, and the service creates it again.",
        };
        Owner { service: kind.service_id(), loss }
    }
}
