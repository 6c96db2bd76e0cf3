//! The fields of a date and a time, and their names.

use super::Length;
use crate::clock::DAY_MS;
use jiff::civil::{Date, DateTime, Time, date};
use jiff::{SignedDuration, Span};

pub(super) const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// The modified Julian day of 1970-01-01.
pub(super) const JULIAN_EPOCH: i64 = 40_587;

pub(super) const OUT_OF_RANGE: &str = "the year is not between -9999 and 9999";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Field {
    Era,
    Year,
    YearOfEra,
    WeekYear,
    Quarter,
    Month,
    Week,
    WeekOfMonth,
    /// The days 1 to 7 of a month are its week 1.
    AlignedWeek,
    JulianDay,
    DayOfYear,
    Day,
    /// Sunday is 1.
    Weekday,
    Afternoon,
    Hour,
    Hour1To24,
    Hour0To11,
    Hour1To12,
    Minute,
    Second,
    Nano,
    MilliOfDay,
    NanoOfDay,
}

impl Field {
    pub fn of(letter: char) -> Option<Self> {
        Some(match letter {
            'G' => Self::Era,
            'u' => Self::Year,
            'y' => Self::YearOfEra,
            'Y' => Self::WeekYear,
            'Q' | 'q' => Self::Quarter,
            'M' | 'L' => Self::Month,
            'w' => Self::Week,
            'W' => Self::WeekOfMonth,
            'F' => Self::AlignedWeek,
            'g' => Self::JulianDay,
            'D' => Self::DayOfYear,
            'd' => Self::Day,
            'E' | 'e' | 'c' => Self::Weekday,
            'a' => Self::Afternoon,
            'H' => Self::Hour,
            'k' => Self::Hour1To24,
            'K' => Self::Hour0To11,
            'h' => Self::Hour1To12,
            'm' => Self::Minute,
            's' => Self::Second,
            'n' => Self::Nano,
            'A' => Self::MilliOfDay,
            'N' => Self::NanoOfDay,
            _ => return None,
        })
    }

    pub fn is_time(self) -> bool {
        self >= Self::Afternoon
    }

    pub fn get(self, moment: DateTime) -> i64 {
        let (year, hour) = (i64::from(moment.year()), i64::from(moment.hour()));
        let (day, in_year) = (i64::from(moment.day()), i64::from(moment.day_of_year()));
        let weekday = i64::from(moment.weekday().to_sunday_one_offset());
        // A week belongs to the year of its Saturday.
        let saturday = in_year + 7 - weekday;
        let ends_next_year = saturday > i64::from(moment.days_in_year());
        let in_day = || moment.time().duration_since(Time::midnight());
        match self {
            Self::Era => i64::from(year > 0),
            Self::Year => year,
            Self::YearOfEra if year > 0 => year,
            Self::YearOfEra => 1 - year,
            Self::WeekYear => year + i64::from(ends_next_year),
            Self::Quarter => (i64::from(moment.month()) + 2) / 3,
            Self::Month => moment.month().into(),
            Self::Week if ends_next_year => 1,
            Self::Week => (saturday + 6) / 7,
            Self::WeekOfMonth => (day + 13 - weekday) / 7,
            Self::AlignedWeek => (day + 6) / 7,
            Self::JulianDay => to_millis(moment).div_euclid(DAY_MS) + JULIAN_EPOCH,
            Self::DayOfYear => in_year,
            Self::Day => day,
            Self::Weekday => weekday,
            Self::Afternoon => hour / 12,
            Self::Hour => hour,
            Self::Hour1To24 => (hour + 23) % 24 + 1,
            Self::Hour0To11 => hour % 12,
            Self::Hour1To12 => (hour + 11) % 12 + 1,
            Self::Minute => moment.minute().into(),
            Self::Second => moment.second().into(),
            Self::Nano => moment.subsec_nanosecond().into(),
            Self::MilliOfDay => in_day().as_millis() as i64,
            Self::NanoOfDay => in_day().as_nanos() as i64,
        }
    }

    /// Each value of the field with its name.
    pub fn names(self, length: Length) -> impl Iterator<Item = (i64, &'static str)> {
        let (first, names) = match (self, length) {
            (Self::Era, Length::Full) => (0, "Before Christ,Anno Domini"),
            (Self::Era, _) => (0, "BC,AD"),
            (Self::Afternoon, _) => (0, "AM,PM"),
            (Self::Quarter, Length::Short) => (1, "Q1,Q2,Q3,Q4"),
            (Self::Quarter, _) => (1, "1st quarter,2nd quarter,3rd quarter,4th quarter"),
            (Self::Weekday, _) => (1, "Sunday,Monday,Tuesday,Wednesday,Thursday,Friday,Saturday"),
            _ => (
                1,
                "January,February,March,April,May,June,July,August,September,October,November,\
                 December",
            ),
        };
        let letters = match length {
            Length::Narrow => 1,
            Length::Short => 3,
            Length::Full => usize::MAX,
        };
        (first..).zip(names.split(',').map(move |name| name.get(..letters).unwrap_or(name)))
    }
}

pub(super) fn from_millis(millis: i64) -> Result<DateTime, String> {
    EPOCH.checked_add(SignedDuration::from_millis(millis)).map_err(|_| OUT_OF_RANGE.into())
}

pub(super) fn to_millis(moment: DateTime) -> i64 {
    moment.duration_since(EPOCH).as_nanos().div_euclid(1_000_000) as i64
}

pub(super) fn add_days(date: Date, days: i64) -> Option<Date> {
    date.checked_add(Span::new().try_days(days).ok()?).ok()
}
