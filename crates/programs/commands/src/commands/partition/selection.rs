//! The options that select partitions.

use clap::Args;

/// The partitions that a command is about.
#[derive(Clone, Debug, Args)]
pub struct Selection {
    /// The topics [default: all, internal ones included]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only these partitions of each topic, with commas
    #[arg(long, short, value_name = "NUMBER", value_delimiter = ',', requires = "topics")]
    partition: Vec<i32>,
}

impl From<Selection> for headwater_operations::Selection {
    fn from(given: Selection) -> Self {
        Self::topics(given.topics).partitions(given.partition)
    }
}
