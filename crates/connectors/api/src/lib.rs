//! All that a connector needs: its traits, its records and its table of settings.
//!
//! A connector reads or writes, and says whether an error may pass. The worker (`headwater-connect`) converts,
//! batches, retries and keeps the offsets.
//!
//! ```
//! use headwater_connector::{
//!     Batch, Connector, Data, Error, Record, Setting, Settings, Source, SourceContext, async_trait, json,
//! };
//!
//! const TOPIC: Setting = Setting::text("topic", "The topic that gets the numbers.").required();
//!
//! #[derive(Default)]
//! struct Counter;
//!
//! impl Connector for Counter {
//!     fn classes(&self) -> &'static [&'static str] {
//!         &["example.CounterSourceConnector"]
//!     }
//!
//!     fn settings(&self) -> &'static [Setting] {
//!         &[TOPIC]
//!     }
//! }
//!
//! #[async_trait]
//! impl Source for Counter {
//!     async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
//!         let partition = json!({"counter": 0});
//!         let stored = context.offset(&partition).await?;
//!         for number in stored.and_then(|offset| offset["next"].as_i64()).unwrap_or(0)..100 {
//!             let record = Record::new(settings.text(TOPIC), Data::NULL, Data::schemaless(number));
//!             let offset = json!({"next": number + 1});
//!             context.send(Batch::new(vec![record]).offset(partition.clone(), offset)).await?;
//!         }
//!         Ok(())
//!     }
//! }
//! ```
//!
//! # Internals
//!
//! Connectors depend on this crate, and not on the worker. It does not know Kafka's protocol. A connector must
//! honour or refuse each setting that filters or masks data.

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]
#![warn(missing_docs)]

mod address;
mod adjustment;
mod connector;
mod definition;
mod error;
mod folders;
#[allow(clippy::exhaustive_enums, clippy::exhaustive_structs)]
mod gaps;
/// Items for Headwater's own connectors and its worker. Any release may change them.
#[doc(hidden)]
pub mod internal {
    pub use crate::address::is_public;
    pub use crate::adjustment::Adjustment;
    pub use crate::definition::{json_repeats, parse_with_repeats};
    pub use crate::folders::Folders;
    pub use crate::gaps::{Loss, Notice, Verify};
    pub use crate::ownership::{
        Presence, READ_ONLY, REFUSED, Request, TableSource, TakeOver, TakenOver,
    };
    pub use crate::pattern::Pattern;
    pub use crate::position::Checkpoints;
    pub use crate::replay::{DeadLetter, Replay, Replayed};
    pub use crate::scan::TableSchemas;
    pub use crate::source::Needed;
    pub use crate::template::Template;
    pub use crate::warehouse::{BUILT_IN_CATALOG, TableVersion, Warehouse};
    pub use headwater_settings::{Term, Transform, parse_terms};
}
#[allow(clippy::exhaustive_structs)]
mod ownership;
mod pattern;
mod position;
mod progress;
mod record;
#[allow(clippy::exhaustive_enums, clippy::exhaustive_structs)]
mod replay;
mod scan;
mod signal;
mod sink;
mod source;
mod template;
#[cfg(feature = "testing")]
pub mod testing;
mod warehouse;

pub use async_trait::async_trait;
pub use bytestring::ByteString;
pub use connector::Connector;
pub use definition::Definition;
pub use error::Error;
pub use headwater_formats as formats;
pub use headwater_settings::{Finding, Kind, Properties, Setting, Settings, Syntax};
pub use position::{SinkPosition, SinkStart, StartReason};
pub use progress::Progress;
pub use record::{Data, Header, Origin, Record};
pub use scan::{Difference, ScanContext, ScanTable, Watermark};
pub use serde_json::{Value as Json, json};
pub use signal::{SignalRecord, SignalTopic};
pub use sink::{Rejected, Reporter, Sink, SinkContext, SinkTask, TopicPartition, Topics, Written};
pub use source::{Batch, Source, SourceContext};
