//! The shell of streaming SQL: a prompt, scripts and tables.
//!
//! The shell knows only ksqlDB's REST API. Start reading at [`Shell`]. All text from the server passes
//! `printable` or is escaped as JSON, because a terminal obeys control characters.

mod complete;
mod entities;
mod error;
mod history;
mod output;
mod prompt;
mod rows;
mod server;
mod shell;
mod spool;
mod table;

pub use error::ShellError;
pub use output::Output;
pub use server::Server;
pub use shell::Shell;
