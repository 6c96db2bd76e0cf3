//! The combined progress of a group's members in one partition.

use std::collections::BTreeSet;

/// The records of a partition that some member has processed. The partition's offsets must have no gaps.
#[derive(Debug, Default)]
pub struct Progress {
    /// All records before this offset have been processed.
    before: i64,
    /// The offsets above `before` that were processed out of order.
    ahead: BTreeSet<i64>,
}

impl Progress {
    /// Marks a record as processed. Marking it again has no effect.
    pub fn done(&mut self, offset: i64) {
        if offset >= self.before {
            self.ahead.insert(offset);
        }
        while self.ahead.remove(&self.before) {
            self.before += 1;
        }
    }

    /// The first offset that no member has processed.
    pub fn before(&self) -> i64 {
        self.before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unprocessed_record_holds_back_the_progress() {
        let mut progress = Progress::default();
        for offset in [0, 2, 3] {
            progress.done(offset);
        }
        assert_eq!(progress.before(), 1);
        progress.done(1);
        progress.done(2);
        assert_eq!(progress.before(), 4);
    }
}
