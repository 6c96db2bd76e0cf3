//! Tagged fields for the balancer: loads and its status in DescribeLogDirs, and the origin of a reassignment.

use crate::wire::{Reader, TaggedFields};
use bytes::Bytes;

/// Asks for [`Traffic`] in a DescribeLogDirs request, and holds it in each partition of the response.
const TRAFFIC_TAG: u32 = 10_200;

/// Asks for the balancer's status in a DescribeLogDirs request, and holds it in the response.
const STATUS_TAG: u32 = 10_201;

/// The tag of [`Reserve`] in each log directory of a DescribeLogDirs response.
const RESERVE_TAG: u32 = 10_202;

/// The tag of [`Downtime`] in the balancer's DescribeLogDirs request and its response.
const DOWNTIME_TAG: u32 = 10_203;

/// The tag of [`Pinning`] in an AlterPartitionReassignments request.
const PINNING_TAG: u32 = 10_200;

/// The bytes that clients have exchanged with one replica since its broker loaded it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes from producers.
    pub bytes_in: u64,
    /// Bytes to consumers.
    pub bytes_out: u64,
}

impl Traffic {
    /// Marks a request as the balancer's. It needs CLUSTER_ACTION instead of DESCRIBE.
    pub fn request(fields: &mut TaggedFields) {
        fields.insert(TRAFFIC_TAG, Bytes::new());
    }

    /// Whether the request is the balancer's.
    pub fn is_requested(fields: &TaggedFields) -> bool {
        fields.get(TRAFFIC_TAG).is_some()
    }

    /// Adds it to the fields of a partition, unless it is zero.
    pub fn add_to(self, fields: &mut TaggedFields) {
        if self != Self::default() {
            let parts = [self.bytes_in, self.bytes_out].map(u64::to_be_bytes);
            fields.insert(TRAFFIC_TAG, Bytes::from(parts.concat()));
        }
    }

    /// Reads it from the fields of a partition.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        let mut reader = Reader::new(fields.get(TRAFFIC_TAG)?.clone());
        Some(Self { bytes_in: size(&mut reader)?, bytes_out: size(&mut reader)? })
    }
}

/// The free space of a log directory that records cannot use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reserve {
    /// The size of the reserve. `UsableBytes` includes it.
    pub bytes: u64,
    /// Whether the directory rejects producers.
    pub is_full: bool,
}

impl Reserve {
    /// The first version of DescribeLogDirs that can carry it.
    pub const FROM_VERSION: i16 = 2;

    /// Adds it to the fields of a log directory.
    pub fn add_to(self, fields: &mut TaggedFields) {
        let bytes = self.bytes.to_be_bytes().into_iter().chain([u8::from(self.is_full)]);
        fields.insert(RESERVE_TAG, bytes.collect::<Bytes>());
    }

    /// Reads it from the fields of a log directory.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        let mut reader = Reader::new(fields.get(RESERVE_TAG)?.clone());
        Some(Self { bytes: size(&mut reader)?, is_full: reader.bool().ok()? })
    }
}

/// How long a broker has been down lately. The balancer sends this to all brokers, so that its successor can go on
/// counting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Downtime {
    /// The broker's id.
    pub broker: i32,
    /// Its downtime, that of a log directory, and the time since it has returned, in ms.
    pub times_ms: [u64; 3],
}

impl Downtime {
    /// Adds a list to the fields of a request or a response.
    pub fn add_all(all: &[Self], fields: &mut TaggedFields) {
        let bytes = all.iter().flat_map(|one| {
            let times = one.times_ms.into_iter().flat_map(u64::to_be_bytes);
            one.broker.to_be_bytes().into_iter().chain(times)
        });
        fields.insert(DOWNTIME_TAG, bytes.collect::<Bytes>());
    }

    /// Reads the list, if the fields have one.
    pub fn find_all(fields: &TaggedFields) -> Option<Vec<Self>> {
        let reader = &mut Reader::new(fields.get(DOWNTIME_TAG)?.clone());
        let next = || {
            let broker = reader.i32().ok()?;
            Some(Self { broker, times_ms: [size(reader)?, size(reader)?, size(reader)?] })
        };
        Some(std::iter::from_fn(next).collect())
    }
}

