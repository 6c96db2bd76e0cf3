//! The rules of the operators with state. They work on bytes, so they compile once for all types.
//!
//! Timestamps come from records and can be as large as `i64::MAX`, so all sums saturate.

pub mod aggregate;
pub mod formats;
mod sliding;
pub mod stream_join;
pub mod suppress;
