//! `headwater generate`: what others need to watch a cluster, made for the metrics that our brokers
//! have.

mod alerts;
mod grafana;

use crate::exit::Failures;
use clap::{Args, Subcommand};
use std::io::Write;

/// What to write.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// A dashboard to import into Grafana, with Prometheus behind it
    Grafana(Scraped),
    /// Rules by which Prometheus gives the alarm
    Alerts(Scraped),
}

/// How the brokers' metrics are found.
#[derive(Debug, Args)]
pub struct Scraped {
    /// The `job_name` under which Prometheus scrapes the brokers' metrics.listener
    #[arg(long, value_name = "NAME", default_value = "headwater")]
    job: String,
}

impl Command {
    /// Writes it to standard output.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn run(self) -> Result<(), Failures> {
        let text = match self {
            Self::Grafana(scraped) => grafana::dashboard(&scraped.job),
            Self::Alerts(scraped) => alerts::rules(&scraped.job),
        };
        Ok(std::io::stdout().write_all(text.as_bytes())?)
    }
}
