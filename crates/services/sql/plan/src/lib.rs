//! The catalog of streaming SQL, and the planner that makes topologies of statements.
//!
//! This crate is a part of `headwater-sql`. Any release may change its items.
//!
//! The crate does no I/O of its own. [`plan`] decides what a statement means, the caller records the
//! [`Change`]s, and [`Catalog::apply`] applies them. A stored [`Query`] gives its topology.
//!
//! ```
//! use headwater_sql_plan::{Catalog, Environment, Settings, plan};
//! use headwater_sql_syntax::{Name, parse_statement};
//! use std::sync::Arc;
//!
//! let mut catalog = Catalog::default();
//! let environment = Environment {
//!     functions: Arc::default(),
//!     registry: Arc::new(headwater_sql_formats::MemoryRegistry::default()),
//!     settings: &Settings::default(),
//!     topics: &Default::default(),
//!     sequence: 0,
//!     now_ms: 0,
//! };
//! let text = "CREATE STREAM orders (city STRING) WITH (kafka_topic='o', format='json', partitions=2)";
//! let decision = plan(&parse_statement(text, catalog.types())?, &catalog, &environment)?;
//! assert_eq!(decision.create_topics[0].partitions, 2);
//! for change in &decision.changes {
//!     catalog.apply(&change.key, change.value.as_deref());
//! }
//! assert_eq!(catalog.source(&Name::new("ORDERS"))?.topic, "o");
//! # Ok::<(), headwater_sql_syntax::SqlError>(())
//! ```
//!
//! # Internals
//!
//! - Planning reads no clock and only decides, so a refused statement creates nothing.
//! - A stored query holds its text, its settings and its sources. It gives the same stores and topics in every
//!   release.
//! - A `view` stores its plan too, because that planner makes choices.
//! - A `shortcut` only saves work. The operators of its query define the results.
//! - Each record of the catalog and each stored row has a version. Tests pin their bytes.

mod binder;
mod catalog;
mod cdc;
mod data;
mod decide;
mod group;
mod items;
mod join;
mod key_check;
mod placement;
pub mod pull;
mod push;
mod query;
mod read;
mod relation;
mod runtime;
mod scope;
mod select;
mod settings;
mod shortcut;
mod source;
mod view;
mod write;

pub use binder::{Binder, Calculation, RowSize};
pub use catalog::{Catalog, Change};
pub use cdc::Cdc;
pub use decide::{
    Captured, Decision, Environment, Inserter, NewRecord, NewRow, NewSchema, NewTopic, TopicInfo,
    plan, plan_tables, topics_named,
};
pub use items::Item;
pub use push::{Push, PushRow};
pub use query::{Query, QueryKind, TableStore};
pub use read::SourceReader;
pub use runtime::{Log, Problem, ProblemKind, Runtime};
pub use scope::{Field, FieldKind, Scope};
pub use settings::Settings;
pub use source::{Source, TimeColumn, Windowing};
pub use view::{GeneratedKey, View};
