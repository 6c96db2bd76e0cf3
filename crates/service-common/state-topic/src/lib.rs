//! State that clients keep in a compacted Kafka topic.
//!
//! A [`StateTopic`] creates and checks the topic, loads it into a [`State`] and follows it. A [`Writer`] appends records and
//! waits until the state has them. The state changes only through committed records, so all instances of a service agree.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use headwater_state_topic::{Connect, Entry, Fencing, State, StateTopic, TopicSpec};
//! use std::collections::BTreeMap;
//!
//! #[derive(Default)]
//! struct Table(BTreeMap<Vec<u8>, Vec<u8>>);
//!
//! impl State for Table {
//!     fn apply(&mut self, record: &Entry<'_>) {
//!         let Some(key) = record.key else { return };
//!         match record.value {
//!             Some(value) => self.0.insert(key.to_vec(), value.to_vec()),
//!             None => self.0.remove(key),
//!         };
//!     }
//! }
//!
//! let connection = Connect::new("localhost:9092")?;
//! let topic = StateTopic::open(connection, TopicSpec::new("_flags"), Table::default()).await?;
//! let mut writer = topic.writer(Fencing::transactional_id("flags")).await?;
//! writer.write(vec![("dark-mode".into(), Some("on".into()))]).await?;
//! assert!(topic.read(|table| table.0.contains_key(&b"dark-mode"[..])));
//! # Ok(())
//! # }
//! ```
//!
//! # Internals
//!
//! Start reading at `topic.rs`, then `writer.rs`. The crate does not know what the records mean.
//!
//! - Only the follower changes the state. It fails rather than skip a record.
//! - A writer accepts a write only when all its earlier writes are applied or can never land.

mod admin;
mod connect;
mod error;
mod fencing;
mod follower;
mod limits;
mod mirror;
mod protection;
mod rules;
mod spec;
mod topic;
mod writer;

pub use bytes::Bytes;
pub use connect::Connect;
pub use error::{Error, WriteError};
pub use fencing::Fencing;
pub use mirror::ReadOnly;
pub use rules::fit_to_rules;
pub use spec::TopicSpec;
pub use topic::{Entry, State, StateTopic};
pub use writer::Writer;
