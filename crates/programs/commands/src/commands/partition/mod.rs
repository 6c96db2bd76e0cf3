//! `headwater partition`.

mod elect;
mod move_disk;
pub mod moves;
mod reassign;
pub mod selection;
pub mod throttle;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// The commands for partitions.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Move replicas between brokers, change their number, or show the running moves
    Reassign(reassign::Reassign),
    /// Move replicas between the log directories of a broker, or show where they are
    MoveDisk(move_disk::MoveDisk),
    /// Give partitions their preferred leader, or any leader
    Elect(elect::Elect),
    /// Show, set or remove the replication throttle of running reassignments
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
            Command::MoveDisk(command) => command.run(&admin, format).await,
            Command::Elect(command) => command.run(&admin, format).await,
            Command::Throttle(command) => command.run(&admin, format).await,
        }
    })
}
