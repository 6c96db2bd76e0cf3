//! The options and the properties of a part that is a Kafka client with an HTTP server.
//!
//! Options win over the environment, and the environment wins over the file.

use crate::part::{Context, Embedded, Facts, Fault, Mode};
use crate::variables;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

pub(crate) const BOOTSTRAP_SERVER: &str = "bootstrap-server";
const LISTENERS: &str = "listeners";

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

/// The names by which a part takes its settings.
pub(crate) struct Names {
    pub part: &'static str,
    /// The beginning of its environment variables.
    pub variables: &'static str,
    /// The beginning of the settings of its Kafka clients.
    pub client: &'static str,
    /// Whether it resolves references to config providers.
    pub has_providers: bool,
    /// The settings for the replicas of its topics.
    pub replicas: &'static [&'static str],
}

impl Names {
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
        match mode {
            Mode::Alone => command.args([file.long(None), bootstrap_server(), listen, set]),
            Mode::Together => command.args([file, listen, set]),
        }
    }

    fn id(&self, mode: Mode, option: &str) -> String {
        match mode {
            Mode::Alone => option.to_owned(),
            Mode::Together => format!("{}-{option}", self.part),
        }
    }

    /// Reads the file, the environment and the options.
    pub fn gather(&self, matches: &ArgMatches, context: &Context) -> Result<Properties, String> {
        self.gather_over(matches, context, BTreeMap::new())
    }

    /// The same, and all three win over the settings that are `given` here.
    pub fn gather_over(
        &self,
        matches: &ArgMatches,
        context: &Context,
        mut given: BTreeMap<String, String>,
    ) -> Result<Properties, String> {
        let id = |option| self.id(context.mode, option);
        let all = |option| matches.get_many::<String>(&id(option)).unwrap_or_default();
        if let Some(path) = matches.get_one::<PathBuf>(&id("config")) {
            let entries = headwater_client::read_properties(path);
            given.extend(entries.map_err(|error| format!("the file is unusable: {error}"))?);
        }
        given.extend(variables::settings(self.variables, std::env::vars_os())?);
        for assignment in all("set") {
            let pair = assignment.split_once('=').filter(|(name, _)| !name.trim().is_empty());
            let (name, value) = pair.ok_or_else(|| format!("--{} takes KEY=VALUE", id("set")))?;
            given.insert(name.trim().to_owned(), value.to_owned());
        }
        let urls: Vec<String> = all("listen").map(|address| listener("http", address)).collect();
        if !urls.is_empty() {
            given.insert(LISTENERS.to_owned(), urls.join(","));
        }
        // Confluent's REST proxy has its prefix before all settings of its clients but this one.
        let bootstrap = format!("{}bootstrap.servers", self.client.trim_start_matches("client."));
        if let Some(servers) = matches.get_one::<String>(BOOTSTRAP_SERVER) {
            given.insert(bootstrap.clone(), servers.clone());
        }
        if let Some(temporary) = &context.demo {
            crate::demo::confine(self.part, &mut given, temporary)?;
        }
        if !self.has_providers {
            refuse_providers(&given)?;
        }
        let embedded = match &context.embedded {
            Some(broker) if !given.contains_key(&bootstrap) => {
                Some((Arc::clone(broker), self.choose_listener(broker, &given)?))
            }
            _ => None,
        };
        if embedded.as_ref().is_some_and(|(broker, _)| broker.is_alone) {
            for name in self.replicas {
                given.entry((*name).to_owned()).or_insert_with(|| "1".to_owned());
            }
        }
        Ok(Properties { given, bootstrap, embedded, first_port: OnceLock::new() })
    }

    /// The index of the embedded broker's listener that speaks the part's protocol.
    fn choose_listener(
        &self,
        broker: &Embedded,
        given: &BTreeMap<String, String>,
    ) -> Result<usize, String> {
        let Names { part, client, .. } = self;
        let protocol = given.get(&format!("{client}security.protocol"));
        let protocol = protocol.map_or("PLAINTEXT", |protocol| protocol.trim());
        let mut protocols = broker.listeners.iter().map(|listener| listener.protocol);
        if let Some(index) = protocols.position(|one| one.eq_ignore_ascii_case(protocol)) {
            return Ok(index);
        }
        let Some(offered) = broker.listeners.first().map(|listener| listener.protocol) else {
            return Err(format!("the embedded node is no broker: set {client}bootstrap.servers"));
        };
        let mut lines = vec![
            format!(
                "the embedded broker has no {protocol} listener. Set these keys with --{part}-set, \
                 or in the file of --{part}-config:"
            ),
            format!("  {client}security.protocol={offered}"),
        ];
        if offered.starts_with("SASL") {
            lines.push(format!("  {client}sasl.mechanism and {client}sasl.jaas.config"));
        }
        if offered.ends_with("SSL") {
            lines.push(format!("  {client}ssl.truststore.location"));
            lines.push(format!(
                "  {client}ssl.keystore.location, if the broker asks for a certificate"
            ));
        }
        Err(lines.join("\n"))
    }
}

