//! Released types that cannot gain variants, and their conversions from and to the node's own types.
//!
//! The node and our shells do not use them. A request to another broker that has no released form becomes a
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
