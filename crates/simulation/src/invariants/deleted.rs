//! Checks that deleted records do not come back.

use super::{Invariant, Observation};
use headwater_history::Key;
use std::collections::BTreeMap;

/// Checks that records stay deleted once DeleteRecords is acknowledged, even after a crash.
#[derive(Debug, Default)]
pub struct DeletedRecords {
    below: BTreeMap<Key, i64>,
}

impl Invariant for DeletedRecords {
    fn rule(&self) -> &'static str {
        "deleted records do not come back"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        match *observation {
            Observation::Deleted { key, below } => {
                let known = self.below.entry(key).or_insert(below);
                *known = below.max(*known);
                None
            }
            Observation::LastReading { key, offset } => {
                let below = self.below.get(&key).copied().unwrap_or(0);
                (offset < below).then(|| {
                    format!("{key}: offset {offset} is read, and all before {below} was deleted")
                })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_a_deleted_record_is_reported() {
        let mut deleted = DeletedRecords::default();
        let key = Key(1);
        assert_eq!(deleted.see(&Observation::LastReading { key, offset: 0 }), None);
        assert_eq!(deleted.see(&Observation::Deleted { key, below: 5 }), None);
        assert_eq!(deleted.see(&Observation::LastReading { key, offset: 5 }), None);
        assert!(deleted.see(&Observation::LastReading { key, offset: 4 }).is_some());
    }
}
