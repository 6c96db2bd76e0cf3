//! Which offset is meant, given what a partition's log holds.

use crate::Error;
use headwater_client::admin::PartitionKey;
use std::collections::BTreeMap;

/// The place a group shall go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The first record that is there.
    Earliest,
    /// Behind the last record.
    Latest,
    /// This offset, or what is nearest to it.
    Offset(i64),
    /// The first record since a time, in ms since 1970.
    Since(i64),
    /// So many offsets forward, or back.
    Shift(i64),
    /// Where the group is already.
    Current,
    /// An offset for each partition.
    Each(BTreeMap<PartitionKey, i64>),
}

/// What is known of a partition. `start <= end`.
#[derive(Clone, Copy, Debug)]
pub struct Known {
    /// The first offset that is there.
    pub start: i64,
    /// Behind the last one.
    pub end: i64,
    /// Where the group is.
    pub current: Option<i64>,
    /// The first record since the time asked for, if there is one.
    pub since: Option<i64>,
}

impl Target {
    /// The offset in one partition, within what its log holds.
    pub(super) fn offset(&self, key: &PartitionKey, known: Known) -> Result<i64, Error> {
        let within = |offset: i64| offset.min(known.end).max(known.start);
        match self {
            Self::Earliest => Ok(known.start),
            Self::Latest => Ok(known.end),
            Self::Offset(offset) => Ok(within(*offset)),
            Self::Since(_) => Ok(known.since.unwrap_or(known.end)),
            Self::Shift(by) => match known.current {
                Some(current) => Ok(within(current.saturating_add(*by))),
                None => Err(Error::NothingToShift(key.clone())),
            },
            Self::Current => Ok(known.current.unwrap_or(known.end)),
            Self::Each(offsets) => match offsets.get(key) {
                Some(offset) => Ok(within(*offset)),
                None => Err(Error::NoOffsetGiven(key.clone())),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_stays_within_the_log() {
        let known = Known { start: 5, end: 20, current: Some(7), since: None };
        let key = PartitionKey::new("t", 0);
        let offset = |target: Target| target.offset(&key, known);
        assert_eq!(offset(Target::Earliest), Ok(5));
        assert_eq!(offset(Target::Latest), Ok(20));
        assert_eq!(offset(Target::Offset(4)), Ok(5));
        assert_eq!(offset(Target::Offset(20)), Ok(20));
        assert_eq!(offset(Target::Offset(21)), Ok(20));
        assert_eq!(offset(Target::Shift(-1)), Ok(6));
        assert_eq!(offset(Target::Shift(i64::MIN)), Ok(5));
        assert_eq!(offset(Target::Shift(i64::MAX)), Ok(20));
        assert_eq!(offset(Target::Current), Ok(7));
        assert_eq!(offset(Target::Each([(key.clone(), 99)].into())), Ok(20));
        assert!(offset(Target::Each(BTreeMap::new())).is_err());
    }

    #[test]
    fn a_group_that_is_nowhere_goes_to_the_end_and_cannot_be_shifted() {
        let known = Known { start: 5, end: 20, current: None, since: Some(9) };
        let key = PartitionKey::new("t", 0);
        assert_eq!(Target::Current.offset(&key, known), Ok(20));
        assert!(Target::Shift(1).offset(&key, known).is_err());
        assert_eq!(Target::Since(0).offset(&key, known), Ok(9));
        let nothing_since = Known { since: None, ..known };
        assert_eq!(Target::Since(0).offset(&key, nothing_since), Ok(20));
    }
}
