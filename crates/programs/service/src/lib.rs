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
//!
//! # Internals
//!
//! The crate handles signals, logging, systemd and the limits of open files and memory. Of Headwater it knows only `settings`.
//! Start reading at `signals.rs`.

mod check;
pub mod logging;
pub mod memory_limit;
pub mod open_files;
mod optimisation;
mod signals;
pub mod systemd;

pub use check::{ineffective_settings, refuse_ineffective_settings};
pub use optimisation::{is_optimised, warn_if_unoptimised};
pub use signals::Signals;

/// The release and its commit, as `--version` prints them. A build outside a checkout takes the commit from the
/// variable `SOURCE_COMMIT`.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("BUILT_FROM"), ")");
