//! The static config of one broker.
//!
//! [`ServerConfigBuilder`] collects the sources. [`ServerConfigBuilder::build`] checks every setting against the table
//! (see `merged`) and returns a fully valid [`ServerConfig`]. This module does not access the disk, network or
//! environment itself: the caller passes in the text.

use super::containers::ContainerVariables;
use super::external::ExternalSources;
use super::layers::Overrides;
use super::lints::{self, LintWarning};
use super::listeners::{Listener, ListenerError, SecurityProtocol};
use super::merged::MergedSettings;
use super::quorum::{QuorumSettings, VoterAddress};
use super::secrets::Redacted;
use super::sources::{
    Setting, SourceError, SourceLocation, container_default_listeners, from_assignment,
    from_environment, from_kafka_environment, from_properties, from_toml, repeats,
};
use super::warnings::Warning;
use super::{protections, providers};
use headwater_security::sasl::ScramHash;
use headwater_security::{Secret, jaas};
use headwater_settings::PROVIDERS;
use headwater_settings::config::ConfigProblem;
use headwater_types::{BrokerId, text};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A node's role in the cluster (`process.roles`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Keeps partitions and serves clients.
    Broker,
    /// Takes part in the metadata quorum.
    Controller,
}

/// Where metrics and health are served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsListener {
    /// A host name or IP address. An IPv6 address has no brackets.
    pub host: String,
    /// The port, or 0 to let the OS pick a free one.
    pub port: u16,
}

/// The validated static config of one broker.
///
/// ```
/// use headwater_metadata::config::ServerConfig;
///
/// let config = ServerConfig::builder()
///     .properties("server.properties", "num.partitions=4\nlog.dirs=/var/lib/headwater\n")?
///     .assignment("listeners=PLAINTEXT://127.0.0.1:19092")?
///     .build()?;
/// assert_eq!(config.listeners[0].port, 19092);
/// assert_eq!(config.log_dirs[0].to_str(), Some("/var/lib/headwater"));
/// # Ok::<(), headwater_metadata::config::ServerConfigError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfig {
    pub(super) given: Redacted,
    pub(super) jaas: jaas::File,
    /// The access to files and environment variables that `config.providers` needs. It is empty without that setting.
    pub(super) external: ExternalSources,
    /// The passwords of the SCRAM users that a new cluster begins with.
    pub(super) first_users: BTreeMap<(ScramHash, String), Secret>,
    /// Additional initial users, from `--add-scram`.
    pub(super) added_users: Vec<super::FirstUser>,
    /// The SCRAM credentials of all initial users. The shell derives them, because salts are random.
    pub first_credentials: Vec<crate::extension::ScramChange>,
    /// Whether `share.auto.offset.reset` defaults to `earliest`. Kafka has no such setting, and only test brokers use it.
    pub share_groups_start_earliest: bool,
    /// Whether the balancer runs if `confluent.balancer.enable` is not set. Only Headwater's own programs set this.
    pub balances_by_default: bool,
    /// `node.id`, or its older name `broker.id`.
    pub node_id: BrokerId,
    /// `process.roles`. Defaults to both broker and controller.
    pub roles: BTreeSet<Role>,
    /// The listeners for clients and other brokers; empty only on a node without the broker role.
    pub listeners: Vec<Listener>,
    /// The addresses advertised to clients; empty only on a node without the broker role. A host may be empty (this
    /// machine's name) and a port may be 0 (the bound port).
    pub advertised_listeners: Vec<Listener>,
    /// The controller listeners. The first is advertised. All are bound if [`ServerConfig::uses_quorum_network`] is
    /// true.
    pub controller_listeners: Vec<Listener>,
    /// `controller.quorum.voters`. On a single node, it is empty or lists only this node.
    pub voters: BTreeMap<BrokerId, VoterAddress>,
    /// The controller address that this node advertises to other nodes. Host and port are as in `advertised_listeners`.
    pub advertised_controller: Option<Listener>,
    /// `controller.quorum.bootstrap.servers`.
    pub bootstrap_controllers: BTreeSet<VoterAddress>,
    /// The other settings of the quorum.
    pub quorum: QuorumSettings,
    /// The listener that brokers use between themselves.
    pub inter_broker_listener: String,
    /// `log.dirs`, or `log.dir`; never empty, and without duplicates.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, or the first log directory.
    pub metadata_log_dir: PathBuf,
    /// `cluster.id`: the id that a new cluster gets.
    pub cluster_id: Option<String>,
    /// `log.dirs.create.enable`: whether the broker may initialise a new log directory at startup.
    pub log_dirs_create: bool,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The `metrics.listener` setting, or `None` if that listener is disabled.
    pub metrics_listener: Option<MetricsListener>,
    /// `metrics.remote.changes`: whether clients on other machines may make changes through the metrics listener.
    pub metrics_remote_changes: bool,
    /// `worker.threads`; `None` means one per CPU core.
    pub worker_threads: Option<usize>,
    /// Problems with the settings that are not serious enough to prevent startup.
    pub warnings: Vec<Warning>,
    /// Valid settings that probably do not do what the user intended.
    pub doubts: Vec<LintWarning>,
}

