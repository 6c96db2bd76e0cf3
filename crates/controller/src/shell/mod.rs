//! The thread that connects the core to storage.

mod gate;
pub(crate) mod handle;
mod links;
mod member;
#[cfg(test)]
mod member_tests;
mod probes;
mod pulse;
mod runner;
#[cfg(test)]
mod tests;
mod timings;
mod visit;

pub use crate::compat::shell::Answer;
pub use handle::{ControllerHandle, OnCommitted, SessionAnswer};
pub use member::{MemberError, QuorumNetwork, QuorumOptions};
pub use runner::StartError;
pub use timings::RaftTimings;
pub use visit::OtherControllers;
