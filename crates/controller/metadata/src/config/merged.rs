//! Turns the merged settings into a validated [`ServerConfig`].
//!
//! Start reading at [`MergedSettings::resolve`]. It continues after an error, so that the user sees all errors at once.

use super::listeners::{
    Listener, ListenerError, Ports, SecurityProtocol, parse_listeners, parse_protocol_map,
};
use super::quorum::{
    BOOTSTRAP, QuorumSettings, VOTERS, VoterAddress, Voters, advertised_controller,
    check_controller_listener, check_ports, check_roles, parse_bootstrap, parse_voters,
};
use super::rules::{NO_CONNECTIONS_ALLOWED, PER_IP, PER_IP_OVERRIDES, check_counts};
use super::secrets::Redacted;
use super::server::{
    DEFAULT_LOG_DIR, MetricsListener, Role, ServerConfig, ServerConfigError, ServerConfigErrors,
};
use super::sources::{Setting, SourceLocation};
use super::table::ConfigTable;
use super::warnings::{Warning, warning_for};
use super::{constraints, lints, protections};
use headwater_settings::config::{ConfigProblem, ConfigSpec, Value, split_list};
use headwater_settings::topic_rules::{TOPIC_RULES, first_invalid};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The node id if none is configured.
const DEFAULT_NODE_ID: BrokerId = BrokerId(1);

/// The merged settings, with one value per name.
pub(super) struct MergedSettings {
    settings: BTreeMap<String, Setting>,
}

/// The errors found so far.
#[derive(Default)]
struct ErrorCollector(Vec<ServerConfigError>);

impl ErrorCollector {
    /// Returns the value, or records the error and returns a default so that validation can continue.
    fn value_or_default<T: Default>(&mut self, outcome: Result<T, ServerConfigError>) -> T {
        outcome.unwrap_or_else(|error| {
            self.add(error);
            T::default()
        })
    }

    /// Records an error only once. Several checks may report the same invalid value, some without its source location.
    fn add(&mut self, error: ServerConfigError) {
        let text = error.to_string();
        if !self.0.iter().any(|known| known.to_string().ends_with(&text)) {
            self.0.push(error);
        }
    }

    fn into_result(self, config: ServerConfig) -> Result<ServerConfig, ServerConfigErrors> {
        ServerConfigErrors::check(self.0).map(|()| config)
    }
}

impl MergedSettings {
    pub fn new(settings: BTreeMap<String, Setting>) -> MergedSettings {
        MergedSettings { settings }
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(|setting| setting.value.trim())
    }

    pub fn text_or_default(&self, name: &str) -> &str {
        let default = || ConfigTable::get().broker(name)?.default_text();
        self.text(name).or_else(default).unwrap_or_default()
    }

    /// An integer setting or its default. Returns `None` if the text is not an integer, which is reported separately.
    pub fn int(&self, name: &str) -> Option<i64> {
        match ConfigTable::get().broker(name)?.parse(self.text_or_default(name)) {
            Ok(Value::Int(n)) => Some(n),
            _ => None,
        }
    }

    /// Whether a setting is true. An invalid boolean counts as false, and is reported separately.
    pub fn is_enabled(&self, name: &str) -> bool {
        let spec = ConfigTable::get().broker(name);
        let value = spec.and_then(|spec| spec.parse(self.text_or_default(name)).ok());
        value == Some(Value::Bool(true))
    }

    /// Whether this node is a single-node cluster.
    pub fn is_single_node(&self) -> bool {
        self.nodes_count() <= 1 && !self.is_cluster_size_unknown()
    }

    /// Whether the settings describe a cluster with an unknown number of brokers.
    pub fn is_cluster_size_unknown(&self) -> bool {
        let servers = split_list(self.text(BOOTSTRAP).unwrap_or_default()).len();
        self.roles().len() == 1 || (servers > 1 && self.has_controller_listener())
    }

    pub fn has_controller_listener(&self) -> bool {
        let names = split_list(self.text("controller.listener.names").unwrap_or_default());
        let listeners = split_list(self.text_or_default("listeners"));
        let mut listened = listeners.iter().filter_map(|one| one.split_once("://"));
        listened.any(|(one, _)| names.iter().any(|name| name.eq_ignore_ascii_case(one)))
    }

