//! The tagged fields of DescribeLogDirs with which brokers compare their clocks, and report a wrong one.

use super::monitoring::{add_numbers, find_numbers};
use crate::wire::TaggedFields;
use headwater_types::BrokerId;
use std::fmt;

/// The tag of [`ClockReading`] in the response. An empty field with this tag in the request asks for it.
const READING_TAG: u32 = 10_195;

/// The tag of [`ClockSkew`] in the response to a request for health.
const SKEW_TAG: u32 = 10_196;

/// A broker's clocks, in ms since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// The time of its operating system.
    pub system_ms: i64,
    /// The time that it stamps with.
    pub steady_ms: i64,
}

impl ClockReading {
    /// Asks for it in the fields of a request.
    pub fn request(fields: &mut TaggedFields) {
        add_numbers(fields, READING_TAG, &[]);
    }

    /// Whether the fields of a request ask for it.
    pub fn is_requested(fields: &TaggedFields) -> bool {
        fields.get(READING_TAG).is_some()
    }

    /// Adds it to the fields of a response.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        add_numbers(fields, READING_TAG, &[self.system_ms, self.steady_ms]);
    }

    /// Reads it from the fields of a response. Older brokers do not send it.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        find_numbers(fields, READING_TAG)
            .map(|[system_ms, steady_ms]| Self { system_ms, steady_ms })
    }
}

/// How a broker's system clock is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSkew {
    /// How far it is ahead of the reference, in ms. Negative if it is behind.
    pub ahead_ms: i64,
    /// The time that it differs from.
    pub reference: ClockReference,
}

/// The time that a system clock differs from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockReference {
    /// Most other brokers agree on it.
    Cluster,
    /// The clock itself, before it jumped.
    OwnPast,
    /// One other broker. There is no majority, so either clock may be wrong.
    Broker(BrokerId),
}

impl ClockSkew {
    pub(super) fn add_to(&self, fields: &mut TaggedFields) {
        let reference = match self.reference {
            ClockReference::Cluster => -1,
            ClockReference::OwnPast => -2,
            ClockReference::Broker(id) => id.0.into(),
        };
        add_numbers(fields, SKEW_TAG, &[self.ahead_ms, reference]);
    }

    pub(super) fn find_in(fields: &TaggedFields) -> Option<Self> {
        let [ahead_ms, reference] = find_numbers(fields, SKEW_TAG)?;
        let reference = match i32::try_from(reference).ok()? {
            id @ 0.. => ClockReference::Broker(BrokerId(id)),
            -2 => ClockReference::OwnPast,
            _ => ClockReference::Cluster,
        };
        Some(Self { ahead_ms, reference })
    }
}

/// Such as `30 d ahead of the other brokers`.
impl fmt::Display for ClockSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.ahead_ms.unsigned_abs();
        let larger = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min")];
        let fits = larger.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms);
        let (unit_ms, unit) = fits.unwrap_or((1_000, "s"));
        let count = ms.saturating_add(unit_ms / 2) / unit_ms;
        let (side, way) =
            if self.ahead_ms < 0 { ("behind", "back") } else { ("ahead of", "ahead") };
        match self.reference {
            ClockReference::Cluster => write!(f, "{count} {unit} {side} the other brokers"),
            ClockReference::OwnPast => write!(f, "jumped {count} {unit} {way}"),
            ClockReference::Broker(id) => write!(f, "{count} {unit} {side} broker {id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skew_round_trips_and_reads_well() {
        for (ahead_ms, reference, text) in [
            (30 * 86_400_000 - 7, ClockReference::Cluster, "30 d ahead of the other brokers"),
            (-3_600_000, ClockReference::OwnPast, "jumped 60 min back"),
            (-6_400, ClockReference::Broker(BrokerId(0)), "6 s behind broker 0"),
        ] {
            let (skew, mut fields) = (ClockSkew { ahead_ms, reference }, TaggedFields::default());
            skew.add_to(&mut fields);
            assert_eq!(ClockSkew::find_in(&fields), Some(skew));
            assert_eq!(skew.to_string(), text);
        }
    }
}
