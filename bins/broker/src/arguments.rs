//! The command line.

use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use headwater_launch::BrokerArguments;
use headwater_service::logging;
use std::path::Path;

const AFTER_HELP: &str = "\
Settings have Kafka's names and are taken, the strongest first, from --set, from the environment
(HEADWATER_LOG_DIRS is log.dirs), from the file, from --default, from the table in
docs/reference/configuration.md, which explains all of them.

Examples:
  headwater-broker
  headwater-broker --set listeners=PLAINTEXT://127.0.0.1:19092 --set log.dirs=/var/lib/headwater
  headwater-broker --config server.properties --check

Exit codes: 0 stopped cleanly; 1 stopped, but not cleanly; 2 wrong command line or configuration;
3 could not start; 4 could not continue and stopped by itself; 130 stopped at once on a second signal.";

/// A Kafka-compatible broker.
#[derive(Debug, Parser)]
#[command(name = "headwater-broker", version = headwater_service::VERSION, about, after_help = AFTER_HELP)]
pub struct Arguments {
    #[command(flatten)]
    pub broker: BrokerArguments,

    /// Check the configuration and the log directories, name all that is wrong, and exit
    #[arg(long)]
    pub check: bool,

    /// The log level: off, error, warn, info, debug, trace; for single parts as in
    /// info,headwater_node=debug
    #[arg(long, value_name = "LEVEL", default_value = logging::DEFAULT, env = "HEADWATER_LOG_LEVEL")]
    pub log_level: String,
}

/// The file that stands without an option where none is taken, as `kafka-server-start` has it.
pub fn stray_file(error: &clap::Error) -> Option<&str> {
    let is_file = |word: &str| word.ends_with(".properties") || Path::new(word).is_file();
    match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(word))
            if error.kind() == ErrorKind::UnknownArgument && is_file(word) =>
        {
            Some(word)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn settings_may_be_repeated() {
        let line = ["x", "--set", "a=1", "--set", "b=2=3", "--config", "f", "--check"];
        let arguments = Arguments::try_parse_from(line).unwrap();
        assert_eq!(arguments.broker.set, ["a=1", "b=2=3"]);
        assert_eq!(arguments.broker.config, Some("f".into()));
        assert!(arguments.check && !arguments.broker.strict);
        assert!(Arguments::try_parse_from(["x", "--nonsense"]).is_err());
        assert!(Arguments::try_parse_from(["x", "stray"]).is_err());
    }
}
