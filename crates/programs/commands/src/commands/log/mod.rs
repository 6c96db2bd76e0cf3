//! `headwater log`: looks into log files, proves and mends them.
//!
//! `dump` and `verify` never write, and work beside a broker that runs. The others need the log
//! folder for themselves and take its lock; they say what they would do before they do it. Only
//! `compact` asks a broker. The crate `headwater-offline` does the work on folders.

mod adopt;
mod batches;
mod compact;
mod dump;
mod entry;
mod files;
mod format;
mod indexes;
mod migrate;
mod paths;
mod recover;
mod repair;
mod sink;
mod verify;
mod watcher;

pub use watcher::Watcher;

use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// What to do with log files.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the batches and records of log segments, and show any damage
    Dump(dump::Dump),
    /// Check logs for corruption; changes nothing
    Verify(verify::Verify),
    /// Remove corrupt data from logs and rebuild their indexes
    Repair(repair::Repair),
    /// Run crash recovery without a broker
    Recover(recover::Recover),
    /// Make an empty directory a broker's log directory
    Format(format::FormatFolder),
    /// Make a running broker compact a topic now
    Compact(compact::Compact),
    /// Import partitions that Apache Kafka wrote, or that were moved aside, into a broker's log directory
    Adopt(adopt::Adopt),
    /// Take a stopped Apache Kafka cluster, with its configs, ACLs and users, into one node
    Migrate(migrate::Migrate),
    /// Copy a stopped broker's log directory or a part of it, like `cp -a`
    Copy(paths::Transfer),
    /// Move a stopped broker's log directory or a part of it, like `mv`
    Move(paths::Transfer),
    /// Delete a stopped broker's log directory or a part of it, like `rm -r`
    Delete(paths::Delete),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    match command {
        Command::Dump(command) => command.run(global.output),
        Command::Verify(command) => command.run(global.output),
        Command::Repair(command) => command.run(global.output),
        Command::Recover(command) => command.run(global.output),
        Command::Format(command) => command.run(global.output),
        Command::Compact(command) => command.run(global),
        Command::Adopt(command) => command.run(global),
        Command::Migrate(command) => command.run(global.output),
        Command::Copy(command) => command.copy(global.output),
        Command::Move(command) => command.rename(global.output),
        Command::Delete(command) => command.run(global.output),
    }
}
