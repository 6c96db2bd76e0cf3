//! Checks the high watermarks that clients see.

use super::{Invariant, Observation};
use headwater_history::{Key, Process};
use std::collections::BTreeMap;

/// Checks that a reader never sees a high watermark decrease, even across a restart.
#[derive(Debug, Default)]
pub struct HighWatermarks {
    highest: BTreeMap<(Process, Key), i64>,
}

impl Invariant for HighWatermarks {
    fn rule(&self) -> &'static str {
        "a high watermark never moves back"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::HighWatermark { reader, key, offset } = *observation else { return None };
        let highest = self.highest.entry((reader, key)).or_insert(offset);
        if offset < *highest {
            return Some(format!("{key}: it is {offset} and was {highest}"));
        }
        *highest = offset;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_watermark_that_moves_back_is_reported() {
        let mut marks = HighWatermarks::default();
        let mut see = |reader, offset| {
            marks.see(&Observation::HighWatermark { reader: Process(reader), key: Key(1), offset })
        };
        assert_eq!((see(1, 3), see(1, 3), see(1, 9), see(2, 8)), (None, None, None, None));
        assert!(see(1, 8).is_some());
    }
}
