//! The options of a service, and the sources of its settings.
//!
//! Options win over the environment, the environment over the service's file, and that over the node's file.

use crate::links::{Link, Target};
use crate::node::{Node, SHARED, Settings};
use crate::part::{Context, Mode};
use crate::properties::{LISTENERS, Properties};
use crate::variables;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use headwater_client::{ConfigError, Security};
use headwater_http::{HttpSettings, Ports, http_table, read_service_file, report_repeated_options};
use headwater_settings::{record_ineffective, use_node_file};
use std::path::PathBuf;

pub(crate) const BOOTSTRAP_SERVER: &str = "bootstrap-server";

/// The broker's option has the same id, and covers all parts.
pub(crate) const STRICT: &str = "strict";

pub(crate) fn bootstrap_server() -> Arg {
    Arg::new(BOOTSTRAP_SERVER)
        .long(BOOTSTRAP_SERVER)
        .value_name("HOST:PORT")
        .help("Brokers of the Kafka cluster, separated by commas")
}

/// `HOST:PORT` or a port alone, as a listener with this scheme. A text with a scheme stays.
pub(crate) fn listener(scheme: &str, address: &str) -> String {
    match address.trim() {
        url if url.contains("://") => url.to_owned(),
        port if port.parse::<u16>().is_ok() => format!("{scheme}://127.0.0.1:{port}"),
        address => format!("{scheme}://{address}"),
    }
}

/// The names by which a service takes its settings.
pub(crate) struct Names {
    pub part: &'static str,
    /// The beginning of its environment variables.
    pub variables: &'static str,
    pub bootstrap: &'static str,
    /// The beginning of the settings of its Kafka clients.
    pub client: &'static str,
    /// Its clients also take `security.protocol` and `sasl.*` without that prefix.
    pub has_plain_client: bool,
    /// Its clients also take the `ssl.*` of its listeners.
    pub shares_tls: bool,
    /// The beginning of the `ssl.*` of its listeners.
    pub https: &'static str,
    /// The setting for its port, and the default.
    pub port: (&'static str, u16),
    /// The setting for the host that its peers use.
    pub host_name: &'static str,
    pub is_for_browsers: bool,
    /// It rejects a reference to an unlisted config provider itself.
    pub checks_references: bool,
    /// False for a name at which it would refuse to start.
    pub tolerates: fn(&str) -> bool,
    /// The settings for the replicas of its topics.
    pub replicas: &'static [&'static str],
    pub links: &'static [Link],
}

/// A service's settings, and the ports that it will take.
pub(crate) struct Gathered {
    pub properties: Properties,
    pub ports: Ports,
}

impl Names {
    /// The names that most services have.
    pub const fn new(part: &'static str, variables: &'static str, port: u16) -> Names {
        Names {
            part,
            variables,
            bootstrap: "bootstrap.servers",
            client: "client.",
            has_plain_client: false,
            shares_tls: false,
            https: "",
            port: ("port", port),
            host_name: "host.name",
            is_for_browsers: false,
            checks_references: false,
            tolerates: |_| true,
            replicas: &[],
            links: &[],
        }
    }

