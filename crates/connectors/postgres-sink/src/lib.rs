//! The earlier name of `headwater-jdbc-sink`, which new programs should use.
//!
//! ```
//! use headwater_jdbc_sink::JdbcSink;
//! use headwater_postgres_sink::PostgresSink;
//!
//! let _: JdbcSink = PostgresSink::default();
//! ```

#![deny(clippy::exhaustive_enums, clippy::exhaustive_structs)]

pub use headwater_jdbc_sink::JdbcSink as PostgresSink;
