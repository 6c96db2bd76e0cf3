//! The parts that every program of Headwater needs from its process.
//!
//! ```no_run
//! use headwater_service::{Signals, logging, open_files, systemd};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! logging::start(logging::DEFAULT)?;
//! open_files::raise_limit();
//! let mut signals = Signals::for_server()?;
//! systemd::notify("READY=1");
//! signals.next().await;
//! # Ok(())
//! # }
//! ```

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

pub mod logging;
pub mod open_files;
mod signals;
pub mod systemd;

pub use signals::Signals;
