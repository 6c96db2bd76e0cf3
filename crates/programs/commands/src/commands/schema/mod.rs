//! `headwater schema`: the subjects of any registry that has Confluent's API.

mod backup;
mod change;
mod compatibility;
mod delete;
mod diff;
mod migration;
mod reserve;
mod show;

use crate::connect::block_on;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::registry::{self, RegistryOption};
use clap::{Args, Subcommand};

/// The registry, and the work on it.
#[derive(Debug, Args)]
pub struct Schema {
    #[command(flatten)]
    pub address: RegistryOption,
    #[command(subcommand)]
    command: Target,
}

#[derive(Debug, Subcommand)]
enum Target {
    #[command(flatten)]
    Registry(Command),
    /// After a restore from a backup, keep new schemas from the ids that were assigned since
    ReserveIds(reserve::ReserveIds),
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the subjects, or the versions of one
    List(show::List),
    /// Print a schema
    Get(show::Get),
    /// Make a file the next version of a subject, unless the subject has it
    Register(change::Register),
    /// Check whether a file is compatible with a subject; the exit code is 1 if not
    Check(change::Check),
    /// Compare two versions, or a version and a file
    Diff(diff::Diff),
    /// Show or set the compatibility level of a subject, a context or the registry
    Compatibility(compatibility::Level),
    /// Delete a subject, or one of its versions
    Delete(delete::Delete),
    /// Write all subjects, versions, ids, configs and modes to one file
    Export(backup::Export),
    /// Restore an export with the same ids; it overwrites nothing, and may be repeated
    Import(backup::Import),
    /// List what Headwater's registry would not take over from this one; the exit code is 1 if there is anything
    CheckMigration,
}

impl Schema {
    /// Carries it out.
    ///
    /// # Errors
    /// A file cannot be used, or the registry refuses or cannot be reached.
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let command = match self.command {
            Target::Registry(command) => command,
            Target::ReserveIds(_) if self.address.registry.is_some() => {
                let failure =
                    Failure::usage("reserve-ids writes to the brokers, not to --registry");
                return Err(failure.with_remedy("name the cluster with --bootstrap-server").into());
            }
            Target::ReserveIds(command) => return command.run(global),
        };
        let mut global = global.clone();
        // The other commands only warn, because the brokers may be further addresses of the profile's cluster.
        match &command {
            Command::Delete(_) => global.services.make_strict(),
            Command::Compatibility(level) if level.is_change() => global.services.make_strict(),
            _ => {}
        }
        let (registry, format) =
            (&registry::checked_client(&self.address, &global)?, global.output);
        block_on(async {
            match command {
                Command::List(command) => command.run(registry, format).await,
                Command::Get(command) => command.run(registry, format).await,
                Command::Register(command) => command.run(registry, format).await,
                Command::Check(command) => command.run(registry, format).await,
                Command::Diff(command) => command.run(registry, format).await,
                Command::Compatibility(command) => command.run(registry, format).await,
                Command::Delete(command) => command.run(registry, format).await,
                Command::Export(command) => command.run(registry, format).await,
                Command::Import(command) => command.run(registry, format).await,
                Command::CheckMigration => migration::check(registry, format).await,
            }
        })
    }
}
