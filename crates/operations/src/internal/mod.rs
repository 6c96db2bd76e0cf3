//! The topics of the platform's services. Only the other crates of Headwater use this module.

mod growth;
mod topics;

pub use growth::{GROWTH_INTERVAL, Grower, Grown};
pub use topics::{ServiceTopics, TopicKind};
