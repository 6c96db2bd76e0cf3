//! `headwater config`.

mod alter;
mod describe;
mod list;
mod pair;
mod resource;

use crate::connect::with_admin;
use crate::exit::Failures;
use crate::options::Global;
use clap::Subcommand;
pub use list::remedy;
pub use pair::{parse_pair, repeated_option};

/// What to do with configs.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the configs that differ from their defaults, or all
    Describe(describe::Describe),
    /// Set, delete, append to and subtract from configs
    Alter(alter::Alter),
    /// List the configs that topics, brokers or groups can have, with their defaults and meanings
    List(list::List),
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    match command {
        Command::Describe(command) => {
            with_admin(global, |admin| async move { command.run(&admin, format).await })
        }
        Command::List(command) => command.run(format),
        Command::Alter(command) => {
            let call = command.call()?;
            with_admin(global, |admin| async move {
                if !command.force {
                    crate::service_state::guard_configs(&admin, &call).await?;
                }
                alter::run(&admin, call, format).await
            })
        }
    }
}
