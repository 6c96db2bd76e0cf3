//! The consumer without I/O: responses, application calls and the time go in; requests, records and rebalance events
//! come out.
//!
//! Start with [`Consumer`]. Below it, `positions` tracks the position in each partition, `fetcher` fetches records (in
//! `session`s), [`Fetched`] decodes them, `commits` orders offset commits, `finished` lists
//! the finished records in them, `group` implements both membership
//! protocols, and `ownership` applies assignment changes.

mod action;
mod commits;
mod consumer;
mod error;
mod fetched;
mod fetcher;
pub(crate) mod finished;
mod group;
mod in_progress;
pub(crate) mod incidents;
mod interceptor;
pub mod limits;
pub mod membership;
mod metadata_refresher;
mod missing_topics;
mod offsets;
mod ownership;
mod partition;
mod positions;
mod record;
mod retry_delay;
#[cfg(feature = "net")]
pub(crate) mod schedule;
pub(crate) mod session;
mod settings;
pub(crate) mod share;
mod unreadable;

pub(crate) use action::SIDE_HEARTBEAT;
pub use action::{Action, Call, Next, Outcome};
pub use commits::{CommitId, Committed};
pub use consumer::Consumer;
pub use error::ConsumerError;
#[cfg(feature = "net")]
pub(crate) use fetched::AtOffset;
pub use fetched::Fetched;
pub use group::{Assignor, Farewell, GroupCall, GroupResponse, Pattern, Topics};
pub use interceptor::ConsumerInterceptor;
pub use offsets::{CommitOffsets, CommittedOffset, FetchOffsets, Identity};
pub use ownership::Rebalance;
pub use partition::TopicPartition;
pub use record::{Batch, Record, RecordHeader};
pub(crate) use retry_delay::RetryDelay;
pub use settings::{GroupProtocol, GroupSettings, Isolation, OffsetReset, Settings, StartAt};
pub use unreadable::Unreadable;
