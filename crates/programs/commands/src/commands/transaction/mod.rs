//! `headwater transaction`.

mod delete;
mod describe;
mod hanging;
mod list;
mod producers;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// The commands for transactions.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the transactional ids
    List(list::List),
    /// Show the newest transaction of ids, with its age and partitions
    Describe(describe::Describe),
    /// Show the producers that partitions remember, and their open transactions
    Producers(producers::Producers),
    /// Find transactions that are open in a partition and that no coordinator will end
    Hanging(hanging::Hanging),
    /// Abort hanging transactions, or that of an id; without --execute it only shows a plan
    Abort(hanging::Abort),
    /// Delete idle transactional ids; without --execute it only shows a plan
    Delete(delete::Delete),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    with_admin(global, |admin| async move {
        match command {
            Command::List(command) => command.run(&admin, format).await,
            Command::Describe(command) => command.run(&admin, format).await,
            Command::Producers(command) => command.run(&admin, format).await,
            Command::Hanging(command) => command.run(&admin, format).await,
            Command::Abort(command) => command.run(&admin, format).await,
            Command::Delete(command) => command.run(&admin, format).await,
        }
    })
}
