//! Checks that a committed offset always holds the same record.

use super::{Invariant, Observation};
use headwater_history::Key;
use std::collections::BTreeMap;

/// Checks that a committed record never changes.
#[derive(Debug, Default)]
pub struct LogChains {
    /// The value at each offset of each partition, or `None` if it has not been seen.
    logs: BTreeMap<Key, Vec<Option<u64>>>,
}

/// The maximum number of offsets tracked per partition. No workload reaches it.
const OFFSETS_MAX: usize = 1 << 24;

impl Invariant for LogChains {
    fn rule(&self) -> &'static str {
        "a committed record never changes"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Record { key, offset, value } = *observation else { return None };
        let index = usize::try_from(offset).ok().filter(|index| *index < OFFSETS_MAX)?;
        let log = self.logs.entry(key).or_default();
        if log.len() <= index {
            log.resize(index + 1, None);
        }
        let slot = log.get_mut(index)?;
        match *slot {
            Some(known) if known != value => Some(format!(
                "{key} offset {offset}: value {value} stands where value {known} stood"
            )),
            _ => {
                *slot = Some(value);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_value_at_an_offset_is_reported() {
        let mut chains = LogChains::default();
        let mut see =
            |offset, value| chains.see(&Observation::Record { key: Key(1), offset, value });
        assert_eq!(see(5, 50), None);
        assert_eq!(see(4, 40), None);
        assert_eq!(see(5, 50), None);
        assert!(see(5, 51).is_some());
    }
}
