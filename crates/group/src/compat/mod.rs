//! The released [`Groups`] and its closed enums, as adapters for `GroupCoordinator`. The broker does not use them.
//!
//! Here the machine's own types have the prefix `Any`, as in the released `From` implementations.

mod api;
mod groups;
mod record;

pub use api::{Api, Request, Response};
pub use groups::{Groups, Loader, News, Shard};
pub use record::Record;
