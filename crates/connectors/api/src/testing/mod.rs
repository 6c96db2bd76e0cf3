//! Tools for the tests of connectors.

mod positions;
mod recorder;
mod server;
mod support;

pub use positions::{open, origin, position};
pub use recorder::{Recorded, Recorder, Scanned};
pub use server::Server;
pub use support::{PATIENCE, POLL, during, encode, json, until};
