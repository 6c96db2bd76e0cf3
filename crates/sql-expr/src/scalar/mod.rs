//! The scalar functions.

/// A pattern of `java.time`.
#[derive(Clone, Debug)]
pub struct TimePattern;

pub(crate) fn register(_: &mut crate::Functions) {}