/// A config error that prevents the broker from starting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerConfigError {
    /// A source cannot be read.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// A value is invalid for its config.
    #[error("{place}: {problem}")]
    Value {
        /// Where the invalid value was set.
        place: SourceLocation,
        /// The validation error.
        problem: ConfigProblem,
    },
    /// The listeners are invalid.
    #[error(transparent)]
    Listener(#[from] ListenerError),
    /// The settings violate a Kafka constraint other than the validation of individual values.
    #[error("{0}")]
    Demand(String),
    /// A setting needs a feature that is not supported yet.
    #[error("{0}")]
    NotYetSupported(String),
    /// Unknown setting names in strict mode.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Unknown(Vec<Warning>),
}

/// All config errors that prevent the broker from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfigErrors {
    /// The error that [`ServerConfigBuilder::build`] returns.
    pub first: ServerConfigError,
    /// The remaining errors.
    pub others: Vec<ServerConfigError>,
}

impl ServerConfigErrors {
    /// Returns `errors` as one error, or `Ok` if there are none.
    pub(super) fn check(errors: Vec<ServerConfigError>) -> Result<(), ServerConfigErrors> {
        let mut errors = errors.into_iter();
        errors
            .next()
            .map_or(Ok(()), |first| Err(ServerConfigErrors { first, others: errors.collect() }))
    }

    /// All errors.
    pub fn all(&self) -> impl Iterator<Item = &ServerConfigError> {
        std::iter::once(&self.first).chain(&self.others)
    }
}

/// Collects the sources of settings. Their precedence does not depend on the order of the calls.
#[derive(Clone, Debug, Default)]
pub struct ServerConfigBuilder {
    program: Vec<Setting>,
    file: Vec<Setting>,
    kafka_environment: Vec<Setting>,
    environment: Vec<Setting>,
    assignments: Vec<Setting>,
    /// Variables for Apache Kafka's container images that the caller did not ask to read.
    ignored_variables: Vec<Setting>,
    /// The names of settings that belong to other parts of the program.
    unchecked: Vec<String>,
    external: ExternalSources,
    strict: bool,
}

impl ServerConfigBuilder {
    /// Sets a default for a program that embeds the broker. Every other source overrides it. A default for
    /// `advertised.listeners` applies only if the user does not set `listeners`, and one for `log.dirs` only if the
    /// user does not set `log.dir`.
    pub fn preset(mut self, name: &str, value: &str) -> ServerConfigBuilder {
        let location = SourceLocation::Program;
        self.program.push(Setting { name: name.to_owned(), value: value.to_owned(), location });
        self
    }

    /// Adds a configuration file. It is parsed as TOML if its name ends in `.toml`, and as properties otherwise.
    ///
    /// # Errors
    /// The content is not of that format, or has the wrong encoding.
    pub fn file(
        self,
        name: &str,
        content: impl AsRef<[u8]>,
    ) -> Result<ServerConfigBuilder, ServerConfigError> {
        let not_text = |error| SourceError::Encoding { file: name.to_owned(), error };
        let extension = Path::new(name).extension();
        match extension.is_some_and(|extension| extension.eq_ignore_ascii_case("toml")) {
            true => self.toml(name, &text::decode(content.as_ref()).map_err(not_text)?),
            false => {
                self.properties(name, &text::decode_properties(content.as_ref()).map_err(not_text)?)
            }
        }
    }

    /// Reads settings from the text of a Java properties file.
    ///
    /// # Errors
    /// The text has a malformed escape sequence.
    pub fn properties(
        mut self,
        name: &str,
        text: &str,
    ) -> Result<ServerConfigBuilder, ServerConfigError> {
        self.file.extend(from_properties(name, text)?);
        Ok(self)
    }

    /// Reads settings from TOML text. Keys may be dotted or nested in tables.
    ///
    /// # Errors
    /// The text is not valid TOML, or holds a value that no config can have.
    pub fn toml(
        mut self,
        name: &str,
        text: &str,
    ) -> Result<ServerConfigBuilder, ServerConfigError> {
        self.file.extend(from_toml(name, text)?);
        Ok(self)
    }

