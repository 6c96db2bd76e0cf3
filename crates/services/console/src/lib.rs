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
//!
//! # Internals
//!
//! `api/topics.rs` is a typical group of calls, and `history` samples rates and lag. The pages use TypeScript and
//! Preact, and start at `web/src/main.tsx`. `docs/contributing/building.md` says how to build them.
//!
//! - One table of calls gives the routes and the pages' types.
//! - Each cluster has its own settings, sessions and routes. See `server`.
//! - No call runs without a session, and no change runs with `--read-only`.
//! - The user's ACLs decide each call. With the login form, a session reaches the brokers with its user's credentials.
//!   Without it, the console checks the permissions in `routes`, and handlers filter their lists.
//! - Only the settings name a service. The console uses only the public APIs of brokers and services.
//!
#![doc = include_str!("../manual/pages.md")]
#![doc = include_str!("../manual/records.md")]
#![doc = include_str!("../manual/access.md")]
mod api;
mod callers;
mod calls;
mod config;
mod failure;
mod history;
mod login;
mod memory;
mod pages;
mod request;
mod routes;
mod server;
mod services;
mod session;
mod typescript;

pub use config::{ConfigError, ConsoleConfig};
pub use routes::ROUTES;
pub use server::Console;
pub use typescript::typescript;
