//! Configuration: the one table of all configs, and everything that is derived from it.
//!
//! A broker's settings come from a file, the environment and the command line. A topic's own overrides take precedence
//! over the cluster's settings, and those over the broker's static ones. Kafka's clients read them through
//! DescribeConfigs, with types, sources and synonyms, and expect specific rules and error messages when they alter
//! them. One table ([`ConfigTable`]) defines all configs. This module uses it to validate, resolve, describe and
//! document them, and does no I/O.
//!
//! Start reading at [`ServerConfig`] (the static config), [`TopicConfig`] and [`BrokerConfig`] (the effective values),
//! [`describe_topic`] (DescribeConfigs), and [`TableRules`] (the validation of clients' changes).

mod broker;
mod constraints;
mod containers;
mod describe;
mod dynamic;
mod external;
mod first_users;
mod groups;
mod jaas_file;
mod layers;
mod limited;
mod lints;
mod listener_settings;
mod listeners;
mod merged;
mod portable;
mod protections;
mod providers;
mod quorum;
mod recent;
mod reference;
mod rules;
mod secrets;
mod server;
mod share;
mod sources;
mod spelling;
mod table;
#[cfg(test)]
mod tests;
mod tiering;
mod topic;
mod typed;
mod warnings;

pub use broker::BrokerConfig;
pub use describe::{
    ConfigSource, DescribedConfig, Synonym, describe_broker, describe_client_metrics,
    describe_cluster_default, describe_group, describe_topic,
};
pub(crate) use dynamic::check_dynamic;
pub use first_users::FirstUser;
pub use headwater_settings::config::{
    Check, ConfigProblem, ConfigSpec, ConfigType, DefaultValue, Importance, ShareStart, Status,
    UpdateMode, Value,
};
pub use layers::{Layers, Overrides};
pub use limited::{LoweredSetting, lowered_settings};
pub(crate) use limited::{item_bytes_max, key_map_bytes_max};
pub use lints::LintWarning;
pub use listener_settings::ListenerSettings;
pub use listeners::{Listener, ListenerError, SecurityProtocol};
pub use portable::{broker_spec, is_portable, is_topic_default};
pub use quorum::{QuorumSettings, VoterAddress};
pub(crate) use recent::sets_recent;
pub use reference::reference_markdown;
pub use rules::{BrokerScope, TableRules, validate_broker_configs};
pub(crate) use secrets::Redacted;
pub use secrets::printable;
pub use server::{
    MetricsListener, Role, ServerConfig, ServerConfigBuilder, ServerConfigError, ServerConfigErrors,
};
pub use share::ShareGroupConfig;
pub use sources::{SourceError, SourceLocation};
pub(crate) use spelling::{right_name, spec_of};
pub use table::ConfigTable;
pub(crate) use tiering::REMOTE_STORAGE_ENABLE;
pub use tiering::is_tiered;
pub use topic::{
    CleanupPolicy, CompressionType, Durability, Mirroring, RecordValidation, SubjectNameStrategy,
    TimestampType, TopicConfig,
};
pub use warnings::Warning;
