//! Avro, Protobuf and JSON Schema as a registry sees them: parsing, canonical text and compatibility.
//!
//! The crate does no I/O. The caller supplies each schema that another one refers to as an
//! [`Import`]. Start reading at [`ParsedSchema`]. Each schema type is a Cargo feature.
//!
//! ```
//! # #[cfg(feature = "json-schema")] {
//! use headwater_schemas::{ParsedSchema, SchemaType};
//!
//! let old = ParsedSchema::parse(SchemaType::Json, r#"{ "type": "integer" }"#, &[])?;
//! let new = ParsedSchema::parse(SchemaType::Json, r#"{ "type": "number" }"#, &[])?;
//! assert_eq!(new.canonical(), r#"{"type":"number"}"#);
//!
//! // The new schema reads old data, but the old schema does not read new data.
//! assert!(new.differences(&old).iter().all(|difference| difference.compatible));
//! assert_eq!(old.differences(&new)[0].rule, "TYPE_NARROWED");
//! # }
//! # Ok::<(), headwater_schemas::InvalidSchema>(())
//! ```
//!
//! # Internals
//!
//! The crate follows Confluent's registry, but knows no subjects or records. It has its own parsers, because the
//! stored text keeps an order and a spelling that the libraries drop.
//!
//! - The canonical text must not change. Otherwise a known schema gets a second id in a new subject.
//! - `limits.rs` bounds size, depth and the work of a comparison. Too much work counts as incompatible.

#[cfg(feature = "avro")]
pub mod avro;
mod difference;
mod error;
pub mod scan;
#[cfg(feature = "protobuf")]
pub use protobuf::relax::{constant_number, declared_name};
pub mod json;
#[cfg(feature = "json-schema")]
pub mod json_schema;
pub mod limits;
mod names;
mod parsed;
#[cfg(feature = "protobuf")]
pub mod protobuf;

pub use difference::Difference;
pub use error::{InvalidSchema, UnknownName};
pub use names::{Compatibility, SchemaType};
pub use parsed::{Import, ParsedSchema};
