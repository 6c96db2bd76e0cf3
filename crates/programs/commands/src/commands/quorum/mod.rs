//! `headwater quorum`.

mod describe;
mod recover;
mod voters;

use super::profile;
use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Given;
use clap::Subcommand;

/// The commands about the metadata quorum.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Online(Online),
    /// Make a stopped survivor the only voter, after most voters are lost for good
    Recover(recover::Recover),
}

/// The commands that ask a running cluster.
#[derive(Debug, Subcommand)]
pub enum Online {
    /// Show the leader, the voters and the observers, and how far each is
    Describe,
    /// Make an observing controller a voter
    Add(voters::Add),
    /// Make a voter an observer
    Remove(voters::Remove),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(given: &Given, command: Command) -> Result<(), Failures> {
    let command = match command {
        Command::Recover(command) => return command.run(profile::resolve_offline(given)?.output),
        Command::Online(command) => command,
    };
    let global = profile::resolve(given)?;
    let format = global.output;
    with_admin(&global, |admin| async move {
        match command {
            Online::Describe => describe::run(&admin, format).await,
            Online::Add(command) => command.run(&admin, format).await,
            Online::Remove(command) => command.run(&admin, format).await,
        }
    })
}
