//! How streaming SQL reads and writes the rows of topics.
//!
//! This crate is a part of `headwater-sql`. Any release may change its items.
//!
//! A [`Layout`] names the format and the columns of a topic's keys or values. It makes a
//! [`RowReader`] and a [`RowWriter`]. The crate does no I/O: the caller supplies a [`Registry`].
//!
//! ```
//! use headwater_formats::Value;
//! use headwater_sql_formats::{Format, FormatSpec, Layout, MemoryRegistry, Part, Registry};
//! use headwater_sql_syntax::{Column, SqlType};
//! use std::sync::Arc;
//!
//! let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
//! let columns = [Column::value("CITY", SqlType::String), Column::value("N", SqlType::BigInt)];
//! let spec = FormatSpec::new(Format::Json);
//! let layout = Layout { topic: "orders", part: Part::Value, spec: &spec, columns: &columns };
//!
//! let mut row = Vec::new();
//! layout.reader(&registry)?.read(br#"{"n": "7", "city": "Bremen"}"#, &mut row)?;
//! assert_eq!(row, ["Bremen".into(), Value::Int64(7)]);
//! let bytes = layout.writer(&registry)?.to_bytes(&row)?;
//! assert_eq!(bytes, Some(r#"{"CITY":"Bremen","N":7}"#.into()));
//! # Ok::<(), headwater_sql_formats::Error>(())
//! ```
//!
//! # Internals
//!
//! Equal keys have equal bytes. A record never counts as bad because the registry is down. The crate must not use
//! ksqlDB's code or wording, which are not open source.

mod cdc;
mod convert;
mod delimited;
mod derive;
mod error;
mod guess;
mod infer;
mod json;
mod kafka;
mod layout;
mod logical;
mod reader;
mod registry;
pub mod rest;
mod scalar;
mod spec;
mod watch;
mod writer;

pub use cdc::{CdcField, cdc_fields, infinity};
pub use error::Error;
pub use guess::Guesser;
pub use headwater_formats::framing::SchemaId;
pub use headwater_schemas::{Import, ParsedSchema, SchemaType};
pub use infer::infer_columns;
pub use json::{Content, JsonCopier, Places};
pub use layout::Layout;
pub use logical::{Times, TimesByName};
pub use reader::RowReader;
pub use registry::{MemoryRegistry, Registry, WriteCheck};
pub use spec::{Format, FormatSpec, NullForm, Part};
pub use watch::Watch;
pub use writer::RowWriter;
