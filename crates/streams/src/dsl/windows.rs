//! The settings of windows and of `suppress`. All durations count in whole milliseconds.

use crate::operators::aggregate::Shape;
use std::time::Duration;

/// One second.
pub const SECOND: Duration = Duration::from_secs(1);
/// 60 seconds.
pub const MINUTE: Duration = Duration::from_secs(60);
/// 60 minutes.
pub const HOUR: Duration = Duration::from_secs(3_600);
/// 24 hours.
pub const DAY: Duration = Duration::from_secs(86_400);

/// The sum of three durations does not overflow.
const DURATION_MS_MAX: i64 = i64::MAX / 4;

pub(super) fn millis(duration: Duration) -> i64 {
    duration.as_millis().min(DURATION_MS_MAX as u128) as i64
}

/// Windows of one size that follow each other, counted from 1970.
#[derive(Clone, Copy, Debug)]
pub struct Tumbling {
    size: i64,
    grace: i64,
}

impl Tumbling {
    /// Windows without grace.
    pub fn of(size: Duration) -> Self {
        Self { size: millis(size), grace: 0 }
    }
}

/// Windows of one size that overlap.
#[derive(Clone, Copy, Debug)]
pub struct Hopping {
    size: i64,
    advance: i64,
    grace: i64,
}

impl Hopping {
    /// A window starts at each multiple of `advance`, which must not exceed `size`.
    pub fn of(size: Duration, advance: Duration) -> Self {
        Self { size: millis(size), advance: millis(advance), grace: 0 }
    }
}

/// One window for each distinct set of records that lie close together. Its end is inclusive.
#[derive(Clone, Copy, Debug)]
pub struct Sliding {
    size: i64,
    grace: i64,
}

impl Sliding {
    /// The timestamps in a window differ by at most `size`.
    pub fn of(size: Duration) -> Self {
        Self { size: millis(size), grace: 0 }
    }
}

/// Windows that grow until their key pauses.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    pub(super) gap: i64,
    pub(super) grace: i64,
}

impl Session {
    /// A longer pause than `gap` ends a session.
    pub fn with_gap(gap: Duration) -> Self {
        Self { gap: millis(gap), grace: 0 }
    }
}

/// The distance in time within which the records of two streams join.
#[derive(Clone, Copy, Debug)]
pub struct JoinWindow {
    pub(super) before: i64,
    pub(super) after: i64,
    pub(super) grace: i64,
    pub(super) is_eager: bool,
}

impl JoinWindow {
    /// The same distance in both directions.
    pub fn of(distance: Duration) -> Self {
        Self { before: millis(distance), after: millis(distance), grace: 0, is_eager: false }
    }

    /// The other stream's record may be this much older.
    #[must_use]
    pub fn before(self, distance: Duration) -> Self {
        Self { before: millis(distance), ..self }
    }

    /// The other stream's record may be this much newer.
    #[must_use]
    pub fn after(self, distance: Duration) -> Self {
        Self { after: millis(distance), ..self }
    }

    /// A left or outer join emits a record without a partner at once, as Java did before KIP-633.
    /// A later partner gives a second result.
    #[must_use]
    pub fn eager(self) -> Self {
        Self { is_eager: true, ..self }
    }
}

macro_rules! with_grace {
    ($($kind:ty),*) => {$(
        impl $kind {
            /// A window takes records for this much stream time after its end. The default is 0.
            #[must_use]
            pub fn grace(self, grace: Duration) -> Self {
                Self { grace: millis(grace), ..self }
            }
        }
    )*};
}

with_grace!(Tumbling, Hopping, Sliding, Session, JoinWindow);

/// [`Tumbling`], [`Hopping`] or [`Sliding`] windows.
#[derive(Clone, Copy, Debug)]
pub struct Windows {
    pub(super) shape: Shape,
    pub(super) size: i64,
    pub(super) grace: i64,
}

impl From<Tumbling> for Windows {
    fn from(Tumbling { size, grace }: Tumbling) -> Self {
        Hopping { size, advance: size, grace }.into()
    }
}

impl From<Hopping> for Windows {
    fn from(Hopping { size, advance, grace }: Hopping) -> Self {
        Self { shape: Shape::Hopping { size, advance, grace }, size, grace }
    }
}

impl From<Sliding> for Windows {
    fn from(Sliding { size, grace }: Sliding) -> Self {
        Self { shape: Shape::Sliding { size, grace }, size, grace }
    }
}

/// The rule by which [`Table::suppress`](crate::Table::suppress) holds updates back.
#[derive(Clone, Copy, Debug)]
pub struct Suppress {
    pub(super) wait: Option<i64>,
    pub(super) records_max: i64,
    pub(super) has_low_watermark: bool,
}

impl Suppress {
    /// Each window gives one result, when stream time has passed its end and its grace.
    pub fn until_window_closes() -> Self {
        Self { wait: None, records_max: i64::MAX, has_low_watermark: false }
    }

    /// As [`until_window_closes`](Self::until_window_closes), but a quiet task does not wait for a newer record.
    /// The low watermark closes all windows of the task, so the task should have no other aggregation.
    pub fn until_input_passes() -> Self {
        Self { has_low_watermark: true, ..Self::until_window_closes() }
    }

    /// A key gives its latest value this much stream time after its first update.
    pub fn until_time_limit(wait: Duration) -> Self {
        Self { wait: Some(millis(wait)), ..Self::until_window_closes() }
    }

    /// Limits the keys that a task holds back. With a time limit, the oldest key leaves early.
    /// Otherwise the application stops.
    #[must_use]
    pub fn max_records(self, count: u32) -> Self {
        Self { records_max: count.into(), ..self }
    }
}
