//! Runs the controller on its own thread, and connects it to storage and the network.

mod handle;
mod input_queue;
mod keep_alive;
mod links;
mod lock;
mod member;
#[cfg(test)]
mod member_tests;
mod other_controllers;
mod probes;
mod raise_log;
mod runner;
#[cfg(test)]
mod tests;
mod ticker;
mod timings;

pub use handle::{CommandCallback, ControllerHandle, OnCommitted, SessionAnswer};
pub use member::{MemberError, QuorumNetwork, QuorumOptions};
pub use other_controllers::OtherControllers;
pub use runner::StartError;
pub use timings::RaftTimings;
