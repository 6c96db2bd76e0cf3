//! Validates a resource's configs: the table's checks, and constraints across several values.
//!
//! The controller validates config changes with [`TableRules`]. The error codes and messages are those of Apache Kafka
//! 4.3.1.

use super::groups::check_group;
use super::layers::{Layers, Overrides};
use super::server::ServerConfig;
use super::spelling::unknown_name;
use super::table::ConfigTable;
use super::topic::inherited;
use super::{protections, tiering};
use crate::command::CommandError;
use crate::decide::ConfigRules;
use crate::extension::ScramChange;
use crate::image::{
    BALANCER_ENABLE, ConfigResource, ConfigResourceKind, Configs, EMPTIED_BROKERS,
    MAINTENANCE_BROKERS,
};
use headwater_settings::config::{
    ConfigProblem, ConfigSpec, ConfigType, UpdateMode, Value, split_list,
};
use headwater_settings::parse_terms;
use headwater_settings::topic_rules::{TOPIC_RULES, first_invalid};
use std::collections::BTreeMap;

/// Each cleaner thread's dedupe buffer must be larger than this.
pub(super) const CLEANER_BYTES_MIN: i64 = 1 << 20;

/// The broker resource that a set of configs belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerScope {
    /// A single broker.
    OneBroker,
    /// The cluster-wide default, which is addressed by an empty resource name.
    ClusterDefault,
}

impl BrokerScope {
    fn of(resource_name: &str) -> BrokerScope {
        if resource_name.is_empty() { BrokerScope::ClusterDefault } else { BrokerScope::OneBroker }
    }
}

/// Validates configs against the config table, and against the bounds that static broker settings impose. The default
/// bounds are those of Apache Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRules {
    server: ServerConfig,
}

impl ConfigRules for TableRules {
    fn validate(
        &self,
        resource: &ConfigResource,
        configs: &Configs,
        existing: &Configs,
    ) -> Result<(), CommandError> {
        let outcome = match resource.kind {
            ConfigResourceKind::Topic => self.validate_topic(configs).and_then(|()| {
                check_partition_spec(configs, existing)?;
                tiering::check(Layers::at_start(&self.server), &resource.name, configs, existing)
            }),
            ConfigResourceKind::Group => check_group(Layers::at_start(&self.server), configs),
            ConfigResourceKind::ClientMetrics => check_client_metrics(configs),
            ConfigResourceKind::Broker => {
                let scope = BrokerScope::of(&resource.name);
                validate_broker_configs(scope, &changed_only(configs, existing))
                    .and_then(|()| check_protections(configs, existing))
                    .and_then(|()| check_balancer(scope, configs, existing))
                    .and_then(|()| check_topic_rules(scope, configs, existing))
                    .and_then(|()| self.check_cleaners(configs))
                    .and_then(|()| check_min_insync(scope, configs, existing))
            }
        };
        outcome.map_err(|problem| CommandError::new(problem.code, problem.message))
    }

    fn is_list(&self, resource: &ConfigResource, name: &str) -> bool {
        spec_for_alter(resource, name).is_some_and(|spec| spec.kind == ConfigType::List)
    }

    fn default_value(&self, resource: &ConfigResource, name: &str) -> Option<String> {
        spec_for_alter(resource, name)?.default_text().map(str::to_owned)
    }

    fn inherited(&self, cluster_default: &Configs, name: &str) -> Option<Value> {
        inherited(Layers { cluster_default, ..Layers::at_start(&self.server) }, name)
    }

    fn first_users(&self) -> &[ScramChange] {
        &self.server.first_credentials
    }

    fn balances_by_default(&self) -> bool {
        self.server.balances_by_default
    }

    fn set_at_start(&self, name: &str) -> Option<String> {
        Layers::at_start(&self.server).set_text(name).map(str::to_owned)
    }
}

/// The config's spec, whose type decides whether APPEND and SUBTRACT are allowed. As in Kafka, group and client-metrics
/// configs have no type for this purpose.
fn spec_for_alter(resource: &ConfigResource, name: &str) -> Option<&'static ConfigSpec> {
    match resource.kind {
        ConfigResourceKind::Topic => ConfigTable::get().topic(name),
        ConfigResourceKind::Broker => ConfigTable::get().broker(name),
        ConfigResourceKind::Group | ConfigResourceKind::ClientMetrics => None,
    }
}

