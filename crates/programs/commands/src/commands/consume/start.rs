//! Where reading begins, as people write it.

use crate::time::parse_moment_ms;
use headwater_consumer::{OffsetReset, StartAt};
use std::str::FromStr;

/// A place in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum From {
    /// The first record that is there.
    Beginning,
    /// Behind the last one.
    End,
    /// An offset.
    Offset(i64),
    /// So many records before the end.
    Last(i64),
    /// A time in milliseconds since 1970.
    Time(i64),
}

impl FromStr for From {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(moment) = text.strip_prefix('@').or(text.strip_prefix("s@")) {
            return parse_moment_ms(moment).map(|ms| Self::Time(ms.max(0)));
        }
        let number = |text: &str| text.parse().ok().filter(|&number: &i64| number >= 0);
        let found = match text {
            "beginning" | "earliest" | "start" | "oldest" => Some(Self::Beginning),
            "end" | "latest" | "newest" => Some(Self::End),
            _ => match text.strip_prefix('-') {
                Some(count) => number(count).map(Self::Last),
                None => number(text).map(Self::Offset),
            },
        };
        found.ok_or_else(|| "beginning, end, OFFSET, -COUNT or @TIME is expected".to_owned())
    }
}

impl From {
    /// Whether the partition's first and last offsets must be known.
    pub fn needs_ends(self) -> bool {
        matches!(self, Self::Offset(_) | Self::Last(_))
    }

    /// The place in a partition with these first and last offsets, if each offset has a record.
    pub fn place(self, begin: i64, end: i64) -> StartAt {
        match self {
            Self::Beginning => StartAt::Earliest,
            Self::End => StartAt::Latest,
            // Elsewhere there is nothing to begin at: it would count as a position that was lost.
            Self::Offset(offset) => StartAt::Offset(offset.min(end).max(begin)),
            Self::Last(count) => StartAt::Offset(end.saturating_sub(count).max(begin)),
            Self::Time(ms) => StartAt::Timestamp(ms),
        }
    }

    /// The same for a group that has committed nothing.
    pub fn reset(self) -> Option<OffsetReset> {
        match self {
            Self::Beginning => Some(OffsetReset::Earliest),
            Self::End => Some(OffsetReset::Latest),
            Self::Offset(_) | Self::Last(_) | Self::Time(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_read() {
        for (text, place) in [
            ("beginning", From::Beginning),
            ("start", From::Beginning),
            ("latest", From::End),
            ("7", From::Offset(7)),
            ("-7", From::Last(7)),
            ("@1700000000000", From::Time(1_700_000_000_000)),
            ("@2023-11-14T22:13:20", From::Time(1_700_000_000_000)),
        ] {
            assert_eq!(text.parse(), Ok(place), "{text}");
        }
        for text in ["", "-", "@", "--7", "@soon", "7x", "stored"] {
            assert!(text.parse::<From>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_last_ones_are_no_more_than_there_are() {
        assert_eq!(From::Last(3).place(0, 10), StartAt::Offset(7));
        assert_eq!(From::Last(30).place(4, 10), StartAt::Offset(4));
    }

    #[test]
    fn an_offset_outside_of_the_partition_is_the_nearest_end_of_it() {
        for (offset, place) in [(3, 4), (4, 4), (7, 7), (10, 10), (5_000, 10)] {
            assert_eq!(From::Offset(offset).place(4, 10), StartAt::Offset(place));
        }
    }
}
