//! Public types from earlier releases, which cannot gain variants, and their conversions from and to the node's
//! internal types.
//!
//! The node and Headwater's own shells do not use these types. A request to another broker that these types cannot
//! express becomes a [`Timer::FailRequest`](crate::Timer::FailRequest), so its sender gets an error.

mod effect;
mod peers;
mod shell;
mod wake;

pub use effect::Effect;
pub use peers::{Ask, PeerConnection, PeerRequest, PeerResponse};
pub use shell::Shell;
pub use wake::Wake;
