//! The condition of a topic's Iceberg table, for health, `iceberg status` and the worker's metrics.
//!
//! Only the other crates of Headwater use this module.

mod facts;
mod risk;
mod survey;

pub use facts::{BACKLOG_MS, Pace, TableFacts};
pub use risk::Risk;
pub use survey::risks;