impl TableRules {
    /// Creates the config validation rules for a cluster whose nodes have the static config `server`.
    pub fn of(server: ServerConfig) -> Self {
        Self { server }
    }

    /// Enforces a minimum dedupe buffer size per cleaner thread, because with a small buffer the cleaner rereads a log
    /// for every few keys.
    fn check_cleaners(&self, overrides: &Overrides) -> Result<(), ConfigProblem> {
        let both = ["log.cleaner.dedupe.buffer.size", "log.cleaner.threads"];
        if !both.iter().any(|name| overrides.contains_key(*name)) {
            return Ok(());
        }
        let layers = Layers { broker: overrides, ..Layers::at_start(&self.server) };
        let bytes = layers.int("log.cleaner.dedupe.buffer.size").unwrap_or(i64::MAX);
        let threads = layers.int("log.cleaner.threads").unwrap_or(1).max(1);
        if bytes / threads > CLEANER_BYTES_MIN {
            return Ok(());
        }
        Err(ConfigProblem::request(
            "requirement failed: log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner \
             thread.",
        ))
    }

    pub(super) fn validate_topic(&self, overrides: &Overrides) -> Result<(), ConfigProblem> {
        validate_topic_configs(Layers::at_start(&self.server), overrides)?;
        let name = "segment.bytes";
        let bytes = overrides.get(name).and_then(|text| text.trim().parse::<i64>().ok());
        let least = Layers::at_start(&self.server).int("log.segment.bytes.min");
        match (bytes, least) {
            (Some(bytes), Some(least)) if bytes < least => {
                let why = format!("Value must be at least {least}");
                Err(ConfigProblem::invalid_value(name, bytes, &why))
            }
            _ => Ok(()),
        }
    }
}

/// Validates each of a topic's config overrides, and checks that they are consistent with each other and with the
/// inherited broker defaults.
fn validate_topic_configs(layers: Layers<'_>, overrides: &Overrides) -> Result<(), ConfigProblem> {
    for name in overrides.keys() {
        topic_spec(name)?;
    }
    let mut values: BTreeMap<&str, Value> = BTreeMap::new();
    for (name, text) in overrides {
        let spec = topic_spec(name)?;
        values.insert(spec.name, spec.parse(text)?);
    }
    let long = |name: &str, of_brokers: &str| match values.get(name) {
        Some(Value::Int(n)) => Some(*n),
        _ => layers.int(of_brokers),
    };
    let least = long("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms").unwrap_or(0);
    let most =
        long("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms").unwrap_or(i64::MAX);
    if least > most {
        return Err(ConfigProblem::invalid(format!(
            "conflict topic config setting min.compaction.lag.ms ({least}) > \
             max.compaction.lag.ms ({most})"
        )));
    }
    Ok(())
}

/// Rejects a changed Iceberg partition spec with invalid syntax. An invalid spec that is already stored does not block
/// other changes.
fn check_partition_spec(wanted: &Overrides, existing: &Overrides) -> Result<(), ConfigProblem> {
    let name = "headwater.iceberg.partition.spec";
    let changed = wanted.get(name).filter(|text| existing.get(name) != Some(*text));
    let Some(text) = changed else { return Ok(()) };
    parse_terms(text).map(drop).map_err(|why| ConfigProblem::invalid_value(name, text, &why))
}

fn topic_spec(name: &str) -> Result<&'static ConfigSpec, ConfigProblem> {
    ConfigTable::get().topic(name).ok_or_else(|| unknown_name(ConfigResourceKind::Topic, name))
}

