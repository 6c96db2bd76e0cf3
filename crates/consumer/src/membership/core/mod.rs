//! A member of a classic group without I/O: answers and the time go in, requests and changes come out.
//!
//! Start with [`Member`]. The caller waits until `due_ms`, sends `request` through [`calls`](crate::membership::calls), and gives
//! the outcome to `answered`. Only one request is in flight at a time.

mod call;
mod member;
#[cfg(test)]
mod tests;

pub use call::{Answer, Call, leave_request};
pub use member::{Candidate, Change, Member, Settings};
