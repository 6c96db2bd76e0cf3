//! The keys of the records that are written to measure.

use clap::Args;

/// How many keys there are.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Keys {
    /// Give the records keys, this many different ones in turn; a compacted topic needs keys
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    keys: Option<u64>,
}

impl Keys {
    /// The key of a record, if they have any.
    pub fn of(self, number: u64) -> Option<String> {
        self.keys.map(|count| format!("key-{}", number % count.max(1)))
    }
}
