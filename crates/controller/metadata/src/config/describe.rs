//! The contents of a DescribeConfigs response: every config of a resource with its value, source and synonyms.
//!
//! The rules are Kafka's, oddities included: a topic config whose broker-wide name is unset (say
//! `log.roll.ms`) shows no synonyms and the source "default", even where `log.roll.hours` was set.

use super::layers::{Layers, Overrides};
use super::limited::{batch_bytes_max, lowered_settings};
use super::rules::listener_config;
use super::table::ConfigTable;
use super::topic::{broker_names, inherited};
use headwater_settings::config::{ConfigSpec, ConfigType, Value};
use headwater_settings::mask_setting;
use std::collections::BTreeMap;

/// Which layer a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    /// The topic's own override.
    Topic,
    /// This broker's dynamic override.
    DynamicBroker,
    /// The cluster's dynamic default.
    DynamicDefaultBroker,
    /// The broker's static config.
    StaticBroker,
    /// The default.
    Default,
    /// A value set on the client-metrics subscription.
    ClientMetrics,
    /// The group's own override.
    Group,
}

impl ConfigSource {
    /// This config source's code in DescribeConfigs responses.
    pub const fn code(self) -> i8 {
        match self {
            ConfigSource::Topic => 1,
            ConfigSource::DynamicBroker => 2,
            ConfigSource::DynamicDefaultBroker => 3,
            ConfigSource::StaticBroker => 4,
            ConfigSource::Default => 5,
            ConfigSource::ClientMetrics => 7,
            ConfigSource::Group => 8,
        }
    }
}

/// A setting that can supply a config's value. Synonyms are listed in order of precedence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The name under which the setting is configured.
    pub name: String,
    /// The setting's value; `None` if it is sensitive.
    pub value: Option<String>,
    /// The config source that supplies this value.
    pub source: ConfigSource,
}

/// One config as DescribeConfigs shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    /// The config's name.
    pub name: String,
    /// The effective value; `None` if there is none, or if it is sensitive.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether the config is read-only: it cannot be altered while the broker runs.
    pub read_only: bool,
    /// Whether the value is hidden.
    pub sensitive: bool,
    /// The config's type; `None` if the config table does not have this name.
    pub config_type: Option<ConfigType>,
    /// The settings that can supply the value, in order of precedence.
    pub synonyms: Vec<Synonym>,
    /// A one-line description.
    pub documentation: Option<&'static str>,
}

/// Describes every config of a topic, given its `overrides`. Internal configs are included only if they are overridden.
pub fn describe_topic(layers: Layers<'_>, overrides: &Overrides) -> Vec<DescribedConfig> {
    let shown = |spec: &&ConfigSpec| !spec.internal || overrides.contains_key(spec.name);
    let specs = ConfigTable::get().topics().filter(shown);
    specs.map(|spec| describe_topic_config(spec, layers, overrides)).collect()
}

fn describe_topic_config(
    spec: &'static ConfigSpec,
    layers: Layers<'_>,
    overrides: &Overrides,
) -> DescribedConfig {
    let mut synonyms = Vec::new();
    let own = overrides.get(spec.name).and_then(|text| spec.parse(text).ok());
    if let Some(own) = &own {
        synonyms.push(synonym(spec.name, Some(own.to_text()), ConfigSource::Topic));
    }
    if let [wanted, ..] = broker_names(spec.name) {
        synonyms.extend(broker_synonyms(wanted.name, layers));
    }
    let value = own.or_else(|| match inherited(layers, spec.name) {
        Some(Value::Int(bytes)) if spec.name == "max.message.bytes" => {
            let limit = batch_bytes_max(layers).and_then(|limit| i64::try_from(limit).ok());
            Some(Value::Int(bytes.min(limit.unwrap_or(bytes))))
        }
        other => other,
    });
    let value = value.map(|value| value.to_text());
    let value = value.or_else(|| spec.default_text().map(str::to_owned));
    DescribedConfig {
        name: spec.name.to_owned(),
        value,
        source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
        read_only: false,
        sensitive: spec.sensitive(),
        config_type: Some(spec.kind),
        synonyms,
        documentation: Some(spec.doc),
    }
}

