//! `headwater cluster`.

mod balancer;
mod describe;
mod drain;
mod health;
mod memory;
mod remove;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// What to do with the cluster.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Describe the cluster: its id, brokers and features
    Describe(describe::Describe),
    /// Check the cluster's health, or whether a node may be stopped; the exit code is 1 if not
    Health(health::Health),
    /// Show each broker's memory: its limit, its budgets and their largest holders
    Memory(memory::Memory),
    /// Show what the automatic balancer does and why, or preview the loss of a broker or rack
    Balancer(balancer::Balancer),
    /// Move all replicas away from brokers, and cordon or remove them
    Drain(drain::Drain),
    /// Remove a drained and stopped node from the brokers and the voters
    Remove(remove::Remove),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    with_admin(global, |admin| async move {
        match command {
            Command::Describe(command) => command.run(&admin, format).await,
            Command::Health(command) => command.run(&admin, global).await,
            Command::Memory(command) => command.run(&admin, format).await,
            Command::Balancer(command) => command.run(&admin, format).await,
            Command::Drain(command) => command.run(&admin, format).await,
            Command::Remove(command) => command.run(&admin, format).await,
        }
    })
}