/// Security settings that can be altered dynamically only with a listener prefix.
pub(super) const PER_LISTENER_ONLY: &[&str] = &[
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Settings that can be altered cluster-wide even with a listener prefix.
const CLUSTER_WIDE_LISTENER: &[&str] =
    &["max.connection.creation.rate", "max.connections", "num.network.threads"];

/// Extracts the config name from `listener.name.<listener>.<config>`.
pub(super) fn listener_config(name: &str) -> Option<&str> {
    name.strip_prefix("listener.name.")?.split_once('.').map(|(_, config)| config)
}

/// A broker's configs without the unchanged ones. An earlier release has stored any value under a name that it did not
/// know, and that must not block other changes. The limits for each address are valid only together.
fn changed_only(wanted: &Overrides, existing: &Overrides) -> Overrides {
    let mut changed = wanted.clone();
    changed.retain(|name, text| name.starts_with(PER_IP) || existing.get(name) != Some(&*text));
    changed
}

/// Checks all dynamic configs of a broker, or of all brokers.
///
/// # Errors
/// A config is invalid. The error has Kafka's code and message for the client.
pub fn validate_broker_configs(
    scope: BrokerScope,
    overrides: &Overrides,
) -> Result<(), ConfigProblem> {
    let refuse = |why: &str, names: Vec<&str>| match names.as_slice() {
        [] => Ok(()),
        _ => Err(ConfigProblem::request(format!("{why}: [{}]", names.join(", ")))),
    };
    let names = || overrides.keys().map(AsRef::as_ref);
    let mode = |name: &str| ConfigTable::get().broker(name).map(|spec| spec.update);
    refuse(
        "Cannot update these configs dynamically",
        names().filter(|name| mode(name) == Some(UpdateMode::ReadOnly)).collect(),
    )?;
    refuse(
        "These security configs can be dynamically updated only per-listener using the listener \
         prefix",
        names().filter(|name| PER_LISTENER_ONLY.contains(name)).collect(),
    )?;
    for (name, text) in overrides {
        validate_broker_value(listener_config(name).unwrap_or(name), text)?;
    }
    if overrides.get(PER_IP).is_some_and(|text| text.trim() == "0")
        && !overrides.contains_key(PER_IP_OVERRIDES)
    {
        return Err(ConfigProblem::request(format!(
            "requirement failed: {NO_CONNECTIONS_ALLOWED}"
        )));
    }
    if scope == BrokerScope::ClusterDefault {
        let per_broker = |name: &&str| match listener_config(name) {
            Some(config) => !CLUSTER_WIDE_LISTENER.contains(&config),
            None => mode(name) == Some(UpdateMode::PerBroker),
        };
        refuse(
            "Cannot update these configs at default cluster level, broker id must be specified",
            names().filter(per_broker).collect(),
        )?;
    }
    Ok(())
}

pub(super) const PER_IP: &str = "max.connections.per.ip";
pub(super) const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";
pub(super) const NO_CONNECTIONS_ALLOWED: &str = "max.connections.per.ip can be set to zero only if \
                                             max.connections.per.ip.overrides property is set.";

/// Checks that `text` is a comma-separated list of `host:count` pairs.
pub(super) fn check_counts(text: &str) -> Result<(), ConfigProblem> {
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '%' | '.' | '_' | ':');
        let is_pair = pair.rsplit_once(':').is_some_and(|(host, count)| {
            host.trim().chars().all(fits) && count.trim().parse::<u32>().is_ok()
        });
        if !is_pair {
            return Err(ConfigProblem::invalid_value(
                PER_IP_OVERRIDES,
                pair,
                "expected host:count, e.g. 127.0.0.1:200",
            ));
        }
    }
    Ok(())
}

/// Validates the value of one dynamic broker config. The broker has refused an unknown name before, unless it is
/// stored already.
fn validate_broker_value(name: &str, text: &str) -> Result<(), ConfigProblem> {
    // Kafka answers INVALID_REQUEST here, not INVALID_CONFIG.
    let as_request = |problem: ConfigProblem| ConfigProblem::request(problem.message);
    let Some(spec) = ConfigTable::get().broker(name) else { return Ok(()) };
    let value = spec.parse(text).map_err(as_request)?;
    let demand = |text: &str| Err(ConfigProblem::request(format!("requirement failed: {text}")));
    match (name, value) {
        ("log.retention.ms", Value::Int(0)) => {
            demand("log.retention.ms must be unlimited (-1) or, greater than or equal to 1")
        }
        // Kafka also rejects 0, but with the message "/ by zero".
        ("log.cleaner.threads", Value::Int(0)) => demand("log.cleaner.threads must be at least 1"),
        ("log.roll.ms", Value::Int(n)) if n < 1 => {
            demand("log.roll.ms must be greater than or equal to 1")
        }
        ("max.connections.per.ip.overrides", Value::Text(text)) => {
            check_counts(&text).map_err(as_request)
        }
        _ => Ok(()),
    }
}

