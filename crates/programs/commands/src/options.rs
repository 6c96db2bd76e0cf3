//! The options that every command takes.

use crate::client_settings::{ClientSettings, Pairs};
use crate::login::Saved;
use crate::registry::RegistryOption;
use crate::time::parse_duration;
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

/// Options of every command, as far as they were given.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "For every command")]
pub struct Given {
    /// HOST:PORT of any broker of the cluster, several with commas
    /// [env: HEADWATER_BOOTSTRAP_SERVER] [default: 127.0.0.1:9092]
    #[arg(long, short = 'b', global = true, value_name = "HOST:PORT")]
    pub bootstrap_server: Option<String>,

    /// Use the options saved under this name (see `headwater profile`) [env: HEADWATER_PROFILE]
    #[arg(long, global = true, value_name = "NAME")]
    pub profile: Option<String>,

    /// A client.properties, as Kafka's tools or kcat take it, also for TLS and SASL
    #[arg(long, global = true, value_name = "FILE")]
    pub command_config: Option<PathBuf>,

    /// The settings of `-X`. `arguments` collects them.
    #[arg(skip)]
    pub settings: Pairs,

    /// The `-X bootstrap.servers=` behind a command that produces. It selects the brokers, but not the login.
    #[arg(skip)]
    pub producer_address: Option<String>,

    /// Whether `bootstrap_server` comes from rpk's `-X brokers=`.
    #[arg(skip)]
    pub is_rpk_address: bool,

    /// The `--registry` of a command that uses a registry. `arguments` collects it.
    #[arg(skip)]
    pub registry: Option<RegistryOption>,

    /// How results are printed [default: table]
    #[arg(long, short, global = true, value_enum, value_name = "FORMAT")]
    pub output: Option<Format>,

    /// How long the command may take, e.g. 500ms, 30s or 1h30m [default: 30s]
    #[arg(long, global = true, value_name = "TIME", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
}

/// What holds for every command: the options that were given, else those of the profile, else the
/// defaults.
#[derive(Clone, Debug)]
pub struct Global {
    /// `HOST:PORT` of any broker, several with commas.
    pub bootstrap_server: String,
    /// How results are printed.
    pub output: Format,
    /// How long the command may take.
    pub timeout: Duration,
    /// The settings of `--command-config`, `-X` and the profile.
    pub client: ClientSettings,
    /// The address and the other settings of the schema registry, if the command uses one.
    pub registry: Pairs,
    /// The profile's addresses of the services.
    pub services: Saved,
}

impl Default for Global {
    fn default() -> Self {
        Self {
            bootstrap_server: "127.0.0.1:9092".to_owned(),
            output: Format::Table,
            timeout: Duration::from_secs(30),
            client: ClientSettings::default(),
            registry: Pairs::default(),
            services: Saved::default(),
        }
    }
}

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// Columns for people
    Table,
    /// One JSON document for programs
    Json,
}