/// What one broker knows about the balancer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalancerState {
    /// The balancer is turned off.
    Off,
    /// The broker with this id runs it.
    Elsewhere(i32),
    /// Its first round has not ended yet, or no broker is active.
    Starting,
    /// This broker runs it. Holds the status of the last round, as JSON.
    Running(String),
}

impl BalancerState {
    /// Asks for it in a request.
    pub fn request(fields: &mut TaggedFields) {
        fields.insert(STATUS_TAG, Bytes::new());
    }

    /// Whether a request asks for it.
    pub fn is_requested(fields: &TaggedFields) -> bool {
        fields.get(STATUS_TAG).is_some()
    }

    /// Adds it to the fields of a response.
    pub fn add_to(&self, fields: &mut TaggedFields) {
        let bytes = match self {
            Self::Off => vec![0],
            Self::Elsewhere(broker) => [&[1], broker.to_be_bytes().as_slice()].concat(),
            Self::Starting => vec![2],
            Self::Running(status) => [&[3], status.as_bytes()].concat(),
        };
        fields.insert(STATUS_TAG, Bytes::from(bytes));
    }

    /// Reads it from the fields of a response. `None` if the broker has no balancer.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        match fields.get(STATUS_TAG)?.split_first()? {
            (0, _) => Some(Self::Off),
            (1, broker) => Some(Self::Elsewhere(i32::from_be_bytes(*broker.first_chunk()?))),
            (2, _) => Some(Self::Starting),
            (3, status) => String::from_utf8(status.to_vec()).ok().map(Self::Running),
            _ => None,
        }
    }
}

/// Says that a tool has chosen the replicas of a reassignment. A request without it pins its partitions, so that the
/// balancer moves them only to heal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pinning {
    /// A pinned partition stays pinned, and no other becomes pinned.
    Keep,
    /// The partitions are no longer pinned, even if their replicas do not change.
    Unpin,
}

impl Pinning {
    /// Adds it to the fields of a request.
    pub fn add_to(self, fields: &mut TaggedFields) {
        fields.insert(PINNING_TAG, Bytes::from(vec![u8::from(self == Self::Unpin)]));
    }

    /// Marks a partition of a DescribeTopicPartitions response as pinned, or asks for such marks in the request.
    pub fn mark(fields: &mut TaggedFields) {
        fields.insert(PINNING_TAG, Bytes::new());
    }

    /// Whether the fields have that mark.
    pub fn is_marked(fields: &TaggedFields) -> bool {
        fields.get(PINNING_TAG).is_some()
    }

    /// Reads it from the fields of a request.
    pub fn find_in(fields: &TaggedFields) -> Option<Self> {
        Some(if *fields.get(PINNING_TAG)?.first()? == 1 { Self::Unpin } else { Self::Keep })
    }
}

fn size(reader: &mut Reader) -> Option<u64> {
    reader.i64().ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::BalancerState::{Elsewhere, Off, Running, Starting};
    use super::*;

    #[test]
    fn each_field_round_trips_and_an_empty_one_reads_as_none() {
        let fields = &mut TaggedFields::default();
        Traffic::request(fields);
        BalancerState::request(fields);
        assert_eq!((Traffic::find_in(fields), BalancerState::find_in(fields)), (None, None));
        let traffic = Traffic { bytes_in: 1, bytes_out: 1 << 40 };
        traffic.add_to(fields);
        assert_eq!(Traffic::find_in(fields), Some(traffic));
        let reserve = Reserve { bytes: 7, is_full: true };
        reserve.add_to(fields);
        assert_eq!(Reserve::find_in(fields), Some(reserve));
        let downtimes = [1, 2].map(|broker| Downtime { broker, times_ms: [3, 4, 5] });
        Downtime::add_all(&downtimes, fields);
        assert_eq!(Downtime::find_all(fields), Some(downtimes.to_vec()));
        for state in [Off, Elsewhere(300), Starting, Running("{}".into())] {
            state.add_to(fields);
            assert_eq!(BalancerState::find_in(fields), Some(state));
        }
        for pinning in [Pinning::Keep, Pinning::Unpin] {
            pinning.add_to(fields);
            assert_eq!(Pinning::find_in(fields), Some(pinning));
        }
    }
}