    /// Reads settings from environment variables: `HEADWATER_LOG_DIRS` sets `log.dirs`. In a name, `_` stands for a
    /// dot, `__` for an underscore and `___` for a hyphen. `KAFKA_OPTS` may name a JAAS file.
    pub fn environment(
        mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> ServerConfigBuilder {
        let variables: Vec<_> = variables.into_iter().collect();
        self.external.add_variables(&variables);
        self.ignored_variables.extend(from_kafka_environment(&variables));
        self.environment.extend(from_environment(variables));
        self
    }

    /// Reads settings from environment variables, as Apache Kafka's container images do: `KAFKA_LOG_DIRS` sets
    /// `log.dirs`, and `CLUSTER_ID` sets the id of a new cluster. `HEADWATER_` variables take precedence.
    pub fn kafka_environment(
        mut self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> ServerConfigBuilder {
        let variables: Vec<_> = variables.into_iter().collect();
        self.external.add_variables(&variables);
        self.kafka_environment.extend(from_kafka_environment(&variables));
        self
    }

    /// Sets the function that reads the files that settings refer to: those of `config.providers`, the JAAS file, and
    /// the password files of Kafka's container images. The usual argument is `|path| std::fs::read(path)`.
    pub fn files(mut self, read: fn(&str) -> std::io::Result<Vec<u8>>) -> ServerConfigBuilder {
        self.external.files = Some(read);
        self
    }

    /// Adds a setting from a `KEY=VALUE` command-line argument.
    ///
    /// # Errors
    /// `text` has no `=`, or its key is empty.
    pub fn assignment(mut self, text: &str) -> Result<ServerConfigBuilder, ServerConfigError> {
        self.assignments.push(from_assignment(text)?);
        Ok(self)
    }

    /// Sets one config as the command line would; it wins over every other source.
    pub fn set(mut self, name: &str, value: &str) -> ServerConfigBuilder {
        let location = SourceLocation::Program;
        self.assignments.push(Setting { name: name.to_owned(), value: value.to_owned(), location });
        self
    }

    /// Rejects unknown names instead of warning about them.
    pub fn strict(mut self, strict: bool) -> ServerConfigBuilder {
        self.strict = strict;
        self
    }

    /// The names of all settings that were added to this builder.
    pub fn names(&self) -> Vec<&str> {
        let sources = [
            &self.program,
            &self.file,
            &self.kafka_environment,
            &self.environment,
            &self.assignments,
        ];
        sources.into_iter().flatten().map(|setting| setting.name.as_str()).collect()
    }

    /// The settings of the files as they are written, without any check.
    pub fn file_settings(self) -> BTreeMap<String, String> {
        self.file.into_iter().map(|setting| (setting.name, setting.value)).collect()
    }

    /// A text for each name that has two different values in the file, or in the command line's assignments. The later
    /// value wins. One source may override another.
    pub fn repeats(&self) -> Vec<String> {
        let assigned = self.assignments.iter().filter(|it| it.location != SourceLocation::Program);
        [repeats(self.file.iter()), repeats(assigned)].concat()
    }

    /// Declares the settings that belong to other parts of the program. Their config provider references are resolved,
    /// but they are not validated and cause no warnings.
    pub fn unchecked(self, unchecked: Vec<String>) -> ServerConfigBuilder {
        ServerConfigBuilder { unchecked, ..self }
    }

    /// Validates all settings and builds the config.
    ///
    /// # Errors
    /// The first invalid setting, with its source location.
    pub fn build(self) -> Result<ServerConfig, ServerConfigError> {
        self.build_or_errors().map_err(|errors| errors.first)
    }

    /// Validates all settings and builds the config. Collects all errors instead of stopping at the first.
    ///
    /// # Errors
    /// Every invalid setting, with its source location.
    pub fn build_or_errors(mut self) -> Result<ServerConfig, ServerConfigErrors> {
        let reads_kafka = !self.kafka_environment.is_empty();
        let mut settings: BTreeMap<String, Setting> = BTreeMap::new();
        let stronger = [&self.file, &self.kafka_environment, &self.environment, &self.assignments];
        for setting in stronger.into_iter().flatten() {
            settings.insert(setting.name.clone(), setting.clone());
        }
        self.program.retain(|default| {
            let replaced = REPLACED_TOGETHER.iter().find(|(name, _)| *name == default.name);
            replaced.is_none_or(|(_, given)| !settings.contains_key(*given))
        });
        self.program.extend(container_default_listeners(&self.kafka_environment));
        // Add the embedding program's defaults for unset names. Iterate in reverse, so that the last default for a name
        // wins.
        for setting in self.program.into_iter().rev() {
            settings.entry(setting.name.clone()).or_insert(setting);
        }
        let replaced = lints::replaced_security(&self.file, &settings);
        ServerConfigErrors::check(
            self.file.iter().filter_map(protections::split_key_error).collect(),
        )?;
        ServerConfigErrors::check(providers::resolve(&mut settings, &self.external))?;
        let unchecked: Vec<_> =
            self.unchecked.iter().filter_map(|name| settings.remove(name)).collect();
        let images = ContainerVariables::take(&mut settings, &self.external);
        let mut config =
            MergedSettings::new(settings.clone()).resolve(self.strict).map_err(|mut errors| {
                // Also report any TLS or SASL listener in the config file that another source has overridden, because
                // that may have caused these errors.
                let causes =
                    replaced.iter().map(ToString::to_string).map(ServerConfigError::Demand);
                errors.others.extend(causes);
                errors
            })?;
        let mut errors =
            Vec::from_iter(images.apply(&mut config).err().map(ServerConfigError::Demand));
        errors.extend(protections::check_node(&mut config, &settings));
        ServerConfigErrors::check(errors)?;
        config.given.0.extend(unchecked.into_iter().map(|it| (it.name.into(), it.value.into())));
        if settings.contains_key(PROVIDERS) {
            config.external = self.external;
        }
        config.doubts.extend(replaced);
        if !reads_kafka {
            config.doubts.extend(lints::ignored_variables(&self.ignored_variables));
        }
        Ok(config)
    }
}

/// Pairs of config names: an embedding program's default for the first is dropped if the user sets the second. A
/// default advertised address is useless once its listener is replaced. A default `log.dirs` would override the user's
/// `log.dir`. The default for `metrics.remote.changes` is meant only for the program's own metrics listener.
const REPLACED_TOGETHER: &[(&str, &str)] = &[
    ("advertised.listeners", "listeners"),
    ("log.dirs", "log.dir"),
    ("metrics.remote.changes", "metrics.listener"),
];

/// Where data is kept unless the user says otherwise.
pub(super) const DEFAULT_LOG_DIR: &str = "./headwater-data";

impl Default for ServerConfig {
    fn default() -> ServerConfig {
        let listener = Listener {
            name: "PLAINTEXT".to_owned(),
            security_protocol: SecurityProtocol::Plaintext,
            host: "127.0.0.1".to_owned(),
            port: 9092,
        };
        ServerConfig {
            given: Redacted::default(),
            jaas: jaas::File::default(),
            external: ExternalSources::default(),
            first_users: BTreeMap::new(),
            added_users: Vec::new(),
            first_credentials: Vec::new(),
            share_groups_start_earliest: false,
            balances_by_default: false,
            node_id: BrokerId(1),
            roles: BTreeSet::from([Role::Broker, Role::Controller]),
            listeners: vec![listener.clone()],
            advertised_listeners: vec![listener],
            controller_listeners: Vec::new(),
            voters: BTreeMap::new(),
            advertised_controller: None,
            quorum: QuorumSettings::of(&MergedSettings::new(BTreeMap::new())),
            bootstrap_controllers: BTreeSet::new(),
            inter_broker_listener: "PLAINTEXT".to_owned(),
            log_dirs: vec![PathBuf::from(DEFAULT_LOG_DIR)],
            metadata_log_dir: PathBuf::from(DEFAULT_LOG_DIR),
            cluster_id: None,
            log_dirs_create: true,
            rack: None,
            metrics_listener: Some(MetricsListener { host: "127.0.0.1".to_owned(), port: 9404 }),
            metrics_remote_changes: false,
            worker_threads: None,
            warnings: Vec::new(),
            doubts: Vec::new(),
        }
    }
}

impl ServerConfig {
    /// Creates a builder with every setting at its default.
    pub fn builder() -> ServerConfigBuilder {
        ServerConfigBuilder::default()
    }

    /// A builder with defaults for an embedded broker: a free port on the loopback interface, and no metrics port. Any
    /// other source overrides them.
    pub fn embedded() -> ServerConfigBuilder {
        ServerConfigBuilder::default()
            .preset("listeners", "PLAINTEXT://127.0.0.1:0")
            .preset("metrics.listener", "")
    }

    /// The voters other than this node. A single-node cluster has none.
    pub fn other_voters(&self) -> impl Iterator<Item = (BrokerId, &VoterAddress)> {
        self.voters.iter().map(|(id, address)| (*id, address)).filter(|(id, _)| *id != self.node_id)
    }

    /// The configured settings as text, under Kafka's names. Includes unknown names.
    pub fn given(&self) -> &Overrides {
        &self.given.0
    }
}
