//! Tracks the metadata and partition queues of each topic that the producer writes to.

use super::batch::Batch;
use super::partition::Partition;
use super::partitioner::{StickyPartition, partition_for_key, random_partition};
use super::producer::ProducerIdAndEpoch;
use super::record::Record;
use super::{CustomPartitioner, ProducerConfig};
use headwater_client::Cluster;
use headwater_protocol::wire::Str;
use headwater_types::{SplitMix64, TopicId};
use std::collections::BTreeMap;

/// A partition's indexes in [`Topics`]. The indexes of forgotten topics are reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartitionSlot {
    pub topic: usize,
    pub partition: usize,
}

/// A value of `used_ms` that keeps a topic from counting as idle.
pub(super) const IN_USE: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct Topic<T> {
    pub name: Str,
    /// The topic id, or zero if the brokers send none.
    pub id: TopicId,
    /// Indexed by partition. Partitions that no longer exist stay while they have queued batches.
    pub partitions: Vec<Partition<T>>,
    /// The partition count; 0 while the metadata does not describe the topic.
    pub count: usize,
    /// The partition count when the metadata last described the topic.
    last_count: usize,
    /// The index of a requested partition that the metadata lacks, and how many metadata responses had arrived when it
    /// was requested. A record for it fails only if a later response lacks the partition too.
    missing: Option<(i32, u64)>,
    /// The topic's error code in the last metadata response, if any.
    pub error_code: Option<i16>,
    /// When the last batch was opened; [`IN_USE`] while a sender waits for the topic's metadata.
    pub used_ms: u64,
    /// The size at which a batch is full. It drops below `batch.size` once a broker rejects a batch as too large.
    pub batch_bytes: usize,
    sticky: StickyPartition,
}

#[derive(Debug)]
pub(super) struct Topics<T> {
    names: BTreeMap<Str, usize>,
    all: Vec<Option<Topic<T>>>,
    free: Vec<usize>,
}

impl<T> Topics<T> {
    pub fn new() -> Self {
        Self { names: BTreeMap::new(), all: Vec::new(), free: Vec::new() }
    }

    pub fn find(&self, name: &str) -> Option<usize> {
        self.names.get(name).copied()
    }

    pub fn get_mut(&mut self, topic: usize) -> Option<&mut Topic<T>> {
        self.all.get_mut(topic)?.as_mut()
    }

    pub fn partition_mut(&mut self, partition_slot: PartitionSlot) -> Option<&mut Partition<T>> {
        self.get_mut(partition_slot.topic)?.partitions.get_mut(partition_slot.partition)
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub fn names(&self) -> impl Iterator<Item = &Str> {
        self.names.keys()
    }

    /// Every partition that is known.
    pub fn slots(&self) -> Vec<PartitionSlot> {
        let topics = self.all.iter().enumerate();
        let partitions = topics.filter_map(|(topic, known)| Some((topic, known.as_ref()?)));
        partitions
            .flat_map(|(topic, known)| {
                (0..known.partitions.len()).map(move |partition| PartitionSlot { topic, partition })
            })
            .collect()
    }

    /// Starts tracking a topic.
    pub fn add(&mut self, name: &str, batch_bytes: usize) {
        let name = Str::from(name);
        let topic = Topic {
            name: name.clone(),
            id: TopicId::ZERO,
            partitions: Vec::new(),
            count: 0,
            last_count: 0,
            missing: None,
            error_code: None,
            used_ms: IN_USE,
            batch_bytes,
            sticky: StickyPartition::default(),
        };
        let topic_index = self.free.pop().unwrap_or(self.all.len());
        match self.all.get_mut(topic_index) {
            Some(free) => *free = Some(topic),
            None => self.all.push(Some(topic)),
        }
        self.names.insert(name, topic_index);
    }

    /// Forgets topics that have been idle for `idle_ms` and have no queued batches. Returns the producer ids and epochs
    /// that their partitions used.
    pub fn forget_idle(&mut self, now_ms: u64, idle_ms: u64) -> Vec<ProducerIdAndEpoch> {
        let mut used = Vec::new();
        for (topic_index, slot) in self.all.iter_mut().enumerate() {
            if let Some(topic) = slot.take_if(|topic| topic.is_idle(now_ms, idle_ms)) {
                used.extend(topic.partitions.iter().filter_map(Partition::identity));
                self.names.remove(&topic.name);
                self.free.push(topic_index);
            }
        }
        used
    }

    /// The topics that [`Topics::forget_idle`] would keep.
    pub fn in_use(&mut self, now_ms: u64, idle_ms: u64) -> Vec<String> {
        let topics = self.all.iter_mut().flatten();
        topics
            .filter_map(|topic| (!topic.is_idle(now_ms, idle_ms)).then(|| topic.name.to_string()))
            .collect()
    }

    /// Updates the topics from the metadata. Returns those that were recreated with a different partition count.
    pub fn update_metadata(
        &mut self,
        cluster: &Cluster,
        config: &ProducerConfig,
        random: &mut SplitMix64,
    ) -> Vec<usize> {
        let mut resized = Vec::new();
        for (topic_index, topic) in self.all.iter_mut().enumerate() {
            let Some(topic) = topic else { continue };
            let described = cluster.topic(&topic.name);
            let is_recreated = described
                .is_some_and(|new| new.id != topic.id && !new.id.is_zero() && !topic.id.is_zero());
            // Treat a recreated topic as missing while batches for the old topic are in flight, so that newer batches
            // cannot overtake them.
            let mut batches = topic.partitions.iter().flat_map(|partition| &partition.batches);
            let must_wait = is_recreated && batches.any(Batch::is_in_flight);
            topic.error_code = cluster.topic_error(&topic.name);
            // A missing topic accepts no more records, because they would fill the buffer that all topics share. Its
            // queued batches wait until the delivery timeout.
            let Some(described) = described.filter(|it| !must_wait && !it.partitions.is_empty())
            else {
                topic.count = 0;
                for partition in &mut topic.partitions {
                    partition.leader = None;
                }
                continue;
            };
            topic.id = described.id;
            topic.count = described.partitions.len();
            if std::mem::replace(&mut topic.last_count, topic.count) != topic.count && is_recreated
            {
                resized.push(topic_index);
            }
            // Partitions are numbered from 0 without gaps.
            while topic.partitions.len() < topic.count {
                topic.partitions.push(Partition::new(config.backoff, random.draw()));
            }
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                let described =
                    i32::try_from(index).ok().and_then(|index| described.partitions.get(&index));
                let leader = described.and_then(|described| described.leader);
                if leader.is_some() && leader != partition.leader {
                    // Cancel the retry backoff, because it applied only to the old leader.
                    partition.resume_ms = 0;
                }
                partition.leader = leader;
                partition.is_near = config.is_rack_aware
                    && leader.and_then(|id| cluster.broker(id)?.rack.as_ref())
                        == Some(&config.rack);
                partition.established &= !is_recreated;
            }
        }
        resized
    }
}