    pub fn options(&self, command: Command, mode: Mode) -> Command {
        let option = |name| {
            let id: &'static str = self.id(mode, name).leak();
            Arg::new(id).long(id)
        };
        let file = option("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("A properties file, as the Java service reads it");
        let listen = option("listen")
            .value_name("HOST:PORT")
            .value_delimiter(',')
            .action(ArgAction::Append)
            .help("The address for HTTP, or https://HOST:PORT; port 0 takes a free one");
        let set = option("set").value_name("KEY=VALUE").action(ArgAction::Append).help(format!(
            "Set one key, stronger than the file and the variables {}*; may be repeated",
            self.variables
        ));
        let strict = Arg::new(STRICT)
            .long(STRICT)
            .action(ArgAction::SetTrue)
            .requires("check")
            .help("With --check, refuse the settings that take no effect");
        match mode {
            Mode::Alone => command.args([file.long(None), bootstrap_server(), listen, set, strict]),
            Mode::Together => command.args([file, listen, set]),
        }
    }

    fn id(&self, mode: Mode, option: &str) -> String {
        match mode {
            Mode::Alone => option.to_owned(),
            Mode::Together => format!("{}-{option}", self.part),
        }
    }

    /// Reads all sources, and adds the defaults that follow from the other parts.
    pub fn gather(
        &'static self,
        matches: &ArgMatches,
        context: &mut Context,
    ) -> Result<Gathered, String> {
        self.gather_over(matches, context, Settings::new())
    }

    /// The same, and all sources win over the settings that are `given` here.
    pub fn gather_over(
        &'static self,
        matches: &ArgMatches,
        context: &mut Context,
        mut given: Settings,
    ) -> Result<Gathered, String> {
        let node = context.node.clone();
        if node.is_some() && !matches.contains_id(&self.id(context.mode, "config")) {
            use_node_file(self.part);
        }
        given.extend(node.iter().flat_map(|node| self.of_node(node)));
        let mut properties = Properties::new(self, self.read(matches, context, given)?);
        let mut is_managed = false;
        if let Some(node) = &node {
            let inherits = properties.connect_to(node)?;
            is_managed = properties.serve_on(node, inherits)?;
            let variable = format!("{}LISTENERS", self.variables);
            if node.services_host().is_some() && std::env::var_os(&variable).is_some() {
                properties
                    .warnings
                    .push(format!("{variable} overrides {SHARED}host: remove one of them"));
            }
        }
        properties.complete_kafka_login(node.as_deref());
        for link in self.links {
            if let Some(target) = context.targets.get(link.to) {
                properties.link(link, target, node.as_deref());
            }
        }
        let (part, statuses) = (self.part, context.statuses.clone());
        let ports = Ports::new(move |out| out.push_str(&statuses.metrics(part).to_string()));
        context.targets.insert(part, Target::new(&properties, ports.clone(), is_managed));
        if properties.uses_node() {
            context.clients_of_node.push((part, properties.given.clone()));
        }
        Ok(Gathered { properties, ports })
    }

    /// The service's settings in the node's file. Without any `services.*`, a name may be meant for another program.
    fn of_node(&self, node: &Node) -> Settings {
        let mut own = node.settings_of(&format!("{}.", self.part));
        if node.settings_of(SHARED).is_empty() && !node.is_strict {
            let mut unknown = Vec::new();
            own.retain(|name, _| {
                let is_tolerated = (self.tolerates)(name) && !is_foreign_security(name);
                if !is_tolerated {
                    unknown.push(format!("unknown configuration key {}.{name}", self.part));
                }
                is_tolerated
            });
            unknown.iter().for_each(|text| tracing::warn!("{text}"));
            record_ineffective(&format!("{}.*", self.part), unknown);
        }
        own
    }

    /// Adds the service's file, its variables and its options.
    fn read(
        &self,
        matches: &ArgMatches,
        context: &Context,
        mut given: Settings,
    ) -> Result<Settings, String> {
        let id = |option| self.id(context.mode, option);
        let all = |option| matches.get_many::<String>(&id(option)).unwrap_or_default();
        if let Some(path) = matches.get_one::<PathBuf>(&id("config")) {
            let entries = read_service_file(path);
            given.extend(entries.map_err(|error| format!("the file is unusable: {error}"))?);
        }
        given.extend(variables::settings(self.variables, std::env::vars_os())?);
        let mut assigned = Vec::new();
        for assignment in all("set") {
            let pair = assignment.split_once('=').filter(|(name, _)| !name.trim().is_empty());
            let (name, value) = pair.ok_or_else(|| format!("--{} takes KEY=VALUE", id("set")))?;
            given.insert(name.trim().to_owned(), value.to_owned());
            assigned.push((name.trim(), value));
        }
        report_repeated_options(&format!("--{}", id("set")), &assigned);
        let urls: Vec<String> = all("listen").map(|address| listener("http", address)).collect();
        if !urls.is_empty() {
            given.insert(LISTENERS.to_owned(), urls.join(","));
        }
        if let Some(servers) = matches.get_one::<String>(BOOTSTRAP_SERVER) {
            given.insert(self.bootstrap.to_owned(), servers.clone());
        }
        if context.demo.is_some() {
            crate::demo::confine(&given)?;
        }
        Ok(given)
    }
}

/// Whether a name has `ssl.` or `sasl.`, but is not even close to a setting of ours, as `ssl.mode`. Kafka's clients
/// would reject it.
fn is_foreign_security(name: &str) -> bool {
    let starts = ["enable.ssl.", "enable.sasl.", "ssl.", "sasl."].map(|it| name.find(it));
    let Some(rest) = starts.into_iter().flatten().min().and_then(|at| name.get(at..)) else {
        return false;
    };
    let is_far = |error| matches!(error, ConfigError::Unknown { nearest: None, .. });
    !HttpSettings::knows(name)
        && is_far(ConfigError::unknown(rest, http_table().into_iter().map(|it| it.name)))
        && Security::from_properties([(rest, "")]).is_err_and(is_far)
}
