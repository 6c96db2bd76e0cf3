//! Released types and functions that the broker no longer uses. They only convert to and from the internal ones.

pub(crate) mod core;
#[cfg(feature = "net")]
pub(crate) mod shell;
