//! Counts the records in a range of offsets. Transaction markers, aborted records and compaction take offsets too, and
//! only the headers of batches tell them apart. So this reads a little of the log, if the client may.

use crate::PROBE_TIMEOUT;
use futures_util::future::join_all;
use headwater_client::acl::Operation;
use headwater_client::admin::PartitionKey;
use headwater_client::{AdminClient, Destination};
use headwater_protocol::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchRequest, FetchTopic, PartitionData,
};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_protocol::records::{BatchHeader, ReceivedBatches};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tokio::time::timeout;

/// A longer range is not worth reading.
pub const COUNTED_OFFSETS_MAX: i64 = 2_000;
const PARTITION_BYTES_MAX: i32 = 64 << 10;
const BROKER_BYTES_MAX: i32 = 1 << 20;
const READ_COMMITTED: i8 = 1;

/// The offsets of one partition that were read, and those of them that hold no record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    offsets: Range<i64>,
    /// They are in order, and within `offsets`.
    gaps: Vec<Range<i64>>,
    has_transactions: bool,
    first_time_ms: Option<i64>,
}

/// A number of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// An estimate is never too small.
    pub records: i64,
    /// Whether it counts some offsets that nobody has read.
    pub is_estimate: bool,
}

/// The position of a group in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The records that the group can still read. `None` beyond the log's end, where `auto.offset.reset` decides.
    pub count: Option<Count>,
    /// Whether the committed offset lies before the log's start or beyond its end.
    pub is_out_of_range: bool,
}

impl Coverage {
    /// The offsets that were read.
    pub fn offsets(&self) -> &Range<i64> {
        &self.offsets
    }

    /// Whether a transactional producer has written one of the batches.
    pub fn has_transactions(&self) -> bool {
        self.has_transactions
    }

    /// The newest timestamp in the first batch that has records.
    pub(crate) fn first_time_ms(&self) -> Option<i64> {
        self.first_time_ms
    }

    /// The records in a range. Each offset that was not read counts as one.
    pub fn count(&self, range: Range<i64>) -> Count {
        let overlap = |other: &Range<i64>| {
            other.end.min(range.end).saturating_sub(other.start.max(range.start)).max(0)
        };
        let all = overlap(&range);
        let records = all - self.gaps.iter().map(overlap).sum::<i64>();
        Count { records, is_estimate: overlap(&self.offsets) < all }
    }

    /// The lag of a committed offset in a log with these bounds.
    pub fn lag(&self, committed: i64, log: Range<i64>) -> Lag {
        Lag {
            count: (committed <= log.end).then(|| self.count(committed.max(log.start)..log.end)),
            is_out_of_range: committed < log.start || committed > log.end,
        }
    }

    /// The lag of a share group, from its start offset and the number of unfinished offsets that its coordinator tells.
    pub fn share_lag(&self, start: i64, unfinished: i64, log: Range<i64>) -> Count {
        let offsets = start.max(log.start)..log.end;
        let all = self.count(offsets.clone());
        // Some of the unfinished offsets may hold no record.
        let is_dense = all.records == offsets.end.saturating_sub(offsets.start);
        let is_exact =
            !all.is_estimate && (is_dense || unfinished >= log.end.saturating_sub(start));
        let records = unfinished.min(all.records);
        Count { records, is_estimate: records > 0 && !is_exact }
    }

    /// Adds a later reading, and forgets the offsets before `first`. It replaces this one unless it follows directly.
    pub fn extend(&mut self, later: Coverage, first: i64) {
        if later.offsets.start == self.offsets.end && !self.offsets.is_empty() {
            self.offsets.end = later.offsets.end;
            self.gaps.extend(later.gaps);
            self.has_transactions |= later.has_transactions;
        } else {
            *self = later;
        }
        let first = first.max(self.offsets.start).min(self.offsets.end);
        self.offsets.start = first;
        self.gaps.retain(|gap| gap.end > first);
        self.gaps.iter_mut().for_each(|gap| gap.start = gap.start.max(first));
    }

