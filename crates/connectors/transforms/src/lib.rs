//! The transforms and predicates of Kafka Connect, and Debezium's.
//!
//! A [`Chain`] applies the transforms that a connector's config names. The crate does no I/O. Each
//! transform works out its plan once for each schema, so records of one schema leave with one shared
//! schema.
//!
//! ```
//! use headwater_connector::{Data, Properties, Record};
//! use headwater_transforms::Chain;
//!
//! let config = [
//!     ("transforms", "route"),
//!     ("transforms.route.type", "org.apache.kafka.connect.transforms.RegexRouter"),
//!     ("transforms.route.regex", r"shop\.public\.(.*)"),
//!     ("transforms.route.replacement", "$1_copy"),
//! ];
//! let config = Properties::from(config.map(|(name, value)| (name.into(), value.into())));
//! let mut chain = Chain::new(&config).unwrap();
//! let record = chain.apply(Record::new("shop.public.orders", Data::NULL, Data::schemaless(7)))?;
//! assert_eq!(record.unwrap().topic, "orders_copy");
//! # Ok::<(), headwater_transforms::TransformError>(())
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `chain.rs`, then `plugin.rs`.

mod cache;
mod chain;
mod data;
mod debezium;
mod error;
mod java;
mod kafka;
mod plugin;
mod tombstone;

pub use chain::Chain;
pub use error::TransformError;
pub use plugin::{Plugin, plugins};
