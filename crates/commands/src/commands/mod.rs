//! One folder a noun, one file a command.

pub mod cluster;
pub mod completions;
pub mod config;
pub mod consume;
pub mod dev;
pub mod generate;
pub mod group;
pub mod log;
pub mod manual;
pub mod partition;
pub mod perf;
pub mod produce;
pub mod profile;
pub mod quorum;
pub mod streams;
pub mod topic;
pub mod transaction;

use crate::arguments::{Arguments, Command};
use crate::exit::Failures;

/// Carries out what the command line asks for.
///
/// # Errors
/// All that went wrong; results that were there are printed already.
pub fn run(arguments: Arguments) -> Result<(), Failures> {
    let given = arguments.given;
    let global = || profile::resolve(&given);
    match arguments.command {
        Command::Topic(command) => topic::run(&global()?, command),
        Command::Partition(command) => partition::run(&global()?, command),
        Command::Config(command) => config::run(&global()?, command),
        Command::Group(command) => group::run(&global()?, command),
        Command::Streams(command) => streams::run(&global()?, command),
        Command::Transaction(command) => transaction::run(&global()?, command),
        Command::Cluster(command) => cluster::run(&global()?, command),
        Command::Quorum(command) => quorum::run(&given, command),
        Command::Produce(command) => command.run(&global()?),
        Command::Consume(command) => command.run(&global()?),
        Command::Perf(command) => perf::run(&global()?, command),
        Command::Log(command) => log::run(&profile::resolve_offline(&given)?, command),
        Command::Profile(command) => command.run(&given),
        Command::Dev(command) => dev::run(&profile::resolve_offline(&given)?, command),
        Command::Generate(command) => command.run(),
        Command::Completions(command) => command.run(),
        Command::Manual(command) => command.run(),
    }
}
