//! Types and functions from earlier releases, which only convert to and from the internal ones. The broker uses one of
//! them: the conversion of a plain `Command` into an `OpenCommand`.

pub(crate) mod commands;
pub(crate) mod decide;