/// Describes a broker's configs. A value that the memory limit has lowered stays among its synonyms.
pub fn describe_broker(layers: Layers<'_>) -> Vec<DescribedConfig> {
    let mut names: BTreeMap<&str, Option<&'static ConfigSpec>> = BTreeMap::new();
    for spec in ConfigTable::get().brokers().filter(|spec| !spec.internal) {
        names.insert(spec.name, Some(spec));
    }
    for layer in [layers.server.given(), layers.cluster_default, layers.broker] {
        names.extend(layer.keys().map(|name| (name.as_ref(), spec_of(name))));
    }
    let lowered = lowered_settings(layers);
    let describe = |(name, spec)| {
        let mut described = describe_broker_config(name, spec, layers, Scope::Everything);
        if let Some(setting) = lowered.iter().find(|setting| setting.name == name) {
            described.value = Some(setting.effective.to_string());
        }
        described
    };
    names.into_iter().map(describe).collect()
}

/// Describes the cluster-wide dynamic broker defaults, which belong to the broker resource with an empty name.
pub fn describe_cluster_default(layers: Layers<'_>) -> Vec<DescribedConfig> {
    layers
        .cluster_default
        .keys()
        .map(|name| describe_broker_config(name, spec_of(name), layers, Scope::ClusterDefault))
        .collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Everything,
    ClusterDefault,
}

fn describe_broker_config(
    name: &str,
    spec: Option<&'static ConfigSpec>,
    layers: Layers<'_>,
    scope: Scope,
) -> DescribedConfig {
    // Hide the value of an unknown config, because it may be a plugin's secret.
    let sensitive = spec.is_none_or(ConfigSpec::sensitive);
    let mut synonyms = broker_synonyms(name, layers);
    if scope == Scope::ClusterDefault {
        synonyms.retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
    }
    let text = match (scope, spec) {
        (Scope::ClusterDefault, _) => layers.cluster_default.get(name).map(|text| text.to_string()),
        (Scope::Everything, Some(spec)) if spec.name == name => {
            layers.value(name).map(|value| value.to_text())
        }
        (Scope::Everything, _) => layers.set_text(name).map(str::to_owned),
    };
    DescribedConfig {
        name: name.to_owned(),
        value: text.and_then(|text| visible_value(name, &text)),
        source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
        read_only: !is_dynamic(name),
        sensitive,
        config_type: spec.map(|spec| spec.kind),
        synonyms,
        documentation: spec.map(|spec| spec.doc),
    }
}

/// The table entry for a name. A listener override uses the entry of the config that it overrides.
fn spec_of(name: &str) -> Option<&'static ConfigSpec> {
    ConfigTable::get().broker(overridden(name).unwrap_or(name))
}

/// The config that `listener.name.<listener>.<config>` overrides.
fn overridden(name: &str) -> Option<&str> {
    let config = listener_config(name)?;
    // Also strip a SASL mechanism prefix, as in `plain.sasl.jaas.config`.
    let of_mechanism = PER_MECHANISM.iter().find(|of_mechanism| config.ends_with(**of_mechanism));
    Some(of_mechanism.copied().unwrap_or(config))
}

/// Configs that a listener may have for each SASL mechanism.
const PER_MECHANISM: &[&str] = &[
    "sasl.login.class",
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "connections.max.reauth.ms",
    "sasl.server.callback.handler.class",
];

fn is_dynamic(name: &str) -> bool {
    use headwater_settings::config::UpdateMode::ReadOnly;
    ConfigTable::get().broker(name).is_some_and(|spec| spec.update != ReadOnly)
}

