//! The tagged fields behind the consumer lag metrics and `cluster health`. Newer brokers may append to each value.

use super::clock::ClockSkew;
use crate::wire::{Reader, TaggedFields, Writer};

/// The tag that marks a ListOffsets request as a group coordinator's lag query. The partitions of the request and of the
/// response use it for [`CommittedRange`] and [`LogBounds`].
const LAG_TAG: u32 = 10_100;

/// The tag of [`NodeHealth`] in DescribeLogDirs' response. An empty field with this tag in the request asks for it.
const HEALTH_TAG: u32 = 10_100;

/// The tag of [`NodeHealth::epoch_with_two_leaders`] in that response.
const TWO_LEADERS_TAG: u32 = 10_190;

/// The tag of [`NodeHealth::unreachable_brokers`] in that response.
const UNREACHABLE_TAG: u32 = 10_191;

/// The tag of [`NodeHealth::ineffective_settings`] in that response.
const INEFFECTIVE_TAG: u32 = 10_198;

/// The client software name of a connection that asks only for [`NodeHealth`]. A broker with stale metadata turns
/// other clients away.
pub const HEALTH_SOFTWARE: &str = "headwater-health";

/// Marks a ListOffsets request as a lag query.
pub fn mark_lag_query(fields: &mut TaggedFields) {
    add_numbers(fields, LAG_TAG, &[]);
}

/// Whether a ListOffsets request is a lag query.
pub fn is_lag_query(fields: &TaggedFields) -> bool {
    fields.get(LAG_TAG).is_some()
}

/// The offsets that a coordinator's groups have committed in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittedRange {
    /// The lowest committed offset.
    pub lowest: i64,
    /// The highest committed offset.
    pub highest: i64,
}

impl CommittedRange {
    /// Adds it to the fields of a request's partition.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        add_numbers(fields, LAG_TAG, &[self.lowest, self.highest]);
    }

    /// Reads it from the fields of a request's partition.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        find_numbers(fields, LAG_TAG).map(|[lowest, highest]| Self { lowest, highest })
    }
}

/// The offsets of a leader's log from which consumer lag is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// The log start offset.
    pub log_start: i64,
    /// No record lies between this offset and the high watermark, only transaction markers and the like.
    pub records_end: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The log end offset.
    pub log_end: i64,
}

impl LogBounds {
    /// Adds them to the fields of a response's partition.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let numbers = [self.log_start, self.records_end, self.high_watermark, self.log_end];
        add_numbers(fields, LAG_TAG, &numbers);
    }

    /// Reads them from the fields of a response's partition.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        let [log_start, records_end, high_watermark, log_end] = find_numbers(fields, LAG_TAG)?;
        Some(Self { log_start, records_end, high_watermark, log_end })
    }
}

/// The facts about a broker's health that only the broker knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeHealth {
    /// The id of the broker that responds.
    pub node: i32,
    /// Whether the broker cannot store new metadata, because that disk is full or hangs.
    pub is_metadata_stuck: bool,
    /// The certificates of its TLS listeners.
    pub certificates: Vec<ListenerCertificate>,
    /// An epoch of the metadata quorum in which a node has recently seen two leaders.
    pub epoch_with_two_leaders: Option<i32>,
    /// The active brokers that this broker cannot reach.
    pub unreachable_brokers: Vec<i32>,
    /// How its system clock is wrong, if it is.
    pub clock_skew: Option<ClockSkew>,
    /// The settings in the files of its process that take no effect, each with its place and the fix.
    pub ineffective_settings: Vec<String>,
}

/// The certificate that expires first in a listener's chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerCertificate {
    /// The listener's name.
    pub listener: String,
    /// The time until it expires, by the broker's clock. Negative once it has expired.
    pub remaining_s: i64,
    /// The length of its validity period.
    pub lifetime_s: i64,
    /// Whether nodes connect to each other on this listener.
    pub is_inter_node: bool,
    /// Whether the broker has rejected the current store files, and still uses older ones.
    pub has_reload_failed: bool,
}

impl NodeHealth {
    /// Asks for it in the fields of a request.
    pub fn request(fields: &mut TaggedFields) {
        add_numbers(fields, HEALTH_TAG, &[]);
    }

    /// Whether the fields of a request ask for it.
    pub fn is_requested(fields: &TaggedFields) -> bool {
        fields.get(HEALTH_TAG).is_some()
    }

