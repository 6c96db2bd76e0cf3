//! Tools for the tests of connectors.

mod recorder;
mod server;

pub use recorder::{Recorded, Recorder, Scanned};
pub use server::Server;
