//! Values and schemas of records, read and written as JSON, Avro, Protobuf and JSON Schema.
//!
//! A [`Value`] has one of Kafka Connect's types, and a [`Schema`] describes it. A [`Codec`] reads
//! and writes the records of one schema of a registry, and [`framing`] names that schema in a
//! record. The crate does no I/O. No input makes it panic or pass its [`limits`].
//!
//! ```
//! use headwater_formats::{SchemaBuilder, Type, Value};
//!
//! let id = SchemaBuilder::new(Type::Int64).build()?;
//! let order = SchemaBuilder::new(Type::Struct).field("id", id).build()?;
//! let error = order.check(&Value::Struct(vec!["seven".into()])).unwrap_err();
//! assert_eq!(error.to_string(), "id: expected int64, found string");
//! # Ok::<(), headwater_formats::FormatError>(())
//! ```
//!
//! # Internals
//!
//! Start reading at `value.rs`, `schema/mod.rs` and `codec.rs`. The crate calls no registry. A codec resolves its
//! schema once, and values hold no field names. A decoder checks each length before it allocates.

#[cfg(feature = "avro")]
mod avro;
mod codec;
mod decimal;
mod error;
pub mod framing;
mod intern;
pub mod show;
pub mod time;
#[cfg(feature = "avro")]
pub use avro::wire::put_long;
pub use codec::keep_all_values;
pub use headwater_types::java;
pub use intern::intern;
pub use json::plan::{ONE_OF, is_inline};
pub use json::surrogates::replaced_surrogates;
pub use json::template::JsonTemplate;
pub use style::JsonForm;
pub use utf8::{invalid_utf8_texts, lossy_utf8};
pub mod json;
#[cfg(feature = "json-schema")]
mod json_schema;
pub mod limits;
#[cfg(feature = "protobuf")]
mod protobuf;
mod schema;
mod style;
mod utf8;
mod value;

pub use codec::{Codec, schema_text};
pub use decimal::Decimal;
pub use error::{ErrorKind, FormatError};
#[cfg(feature = "protobuf")]
pub use protobuf::ProtobufNulls;
pub use schema::{Field, Logical, Schema, SchemaBuilder, ShapeId, Type};
pub use value::Value;
