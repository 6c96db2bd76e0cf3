//! The parts of Debezium's format that are the same for each database.
//!
//! Only Headwater's own sources use this crate. Any release may change its items.
//!
//! A source reads its settings into a `settings::Common`, describes each table as a `table::Table`, and hands each
//! change to an `envelope::Emitter`. The module `incremental` takes the snapshots that signals ask for. Nothing here
//! talks to a database.
//!
//! ```
//! use headwater_connector::Settings;
//! use headwater_debezium::settings::{COMMON, Common};
//!
//! let given = [("topic.prefix".to_owned(), "shop".to_owned())].into();
//! let common = Common::new(&Settings::parse(COMMON, &given).unwrap()).unwrap();
//! assert_eq!(common.topic(&["public", "new orders"]), "shop.public.new_orders");
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! The crate also has the filters and masks. `incremental` does no I/O. Each source keeps these rules:
//!
//! - It stores its position in the database's log before its first record, in Kafka or in a replication slot.
//! - It never skips a gap by starting at "now".
//! - A row of a snapshot never follows a newer change of that row.
//! - No part of a record or an offset has the value of a hidden column.
//! - A row stays in its partition when the schema of its key changes.
//! - It names each table that has a change which no record can show, unless a snapshot is about to repair it.
//! - It does not know the worker.

pub mod envelope;
pub mod filter;
pub mod gaps;
pub mod hiding;
pub mod incremental;
pub mod key_hashes;
pub mod keys;
pub mod mask;
pub mod modes;
pub mod names;
pub mod scan;
pub mod settings;
pub mod table;
pub mod task;
pub mod transaction;

use headwater_formats::{FormatError, Schema, SchemaBuilder, Type};

/// The schema of a scalar without a name.
pub fn required(kind: Type) -> Result<Schema, FormatError> {
    SchemaBuilder::new(kind).build()
}

/// The schema of a scalar without a name that may be null.
pub fn optional(kind: Type) -> Result<Schema, FormatError> {
    SchemaBuilder::new(kind).optional().build()
}

/// One of Debezium's own types. `name` follows `io.debezium.`.
pub fn named(kind: Type, name: &str) -> SchemaBuilder {
    SchemaBuilder::new(kind).name(format!("io.debezium.{name}")).version(1)
}
