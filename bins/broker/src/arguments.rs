//! The command line.

use clap::builder::{FalseyValueParser, OsStringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Parser, ValueEnum};
use headwater_service::logging;
use std::path::{Path, PathBuf};

const AFTER_HELP: &str = "\
Settings have Kafka's names and are taken, the strongest first, from --set, from the environment
(HEADWATER_LOG_DIRS is log.dirs), from the file, from --default, from the table in
docs/configuration.md, which explains all of them.

Examples:
  headwater-broker
  headwater-broker --set listeners=PLAINTEXT://127.0.0.1:19092 --set log.dirs=/var/lib/headwater
  headwater-broker --config server.properties --check

Exit codes: 0 stopped cleanly; 1 stopped, but not cleanly; 2 wrong command line or configuration;
3 could not start; 4 could not go on and stopped by itself; 130 stopped at once on a second signal.";

/// Environment variables of others that can be read as settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ForeignEnvironment {
    /// Those of Apache Kafka's container images: KAFKA_LOG_DIRS is log.dirs, CLUSTER_ID the id of a
    /// new cluster. A file mounted as /mnt/shared/config/server.properties is taken, too. Without log.dirs the data goes
    /// to a volume at /var/lib/kafka/data or /bitnami/kafka
    Kafka,
}

/// A Kafka-compatible broker.
#[derive(Debug, Parser)]
#[command(name = "headwater-broker", version = headwater_service::VERSION, about, after_help = AFTER_HELP)]
pub struct Arguments {
    /// Configuration file: TOML where its name ends in .toml, else a server.properties
    // An empty name is refused later, in words that also fit the variable.
    #[arg(long, value_name = "FILE", env = "HEADWATER_CONFIG",
          value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub config: Option<PathBuf>,

    /// Set one configuration key, stronger than file and environment; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,

    /// Set one configuration key unless file or environment do; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub default: Vec<String>,

    /// Read settings from another program's environment variables, too
    #[arg(long, value_name = "WHOSE")]
    pub env: Option<ForeignEnvironment>,

    /// A user that a new cluster begins with: 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'. Give all controllers the same
    /// users; may be repeated
    #[arg(long, value_name = "USER")]
    pub add_scram: Vec<String>,

    /// Refuse unknown configuration keys instead of warning of them
    #[arg(long, env = "HEADWATER_STRICT", value_parser = FalseyValueParser::new())]
    pub strict: bool,

    /// Check the configuration and the log folders, name all that is wrong, and exit
    #[arg(long)]
    pub check: bool,

    /// The level of the log on standard error: off, error, warn, info, debug, trace; for single parts as in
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

    /// Units and scripts written for an earlier release go on working.
    #[test]
    fn every_released_option_is_known() {
        let line = "x --config f --set a=1 --strict --check --log-level info";
        let arguments = Arguments::try_parse_from(line.split(' ')).unwrap();
        assert!(arguments.strict && arguments.check);
    }

    #[test]
    fn settings_may_be_repeated() {
        let line = ["x", "--set", "a=1", "--set", "b=2=3", "--config", "f", "--check"];
        let arguments = Arguments::try_parse_from(line).unwrap();
        assert_eq!(arguments.set, ["a=1", "b=2=3"]);
        assert_eq!(arguments.config, Some("f".into()));
        assert!(arguments.check && !arguments.strict);
        assert!(Arguments::try_parse_from(["x", "--nonsense"]).is_err());
        assert!(Arguments::try_parse_from(["x", "stray"]).is_err());
    }
}
