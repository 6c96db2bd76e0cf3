//! The command line, and the settings of the brokers.

use clap::{Args, Command, value_parser};
use headwater_broker::internal::testing::{Layout, TestResult};
use std::ffi::OsString;

pub(crate) const NAME: &str = "test-cluster";

/// Each broker is also a voter, and all run in one process.
const BROKERS_MAX: i64 = 9;

const FIRST_ID_MAX: i64 = 1_000_000;

/// These only save time. All other settings keep Kafka's defaults, so that a test does not pass by accident.
const DEFAULTS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// Without SASL, only their certificate makes the brokers and the services super users. Clients need none.
const CERTIFICATE_LOGIN: (&str, &str) = ("listener.name.plaintext.ssl.client.auth", "requested");

/// The test cluster chooses the ports, directories and ids itself.
const RESERVED: [&str; 16] = [
    "advertised.host.name",
    "advertised.listeners",
    "advertised.port",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "host.name",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "metrics.listener",
    "node.id",
    "port",
    "process.roles",
];

const AFTER_HELP: &str = "\
A COMMAND finds the brokers in KAFKA_BOOTSTRAP_SERVERS. The cluster ends with it, and returns its
exit code. After a failure the program prints the faults and the brokers' warnings.

Without a COMMAND the program prints one JSON line with its addresses, and then takes JSON commands
on standard input, such as {\"command\":\"kill\",\"broker\":2}. It ends and removes its data when
that input closes, on a signal, or when its parent process ends. A background job has no such input,
and runs until a signal or the command shutdown.

docs/reference/test-cluster.md lists the variables and the commands.";

#[derive(Args, Clone)]
pub(crate) struct Options {
    /// The number of brokers
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(1..=BROKERS_MAX))]
    pub brokers: u8,
    /// The first broker's port; the others get the next ports [default: free ports]
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// The first broker's id; the others get the next ids
    #[arg(long, value_name = "ID", default_value_t = 1, value_parser = value_parser!(i32).range(0..=FIRST_ID_MAX))]
    first_broker_id: i32,
    /// Require SASL/PLAIN, with the user test and the password test-secret
    #[arg(long)]
    pub sasl: bool,
    /// Require TLS, with a new certificate authority
    #[arg(long)]
    pub tls: bool,
    /// Also run a schema registry
    #[arg(long)]
    pub registry: bool,
    /// Run the registry on this port
    #[arg(long, value_name = "PORT")]
    pub registry_port: Option<u16>,
    /// Also run a Connect worker
    #[arg(long)]
    pub connect: bool,
    /// Run the Connect worker on this port
    #[arg(long, value_name = "PORT")]
    pub connect_port: Option<u16>,
    /// Also run a SQL server
    #[arg(long)]
    pub sql: bool,
    /// Run the SQL server on this port
    #[arg(long, value_name = "PORT")]
    pub sql_port: Option<u16>,
    /// A setting of all brokers; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Inject faults that a correct application survives
    #[arg(long, value_name = "SEED")]
    pub faults: Option<u64>,
    #[command(flatten)]
    pub fault_options: crate::kinds::FaultOptions,
    /// Run COMMAND with N seeds, from --faults or 1 on, each on a new cluster; stop at the first failure
    #[arg(long, value_name = "N", requires = "command", value_parser = value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// Another variable in which COMMAND gets the brokers' addresses; may be repeated
    #[arg(long, value_name = "NAME", requires = "command", value_parser = variable_name)]
    pub bootstrap_env: Vec<String>,
    /// Run as the cleanup process
    #[arg(long, hide = true)]
    pub cleanup: bool,
    /// Run one seed of --seeds
    #[arg(long, hide = true)]
    pub one_seed: Option<u64>,
    /// Become COMMAND, with this limit of open files
    #[arg(long, hide = true, requires = "command")]
    pub open_files: Option<u64>,
    /// The program to run on the cluster, and its arguments
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// The subcommand. The caller adds the option `log-level`.
pub fn command() -> Command {
    Options::augment_args(Command::new(NAME))
        .about("Run a temporary cluster for tests, and optionally a command on it")
        .subcommand(crate::control::command())
        .subcommand_value_name("SUBCOMMAND")
        .disable_help_subcommand(true)
        .args_conflicts_with_subcommands(true)
        .after_help(AFTER_HELP)
}

fn variable_name(text: &str) -> Result<String, &'static str> {
    let is_name = !text.is_empty() && !text.contains('=');
    is_name.then(|| text.to_owned()).ok_or("expected only the name of a variable")
}

impl Options {
    pub fn layout(&self) -> TestResult<Layout> {
        if self.port.is_some_and(|it| it.checked_add(u16::from(self.brokers) - 1).is_none()) {
            return Err(format!("--port leaves no room for {} brokers", self.brokers).into());
        }
        let brokers = self.port.iter().flat_map(|it| *it..=it + (u16::from(self.brokers) - 1));
        let mut ports = Vec::from_iter(brokers);
        for (service, port) in [
            ("registry", self.registry_port),
            ("connect", self.connect_port),
            ("sql", self.sql_port),
        ] {
            let Some(port) = port.filter(|it| *it != 0) else { continue };
            if ports.contains(&port) {
                let reason = "is also the port of one of the cluster's brokers or services";
                return Err(format!("--{service}-port {port} {reason}").into());
            }
            ports.push(port);
        }
        Ok(Layout {
            brokers: self.brokers.into(),
            first_id: self.first_broker_id,
            first_port: self.port,
        })
    }

    /// The defaults and then the user's settings. A later one replaces an earlier one.
    pub fn settings(&self) -> TestResult<Vec<(String, String)>> {
        let given = self.set.iter().map(|text| {
            // The text is not repeated, because it may be a secret.
            let (name, value) = text.split_once('=').ok_or("--set expects KEY=VALUE")?;
            setting(name, value)
        });
        let given = given.collect::<TestResult<Vec<_>>>()?;
        let has_authorizer = given.iter().any(|(name, _)| name == "authorizer.class.name");
        let login = (self.tls && !self.sasl && has_authorizer).then_some(CERTIFICATE_LOGIN);
        let own = DEFAULTS.into_iter().chain(login);
        Ok(own.map(|(name, value)| (name.to_owned(), value.to_owned())).chain(given).collect())
    }
}

/// Rejects a setting that the test cluster must choose itself.
pub(crate) fn setting(name: &str, value: &str) -> TestResult<(String, String)> {
    let name = name.trim();
    if RESERVED.contains(&name) {
        let advice = match name {
            "advertised.listeners" | "advertised.port" | "listeners" | "port" => "use --port",
            "broker.id" | "node.id" => "use --first-broker-id",
            _ => "remove this setting",
        };
        return Err(format!("the test cluster chooses {name} itself: {advice}").into());
    }
    Ok((name.to_owned(), value.to_owned()))
}
