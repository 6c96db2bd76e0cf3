//! Warnings about settings that do not prevent the broker from starting.

use super::listener_settings::find_spec;
use super::sources::SourceLocation;
use super::table::ConfigTable;
use super::topic::broker_names;
use headwater_settings::config::Status;
use headwater_types::nearest;
use std::fmt;

/// A warning about a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// No config has that name.
    Unknown {
        /// The name.
        name: String,
        /// Where the unknown config was set.
        place: SourceLocation,
        /// The name that was probably meant.
        nearest: Option<&'static str>,
    },
    /// The setting controls a feature that Headwater does not have.
    Inapplicable {
        /// The name.
        name: String,
        /// Where the setting was specified.
        place: SourceLocation,
    },
    /// The setting has no effect yet. A later version will support it.
    NotYet {
        /// The setting's name.
        name: String,
        /// Where the setting was specified.
        place: SourceLocation,
    },
    /// Kafka 4 no longer has the setting.
    Removed {
        /// The removed setting's name.
        name: String,
        /// Where the setting was specified.
        place: SourceLocation,
        /// The suggested fix.
        instead: &'static str,
    },
    /// A controller listener is not opened, because the node's settings name no quorum.
    ControllerListener {
        /// The listener.
        listener: String,
        /// Where the setting was specified.
        place: SourceLocation,
    },
}

impl Warning {
    /// Whether the user expects an effect that the setting does not have. Kafka's tuning settings change no result, and
    /// a variable that resembles no setting may be meant for another program.
    pub fn is_ineffective(&self) -> bool {
        match self {
            Warning::Unknown {
                place: SourceLocation::Environment { .. }, nearest: None, ..
            } => false,
            Warning::Unknown { name, .. } => !headwater_settings::is_harmless(name),
            Warning::Removed { instead, .. } => !instead.contains("delete the line"),
            Warning::Inapplicable { .. }
            | Warning::NotYet { .. }
            | Warning::ControllerListener { .. } => false,
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::Unknown { name, place: location, nearest: Some(nearest) } => {
                write!(f, "{location}: unknown configuration key {name}; did you mean {nearest}?")
            }
            Warning::Unknown { name, place: location, nearest: None } => {
                write!(f, "{location}: unknown configuration key {name}")
            }
            Warning::Inapplicable { name, place: location } => {
                write!(f, "{location}: {name} has no effect in Headwater")
            }
            Warning::NotYet { name, place: location } => {
                write!(f, "{location}: {name} has no effect yet")
            }
            Warning::Removed { name, place: location, instead } => {
                write!(
                    f,
                    "{location}: {name} is no longer part of Kafka and has no effect; {instead}"
                )
            }
            Warning::ControllerListener { listener, place: location } => write!(
                f,
                "{location}: nothing listens on {listener}: one node needs no controller listener"
            ),
        }
    }
}

/// Settings from older Kafka versions, each with advice for the user.
const REMOVED: &[(&str, &str)] = &[
    (
        "zookeeper.connect",
        "delete the line, and set controller.quorum.voters if the cluster has other brokers",
    ),
    ("zookeeper.", "Headwater needs no ZooKeeper, delete the line"),
    ("advertised.host.name", USE_ADVERTISED),
    ("advertised.port", USE_ADVERTISED),
    ("auto.include.jmx.reporter", "delete the line"),
    ("broker.id.generation.enable", "set node.id"),
    ("control.plane.listener.name", "delete the line"),
    ("controlled.shutdown.max.retries", "delete the line"),
    ("controlled.shutdown.retry.backoff.ms", "delete the line"),
    ("controller.id", "use node.id"),
    ("controller.message.queue.size", "delete the line"),
    ("delegation.token.master.key", "use delegation.token.secret.key"),
    ("eligible.leader.replicas.enable", "delete the line"),
    ("group.coordinator.new.enable", "delete the line"),
    ("group.share.enable", "delete the line"),
    ("host.name", USE_LISTENERS),
    ("inter.broker.protocol.version", "delete the line"),
    ("kafka.csv.metrics.", "delete the line"),
    ("leader.imbalance.per.broker.percentage", "delete the line"),
    ("log.message.format.version", "delete the line"),
    ("log.message.downconversion.enable", "delete the line"),
    (
        "log.message.timestamp.difference.max.ms",
        "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    ),
    ("offsets.commit.required.acks", "delete the line"),
    ("password.encoder.", "delete the line"),
    ("port", USE_LISTENERS),
    ("quota.consumer.default", USE_QUOTAS),
    ("quota.producer.default", USE_QUOTAS),
    ("replica.lag.max.messages", "use replica.lag.time.max.ms"),
    ("reserved.broker.max.id", "delete the line"),
];

const USE_LISTENERS: &str = "write listeners=PLAINTEXT://HOST:PORT";
const USE_ADVERTISED: &str = "write advertised.listeners=PLAINTEXT://HOST:PORT";
const USE_QUOTAS: &str = "use `headwater quota set`";

/// Prefixes of names whose suffix the user chooses.
const OPEN_ENDED: &[&str] = &["listener.name.", "rlmm.config.", "rsm.config."];

/// The warning for a setting, if any.
pub(super) fn warning_for(name: &str, location: &SourceLocation) -> Option<Warning> {
    let (name, location) = (name.to_owned(), location.clone());
    if let Some(spec) = find_spec(&name) {
        return match spec.status {
            Status::Works => None,
            Status::Later => Some(Warning::NotYet { name, place: location }),
            Status::Inapplicable => Some(Warning::Inapplicable { name, place: location }),
        };
    }
    if name.starts_with("config.providers.") {
        return None;
    }
    let removed = REMOVED.iter().find(|(old, _)| match old.strip_suffix('.') {
        Some(_) => name.starts_with(old),
        None => name == *old,
    });
    if let Some((_, instead)) = removed {
        return Some(Warning::Removed { name, place: location, instead });
    }
    if OPEN_ENDED.iter().any(|open| name.starts_with(open)) {
        return Some(Warning::NotYet { name, place: location });
    }
    // For a topic config, suggest the name of the corresponding broker config.
    let of_topic = broker_names(&name).first().map(|broker| broker.name);
    let known = ConfigTable::get().brokers().map(|spec| spec.name);
    let nearest = of_topic.or_else(|| nearest(&name, known));
    Some(Warning::Unknown { name, place: location, nearest })
}
