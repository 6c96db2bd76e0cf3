//! `headwater partition`.

mod elect;
pub mod moves;
pub mod plan;
mod reassign;
pub mod throttle;

use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::layout::Layout;
use crate::options::Global;
use clap::{Args, Subcommand};
use headwater_client::core::admin::PartitionKey;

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
#[derive(Debug, Args)]
pub struct Selection {
    /// The topics [default: all, internal ones included]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only these partitions of each topic, with commas
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,
}

impl Selection {
    /// The chosen partitions, in order.
    pub fn keys(&self, layout: &Layout) -> Result<Vec<PartitionKey>, Failure> {
        for topic in &self.topics {
            for &partition in [0].iter().chain(&self.partition) {
                check_exists(layout, &PartitionKey::new(topic, partition))?;
            }
        }
        let is_selected = |key: &&PartitionKey| {
            (self.topics.is_empty() || self.topics.contains(&key.topic))
                && (self.partition.is_empty() || self.partition.contains(&key.partition))
        };
        Ok(layout.partitions.keys().filter(is_selected).cloned().collect())
    }
}

fn check_exists(layout: &Layout, key: &PartitionKey) -> Result<(), Failure> {
    match key.partition {
        _ if layout.partitions.contains_key(key) => Ok(()),
        0 => Err(Failure::failed(format!("topic {} does not exist", key.topic))),
        _ => Err(Failure::failed(format!("partition {key} does not exist"))),
    }
}
