//! A web console for Kafka, its schema registry, Connect and streaming SQL.
//!
//! The console is an ordinary client, so it also works on Apache Kafka. It stores nothing. Start reading at `calls`,
//! which says how a page asks, and then at `api`, which has a module for each group of pages. Those calls serve only
//! the console's own pages, so any release may change them.
//!
//! ```no_run
//! use headwater_console::{Console, ConsoleConfig};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let properties = [("bootstrap.servers".to_owned(), "localhost:9092".to_owned())];
//! let console = Console::bind(ConsoleConfig::from_properties(properties.into())?).await?;
//! println!("open {}", console.url());
//! console.serve(std::future::pending()).await;
//! # Ok(())
//! # }
//! ```

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod api;
mod calls;
mod config;
mod failure;
mod history;
mod logins;
mod pages;
mod server;
mod services;
mod session;
mod typescript;

pub use config::{ConfigError, ConsoleConfig};
pub use server::Console;
#[doc(hidden)]
pub use typescript::typescript;
