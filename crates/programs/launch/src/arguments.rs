//! The options that give a broker its settings.

use clap::builder::{FalseyValueParser, OsStringValueParser, TypedValueParser};
use clap::{Args, ValueEnum};
use std::path::PathBuf;

/// Environment variables of others that can be read as settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ForeignEnvironment {
    /// Those of Apache Kafka's container images: KAFKA_LOG_DIRS is log.dirs, CLUSTER_ID the id of a
    /// new cluster. A file mounted as /mnt/shared/config/server.properties is taken, too. Without log.dirs the data goes
    /// to a volume at /var/lib/kafka/data or /bitnami/kafka
    Kafka,
}

/// The options that give a broker its settings. A program flattens them into its command line.
#[derive(Debug, Args)]
#[command(about = None, long_about = None)]
pub struct BrokerArguments {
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
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) env: Option<ForeignEnvironment>,

    /// A user that a new cluster begins with: 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'. Give all controllers the same
    /// users; may be repeated
    #[arg(long, value_name = "USER")]
    pub add_scram: Vec<String>,

    /// Refuse unknown broker settings, and with --check all settings that take no effect
    #[arg(long, env = "HEADWATER_STRICT", value_parser = FalseyValueParser::new())]
    pub strict: bool,
}
