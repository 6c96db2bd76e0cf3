//! Kafka Streams for Rust: filter, join, window and count the records of topics.
//!
//! A [`Topology`] says what happens to records. `Streams` (feature `net`) runs it on a cluster, and
//! a [`TestDriver`] runs it without one. Results and changelogs are those of Kafka Streams 4.3.1.
//! The module `guide` explains the operators, the settings and how to run an application.
//!
//! ```
//! use headwater_streams::{HOUR, Json, MINUTE, TestDriver, Topology, Tumbling, Windowed};
//!
//! #[derive(Clone, serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     city: String,
//!     total: i64,
//! }
//!
//! let mut shop = Topology::new("shop");
//! shop.stream::<String, Json<Order>>("orders")
//!     .filter(|_, order| order.total > 0)
//!     .group_by("by-city", |_, order| order.city.clone())
//!     .windowed(Tumbling::of(HOUR).grace(MINUTE))
//!     .count("orders-per-city")
//!     .to("counts");
//!
//! let mut driver = TestDriver::new(&shop)?;
//! driver.send("orders", "17", Json(Order { city: "Bremen".into(), total: 5 }), 1_000)?;
//! let counts = driver.read::<Windowed<String>, i64>("counts")?;
//! assert_eq!((counts[0].key.key.as_str(), counts[0].value), ("Bremen", 1));
//! # Ok::<(), headwater_streams::BoxError>(())
//! ```
//!
//! # Internals
//!
//! The typed `dsl` builds a `graph` with Java's names. A `task` runs it, with `operators` and a `store` that work
//! on bytes. `runtime` decides assignments and the order of inputs. Only `net`, the tokio shell, has files, sockets
//! or clocks. The crate knows no crate of the broker. Start reading at `task/mod.rs`, then `net/worker/mod.rs`.
//!
//! - Processing and restoring write through the same `Open::put`.
//! - A write reaches the store at once. The cache holds back only the changelog record and the forward.
//! - Watermarks order a task's input: `runtime/alignment.rs` stamps records, `watermark.rs` observes the
//!   upstream tasks, and `reorder.rs` and `merge.rs` sort. The operators are the same with and without them.
//!   `writers.rs` also observes other applications that write a source.
//! - `runtime/low_watermark.rs` lets a quiet task of SQL close its windows. It never moves stream time.
//! - A failed task refuses all work.
//! - Before an active task restores, it asks the changelogs' other replicas for their leader.
//! - A task's file holds only committed state, with its changelog offsets.

#![warn(missing_docs)]

mod data;
mod driver;
mod dsl;
mod error;
mod graph;
#[cfg(feature = "net")]
mod net;
mod operators;
#[cfg(feature = "net")]
mod runtime;
mod store;
mod task;

pub use data::{Data, Header, InSession, Item, Windowed};
pub use driver::{DriverError, Record, TestDriver};
pub use dsl::*;
pub use error::{BoxError, Failure, OnError, StoreError, TaskError, TopologyError};
pub use headwater_client::typed::{self, Json, Text};
#[cfg(feature = "net")]
pub use net::*;
pub use task::{Clock, Timer};

/// Items for Headwater's SQL, which also runs tasks in a shell of its own. Any release may change them.
#[doc(hidden)]
pub mod internal {
    pub use crate::data::{Data, Header, RawRecord};
    pub use crate::dsl::buffered::Buffered;
    pub use crate::dsl::raw::{Draft, RawTime};
    pub use crate::error::{StoreError, TaskError};
    pub use crate::graph::{Plan, Subtopology, TopicKind, TopicSpec};
    #[cfg(feature = "net")]
    pub use crate::net::{
        application::Lookup, header_name::invalid_header_names, topics::planned_topics,
    };
    #[cfg(feature = "net")]
    pub use crate::runtime::inputs::{Inputs, Next};
    #[cfg(feature = "net")]
    pub use crate::runtime::writers::WriterInput;
    pub use crate::store::{
        ByteStore, Found, MemoryStore, Page, STORE_FORMAT, StoreKind, StoreSpec,
    };
    pub use crate::task::{Dropped, Host, Route, Task};
}

/// Guides to applications and joins. These modules hold only documentation.
#[cfg(feature = "net")]
pub mod guide {
    #[doc = include_str!("../manual/streams.md")]
    pub mod applications {}

    #[doc = include_str!("../manual/streams-joins.md")]
    pub mod joins {}
}

/// Compiles the examples of `docs/rust/streams.md`.
#[cfg(all(doctest, feature = "net"))]
#[doc = include_str!("../manual/page.md")]
struct Page;
