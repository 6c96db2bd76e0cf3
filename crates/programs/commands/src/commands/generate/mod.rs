//! `headwater generate`: what others need to watch a cluster, made for the metrics that our brokers
//! and services have.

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
    /// Alerting rules for Prometheus
    Alerts(Scraped),
}

/// How the metrics are found.
#[derive(Debug, Args)]
pub struct Scraped {
    /// The `job_name` under which Prometheus scrapes the brokers' metrics.listener
    #[arg(long, value_name = "NAME", default_value = "headwater")]
    job: String,

    /// The `job_name` under which Prometheus scrapes the services' ports [default: the brokers' job with -services]
    #[arg(long, value_name = "NAME")]
    services_job: Option<String>,
}

impl Command {
    /// Writes it to standard output.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn run(self) -> Result<(), Failures> {
        let (Self::Grafana(Scraped { job, services_job })
        | Self::Alerts(Scraped { job, services_job })) = &self;
        let services_job = services_job.clone().unwrap_or_else(|| format!("{job}-services"));
        let text = match &self {
            Self::Grafana(_) => grafana::dashboard(job, &services_job),
            Self::Alerts(_) => alerts::rules(job, &services_job),
        };
        Ok(std::io::stdout().write_all(text.as_bytes())?)
    }
}
