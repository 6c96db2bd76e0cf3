//! Finds the name that a config has at another level: `log.retention.ms` for the brokers, and `retention.ms` for a topic.

use super::table::ConfigTable;
use super::topic::broker_names;
use crate::image::ConfigResourceKind;
use headwater_settings::config::{ConfigProblem, ConfigSpec};

/// The definition of a config of this kind of resource.
pub(crate) fn spec_of(kind: ConfigResourceKind, name: &str) -> Option<&'static ConfigSpec> {
    let table = ConfigTable::get();
    match kind {
        ConfigResourceKind::Topic => table.topic(name),
        ConfigResourceKind::Group => table.group(name),
        ConfigResourceKind::ClientMetrics => table.client_metrics(name),
        ConfigResourceKind::Broker => super::listener_settings::find_spec(name),
    }
}

/// The name to write for this kind of resource, if `given` is that of another level or unit, or differs in spaces or
/// case. It does not search for typos, because the controller calls it for each item of a large request.
pub(crate) fn right_name(kind: ConfigResourceKind, given: &str) -> Option<&'static str> {
    let (table, name) = (ConfigTable::get(), given.trim().to_ascii_lowercase());
    let is_named = |spec: &&ConfigSpec| {
        spec.name == name || broker_names(spec.name).iter().any(|broker| broker.name == name)
    };
    let of_topic = table.topics().find(is_named).map(|spec| spec.name);
    let found = match kind {
        ConfigResourceKind::Topic => of_topic,
        ConfigResourceKind::Broker => {
            let own = table.broker(&name).or_else(|| table.broker(&format!("group.{name}")));
            // The first name is the one that a running broker takes.
            let inherited = of_topic.and_then(|name| broker_names(name).first());
            inherited.map(|broker| broker.name).or(own.map(|spec| spec.name))
        }
        ConfigResourceKind::Group => {
            table.group(name.strip_prefix("group.").unwrap_or(&name)).map(|spec| spec.name)
        }
        ConfigResourceKind::ClientMetrics => table.client_metrics(&name).map(|spec| spec.name),
    };
    found.filter(|name| *name != given)
}

/// Kafka's error for an unknown config of a topic or a group, with the right name if there is one.
pub(super) fn unknown_name(kind: ConfigResourceKind, name: &str) -> ConfigProblem {
    let noun = if kind == ConfigResourceKind::Topic { "topic" } else { "group" };
    let hint = right_name(kind, name).map(|right| format!(". A {noun} calls it {right}."));
    ConfigProblem::invalid(format!(
        "Unknown {noun} config name: {name}{}",
        hint.unwrap_or_default()
    ))
}