/// The config and the random number generator that are needed to choose a record's partition.
pub(super) struct Partitioner<'a> {
    pub config: &'a ProducerConfig,
    pub random: &'a mut SplitMix64,
}

impl<T> Topic<T> {
    /// Whether the topic has no queued batches and has been unused for `idle_ms`.
    fn is_idle(&mut self, now_ms: u64, idle_ms: u64) -> bool {
        // If `used_ms` holds the `IN_USE` marker, replace it with the current time, so that the topic can become idle.
        // A sender that still waits for the topic's metadata sets the marker again.
        self.used_ms = self.used_ms.min(now_ms);
        now_ms - self.used_ms > idle_ms
            && self.partitions.iter().all(|partition| partition.batches.is_empty())
    }

    /// Whether `partition` is confirmed not to exist: a metadata response has arrived since a record first targeted it,
    /// and it is still missing.
    pub fn lacks_partition(&mut self, partition: i32, metadata_responses: u64) -> bool {
        match self.missing {
            Some((missing, since)) if missing == partition && since < metadata_responses => {
                self.missing = None;
                true
            }
            Some((missing, _)) if missing == partition => false,
            Some(_) | None => {
                self.missing = Some((partition, metadata_responses));
                partition < 0
            }
        }
    }

    /// Chooses the partition for a record whose encoded size is at most `bytes`. The topic must have at least one
    /// partition.
    ///
    /// # Errors
    /// The record or the custom partitioner chose a partition that does not exist. The error is that partition's index.
    pub fn choose_partition(
        &mut self,
        record: &Record<'_>,
        bytes: usize,
        partitioner: Partitioner<'_>,
    ) -> Result<usize, i32> {
        let count = self.count;
        let named = record.partition.or_else(|| {
            let custom: &dyn CustomPartitioner = partitioner.config.partitioner.as_deref()?;
            let partitions = i32::try_from(count).unwrap_or(i32::MAX);
            custom.partition(&self.name, record.key, record.value, partitions)
        });
        if let Some(named) = named {
            return usize::try_from(named).ok().filter(|&index| index < count).ok_or(named);
        }
        match record.key {
            Some(key) if !partitioner.config.ignore_keys => Ok(partition_for_key(key, count)),
            Some(_) | None => Ok(self.sticky_partition(bytes, partitioner)),
        }
    }

    fn sticky_partition(&mut self, bytes: usize, partitioner: Partitioner<'_>) -> usize {
        let all = self.partitions.get(..self.count).unwrap_or_default();
        let is_fine = |partition: &Partition<T>| partition.leader.is_some() && !partition.lags;
        let spent = self.sticky.bytes + bytes > self.batch_bytes;
        let stays = self.sticky.partition.filter(|&index| index < self.count).filter(|&index| {
            let Some(partition) = self.partitions.get(index) else { return false };
            // Fill the open batch before switching to another partition.
            let fills = !spent || partition.has_capacity(bytes, self.batch_bytes);
            // Stay on a lagging partition if no healthy one exists.
            fills && (is_fine(partition) || partition.lags && !all.iter().any(is_fine))
        });
        if let Some(partition) = stays {
            self.sticky.bytes += bytes;
            return partition;
        }
        let any_is_fine = all.iter().any(is_fine);
        let is_near = |partition: &Partition<T>| partition.is_near && is_fine(partition);
        let any_is_near = partitioner.config.is_rack_aware && all.iter().any(is_near);
        let loads = all.iter().map(|partition| {
            let takes = if any_is_near {
                is_near(partition)
            } else if any_is_fine {
                is_fine(partition)
            } else {
                partition.leader.is_some()
            };
            takes.then_some(partition.batches.len())
        });
        let drawn =
            random_partition(loads, partitioner.config.adaptive_partitioning, partitioner.random);
        self.sticky = StickyPartition { partition: Some(drawn), bytes };
        drawn
    }
}
