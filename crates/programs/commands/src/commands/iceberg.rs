//! `headwater iceberg`: the topics that are kept as Iceberg tables.

mod answer;
mod replay;
mod status;
mod take_over;
mod verify;
mod warnings;

use super::connector::worker::{Address, Worker};
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use clap::{Args, Subcommand};
use headwater_client::admin::TopicListing;
use headwater_client::{AdminClient, ErrorCode};
use headwater_operations::iceberg::{self, TableSettings};
use std::collections::BTreeMap;

/// The worker, and the question.
#[derive(Debug, Args)]
pub struct Iceberg {
    #[command(flatten)]
    address: Address,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show each table's rows, delay, gaps and errors; the exit code is 1 if a table is not being written
    Status {
        /// The topics [default: all that have headwater.iceberg.mode]
        topics: Vec<String>,
    },
    /// Compare a table with its topic, and fill or accept its gaps; the exit code is 1 while it has gaps or damaged files
    Verify(verify::Verify),
    /// Write a table's dead letters to it, and delete them; the exit code is 1 if one fails again
    Replay(replay::Replay),
    /// Make this cluster the owner of tables; the exit code is 1 while the owner still runs
    TakeOver(take_over::TakeOver),
}

impl Iceberg {
    /// Carries it out.
    ///
    /// # Errors
    /// The cluster or the worker cannot be asked, a table is not being written or has gaps, a dead letter fails again, or
    /// a take-over is refused.
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let (worker, command) = (&Worker::new(self.address, global)?, self.command);
        with_admin(global, |admin| async move {
            match command {
                Command::Status { topics } => status::run(global, &admin, worker, topics).await,
                Command::Verify(verify) => verify.run(global, worker).await,
                Command::Replay(replay) => replay.run(global, &admin, worker).await,
                Command::TakeOver(it) => it.run(global, &admin, worker).await,
            }
        })
    }
}

/// All topics, and the settings of the named ones. Without names it gives all that have a table.
async fn tables(
    admin: &AdminClient,
    named: Vec<String>,
    failures: &mut Vec<Failure>,
) -> Result<(Vec<TopicListing>, BTreeMap<String, TableSettings>), Failures> {
    let (listed, wants_all) = (admin.list_topics().await?, named.is_empty());
    let topics = if wants_all { listed.iter().map(|it| it.name.clone()).collect() } else { named };
    let mut tables = BTreeMap::new();
    for (topic, outcome) in iceberg::settings(admin, &topics).await {
        match outcome {
            Ok(Some(settings)) => drop(tables.insert(topic, settings)),
            Ok(None) if wants_all => {}
            Ok(None) => failures.push(
                Failure::failed(format!("topic {topic} has no table, or does not exist"))
                    .with_remedy("set headwater.iceberg.mode with `headwater config alter`"),
            ),
            Err(it)
                if wants_all && it.error_code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            Err(error) => failures.push(error.into()),
        }
    }
    Ok((listed, tables))
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |it| it.to_string())
}
