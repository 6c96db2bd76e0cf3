//! Tools for the tests of connectors.

mod positions;
mod recorder;
mod server;

pub use positions::{open, origin, position};
pub use recorder::{Recorded, Recorder, Scanned};
pub use server::Server;
