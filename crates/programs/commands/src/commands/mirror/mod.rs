//! `headwater mirror`.

mod change;
mod create;
mod recover;
mod show;
mod stop;
mod verify;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use crate::output::printable;
use clap::{Args, Subcommand};
use std::io::{self, Write};

/// The commands for mirrors. They go to the cluster that holds the copies.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Begin to copy the topics, configs, groups, ACLs and quotas of another cluster
    Create(create::Create),
    /// List the mirrors
    List,
    /// Show a mirror's lag, the time left, and what blocks a cut-over
    Describe(show::Describe),
    /// Compare both clusters, as a cut-over does; the exit code is 1 if they differ
    Verify(verify::Verify),
    /// Accept differences, so that they block no cut-over
    Accept(verify::Accept),
    /// Change settings of a mirror
    Alter(create::Alter),
    /// Pause the copying; the topics stay read-only
    Pause(Selection),
    /// Resume the copying, retry failed partitions, or call off a cut-over
    Resume(Selection),
    /// Save and cut off what the source lacks, or copy failed topics again; without --execute it only shows a plan
    Recover(recover::Recover),
    /// Wait for the last record, compare both clusters, and make the topics writable; without --execute it only shows a plan
    Stop(stop::Stop),
    /// Delete a mirror that has stopped; its topics stay
    Delete(change::Delete),
}

/// A mirror, or some of its topics.
#[derive(Debug, Args)]
pub struct Selection {
    /// The mirror's name
    #[arg(value_name = "NAME")]
    name: String,

    /// Only this topic; may be repeated
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    with_admin(global, |admin| async move {
        match command {
            Command::Create(command) => command.run(&admin, format).await,
            Command::List => show::list(&admin, format).await,
            Command::Describe(command) => command.run(&admin, format).await,
            Command::Verify(command) => command.run(&admin, format).await,
            Command::Accept(command) => command.run(&admin, format).await,
            Command::Alter(command) => command.run(&admin, format).await,
            Command::Pause(chosen) => change::pause(&admin, format, chosen).await,
            Command::Resume(chosen) => change::resume(&admin, format, chosen).await,
            Command::Recover(command) => command.run(&admin, format).await,
            Command::Stop(command) => command.run(&admin, format).await,
            Command::Delete(command) => command.run(&admin, format).await,
        }
    })
}

/// Writes a line to standard error. Nobody is left to tell if that fails.
fn remark(text: &str) {
    let _ = writeln!(io::stderr(), "headwater: {}", printable(text));
}
