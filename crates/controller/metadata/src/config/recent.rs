//! The configs that release 0.1.4 does not know.
//!
//! Its brokers ignore them. Its controller refuses each change of a topic or group that has one, and stores any value for
//! a broker.

use super::layers::Overrides;

const NAMES: &[&str] = &[
    "consumer.assignor.offload.enable",
    "log.remote.copy.lag.bytes",
    "log.remote.copy.lag.ms",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "share.assignor.offload.enable",
    "share.dlq.manager.class.name",
    "streams.acceptable.recovery.lag",
    "streams.assignor.name",
    "streams.assignor.offload.enable",
    "streams.assignors",
    "streams.max.warmup.replicas",
    "streams.min.task.offset.interval.ms",
    "streams.num.warmup.replicas",
    "streams.rack.aware.assignment.tags",
    "streams.task.offset.interval.ms",
    "streams.topology.description.plugin.class",
];

/// A broker's config for groups has the prefix `group.`.
fn is_recent(name: &str) -> bool {
    let name = super::rules::listener_config(name).unwrap_or(name);
    NAMES.contains(&name.strip_prefix("group.").unwrap_or(name))
}

/// Whether a change sets such a config.
pub(crate) fn sets_recent(wanted: &Overrides, existing: &Overrides) -> bool {
    wanted.iter().any(|(name, text)| is_recent(name) && existing.get(name) != Some(text))
}
