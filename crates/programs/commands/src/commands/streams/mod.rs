//! `headwater streams`.

mod describe;
mod reset;

use super::group::list::List;
use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// The commands for Kafka Streams applications.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the streams groups
    List,
    /// Show the topology of streams groups, and the tasks of their members
    Describe(describe::Describe),
    /// Delete a stopped application's group and internal topics; without --execute it only shows a plan
    Delete(reset::Delete),
    /// Reset a stopped application; without --execute it only shows a plan
    Reset(reset::Reset),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    with_admin(global, |admin| async move {
        match command {
            Command::List => List::of_type("streams").run(&admin, format).await,
            Command::Describe(command) => command.run(&admin, format).await,
            Command::Delete(command) => command.run(&admin, format).await,
            Command::Reset(command) => command.run(&admin, format).await,
        }
    })
}
