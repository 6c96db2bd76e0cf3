//! Recognises the groups of the registry, Connect and SQL by their protocol types and names.

use crate::services::{KSQLDB_PREFIX, SQL_PREFIX};

/// The protocol type of the registries' group.
pub(crate) const REGISTRY_PROTOCOL: &str = "sr";
/// The protocol type of a group of Connect workers.
pub(crate) const CONNECT_PROTOCOL: &str = "connect";

/// A sink connector's group has this prefix and the connector's name, unless the connector overrides it.
const SINK_PREFIX: &str = "connect-";

/// The purpose of a service's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    /// The registries elect their leader in it. It has no offsets.
    Registry,
    /// The workers share their connectors in it. It has no offsets.
    ConnectWorkers,
    /// It has the offsets of a sink connector, which may write an Iceberg table.
    ConnectSink,
    /// It has the offsets of a persistent query, of Headwater or of Confluent's ksqlDB.
    SqlQuery,
}

impl GroupKind {
    /// `None` for an application's group. `protocol_type` is empty for a group that only has offsets.
    pub fn of(group: &str, protocol_type: &str) -> Option<Self> {
        match protocol_type {
            REGISTRY_PROTOCOL => Some(Self::Registry),
            CONNECT_PROTOCOL => Some(Self::ConnectWorkers),
            _ if group.starts_with(SQL_PREFIX) || group.starts_with(KSQLDB_PREFIX) => {
                Some(Self::SqlQuery)
            }
            "consumer" | "" if group.starts_with(SINK_PREFIX) => Some(Self::ConnectSink),
            _ => None,
        }
    }

    /// The service's name in JSON and in tables: `registry`, `connect` or `sql`.
    pub fn service_id(self) -> &'static str {
        match self {
            Self::Registry => "registry",
            Self::ConnectWorkers | Self::ConnectSink => "connect",
            Self::SqlQuery => "sql",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_protocol_type_decides_before_the_name() {
        for (group, protocol_type, kind) in [
            ("any", "sr", Some(GroupKind::Registry)),
            ("connect-cluster", "connect", Some(GroupKind::ConnectWorkers)),
            ("connect-iceberg-orders", "consumer", Some(GroupKind::ConnectSink)),
            ("connect-files", "", Some(GroupKind::ConnectSink)),
            ("_headwater-sql-default_query_A_1", "streams", Some(GroupKind::SqlQuery)),
            ("_confluent-ksql-default_query_A_1", "consumer", Some(GroupKind::SqlQuery)),
            ("connect-four", "share", None),
            ("schema-registry", "consumer", None),
            ("billing", "consumer", None),
        ] {
            assert_eq!(GroupKind::of(group, protocol_type), kind, "{group}");
        }
    }
}
