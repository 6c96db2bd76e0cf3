//! The headwater command line: topics, configs, records, groups, cluster and log files of any cluster.
//!
//! Start reading at `arguments`, the table of contents; each command is one file under
//! `commands`. A command prints its result to standard output, as a table or as JSON, and
//! whatever went wrong to standard error; `exit` says which exit code that makes.
//!
//! ```no_run
//! let code: std::process::ExitCode = headwater_commands::main();
//! ```
//!
//! # Internals
//!
//! `options.rs` has the shared options, and the directory `help` has each command's long help with its examples.
//! The crate exports only `main`, and does not know the node or the broker's shell.
//! Logic that another program could use belongs in `headwater-operations` or `headwater-offline`.

mod arguments;
mod blob;
mod client_settings;
mod commands;
mod connect;
mod consuming;
mod csv;
mod exit;
mod foreign_settings;
mod help;
mod http;
mod input_file;
mod json_file;
mod login;
mod options;
mod outages;
mod output;
mod password;
mod producing;
mod progress;
mod registry;
mod remedies;
mod schema_file;
mod service_state;
mod spellings;
mod sql_shell;
mod store_paths;
mod text_file;
mod time;
mod words;

use std::process::ExitCode;

/// Runs the command that the arguments of this process name.
pub fn main() -> ExitCode {
    commands::completions::answer_shell(arguments::Arguments::shape);
    let arguments = match arguments::Arguments::read() {
        Ok(arguments) => arguments,
        // Help and version are asked for, and go to standard output with success.
        Err(error) => {
            let usage = error.use_stderr();
            // Nobody is left to tell when that fails.
            let _ = error.print();
            return if usage { exit::USAGE.into() } else { exit::OK.into() };
        }
    };
    match arguments::run(arguments) {
        Ok(()) => exit::OK.into(),
        Err(failures) => failures.report(),
    }
}
