//! `headwater node`: health checks for an image that has no HTTP client. They also work for a pure controller.

use crate::connect::block_on;
use crate::exit::{FAILED, Failures};
use crate::http;
use crate::options::Global;
use crate::output::{print, printable};
use clap::{Args, Subcommand};
use headwater_client::http::Call;
use serde::Serialize;

/// The question for the node.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Ask /healthz: exit with 0 if the node's process answers, else with 1
    Alive(Node),
    /// Ask /readyz: exit with 0 if the node is ready, else with 1
    Ready(Node),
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
