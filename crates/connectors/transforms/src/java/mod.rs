//! The parts of Java's library whose behaviour shows in settings and in records.

mod calendar;
pub(crate) mod date_format;
pub(crate) mod number;
pub(crate) mod pattern;
