//! [`Groups`] and its exhaustive enums from earlier releases, kept for API compatibility as wrappers around
//! `GroupCoordinator`. The broker does not use them.
//!
//! This module imports the types of `GroupCoordinator` with the prefix `Any`, which is how the released `From`
//! implementations name them.

mod api;
mod groups;
mod record;

pub use api::{Api, Request, Response};
pub use groups::{Groups, Loader, News, Shard};
pub use record::Record;
