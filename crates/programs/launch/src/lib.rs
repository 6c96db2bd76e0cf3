//! The way from a command line to a broker's start: options, settings, checks of the folders, and advice after a
//! failed start. `headwater-broker` and `headwater-platform` share it, so they treat the same settings alike.
//!
//! ```no_run
//! use clap::Parser;
//!
//! #[derive(Parser)]
//! struct Program {
//!     #[command(flatten)]
//!     broker: headwater_launch::BrokerArguments,
//! }
//!
//! let server = headwater_launch::load(&Program::parse().broker, headwater_launch::Reader::Broker)?.server;
//! headwater_launch::check_new_folders(&server)?;
//! # Ok::<(), String>(())
//! ```
//!
//! # Internals
//!
//! Start reading at `configuration.rs`. Of the platform's other services the crate knows only the prefixes of
//! their settings.

mod advice;
mod arguments;
mod configuration;
mod folders;
mod options;
mod services;
mod zookeeper;

pub use advice::with_remedy;
pub use arguments::BrokerArguments;
pub use configuration::{Loaded, load};
pub use folders::{check_folders, check_new_folders};
pub use headwater_settings::Servers;
pub use options::{broker_options, limit_memory};
pub use services::Reader;
