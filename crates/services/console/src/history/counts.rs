//! Numbers of records as pages get them: each tells whether it is an estimate.

use crate::calls::Long;
use headwater_operations::groups;
use headwater_operations::groups::lag::Partition;
use serde::Serialize;
use ts_rs::TS;

#[derive(Clone, Copy, Serialize, TS)]
pub(crate) struct Counted {
    pub value: Long,
    /// Whether it counts offsets, so that it may include markers, and aborted or compacted records.
    pub is_estimate: bool,
}

/// The lag of a group in some partitions.
#[derive(Clone, Copy, Default, Serialize, TS)]
pub(crate) struct Lag {
    /// `None` if it is known in no partition.
    pub records: Option<Counted>,
    /// The number of committed offsets that lie before the start of their log or beyond its end.
    pub out_of_range: usize,
    /// Whether `records` leaves out partitions whose lag is unknown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[ts(as = "Option<bool>", optional)]
    pub is_partial: bool,
}

impl Counted {
    pub fn sum(all: impl IntoIterator<Item = Counted>) -> Option<Counted> {
        all.into_iter().reduce(|sum, one| Counted {
            value: Long(sum.value.0.saturating_add(one.value.0)),
            is_estimate: sum.is_estimate || one.is_estimate,
        })
    }
}

impl From<groups::Count> for Counted {
    fn from(count: groups::Count) -> Counted {
        Counted { value: Long(count.records), is_estimate: count.is_estimate }
    }
}

impl Lag {
    pub const UNKNOWN: Lag = Lag { records: None, out_of_range: 0, is_partial: true };

    pub fn sum(all: impl IntoIterator<Item = Lag>) -> Lag {
        all.into_iter().fold(Lag::default(), |sum, one| Lag {
            records: Counted::sum(sum.records.into_iter().chain(one.records)),
            out_of_range: sum.out_of_range + one.out_of_range,
            is_partial: sum.is_partial || one.is_partial,
        })
    }

    /// The lag, unless a part of it is unknown.
    pub fn total(&self) -> Option<i64> {
        self.value().filter(|_| !self.is_partial)
    }

    /// The known part of the lag.
    pub fn value(&self) -> Option<i64> {
        self.records.map(|it| it.value.0)
    }
}

impl From<groups::Lag> for Lag {
    fn from(lag: groups::Lag) -> Lag {
        Lag {
            records: lag.count.map(Counted::from),
            out_of_range: lag.is_out_of_range.into(),
            is_partial: false,
        }
    }
}

impl From<&Partition> for Lag {
    fn from(row: &Partition) -> Lag {
        let counted = |lag| Counted { value: Long(lag), is_estimate: row.lag_is_estimate };
        // Beyond the log's end the lag is unknown.
        let lag = row.lag.filter(|_| row.committed <= row.end);
        Lag {
            records: lag.map(counted),
            out_of_range: row.out_of_range.into(),
            is_partial: row.lag_is_unknown,
        }
    }
}
