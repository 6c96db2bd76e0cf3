//! How streaming SQL reads and writes the rows of topics.
//!
//! This crate is a part of `headwater-sql`. Any release may change it.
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

mod convert;
mod delimited;
mod derive;
mod error;
mod guess;
mod infer;
mod json;
mod kafka;
mod layout;
mod reader;
mod registry;
pub mod rest;
mod scalar;
mod spec;
mod writer;

pub use error::Error;
pub use guess::Guesser;
pub use headwater_formats::framing::SchemaId;
pub use headwater_schemas::{Import, ParsedSchema, SchemaType};
pub use infer::infer_columns;
pub use layout::Layout;
pub use reader::RowReader;
pub use registry::{MemoryRegistry, Registry};
pub use spec::{Format, FormatSpec, NullForm, Part};
pub use writer::RowWriter;
