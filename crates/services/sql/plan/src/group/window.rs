//! The WINDOW clause: its checks, and the defaults of GRACE PERIOD and RETENTION.

use crate::Windowing;
use headwater_sql_syntax::{Emit, Query, SourceKind, SqlError, WindowKind};
use headwater_streams::{Hopping, Session};
use std::time::Duration;

/// Without GRACE PERIOD and RETENTION, a window takes rows until this long after its start.
const OPEN_MS_DEFAULT: i64 = 86_400_000;
/// A row updates each hopping window that holds it, and all these updates wait in memory.
const WINDOWS_PER_ROW_MAX: i64 = 100_000;
/// 10,000 years. The sum of a few such lengths does not overflow.
const LENGTH_MS_MAX: i64 = 10_000 * 366 * 86_400_000;

/// The windows of an aggregation.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    Whole,
    Windows {
        windows: Hopping,
        windowing: Windowing,
        size: Duration,
        grace: Duration,
        retention: Duration,
    },
    Sessions {
        session: Session,
        retention: Duration,
    },
}

impl Shape {
    pub fn of(query: &Query, input: SourceKind) -> Result<Self, SqlError> {
        let refuse = |reason: String| Err(query.from.name.error(reason));
        let is_final = query.emit == Some(Emit::Final);
        let Some(window) = query.window else {
            if is_final {
                return refuse("EMIT FINAL needs a WINDOW, because only a window ends".into());
            }
            return Ok(Self::Whole);
        };
        if input == SourceKind::Table {
            return refuse("WINDOW needs a stream, because the rows of a table have no end".into());
        }
        let (size_ms, advance_ms, windowing) = match window.kind {
            WindowKind::Tumbling { size_ms } => (size_ms, size_ms, Windowing::Tumbling { size_ms }),
            WindowKind::Hopping { size_ms, advance_ms } => {
                (size_ms, advance_ms, Windowing::Hopping { size_ms })
            }
            WindowKind::Session { gap_ms } => (gap_ms, gap_ms, Windowing::Session),
        };
        let lengths = [Some(size_ms), window.grace_ms, window.retention_ms];
        if size_ms < 1 || lengths.into_iter().flatten().any(|ms| ms > LENGTH_MS_MAX) {
            return refuse(
                "the lengths in WINDOW must lie between 1 millisecond and 10,000 years".into(),
            );
        }
        if !(1..=size_ms).contains(&advance_ms) {
            return refuse(
                "ADVANCE BY must lie between 1 millisecond and the SIZE of the window".into(),
            );
        }
        if (size_ms - 1) / advance_ms >= WINDOWS_PER_ROW_MAX {
            return refuse(format!(
                "each row would fall into more than {WINDOWS_PER_ROW_MAX} windows; raise ADVANCE BY"
            ));
        }
        let open_ms = window.retention_ms.map_or(OPEN_MS_DEFAULT, |ms| ms.min(OPEN_MS_DEFAULT));
        let grace_ms =
            window.grace_ms.unwrap_or(if is_final { 0 } else { (open_ms - size_ms).max(0) });
        let retention_ms = window.retention_ms.unwrap_or(size_ms + grace_ms);
        if retention_ms < size_ms + grace_ms {
            return refuse(format!(
                "RETENTION must cover the window and its GRACE PERIOD, which is {} milliseconds",
                size_ms + grace_ms
            ));
        }
        let [size, advance, grace, retention] = [size_ms, advance_ms, grace_ms, retention_ms]
            .map(|ms| Duration::from_millis(ms.unsigned_abs()));
        Ok(match windowing {
            Windowing::Session => {
                Self::Sessions { session: Session::with_gap(size).grace(grace), retention }
            }
            _ => Self::Windows {
                windows: Hopping::of(size, advance).grace(grace),
                windowing,
                size,
                grace,
                retention,
            },
        })
    }

    pub fn windowing(self) -> Option<Windowing> {
        match self {
            Self::Whole => None,
            Self::Windows { windowing, .. } => Some(windowing),
            Self::Sessions { .. } => Some(Windowing::Session),
        }
    }
}