/// A reference that stayed in place would become a password that anybody can guess.
fn refuse_providers(given: &BTreeMap<String, String>) -> Result<(), String> {
    let is_reference = |text: &str| {
        let inner = text.split_once('}').and_then(|(inner, _)| inner.split_once(':'));
        inner.is_some_and(|(name, _)| name.len() > 2 && name.chars().all(char::is_alphanumeric))
    };
    match given.iter().find(|(_, value)| value.split("${").skip(1).any(is_reference)) {
        None => Ok(()),
        Some((name, _)) => Err(format!(
            "{name} refers to a config provider, and this part has none: give the value itself, in \
             the file or in an environment variable"
        )),
    }
}

/// The settings of a part. It has no `Debug`, because they hold passwords.
pub(crate) struct Properties {
    given: BTreeMap<String, String>,
    /// The name of the setting for the brokers.
    bootstrap: String,
    /// The broker and the index of its listener, if the part uses the embedded one.
    embedded: Option<(Arc<Embedded>, usize)>,
    first_port: OnceLock<String>,
}

impl Properties {
    /// The settings for the next start. Before the embedded broker runs, its address is a placeholder.
    pub fn current(&self) -> BTreeMap<String, String> {
        let mut current = self.given.clone();
        if let Some((broker, index)) = &self.embedded {
            let address = broker.listeners.get(*index).and_then(|listener| listener.address.get());
            let address = address.map_or("127.0.0.1:9092", String::as_str);
            current.insert(self.bootstrap.clone(), address.to_owned());
        }
        if let (Some(url), Some(port)) = (current.get_mut(LISTENERS), self.first_port.get())
            && let Some(front) = url.strip_suffix(":0").filter(|front| !front.contains(','))
        {
            *url = format!("{front}:{port}");
        }
        current
    }

    /// The addresses that the user has set, for `--check`.
    pub fn facts(&self) -> Facts {
        let fact = |(fact, name)| Some((fact, self.given.get(name)?.trim().to_owned()));
        [("listeners", LISTENERS), ("brokers", &self.bootstrap)]
            .into_iter()
            .filter_map(fact)
            .collect()
    }

    /// Notes the URL of a start. A single listener with port 0 keeps the port of its first start.
    pub fn keep_port(&self, url: &str) {
        self.first_port.get_or_init(|| url.rsplit(':').next().unwrap_or_default().to_owned());
    }

    /// Adds advice to the fault of a start.
    pub fn with_advice(&self, mut fault: Fault) -> Fault {
        if self.embedded.as_ref().is_some_and(|(broker, _)| broker.checks_acls) {
            fault.text += "\nthe embedded broker checks ACLs: this part's user needs access to its \
                           topics and its group, or a place in super.users";
        }
        fault
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_keeps_a_port_that_the_system_chose() {
        let restarted = |listeners: &str| {
            let properties = Properties {
                given: [(LISTENERS.to_owned(), listeners.to_owned())].into(),
                bootstrap: String::new(),
                embedded: None,
                first_port: OnceLock::new(),
            };
            properties.keep_port("http://name:4711");
            properties.current().remove(LISTENERS).unwrap()
        };
        assert_eq!(restarted("http://[::1]:0"), "http://[::1]:4711");
        for unchanged in ["http://h:80", "http://h:0,https://h:0"] {
            assert_eq!(restarted(unchanged), unchanged);
        }
    }
}
