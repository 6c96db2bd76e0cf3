//! Kafka's configs: their definitions, the checks of their values, and the table of topic configs.
//!
//! The tables of broker and group configs are in `headwater-metadata`. Start reading at [`ConfigSpec::parse`].

mod problem;
mod rows;
mod share_start;
mod spec;
mod topic;

pub use problem::ConfigProblem;
pub use share_start::ShareStart;
pub use spec::{
    Check, ConfigSpec, ConfigType, DefaultValue, Importance, Status, UpdateMode, Value, split_list,
};
pub use topic::TOPIC_CONFIGS;
