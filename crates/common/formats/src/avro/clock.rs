//! Avro's dates, times and timestamps as the texts of ISO 8601.

use super::plan::Op;
use headwater_schemas::avro::model::Node;
use jiff::civil::DateTime;
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const SECOND_NANOS: i128 = 1_000_000_000;

/// The meaning of an integer. Each number here is the count of digits after the second.
#[derive(Clone, Copy)]
pub(super) enum Clock {
    Date,
    Time(usize),
    Utc(usize),
    Local(usize),
}

impl Clock {
    pub fn of(node: &Node, op: &Op) -> Option<Self> {
        let digits = |unit| ["millis", "micros", "nanos"].iter().position(|it| *it == unit);
        let named = node.logical_type().and_then(|name| name.rsplit_once('-'));
        match (op, named.and_then(|(name, unit)| Some((name, 3 * digits(unit)? + 3)))) {
            (Op::Date, _) => Some(Self::Date),
            (Op::Time, _) => Some(Self::Time(3)),
            (Op::Timestamp, _) => Some(Self::Utc(3)),
            (_, Some(("time", digits))) => Some(Self::Time(digits)),
            (_, Some(("timestamp", digits))) => Some(Self::Utc(digits)),
            (_, Some(("local-timestamp", digits))) => Some(Self::Local(digits)),
            _ => None,
        }
    }

    /// `None` means that the number is beyond the year 9999, or not within a day for a time.
    pub fn text(self, number: i64) -> Option<String> {
        let nanos = i128::from(number) * self.unit_nanos();
        let seconds = (nanos / SECOND_NANOS)
            .try_into()
            .ok()
            .filter(|it: &i64| it.unsigned_abs() < 1 << 40)?;
        let moment =
            EPOCH.checked_add(SignedDuration::new(seconds, (nanos % SECOND_NANOS) as i32)).ok()?;
        match self {
            Self::Date => Some(moment.date().to_string()),
            Self::Time(digits) => {
                (moment.date() == EPOCH.date()).then(|| format!("{:.digits$}", moment.time()))
            }
            Self::Utc(digits) => Some(format!("{moment:.digits$}Z")),
            Self::Local(digits) => Some(format!("{moment:.digits$}")),
        }
    }

    /// `None` means that the text has another form, that it is finer than the unit, or that it is a leap second.
    pub fn number(self, text: &str) -> Option<i64> {
        // The parsers would drop the offset of a civil time, and turn a leap second into the second before.
        let time = match self {
            Self::Time(_) => text,
            _ => text.split_once(['T', 't', ' ']).unwrap_or_default().1,
        };
        let digits = time.bytes().filter(|byte| *byte != b':').take_while(u8::is_ascii_digit);
        if digits.skip(4).eq(*b"60") {
            return None;
        }
        let has_offset = time.contains(['+', '-', '[']);
        let civil = |text: &str| {
            text.parse::<DateTime>().ok().filter(|_| !has_offset).map(|it| it.duration_since(EPOCH))
        };
        let since = match (self, text.strip_suffix('Z')) {
            (Self::Date | Self::Local(_), _) => civil(text)?,
            (Self::Time(_), _) => civil(&format!("1970-01-01T{text}"))?,
            (Self::Utc(_), Some(text)) => civil(text)?,
            (Self::Utc(_), None) => text.parse::<Timestamp>().ok()?.as_duration(),
        };
        let (nanos, unit) = (since.as_nanos(), self.unit_nanos());
        (nanos / unit).try_into().ok().filter(|_| nanos % unit == 0)
    }

    /// A text of the right form, for messages.
    pub fn example(self) -> String {
        self.text(0).unwrap_or_default()
    }

    fn unit_nanos(self) -> i128 {
        match self {
            Self::Date => 86_400 * SECOND_NANOS,
            Self::Time(digits) | Self::Utc(digits) | Self::Local(digits) => {
                SECOND_NANOS / 10_i128.pow(digits as u32)
            }
        }
    }
}
