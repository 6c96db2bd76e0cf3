//! `headwater acl`.

mod change;
mod explain;
mod list;
mod words;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// The commands for ACLs.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List ACLs: all, or those that apply to a principal or a resource
    List(list::List),
    /// Allow or deny operations, as in: add User:alice read,write topic orders
    Add(change::Add),
    /// Remove the ACLs that `add` makes from the same words, or all of a principal
    Remove(change::Remove),
    /// Say whether a principal may do an operation, and why; the exit code is 1 for no
    Explain(explain::Explain),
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
            Command::Add(command) => command.run(&admin, format).await,
            Command::Remove(command) => command.run(&admin, format).await,
            Command::Explain(command) => command.run(&admin, format).await,
        }
    })
}
