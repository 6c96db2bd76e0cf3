//! The command line, and the settings of the brokers.

use clap::{Args, Command, value_parser};
use headwater_broker::internal::testing::TestResult;

pub(crate) const NAME: &str = "test-cluster";

/// Each broker is also a voter, and all run in one process.
const BROKERS_MAX: i64 = 9;

/// These only save time. All other settings keep Kafka's defaults, so that a test does not pass by accident.
const DEFAULTS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// The test cluster chooses the ports, directories and ids itself.
const RESERVED: [&str; 12] = [
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "metrics.listener",
    "node.id",
    "process.roles",
];

const AFTER_HELP: &str = "\
The program prints one JSON line with its addresses, and then takes JSON commands on standard input,
such as {\"command\":\"kill\",\"broker\":2}. It ends and removes its data when its input closes or its
parent process ends. docs/reference/test-cluster.md lists the commands.";

#[derive(Args)]
pub(crate) struct Options {
    /// The number of brokers
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(1..=BROKERS_MAX))]
    pub brokers: u8,
    /// Also run a schema registry
    #[arg(long)]
    pub registry: bool,
    /// A setting of all brokers; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Inject faults that a correct application survives
    #[arg(long, value_name = "SEED")]
    pub faults: Option<u64>,
    /// Run as the cleanup process
    #[arg(long, hide = true)]
    pub cleanup: bool,
}

/// The subcommand. The caller adds the option `log-level`.
pub fn command() -> Command {
    Options::augment_args(Command::new(NAME))
        .about("Run a temporary cluster for tests, on free loopback ports")
        .after_help(AFTER_HELP)
}

impl Options {
    /// The defaults and then the user's settings. A later one replaces an earlier one.
    pub fn settings(&self) -> TestResult<Vec<(String, String)>> {
        let given = self.set.iter().map(|text| {
            // The text is not repeated, because it may be a secret.
            let (name, value) = text.split_once('=').ok_or("--set expects KEY=VALUE")?;
            setting(name, value)
        });
        DEFAULTS.into_iter().map(|(name, value)| setting(name, value)).chain(given).collect()
    }
}

/// Rejects a setting that the test cluster must choose itself.
pub(crate) fn setting(name: &str, value: &str) -> TestResult<(String, String)> {
    let name = name.trim();
    if RESERVED.contains(&name) {
        return Err(format!("the test cluster chooses {name} itself: remove this setting").into());
    }
    Ok((name.to_owned(), value.to_owned()))
}
