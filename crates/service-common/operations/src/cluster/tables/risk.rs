//! Decides whether retention or compaction is about to remove records that a table lacks. It does no I/O.
//!
//! A table is at risk once it has used half of a limit, so the operator has the other half to act.

use super::Pace;
use serde::{Serialize, Serializer};
use std::fmt;

/// The limit that threatens a table. The most urgent comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// The cleaner may compact records that the table lacks.
    Compaction,
    /// The records that the table lacks take half of `retention.bytes`.
    RetentionBytes,
    /// The first of them has lived for half of `retention.ms`.
    RetentionTime,
    /// The log starts after the table's position. The sink stores the gap when it continues.
    Overtaken,
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Compaction => "min.compaction.lag.ms",
            Self::RetentionBytes => "retention.bytes",
            Self::RetentionTime => "retention.ms",
            Self::Overtaken => "overtaken",
        })
    }
}

impl Serialize for Risk {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A topic's settings. A limit is `None` if it does not apply.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limits {
    pub retention_ms: Option<u64>,
    pub retention_bytes: Option<u64>,
    pub compaction_lag_ms: Option<u64>,
    pub target_lag_ms: u64,
    pub is_tiered: bool,
}

/// The records of one partition that the table lacks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pending {
    /// The highest of [`Limits::ages_ms`] that the first of them has passed.
    pub age_ms: Option<u64>,
    /// An estimate of their size.
    pub bytes: Option<u64>,
}

impl Limits {
    /// The ages that decide: for retention, for compaction, and for a good pace.
    pub fn ages_ms(&self, pace: Pace) -> [Option<u64>; 3] {
        let retention = self.retention_ms.map(|it| it / 2);
        let compaction = self.compaction_lag_ms.map(|it| it / 2);
        match pace {
            Pace::Unknown | Pace::KeepsUp => [None; 3],
            Pace::Stalled => [retention, compaction, None],
            // A good pace reads records twice as fast as they came, and ends long before the newest expire.
            Pace::Behind(backlog_ms) => [
                retention,
                compaction.map(|it| it.max(self.target_lag_ms)),
                Some(backlog_ms.saturating_mul(2))
                    .filter(|it| retention.is_none_or(|limit| *it <= limit)),
            ],
        }
    }

    pub fn risk(&self, pace: Pace, partitions: &[Pending]) -> Option<Risk> {
        let age_ms = partitions.iter().filter_map(|it| it.age_ms).max();
        let [expires, compacts, has_good_pace] =
            self.ages_ms(pace).map(|limit| limit.is_some() && age_ms >= limit);
        if pace <= Pace::KeepsUp || has_good_pace {
            return None;
        }
        let bytes = partitions.iter().filter_map(|it| it.bytes).max();
        let overflows = self.retention_bytes.is_some_and(|limit| bytes >= Some(limit / 2));
        let risks = [
            (expires, Risk::RetentionTime),
            (overflows, Risk::RetentionBytes),
            (compacts, Risk::Compaction),
        ];
        risks.into_iter().find(|it| it.0).map(|it| it.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn risk(limits: Limits, pace: Pace, age_ms: u64, bytes: u64) -> Option<Risk> {
        let limits = Limits { target_lag_ms: 60_000, ..limits };
        let age_ms = limits.ages_ms(pace).into_iter().flatten().filter(|it| *it < age_ms).max();
        limits.risk(pace, &[Pending::default(), Pending { age_ms, bytes: Some(bytes) }])
    }

    #[test]
    fn half_of_the_retention_time_is_a_risk_unless_the_pace_is_good() {
        let week = Limits { retention_ms: Some(168 * HOUR), ..Limits::default() };
        for (pace, age_hours, is_at_risk) in [
            (Pace::Stalled, 83, false),
            (Pace::Stalled, 85, true),
            (Pace::KeepsUp, 9_000, false),
            (Pace::Unknown, 167, false),
            (Pace::Behind(2 * HOUR), 167, false),
            (Pace::Behind(43 * HOUR), 9_000, true),
            (Pace::Behind(100 * HOUR), 85, true),
            (Pace::Behind(100 * HOUR), 83, false),
        ] {
            let expected = is_at_risk.then_some(Risk::RetentionTime);
            assert_eq!(risk(week, pace, age_hours * HOUR, 0), expected, "{pace:?} {age_hours}");
        }
        assert_eq!(risk(Limits::default(), Pace::Stalled, u64::MAX, u64::MAX), None);
    }

    #[test]
    fn half_of_the_retention_size_is_a_risk_unless_the_pace_is_good() {
        let limits = Limits { retention_bytes: Some(1000), ..Limits::default() };
        assert_eq!(risk(limits, Pace::Stalled, 1, 499), None);
        assert_eq!(risk(limits, Pace::Stalled, 1, 500), Some(Risk::RetentionBytes));
        assert_eq!(risk(limits, Pace::Behind(HOUR), HOUR, 900), Some(Risk::RetentionBytes));
        assert_eq!(risk(limits, Pace::Behind(HOUR), 3 * HOUR, 900), None);
    }

    #[test]
    fn compaction_is_a_risk_for_a_table_that_stands_or_falls_behind() {
        let lag = |it| Limits { compaction_lag_ms: Some(it), ..Limits::default() };
        assert_eq!(risk(lag(0), Pace::Stalled, 1, 0), Some(Risk::Compaction));
        assert_eq!(risk(lag(4 * HOUR), Pace::Stalled, HOUR, 0), None);
        assert_eq!(risk(lag(4 * HOUR), Pace::Stalled, 3 * HOUR, 0), Some(Risk::Compaction));
        assert_eq!(risk(lag(0), Pace::Behind(40_000), 30_000, 0), None);
        assert_eq!(risk(lag(0), Pace::Behind(HOUR), HOUR, 0), Some(Risk::Compaction));
        assert_eq!(risk(lag(0), Pace::Behind(HOUR), 100 * HOUR, 0), None);
    }
}
