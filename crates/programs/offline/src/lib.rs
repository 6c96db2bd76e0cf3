//! Work on the folders of a stopped node, as `headwater log` and `headwater quorum recover` do it.
//!
//! - [`verify`] checks logs and changes nothing.
//! - [`repair`], [`adopt`], [`migrate`] and [`quorum`] make a plan, and change a folder only when the caller executes it.
//! - [`recover`] and [`format`](mod@format) need no plan, because they give up no record.
//!
//! All calls block, and none prints. Each report serializes to the JSON of its command.
//!
//! ```no_run
//! use headwater_offline::adopt;
//!
//! let options = adopt::Options::new(vec!["/var/lib/kafka".into()], "/var/lib/headwater".into());
//! let plan = adopt::plan(&options)?;
//! if !plan.report().is_refused() {
//!     assert!(plan.execute(&mut ())?.executed);
//! }
//! # Ok::<(), headwater_offline::Error>(())
//! ```
//!
//! # Internals
//!
//! A repair and the recovery of a quorum ask the running controllers first. The crate does not know clap or exit
//! codes.

pub mod adopt;
pub mod drill;
mod error;
pub mod files;
mod folder;
pub mod format;
mod locks;
pub mod migrate;
mod progress;
pub mod quorum;
pub mod recover;
pub mod repair;
mod system;
pub mod verify;

pub use error::Error;
pub use progress::Progress;