    /// The batches of one answer to a fetch from the offset `from`.
    fn of(
        from: i64,
        batches: impl Iterator<Item = BatchHeader>,
        mut aborted: Vec<AbortedTransaction>,
    ) -> Coverage {
        let mut coverage = Coverage { offsets: from..from, ..Coverage::default() };
        aborted.sort_by_key(|it| it.first_offset);
        let (mut aborted, mut aborting) = (aborted.into_iter().peekable(), BTreeSet::new());
        for batch in batches {
            let (next, end) = (coverage.offsets.end, batch.end_offset().0);
            while let Some(begun) = aborted.next_if(|it| it.first_offset < end) {
                aborting.insert(begun.producer_id);
            }
            let is_transactional = batch.attributes.is_transactional();
            let records = if batch.attributes.is_control() {
                aborting.remove(&batch.producer_id.0);
                0
            } else if is_transactional && aborting.contains(&batch.producer_id.0) {
                0
            } else {
                i64::from(batch.records_count.max(0))
            };
            let time_ms = Some(batch.max_timestamp).filter(|it| records > 0 && *it >= 0);
            coverage.first_time_ms = coverage.first_time_ms.or(time_ms);
            // A header does not tell which of its offsets compaction has removed. So the records count as the last ones.
            let first_record = end.saturating_sub(records);
            coverage.gaps.extend((next < first_record).then_some(next..first_record));
            coverage.offsets.end = end.max(next);
            coverage.has_transactions |= is_transactional;
        }
        coverage
    }

    fn of_answer(from: i64, data: PartitionData) -> Coverage {
        let bytes = data.records.and_then(|it| it.into_memory()).unwrap_or_default();
        let batches = ReceivedBatches::parse_fetched(bytes).batches;
        let headers = batches.iter().map_while(|batch| batch.header().ok());
        Coverage::of(from, headers, data.aborted_transactions.unwrap_or_default())
    }
}

/// Reads each partition from an offset on, with one request to each leader. The result lacks the partitions that the
/// client may not read, and those that gave no answer in time. Their counts stay estimates.
pub async fn read_coverage(
    admin: &AdminClient,
    from: &BTreeMap<PartitionKey, i64>,
) -> BTreeMap<PartitionKey, Coverage> {
    if from.is_empty() {
        return BTreeMap::new();
    }
    let requests = timeout(PROBE_TIMEOUT, requests(admin, from)).await.ok().flatten();
    let fetches = requests.unwrap_or_default().into_iter().map(|it| fetch(admin, it.0, it.1, from));
    join_all(fetches).await.into_iter().flatten().flatten().collect()
}

