//! Finds and aborts the transactions that hold consumers up, and deletes idle transactional ids.

pub mod delete;
mod describe;
pub mod fence;
pub mod hanging;
pub mod producers;

pub use describe::{OPEN, Report, Row, describe};
