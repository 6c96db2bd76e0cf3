//! `headwater perf`: how fast is a cluster, seen from here?

mod consume;
mod end_to_end;
mod keys;
mod latency;
mod paced;
mod produce;
mod transactions;

use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;

/// What to measure.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Measure how many records a second can be written, and how long each takes
    Produce(produce::Produce),
    /// Measure how many records a second can be read
    Consume(consume::Consume),
    /// Measure how long a record takes from its producer to its consumer
    EndToEnd(end_to_end::EndToEnd),
    /// Measure how long a transaction takes, and how many one producer commits a second
    Transactions(transactions::Transactions),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    match command {
        Command::Produce(command) => command.run(global),
        Command::Consume(command) => command.run(global),
        Command::EndToEnd(command) => command.run(global),
        Command::Transactions(command) => command.run(global),
    }
}
