//! The transaction coordinator: it knows the producer of each transactional id, and decides how its transaction ends.
//!
//! [`Transactions`] holds the ids of one partition of `__transaction_state`, and is a
//! [`Machine`](headwater_coordinator::Machine). Each decision is one of Kafka's own records. There is no I/O and no clock:
//! settings and producer ids come from a [`ClusterView`], and markers leave as [`Event::WriteMarkers`].
//!
//! ```text
//! Empty ──> Ongoing ──> PrepareCommit ──> CompleteCommit ──> Ongoing, or Empty for a new producer
//!              └──────> PrepareAbort ───> CompleteAbort ───> the same
//! ```
//!
//! A transaction is decided once its Prepare record is committed. Then the client gets its response, and the markers
//! follow.
//!
//! ```
//! use headwater_transaction::State;
//!
//! assert_eq!(State::from_name("PrepareCommit"), Some(State::PrepareCommit));
//! ```
//!
//! # Internals
//!
//! Start reading at `decide.rs`, then `transactions.rs`. The crate serves both transaction protocols. It does not
//! know API versions, partitions' logs, or how a marker reaches its leader.
//!
//! - Each transactional id has at most one open transaction.
//! - The coordinator writes CompleteCommit or CompleteAbort once all transaction markers are committed. After an
//!   earlier failover, the new coordinator resends the markers.

mod api;
mod decide;
mod environment;
mod filter;
mod record;
mod transaction;
mod transactions;

pub use api::{Answer, Change, Deletion, DeletionOutcome, Request, Response};
pub use environment::{ClusterView, Decision, Event, Markers, Notification, Settings};
pub use filter::Filter;
pub use record::Record;
pub use transaction::{Partitions, Producer, Protocol, State, Transaction};
pub use transactions::Transactions;

/// Serves the transactional ids of one partition of `__transaction_state`.
pub type Shard = headwater_coordinator::Shard<Transactions>;

/// Loads a [`Shard`].
pub type Loader = headwater_coordinator::Loader<Transactions>;