/// Asks for the permissions first, because a broker logs each fetch that it denies.
async fn requests(
    admin: &AdminClient,
    from: &BTreeMap<PartitionKey, i64>,
) -> Option<BTreeMap<BrokerId, Vec<FetchTopic>>> {
    let names: BTreeSet<&str> = from.keys().map(|key| key.topic.as_str()).collect();
    let mut topics = Vec::new();
    for name in names {
        topics.push(MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    }
    let request = MetadataRequest {
        topics: Some(topics),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let metadata = admin.client().call(&Destination::AnyBroker, &request).await.ok()?;
    let mut requests = BTreeMap::<_, Vec<_>>::new();
    for topic in metadata.topics {
        let may_read = topic.topic_authorized_operations & (1 << Operation::Read.code()) != 0;
        let Some(name) = topic.name.filter(|_| may_read) else { continue };
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for it in topic.partitions.iter().filter(|it| it.leader_id >= 0) {
            if let Some(&fetch_offset) = from.get(&PartitionKey::new(&*name, it.partition_index)) {
                led.entry(BrokerId(it.leader_id)).or_default().push(FetchPartition {
                    partition: it.partition_index,
                    fetch_offset,
                    partition_max_bytes: PARTITION_BYTES_MAX,
                    ..Default::default()
                });
            }
        }
        for (leader, partitions) in led {
            requests.entry(leader).or_default().push(FetchTopic {
                topic: name.clone(),
                topic_id: topic.topic_id,
                partitions,
                ..Default::default()
            });
        }
    }
    Some(requests)
}

async fn fetch(
    admin: &AdminClient,
    leader: BrokerId,
    topics: Vec<FetchTopic>,
    from: &BTreeMap<PartitionKey, i64>,
) -> Option<Vec<(PartitionKey, Coverage)>> {
    let request = FetchRequest {
        max_bytes: BROKER_BYTES_MAX,
        isolation_level: READ_COMMITTED,
        topics,
        ..Default::default()
    };
    let leader = Destination::Broker(leader);
    let answer = timeout(PROBE_TIMEOUT, admin.client().call(&leader, &request)).await.ok()?.ok()?;
    let mut read = Vec::new();
    for topic in answer.responses {
        // An answer has a topic's name or its id, by its version.
        let is_asked = |it: &&FetchTopic| match topic.topic.is_empty() {
            true => it.topic_id == topic.topic_id,
            false => it.topic == topic.topic,
        };
        let Some(asked) = request.topics.iter().find(is_asked) else { continue };
        for data in topic.partitions.into_iter().filter(|it| it.error_code == 0) {
            let key = PartitionKey::new(&*asked.topic, data.partition_index);
            if let Some(&offset) = from.get(&key) {
                read.push((key, Coverage::of_answer(offset, data)));
            }
        }
    }
    Some(read)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::records::Attributes;
    use headwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

    fn batch(offsets: Range<i64>, records_count: i32, attributes: Attributes) -> BatchHeader {
        BatchHeader {
            base_offset: Offset(offsets.start),
            batch_length: 0,
            leader_epoch: LeaderEpoch(0),
            magic: 2,
            crc: 0,
            attributes,
            last_offset_delta: i32::try_from(offsets.end - offsets.start - 1).unwrap(),
            base_timestamp: 0,
            max_timestamp: 0,
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(0),
            base_sequence: 0,
            records_count,
        }
    }

    fn exact(records: i64) -> Count {
        Count { records, is_estimate: false }
    }

    /// Three committed records, two aborted ones, and one more committed record. Each transaction has its marker.
    fn transactions(from: i64) -> Coverage {
        let (data, marker) =
            (Attributes(0).transactional(), Attributes(0).transactional().control());
        let batches = [
            batch(0..3, 3, data),
            batch(3..4, 1, marker),
            batch(4..6, 2, data),
            batch(6..7, 1, marker),
            batch(7..8, 1, data),
            batch(8..9, 1, marker),
        ];
        let aborted = AbortedTransaction { producer_id: 7, first_offset: 4, ..Default::default() };
        Coverage::of(from, batches.into_iter(), vec![aborted])
    }

    #[test]
    fn the_lag_of_a_share_group_is_exact_if_all_or_none_of_its_unfinished_offsets_are_known() {
        let (coverage, estimate) =
            (transactions(0), |records| Count { records, is_estimate: true });
        assert_eq!(coverage.share_lag(0, 9, 0..9), exact(4));
        assert_eq!(coverage.share_lag(0, 2, 0..3), exact(2));
        assert_eq!(coverage.share_lag(0, 3, 0..9), estimate(3));
        assert_eq!(coverage.share_lag(0, 9, 7..9), exact(1));
        assert_eq!(coverage.share_lag(12, 0, 0..9), exact(0));
        assert_eq!(Coverage::default().share_lag(2, 5, 0..9), estimate(5));
    }

    #[test]
    fn markers_and_aborted_records_do_not_count() {
        let coverage = transactions(0);
        assert_eq!(coverage.count(0..9), exact(4));
        assert_eq!(coverage.count(3..7), exact(0));
        assert_eq!(coverage.count(8..9), exact(0));
        assert_eq!(transactions(1).count(1..9), exact(3));
        assert_eq!(coverage.count(0..12), Count { records: 7, is_estimate: true });
    }

    #[test]
    fn compacted_offsets_do_not_count() {
        let batches = [batch(5..10, 2, Attributes(0)), batch(20..21, 1, Attributes(0))];
        assert_eq!(Coverage::of(0, batches.into_iter(), Vec::new()).count(0..21), exact(3));
    }

    #[test]
    fn a_later_reading_continues_or_replaces() {
        let later =
            |from| Coverage::of(from, [batch(9..12, 3, Attributes(0))].into_iter(), Vec::new());
        let mut coverage = transactions(0);
        coverage.extend(later(9), 5);
        assert_eq!((coverage.offsets(), coverage.count(5..12)), (&(5..12), exact(4)));
        assert!(coverage.count(4..12).is_estimate && coverage.has_transactions());
        coverage.extend(later(10), 0);
        assert_eq!(coverage, later(10));
    }

    #[test]
    fn an_offset_outside_the_log_is_out_of_range() {
        let lag = |committed, log| {
            let Lag { count, is_out_of_range } = Coverage::default().lag(committed, log);
            (count.map(|it| it.records), is_out_of_range)
        };
        assert_eq!(lag(10, 1000..1000), (Some(0), true));
        assert_eq!(lag(10, 1000..1005), (Some(5), true));
        assert_eq!(lag(1000, 1000..1005), (Some(5), false));
        assert_eq!(lag(10, 0..10), (Some(0), false));
        assert_eq!(lag(500, 0..10), (None, true));
    }
}