/// The synonymous broker config names, including `name`, in Kafka's order.
fn broker_group(name: &str) -> &[&str] {
    match name {
        "log.roll.ms" | "log.roll.hours" => &["log.roll.ms", "log.roll.hours"],
        "log.roll.jitter.ms" | "log.roll.jitter.hours" => {
            &["log.roll.jitter.ms", "log.roll.jitter.hours"]
        }
        "log.flush.interval.ms" => &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => {
            &["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
        }
        _ => &[],
    }
}

/// The synonyms of one broker config in order of precedence: by layer, then by name. Entries before the first one with
/// the requested name are left out.
fn broker_synonyms(name: &str, layers: Layers<'_>) -> Vec<Synonym> {
    let group = broker_group(name);
    let alone = [name];
    let with_base = overridden(name).map(|base| [name, base]);
    let names = match &with_base {
        Some(pair) => pair.as_slice(),
        None if group.is_empty() => &alone,
        None => group,
    };
    let given = [
        (layers.broker, ConfigSource::DynamicBroker),
        (layers.cluster_default, ConfigSource::DynamicDefaultBroker),
        (layers.server.given(), ConfigSource::StaticBroker),
    ];
    let mut found = Vec::new();
    for (layer, source) in given {
        for name in names {
            if let Some(text) = layer.get(*name) {
                found.push(synonym(name, visible_value(name, text), source));
            }
        }
    }
    for name in names {
        let default = ConfigTable::get().broker(name).and_then(ConfigSpec::default_text);
        if let Some(text) = default {
            found.push(synonym(name, visible_value(name, text), ConfigSource::Default));
        }
    }
    found.into_iter().skip_while(|synonym| synonym.name != name).collect()
}

fn visible_value(name: &str, text: &str) -> Option<String> {
    if spec_of(name).is_none_or(ConfigSpec::sensitive) {
        return None;
    }
    // A URL may have a login.
    Some(if name.ends_with(".url") { mask_setting(name, text) } else { text.to_owned() })
}

fn synonym(name: &str, value: Option<String>, source: ConfigSource) -> Synonym {
    Synonym { name: name.to_owned(), value, source }
}

/// Describes all configs of a group, with its `overrides` applied.
pub fn describe_group(layers: Layers<'_>, overrides: &Overrides) -> Vec<DescribedConfig> {
    let is_set = |name: &str| {
        overrides.contains_key(name) || layers.set_text(&format!("group.{name}")).is_some()
    };
    let specs = ConfigTable::get().groups().filter(|spec| !spec.internal || is_set(spec.name));
    specs.map(|spec| describe_group_config(spec, layers, overrides)).collect()
}

fn describe_group_config(
    spec: &'static ConfigSpec,
    layers: Layers<'_>,
    overrides: &Overrides,
) -> DescribedConfig {
    let (assignor, only_assignor) = super::groups::STREAMS_ASSIGNOR;
    let broker_name = match spec.name == assignor {
        true => "group.streams.assignors".to_owned(),
        false => format!("group.{}", spec.name),
    };
    let behind = broker_synonyms(&broker_name, layers);
    let own = overrides.get(spec.name).and_then(|text| spec.parse(text).ok());
    let mut synonyms = Vec::new();
    if let Some(own) = &own {
        synonyms.push(synonym(spec.name, Some(own.to_text()), ConfigSource::Group));
    }
    let inherited = match spec.name == assignor {
        true => Some(Value::Text(only_assignor.to_owned())),
        false => layers.value(&broker_name),
    };
    let default = match spec.name {
        "share.auto.offset.reset" if layers.server.share_groups_start_earliest => Some("earliest"),
        _ => spec.default_text(),
    };
    if behind.is_empty() {
        synonyms.push(synonym(spec.name, default.map(str::to_owned), ConfigSource::Default));
    }
    synonyms.extend(behind);
    let value = own.or(inherited).map(|value| value.to_text());
    DescribedConfig {
        name: spec.name.to_owned(),
        value: value.or_else(|| default.map(str::to_owned)),
        source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
        read_only: false,
        sensitive: false,
        config_type: Some(spec.kind),
        synonyms,
        documentation: Some(spec.doc),
    }
}

/// Every config of a client-metrics subscription.
pub fn describe_client_metrics(overrides: &Overrides) -> Vec<DescribedConfig> {
    ConfigTable::get()
        .client_metrics_all()
        .map(|spec| {
            let own = overrides.get(spec.name).and_then(|text| spec.parse(text).ok());
            let own = own.map(|value| value.to_text());
            let synonyms: Vec<Synonym> = own
                .iter()
                .map(|text| synonym(spec.name, Some(text.clone()), ConfigSource::ClientMetrics))
                .collect();
            DescribedConfig {
                name: spec.name.to_owned(),
                source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
                value: own.or_else(|| spec.default_text().map(str::to_owned)),
                read_only: false,
                sensitive: false,
                config_type: Some(spec.kind),
                synonyms,
                documentation: Some(spec.doc),
            }
        })
        .collect()
}
