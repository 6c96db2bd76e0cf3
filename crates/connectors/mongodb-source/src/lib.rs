//! Two connectors that read MongoDB's changes.
//!
//! [`MongodbSource`] answers to Debezium's class, and [`MongodbEventSource`] to the class of MongoDB's own connector.
//! Each takes the settings of its original, writes its records and goes on at its offsets. They share one reader.
//!
//! ```
//! use headwater_connector::{Connector, Properties, Settings};
//! use headwater_mongodb_source::MongodbSource;
//!
//! let config = [
//!     ("mongodb.connection.string", "mongodb://db:27017/?replicaSet=rs0"),
//!     ("topic.prefix", "shop"),
//!     ("collection.include.list", "shop.orders"),
//! ];
//! let config: Properties = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! assert!(Settings::parse(MongodbSource::default().settings(), &config).is_ok());
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! Start reading at `reader.rs`. `headwater-debezium` lists the rules for all sources.

mod copy;
mod coverage;
mod debezium;
mod elements;
mod escaped;
mod event;
mod events;
mod history;
mod lookup;
mod permissions;
mod print;
mod reader;
mod stream;

pub use debezium::MongodbSource;
pub use events::MongodbEventSource;