    /// The number of nodes according to the list of voters, and at least 1.
    pub fn nodes_count(&self) -> usize {
        split_list(self.text(VOTERS).unwrap_or_default()).len().max(1)
    }

    pub fn location(&self, name: &str) -> SourceLocation {
        self.settings.get(name).map_or(SourceLocation::Program, |setting| setting.location.clone())
    }

    pub fn invalid(&self, name: &str, why: &str) -> ServerConfigError {
        let problem = ConfigProblem::invalid_value(name, self.text(name).unwrap_or_default(), why);
        ServerConfigError::Value { place: self.location(name), problem }
    }

    /// Validates all settings. With `strict`, an unknown name is an error.
    pub fn resolve(mut self, strict: bool) -> Result<ServerConfig, ServerConfigErrors> {
        // Treat `broker.id=-1` as unset. In older versions of Kafka it means "generate an id".
        if self.text("broker.id") == Some("-1") && self.text("node.id").is_none() {
            self.settings.remove("broker.id");
        }
        let mut found = ErrorCollector::default();
        let mut warnings = Vec::new();
        for setting in self.settings.values() {
            if let Some(spec) = ConfigTable::get().broker(&setting.name) {
                found.value_or_default(check(spec, setting));
            }
            found.value_or_default(protections::check(setting));
            warnings.extend(warning_for(&setting.name, &setting.location));
        }
        if strict {
            found.value_or_default(refuse_unknown(&warnings));
        }
        let node_id = found.value_or_default(self.node_id());
        let voters = node_id.map(|node_id| found.value_or_default(parse_voters(&self, node_id)));
        let voters = voters.unwrap_or_default();
        let roles = self.roles();
        let bootstrap_controllers = found.value_or_default(parse_bootstrap(&self));
        found.value_or_default(self.check_connections());
        let net = found.value_or_default(self.network(
            node_id.unwrap_or(DEFAULT_NODE_ID),
            &voters,
            &bootstrap_controllers,
        ));
        let names_no_quorum =
            voters.is_empty() && bootstrap_controllers.is_empty() && roles.len() > 1;
        if let ([first, ..], true) = (net.controllers.as_slice(), names_no_quorum) {
            let listener = first.to_string();
            warnings
                .push(Warning::ControllerListener { listener, place: self.location("listeners") });
        }
        let log_dirs = found.value_or_default(self.log_dirs());
        let metadata_log_dir = match self.text("metadata.log.dir") {
            Some("") | None => log_dirs.first().cloned().unwrap_or_default(),
            Some(dir) => PathBuf::from(dir),
        };
        // A controller-only node has no partitions. Use its metadata directory as its only log directory, so that it
        // still gets a lock and a `meta.properties`.
        let log_dirs =
            if roles.contains(&Role::Broker) { log_dirs } else { vec![metadata_log_dir.clone()] };
        let log_dirs_create = self.is_enabled("log.dirs.create.enable");
        let metrics_listener = found.value_or_default(self.metrics_listener());
        let violations = constraints::check(&self);
        violations.errors.into_iter().for_each(|error| found.add(error));
        let worker_threads = self
            .text("worker.threads")
            .and_then(|text| text.parse().ok())
            .filter(|threads| *threads > 0);
        let filled =
            |name: &str| self.text(name).filter(|text| !text.is_empty()).map(str::to_owned);
        let (rack, cluster_id) = (filled("broker.rack"), filled("cluster.id"));
        let metrics_remote_changes = self.is_enabled("metrics.remote.changes");
        let own = net.listeners.iter().chain(&net.advertised).collect::<Vec<_>>();
        let ports = found.value_or_default(check_ports(
            &self,
            &voters,
            &bootstrap_controllers,
            &own,
            &net.controllers,
        ));
        let lints = [lints::check(&self), violations.warnings, ports].concat();
        let quorum = QuorumSettings::of(&self);
        self.fill_in_synonyms();
        let given =
            self.settings.into_iter().map(|(name, s)| (name.into(), s.value.into())).collect();
        found.into_result(ServerConfig {
            given: Redacted(given),
            jaas: Default::default(),
            external: Default::default(),
            first_users: BTreeMap::new(),
            added_users: Vec::new(),
            first_credentials: Vec::new(),
            share_groups_start_earliest: false,
            balances_by_default: false,
            node_id: node_id.unwrap_or(DEFAULT_NODE_ID),
            roles,
            listeners: net.listeners,
            advertised_listeners: net.advertised,
            controller_listeners: net.controllers,
            advertised_controller: net.advertised_controller,
            quorum,
            bootstrap_controllers,
            voters,
            inter_broker_listener: net.inter_broker,
            log_dirs,
            metadata_log_dir,
            log_dirs_create,
            cluster_id,
            rack,
            metrics_listener,
            metrics_remote_changes,
            worker_threads,
            warnings,
            doubts: lints,
        })
    }

