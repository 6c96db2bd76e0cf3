//! Types and functions from earlier releases, kept for API compatibility. The broker no longer uses them; they only
//! convert to and from the internal ones.

pub(crate) mod commands;
pub(crate) mod decide;
mod names;
