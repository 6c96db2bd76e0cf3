//! Two connectors that write records to MongoDB.
//!
//! [`MongodbSink`] answers to the class of MongoDB's own connector, and [`MongodbDebeziumSink`] to Debezium's. Each
//! takes the settings of its original and writes the same documents.
//!
//! ```
//! use headwater_connector::{Connector, Properties, Settings};
//! use headwater_mongodb_sink::MongodbSink;
//!
//! let config = [("connection.uri", "mongodb://db:27017/?replicaSet=rs0"), ("database", "shop")];
//! let config: Properties = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
//! assert!(Settings::parse(MongodbSink::default().settings(), &config).is_ok());
//! ```
//!
#![doc = include_str!("../manual/guide.md")]
//!
//! # Internals
//!
//! `rules.rs` turns a record into statements without I/O, and `writer.rs` sends them. A task buffers nothing: when
//! `put` returns, a majority of the replica set has each record that was not rejected.

mod cdc;
mod config;
mod connector;
mod dates;
mod documents;
mod ids;
mod namespace;
mod permissions;
mod processors;
mod projection;
mod rules;
mod settings;
mod statement;
mod strategy;
mod task;
mod time_series;
mod writer;

pub use connector::{MongodbDebeziumSink, MongodbSink};
