//! Membership in a Kafka group of any protocol type, with opaque metadata and an assignor.
//!
//! [`core`] speaks JoinGroup, SyncGroup and Heartbeat without I/O. The consumer and the stream processor drive it
//! themselves. Other programs use [`Membership`] (feature `net`, on by default), which runs it in a task.
//!
//! A group alone cannot ensure that only one member does some work, because a member that is paused learns late of its
//! removal. Fence the work's writes as well.
//!
//! ```no_run
//! # #[cfg(feature = "net")]
//! # async fn example(client: headwater_client::Client) -> Result<(), headwater_consumer::internal::membership::Error> {
//! use headwater_consumer::internal::membership::{Assignor, Bytes, Candidate, Event, GroupOptions, Membership};
//!
//! /// Tells all members the lowest address.
//! struct Election(Bytes);
//!
//! impl Assignor for Election {
//!     fn protocols(&mut self) -> Vec<(String, Bytes)> {
//!         vec![("v0".to_owned(), self.0.clone())]
//!     }
//!
//!     fn assign(&mut self, _: &str, _: &str, members: &[Candidate]) -> Vec<(String, Bytes)> {
//!         let lowest = members.iter().map(|member| member.metadata.clone()).min().unwrap_or_default();
//!         members.iter().map(|member| (member.id.clone(), lowest.clone())).collect()
//!     }
//! }
//!
//! let options = GroupOptions::new("janitors", "election");
//! let mut membership = Membership::join(client, options, Election("10.0.0.7:8080".into()));
//! loop {
//!     match membership.next().await? {
//!         Event::Assigned { assignment, .. } => println!("{assignment:?} is elected"),
//!         _ => println!("no member is elected"),
//!     }
//! }
//! # }
//! ```
//!
//! Start reading at `core/member.rs`. A member joins a generation only when its caller says so.

pub mod calls;
pub mod core;
#[cfg(feature = "net")]
mod net;

pub use crate::membership::core::Candidate;
pub use bytes::Bytes;
#[cfg(feature = "net")]
pub use net::{Assignor, Error, Event, GroupOptions, Membership};
