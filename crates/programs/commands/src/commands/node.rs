//! `headwater node`: health checks and a delay, for an image without an HTTP client or a shell.

use crate::connect::block_on;
use crate::exit::{FAILED, Failure, Failures};
use crate::http;
use crate::options::Global;
use crate::output::{print, printable};
use crate::time::parse_duration;
use clap::{Args, Subcommand};
use headwater_client::internal::http::Call;
use headwater_service::Signals;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Duration;

const FILE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The question for the node.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Ask /healthz: exit with 0 if the node's process answers, else with 1
    Alive(Node),
    /// Ask /readyz: exit with 0 if the node is ready, else with 1
    Ready(Node),
    /// Do nothing for a time, or while a file exists
    Idle(Idle),
}

/// The end of the wait.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct Idle {
    /// Wait this long, e.g. 5s
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    time: Option<Duration>,

    /// Wait until this file is gone
    #[arg(long, value_name = "FILE")]
    while_exists: Option<PathBuf>,
}

impl Idle {
    async fn run(self) -> Result<(), Failures> {
        // A container's first process ignores each signal that it does not handle.
        let mut signals = Signals::for_server().map_err(Failure::without_signals)?;
        let wait = async {
            tokio::time::sleep(self.time.unwrap_or_default()).await;
            while let Some(file) = &self.while_exists
                && file
                    .try_exists()
                    .map_err(|it| Failure::failed(format!("{}: {it}", file.display())))?
            {
                tokio::time::sleep(FILE_CHECK_INTERVAL).await;
            }
            Ok(())
        };
        tokio::select! {
            outcome = wait => outcome,
            // After a success, Kubernetes would start the node.
            () = signals.next() => Err(Failure::failed("a signal has ended the wait").into()),
        }
    }
}

/// The node to ask.
#[derive(Debug, Args)]
pub struct Node {
    /// The node's port for operators, its `metrics.listener`; with TLS, put `https://` in front
    #[arg(long, value_name = "HOST:PORT", default_value = http::DEFAULT_ADDRESS)]
    metrics: String,
}

#[derive(Debug, Serialize)]
struct Report {
    answer: String,
}

impl Command {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let (node, path) = match self {
            Self::Alive(node) => (node, "/healthz"),
            Self::Ready(node) => (node, "/readyz"),
            Self::Idle(idle) => return block_on(idle.run()),
        };
        block_on(async {
            let answer = http::ask(&node.metrics, Call::get(path), global).await;
            // Docker defines only the exit codes 0 and 1 for a health check.
            let report = Report { answer: answer.map_err(|failure| failure.with_code(FAILED))? };
            print(global.output, &report, |report, out| {
                writeln!(out, "{}", printable(&report.answer))
            })
        })
    }
}
