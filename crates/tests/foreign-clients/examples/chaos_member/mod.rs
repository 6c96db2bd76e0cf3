//! The part that the members of a group under `cargo xtask chaos` share.
//!
//! A member says `gets PARTITION` and `record PARTITION OFFSET VALUE`. Before each commit it looks up the committed
//! offsets and says `finds PARTITION OFFSET`. Then it says `commits PARTITION OFFSET`, and after the coordinator's
//! acknowledgement `committed PARTITION OFFSET`.

use crate::chaos_common::{name, say};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time between two commits.
pub const COMMIT_EVERY: Duration = Duration::from_millis(300);

/// A member's settings, in Kafka's names.
pub fn settings<'a>(group: &'a str, protocol: &'a str) -> Vec<(&'a str, &'a str)> {
    let mut settings = vec![
        ("group.id", group),
        ("group.protocol", protocol),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
        // A rebalance waits so long for a member, and the chore's patience must outlast it.
        ("max.poll.interval.ms", "20000"),
    ];
    if protocol == "classic" {
        settings.extend([
            ("session.timeout.ms", "6000"),
            ("heartbeat.interval.ms", "500"),
            ("partition.assignment.strategy", "range"),
        ]);
    }
    settings
}

/// The next offset of each partition that the member owns and has read from.
#[derive(Clone, Default)]
pub struct Positions(Arc<Mutex<BTreeMap<i32, i64>>>);

impl Positions {
    /// The group has assigned a partition.
    pub fn get(&self, partition: i32) {
        say(format_args!("gets {partition}"));
    }

    /// The group has revoked a partition.
    pub fn give(&self, partition: i32) {
        self.0.lock().remove(&partition);
    }

    /// A record has come.
    pub fn read(&self, partition: i32, offset: i64, value: Option<&[u8]>) {
        say(format_args!("record {partition} {offset} {}", name(value.unwrap_or_default())));
        self.0.lock().insert(partition, offset + 1);
    }

    /// The offsets to commit, if there are any.
    pub fn offsets(&self) -> Option<Vec<(i32, i64)>> {
        let offsets: Vec<_> = self.0.lock().clone().into_iter().collect();
        (!offsets.is_empty()).then_some(offsets)
    }
}

/// Says a word for each partition and offset.
pub fn report(word: &str, offsets: &[(i32, i64)]) {
    for (partition, offset) in offsets {
        say(format_args!("{word} {partition} {offset}"));
    }
}
