//! Public types from earlier releases, which cannot gain variants, and their conversions from and to the node's
//! internal types.
//!
//! The node and our shells do not use these types. If they cannot express a request to another broker, it becomes a
//! [`Timer::FailRequest`](crate::Timer::FailRequest), so its sender gets an error.

mod effect;
mod names;
mod peers;
mod shell;
mod wake;

pub use effect::Effect;
pub use peers::{Ask, PeerConnection, PeerRequest, PeerResponse};
pub use shell::Shell;
pub use wake::Wake;