/// Rejects a change that looks as if it held the balancer back, and would not.
fn check_balancer(
    scope: BrokerScope,
    wanted: &Overrides,
    existing: &Overrides,
) -> Result<(), ConfigProblem> {
    let changed = |name: &str| wanted.get(name).filter(|text| existing.get(name) != Some(*text));
    if changed("confluent.balancer.enabled").is_some() {
        return Err(ConfigProblem::request(format!("The setting's name is {BALANCER_ENABLE}.")));
    }
    for name in [EMPTIED_BROKERS, MAINTENANCE_BROKERS] {
        let Some(list) = changed(name) else { continue };
        let is_id = |id: &str| id.trim().is_empty() || id.trim().parse::<u32>().is_ok();
        if scope != BrokerScope::ClusterDefault || !list.split(',').all(is_id) {
            let text = format!("{name} is a list of broker ids, and is set for the whole cluster.");
            return Err(ConfigProblem::request(text));
        }
    }
    Ok(())
}

/// Rejects new rules that are invalid, or that are set for one broker.
fn check_topic_rules(
    scope: BrokerScope,
    wanted: &Overrides,
    existing: &Overrides,
) -> Result<(), ConfigProblem> {
    let changed = wanted.get(TOPIC_RULES).filter(|list| existing.get(TOPIC_RULES) != Some(*list));
    let Some(list) = changed else { return Ok(()) };
    if scope != BrokerScope::ClusterDefault {
        return Err(ConfigProblem::request(format!("{TOPIC_RULES} is set for the whole cluster.")));
    }
    let stored = split_list(existing.get(TOPIC_RULES).map_or("", |list| list));
    let mut added = list.split(',').filter(|rule| !stored.iter().any(|old| old == rule.trim()));
    added.find_map(first_invalid).map_or(Ok(()), |(rule, why)| {
        Err(ConfigProblem::request(ConfigProblem::invalid_value(TOPIC_RULES, rule, &why).message))
    })
}

/// Rejects a dynamic security setting that would have no effect. Unchanged values are not checked, so one that an
/// earlier release stored does not block other changes.
fn check_protections(wanted: &Overrides, existing: &Overrides) -> Result<(), ConfigProblem> {
    let mut changed = wanted.iter().filter(|(name, value)| existing.get(*name) != Some(*value));
    match changed.find_map(|(name, value)| protections::needs_restart(name, value)) {
        Some(why) => Err(ConfigProblem::request(why)),
        None => Ok(()),
    }
}

/// Checks a broker-level change of `min.insync.replicas`. With eligible leader replicas (ELR), all brokers must use the
/// same value.
fn check_min_insync(
    scope: BrokerScope,
    wanted: &Overrides,
    existing: &Overrides,
) -> Result<(), ConfigProblem> {
    let name = "min.insync.replicas";
    match (scope, existing.get(name), wanted.get(name)) {
        (BrokerScope::OneBroker, existing, wanted) if existing != wanted => {
            Err(ConfigProblem::invalid(
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
            ))
        }
        (BrokerScope::ClusterDefault, Some(_), None) => Err(ConfigProblem::invalid(
            "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
        )),
        _ => Ok(()),
    }
}

/// The attributes by which a client-metrics subscription can match clients.
const MATCHES: &[&str] = &[
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

fn check_client_metrics(overrides: &Overrides) -> Result<(), ConfigProblem> {
    for name in overrides.keys() {
        if ConfigTable::get().client_metrics(name).is_none() {
            return Err(ConfigProblem::request(format!(
                "Unknown client metrics configuration: {name}"
            )));
        }
    }
    for (name, text) in overrides {
        let Some(spec) = ConfigTable::get().client_metrics(name) else { continue };
        match (spec.name, spec.parse(text)?) {
            ("interval.ms", Value::Int(n)) if !(100..=3_600_000).contains(&n) => {
                return Err(ConfigProblem::request(format!(
                    "Invalid value {n} for interval.ms, interval must be between 100 and 3600000 \
                     (1 hour)"
                )));
            }
            ("match", Value::List(patterns)) => {
                for pattern in patterns {
                    let key = pattern.split_once('=').map(|(key, _)| key.trim());
                    if !key.is_some_and(|key| MATCHES.contains(&key)) {
                        return Err(ConfigProblem::invalid(format!(
                            "Illegal client matching pattern: {pattern}"
                        )));
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}