    /// Adds it to the fields of a response, unless a listener's name is too long.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let mut writer = Writer::new();
        writer.i32(self.node);
        writer.bool(self.is_metadata_stuck);
        writer.i32(i32::try_from(self.certificates.len()).unwrap_or(i32::MAX));
        let written = self.certificates.iter().try_for_each(|one| {
            writer.i64(one.remaining_s);
            writer.i64(one.lifetime_s);
            writer.bool(one.is_inter_node);
            writer.bool(one.has_reload_failed);
            writer.string(&one.listener)
        });
        if let Ok(bytes) = written.and_then(|()| writer.into_bytes()) {
            fields.insert(HEALTH_TAG, bytes);
        }
        if let Some(epoch) = self.epoch_with_two_leaders {
            add_numbers(fields, TWO_LEADERS_TAG, &[epoch.into()]);
        }
        if !self.unreachable_brokers.is_empty() {
            let ids = self.unreachable_brokers.iter().flat_map(|id| id.to_be_bytes());
            fields.insert(UNREACHABLE_TAG, ids.collect());
        }
        if let Some(skew) = self.clock_skew {
            skew.add_to(fields);
        }
        if !self.ineffective_settings.is_empty() {
            fields.insert(INEFFECTIVE_TAG, self.ineffective_settings.join("\n").into());
        }
    }

    /// Reads it from the fields of a response. Apache Kafka and older brokers do not send it.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        let mut reader = Reader::new(fields.get(HEALTH_TAG)?.clone());
        let (node, is_metadata_stuck) = (reader.i32().ok()?, reader.bool().ok()?);
        let mut certificates = Vec::new();
        for _ in 0..reader.i32().ok()? {
            certificates.push(ListenerCertificate {
                remaining_s: reader.i64().ok()?,
                lifetime_s: reader.i64().ok()?,
                is_inter_node: reader.bool().ok()?,
                has_reload_failed: reader.bool().ok()?,
                listener: String::from(&*reader.string().ok()?),
            });
        }
        let epoch_with_two_leaders =
            find_numbers(fields, TWO_LEADERS_TAG).and_then(|[epoch]| i32::try_from(epoch).ok());
        let mut ids = Reader::new(fields.get(UNREACHABLE_TAG).cloned().unwrap_or_default());
        let unreachable_brokers = std::iter::from_fn(|| ids.i32().ok()).collect();
        let lines = fields.get(INEFFECTIVE_TAG).cloned().unwrap_or_default();
        Some(Self {
            node,
            is_metadata_stuck,
            certificates,
            epoch_with_two_leaders,
            unreachable_brokers,
            clock_skew: ClockSkew::find_in(fields),
            ineffective_settings: String::from_utf8_lossy(&lines).lines().map(Into::into).collect(),
        })
    }
}

pub(super) fn add_numbers(fields: &mut TaggedFields, tag: u32, numbers: &[i64]) {
    fields.insert(tag, numbers.iter().flat_map(|number| number.to_be_bytes()).collect());
}

pub(super) fn find_numbers<const N: usize>(fields: &TaggedFields, tag: u32) -> Option<[i64; N]> {
    let (mut reader, mut numbers) = (Reader::new(fields.get(tag)?.clone()), [0; N]);
    for number in &mut numbers {
        *number = reader.i64().ok()?;
    }
    Some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_health_round_trips_and_a_truncated_value_is_ignored() {
        let certificate = ListenerCertificate {
            listener: "SSL".into(),
            remaining_s: -5,
            lifetime_s: 3_600,
            is_inter_node: true,
            has_reload_failed: false,
        };
        let sent = NodeHealth {
            node: 3,
            is_metadata_stuck: true,
            certificates: vec![certificate],
            epoch_with_two_leaders: Some(7),
            unreachable_brokers: vec![1, 2],
            clock_skew: None,
            ineffective_settings: vec!["a".into(), "b".into()],
        };
        let mut fields = TaggedFields::default();
        sent.add_to(&mut fields);
        assert_eq!(NodeHealth::find_in(&fields), Some(sent));
        let whole = fields.get(HEALTH_TAG).unwrap();
        for length in 0..whole.len() {
            let mut truncated = TaggedFields::default();
            truncated.insert(HEALTH_TAG, whole.slice(..length));
            assert_eq!(NodeHealth::find_in(&truncated), None);
        }
    }
}