    /// The node id from `node.id` or `broker.id`. Returns `None` if the value is not a number, which the per-setting
    /// validation reports.
    fn node_id(&self) -> Result<Option<BrokerId>, ServerConfigError> {
        let number = |name| match self.text(name) {
            Some(text) => text.parse::<i32>().map(Some),
            None => Ok(None),
        };
        match (number("node.id"), number("broker.id")) {
            (Ok(Some(node)), Ok(Some(broker))) if node != broker => Err(ServerConfigError::Demand(
                "You must set `node.id` to the same value as `broker.id`.".to_owned(),
            )),
            (Ok(None), Ok(Some(id))) if id < 0 => {
                Err(self.invalid("broker.id", "Value must be at least 0"))
            }
            (Ok(None), Ok(None)) => Ok(Some(DEFAULT_NODE_ID)),
            (Ok(Some(id)), Ok(_)) | (Ok(None), Ok(Some(id))) => Ok(Some(BrokerId(id))),
            (Err(_), _) | (_, Err(_)) => Ok(None),
        }
    }

    pub fn roles(&self) -> BTreeSet<Role> {
        let roles: BTreeSet<Role> = split_list(self.text("process.roles").unwrap_or_default())
            .iter()
            .filter_map(|role| match role.as_str() {
                "broker" => Some(Role::Broker),
                "controller" => Some(Role::Controller),
                _ => None,
            })
            .collect();
        if roles.is_empty() { BTreeSet::from([Role::Broker, Role::Controller]) } else { roles }
    }

    /// Rejects connection limits that allow no connection at all.
    fn check_connections(&self) -> Result<(), ServerConfigError> {
        let overrides = self.text(PER_IP_OVERRIDES).unwrap_or_default();
        if self.int(PER_IP) != Some(0) || !overrides.is_empty() {
            return Ok(());
        }
        let problem = ConfigProblem::invalid(NO_CONNECTIONS_ALLOWED);
        Err(ServerConfigError::Value { place: self.location(PER_IP), problem })
    }

    fn network(
        &self,
        node_id: BrokerId,
        voters: &Voters,
        bootstrap: &BTreeSet<VoterAddress>,
    ) -> Result<Network, ServerConfigError> {
        let controller_names: Vec<String> =
            split_list(self.text("controller.listener.names").unwrap_or_default())
                .into_iter()
                .map(|name| name.to_ascii_uppercase())
                .collect();
        let mut protocols =
            parse_protocol_map(self.text_or_default("listener.security.protocol.map"))?;
        if self.text("listener.security.protocol.map").is_none() {
            for name in &controller_names {
                protocols.entry(name.clone()).or_insert(SecurityProtocol::Plaintext);
            }
        }
        let all = parse_listeners(
            "listeners",
            self.text_or_default("listeners"),
            &protocols,
            Ports::Distinct,
        )?;
        let (mut controllers, listeners): (Vec<Listener>, Vec<Listener>) =
            all.into_iter().partition(|listener| controller_names.contains(&listener.name));
        controllers.sort_by_key(|one| controller_names.iter().position(|name| *name == one.name));
        check_roles(self, &listeners, &controllers)?;
        if listeners.is_empty() && self.roles().contains(&Role::Broker) {
            return Err(ServerConfigError::Demand(
                "There must be at least one broker listener in listeners; all of them are named \
                 in controller.listener.names."
                    .to_owned(),
            ));
        }
        check_controller_listener(self, node_id, voters, &listeners, &controllers)?;
        let advertised = match self.text("advertised.listeners") {
            Some(text) => {
                parse_listeners("advertised.listeners", text, &protocols, Ports::MayRepeat)?
            }
            None => listeners.clone(),
        };
        let advertised_controller = controllers.first().map(|listener| {
            advertised_controller(listener, &advertised, voters.get(&node_id), bootstrap)
        });
        if listeners.is_empty() {
            return Ok(Network { controllers, advertised_controller, ..Network::default() });
        }
        let advertised = Self::advertised_to_clients(advertised, &listeners, &controller_names)?;
        let inter_broker = self.inter_broker(&advertised)?;
        Ok(Network { listeners, controllers, advertised, advertised_controller, inter_broker })
    }

