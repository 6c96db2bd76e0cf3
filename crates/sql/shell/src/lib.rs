//! The shell of streaming SQL: a prompt, scripts and tables.
//!
//! This crate is a part of `headwater sql`. Its items are hidden, because any release may change them.
//!
//! The shell knows only ksqlDB's REST API. Start reading at [`Shell`]. All text from the server passes
//! `printable` or is escaped as JSON, because a terminal obeys control characters.
//!
//! ```no_run
//! use headwater_client::http::{ServiceClient, ServiceUrl};
//! use headwater_sql_shell::{Output, Server, Shell};
//!
//! let server = Server {
//!     client: ServiceClient::new(ServiceUrl::parse("127.0.0.1:8088")?, Default::default()),
//!     timeout: std::time::Duration::from_secs(30),
//! };
//! let mut shell = Shell::new(server, Output::Table, |path| std::fs::read_to_string(path))?;
//! shell.run("LIST STREAMS;", &mut std::io::stdout())?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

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

#[doc(hidden)]
pub use error::ShellError;
#[doc(hidden)]
pub use output::Output;
#[doc(hidden)]
pub use server::Server;
#[doc(hidden)]
pub use shell::Shell;
