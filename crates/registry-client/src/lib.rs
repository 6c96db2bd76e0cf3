//! A client for schema registries, and records as Avro, Protobuf and JSON Schema.
//!
//! It works with every registry that has Confluent's API. [`RegistryClient`] has the calls, and
//! [`RecordReader`] and [`RecordWriter`] convert records of any schema. `Avro<T>` and `Proto<T>` serve
//! Rust types in producers, consumers and streams. The module `guide` has examples and the settings.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use headwater_registry_client::{Definition, RegistryClient, SchemaType};
//!
//! let registry = RegistryClient::new("localhost:8081")?;
//! let id = registry.register("names-value", &Definition::new(SchemaType::Avro, r#""string""#)).await?;
//! assert_eq!(registry.by_id(id).await?.schema_type, SchemaType::Avro);
//! # Ok(())
//! # }
//! ```
//!
//! # Internals
//!
//! Start reading at `client.rs`, then `dynamic.rs` and `typed/mod.rs`. The crate does not know Headwater's
//! registry.
//!
//! - Only a fault of the record itself gives an error that a reader may skip.
//! - Each lookup by id and each cache has the subject, because the subject chooses the context.
//! - No writer starts before `rules.rs` has checked its schema. `rule_check.rs` repeats that while it runs.
//! - An import checks for conflicts before it changes anything.

#![warn(missing_docs)]

mod backup;
mod cache;
mod calls;
mod client;
mod comparison;
mod dynamic;
mod error;
/// Items for Headwater's own programs. Any release may change them.
#[doc(hidden)]
pub mod internal {
    pub use crate::rule_check::RuleCheck;
}
mod limits;
mod model;
mod renewal;
mod resolve;
mod rule_check;
mod rules;
mod settings;
#[cfg(any(feature = "avro", feature = "protobuf"))]
mod typed;

pub use backup::{Backup, Imported};
pub use client::RegistryClient;
pub use comparison::{Comparison, readable};
pub use dynamic::{Framed, RecordReader, RecordWriter};
pub use error::RegistryError;
pub use headwater_client::typed::Part;
pub use headwater_formats as formats;
pub use headwater_schemas::{Compatibility, Difference, Import, ParsedSchema, SchemaType};
pub use model::{
    Config, Definition, Deleted, Deletion, Mode, Reference, Registered, Verdict, Version,
};
pub use settings::{SubjectStrategy, WriterSchema};
#[cfg(feature = "avro")]
pub use typed::Avro;
#[cfg(feature = "protobuf")]
pub use typed::Proto;
#[cfg(any(feature = "avro", feature = "protobuf"))]
pub use typed::{Installed, SchemaCodec};

#[cfg(feature = "avro")]
#[doc = include_str!("../manual/schemas-in-rust.md")]
pub mod guide {}