    fn advertised_to_clients(
        mut advertised: Vec<Listener>,
        listeners: &[Listener],
        controller_names: &[String],
    ) -> Result<Vec<Listener>, ServerConfigError> {
        advertised.retain(|listener| !controller_names.contains(&listener.name));
        if advertised.iter().any(|listener| listener.host == "0.0.0.0") {
            return Err(ListenerError::NotRoutable.into());
        }
        let names = |of: &[Listener]| -> String {
            of.iter().map(|listener| listener.name.as_str()).collect::<Vec<_>>().join(",")
        };
        let known = |a: &Listener| listeners.iter().any(|l| l.name == a.name);
        if !advertised.iter().all(known) {
            let (found, valid) = (names(&advertised), names(listeners));
            return Err(ListenerError::NotListenedOn { found, valid }.into());
        }
        if advertised.is_empty() {
            return Err(ListenerError::NoneGiven { config: "advertised.listeners" }.into());
        }
        Ok(advertised)
    }

    /// The inter-broker listener: the configured one, else the first with the configured protocol, else the first. (By
    /// default, Kafka requires one named PLAINTEXT.)
    fn inter_broker(&self, advertised: &[Listener]) -> Result<String, ServerConfigError> {
        let wanted = self.text("inter.broker.listener.name").filter(|name| !name.is_empty());
        if let Some(wanted) = wanted {
            if self.text("security.inter.broker.protocol").is_some() {
                return Err(ServerConfigError::Demand(
                    "Only one of inter.broker.listener.name and security.inter.broker.protocol \
                     should be set."
                        .to_owned(),
                ));
            }
            let found = advertised.iter().find(|l| l.name.eq_ignore_ascii_case(wanted));
            return match found {
                Some(listener) => Ok(listener.name.clone()),
                None => {
                    let names: Vec<&str> = advertised.iter().map(|l| l.name.as_str()).collect();
                    Err(ListenerError::NoInterBroker { valid: names.join(",") }.into())
                }
            };
        }
        let protocol = self.text_or_default("security.inter.broker.protocol");
        let speaks = |listener: &&Listener| listener.security_protocol.name() == protocol;
        let is_secure = protocol != SecurityProtocol::Plaintext.name();
        let named = advertised.iter().find(|l| l.name == protocol && (speaks(l) || !is_secure));
        let of_protocol = named.or_else(|| advertised.iter().find(speaks));
        if is_secure && of_protocol.is_none() {
            let why = "no listener in advertised.listeners has this protocol";
            return Err(self.invalid("security.inter.broker.protocol", why));
        }
        Ok(of_protocol.or(advertised.first()).map(|l| l.name.clone()).unwrap_or_default())
    }

    /// The log directories as written in the config.
    pub fn log_dirs_text(&self) -> &str {
        self.text("log.dirs").or_else(|| self.text("log.dir")).unwrap_or(DEFAULT_LOG_DIR)
    }

