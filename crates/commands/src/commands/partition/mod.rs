//! `headwater partition`.

mod elect;
pub mod moves;
mod reassign;
mod throttle;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::{Args, Subcommand};

/// The commands for partitions.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Move replicas between brokers, change their number, or show the running moves
    Reassign(reassign::Reassign),
    /// Give partitions their preferred leader, or any leader
    Elect(elect::Elect),
    /// Show, set or remove the limit on the speed of running moves
    Throttle(throttle::Throttle),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    with_admin(global, |admin| async move {
        match command {
            Command::Reassign(command) => command.run(&admin, format).await,
            Command::Elect(command) => command.run(&admin, format).await,
            Command::Throttle(command) => command.run(&admin, format).await,
        }
    })
}

/// The partitions that a command is about.
#[derive(Clone, Debug, Args)]
pub struct Selection {
    /// The topics [default: all, internal ones included]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only these partitions of each topic, with commas
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,
}

impl From<Selection> for headwater_operations::Selection {
    fn from(given: Selection) -> Self {
        Self::topics(given.topics).partitions(given.partition)
    }
}