    fn log_dirs(&self) -> Result<Vec<PathBuf>, ServerConfigError> {
        let config = if self.text("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
        let parts = split_list(self.log_dirs_text());
        if parts.is_empty() {
            return Err(ServerConfigError::Demand(format!(
                "{}: Configuration '{config}' must not be empty. Valid values include: any \
                 non-empty value",
                self.location(config)
            )));
        }
        if parts.iter().any(String::is_empty) {
            return Err(ServerConfigError::Demand(format!(
                "{}: Configuration '{config}' values must not be empty.",
                self.location(config)
            )));
        }
        let dirs: Vec<PathBuf> = parts.iter().map(PathBuf::from).collect();
        let distinct: BTreeSet<&PathBuf> = dirs.iter().collect();
        if distinct.len() != dirs.len() {
            return Err(self.invalid(config, "Duplicate log directory found"));
        }
        Ok(dirs)
    }

    fn metrics_listener(&self) -> Result<Option<MetricsListener>, ServerConfigError> {
        let text = self.text_or_default("metrics.listener");
        if text.is_empty() {
            return Ok(None);
        }
        let parsed = text.rsplit_once(':').and_then(|(host, port)| {
            let host = match host.strip_prefix('[') {
                Some(rest) => rest.strip_suffix(']')?,
                None => host,
            };
            Some(MetricsListener { host: host.to_owned(), port: port.parse().ok()? })
        });
        match parsed {
            Some(listener) => Ok(Some(listener)),
            None => Err(self.invalid(
                "metrics.listener",
                "expected host:port, e.g. 127.0.0.1:9404, or nothing to turn it off",
            )),
        }
    }

    /// `node.id` and `broker.id` are synonyms. As in Kafka, setting one also sets the other.
    fn fill_in_synonyms(&mut self) {
        for (from, to) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
            if let (Some(setting), false) =
                (self.settings.get(from), self.settings.contains_key(to))
            {
                let setting = Setting { name: to.to_owned(), ..setting.clone() };
                self.settings.insert(to.to_owned(), setting);
            }
        }
    }
}

/// Checks one value against the table, and against the ranges that Kafka checks outside its config definitions.
fn check(spec: &ConfigSpec, setting: &Setting) -> Result<(), ServerConfigError> {
    let value = |problem| ServerConfigError::Value { place: setting.location.clone(), problem };
    let parsed = spec.parse(&setting.value).map_err(value)?;
    match (spec.name, &parsed) {
        ("log.retention.ms" | "log.retention.minutes" | "log.retention.hours", Value::Int(0)) => {
            Err(value(ConfigProblem::invalid(format!(
                "{} must be unlimited (-1) or, greater than or equal to 1",
                spec.name
            ))))
        }
        ("log.roll.ms", Value::Int(n)) if *n < 1 => {
            Err(value(ConfigProblem::invalid("log.roll.ms must be greater than or equal to 1")))
        }
        ("log.roll.jitter.ms", Value::Int(n)) if *n < 0 => Err(value(ConfigProblem::invalid(
            "log.roll.jitter.ms must be greater than or equal to 0",
        ))),
        (TOPIC_RULES, _) => first_invalid(&setting.value).map_or(Ok(()), |(rule, why)| {
            Err(value(ConfigProblem::invalid_value(spec.name, rule, &why)))
        }),
        ("group.streams.rack.aware.assignment.tags", _) => {
            super::groups::check_distinct_tags(spec.name, &setting.value).map_err(value)
        }
        (PER_IP_OVERRIDES, Value::Text(text)) => check_counts(text).map_err(value),
        ("cluster.id", Value::Text(id)) if !id.chars().all(is_cluster_id_char) => {
            let why = "expected only letters, digits, '.', '_' and '-'";
            Err(value(ConfigProblem::invalid_value(spec.name, id, why)))
        }
        _ => Ok(()),
    }
}

/// Whether a cluster id may contain this character. The id is stored in `meta.properties`, where other characters may
/// have a special meaning.
fn is_cluster_id_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// Reports all unknown names as one error.
fn refuse_unknown(warnings: &[Warning]) -> Result<(), ServerConfigError> {
    let is_unknown = |warning: &&Warning| matches!(warning, Warning::Unknown { .. });
    let unknown: Vec<Warning> = warnings.iter().filter(is_unknown).cloned().collect();
    if unknown.is_empty() { Ok(()) } else { Err(ServerConfigError::Unknown(unknown)) }
}

/// The listeners of a broker, grouped by purpose.
#[derive(Default)]
struct Network {
    listeners: Vec<Listener>,
    controllers: Vec<Listener>,
    advertised: Vec<Listener>,
    advertised_controller: Option<Listener>,
    inter_broker: String,
}
