//! Finds or chooses the log directory for each partition on this broker.

use crate::partition::Partition;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::LogIdentity;
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::image::Image;
use headwater_types::{BrokerId, DirectoryId, PartitionIndex, TopicPartition};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The wildcard in a list of log directories.
const ALL_LOG_DIRS: &str = "*";

/// Log directories count as equally free if their room differs by less than this fraction.
const SIMILAR_ROOM_DIVISOR: u64 = 10;

/// The log directories, and the partitions that they held at startup.
pub(crate) struct LogDirs {
    all: Vec<Arc<BrokerLogDir>>,
    /// The log directories' paths as configured.
    configured: Vec<PathBuf>,
    /// The indexes of the log directories in which each partition was found at startup. A partition is in several only
    /// after a crash at the end of a replica move.
    found: BTreeMap<TopicPartition, Vec<usize>>,
    /// The log directory index of each partition whose topic id is unreadable, keyed by topic name. A power cut may
    /// have torn the file that holds the id.
    found_by_name: BTreeMap<String, BTreeMap<PartitionIndex, usize>>,
    /// The entries of `found` whose directories were renamed to stray directories at startup.
    set_aside: Mutex<BTreeSet<(TopicPartition, DirectoryId)>>,
}

/// The partition count of each log directory, used to place new partitions.
pub(crate) struct PartitionCounts(Vec<Count>);

#[derive(Clone, Copy, Default)]
struct Count {
    all: usize,
    /// The replicas that are being copied. The free space does not show their size yet.
    growing: u64,
}

impl LogDirs {
    pub fn new(all: Vec<Arc<BrokerLogDir>>, configured: Vec<PathBuf>) -> Self {
        let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut found_by_name: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for (index, log_dir) in all.iter().enumerate() {
            for partition in log_dir.storage().found() {
                let Some(topic) = partition.topic_id else {
                    found_by_name
                        .entry(partition.topic.clone())
                        .or_default()
                        .insert(partition.partition, index);
                    continue;
                };
                let key = TopicPartition { topic, partition: partition.partition };
                found.entry(key).or_default().push(index);
            }
        }
        Self { all, configured, found, found_by_name, set_aside: Mutex::default() }
    }

    /// All log directories.
    pub fn all(&self) -> &[Arc<BrokerLogDir>] {
        &self.all
    }

    /// The log directories in which this partition was found at startup, except those where it has since been set
    /// aside.
    pub fn found(&self, key: TopicPartition) -> impl Iterator<Item = &Arc<BrokerLogDir>> {
        let indexes = self.found.get(&key).map_or(&[][..], Vec::as_slice);
        let log_dirs = indexes.iter().filter_map(|index| self.all.get(*index));
        log_dirs.filter(move |log_dir| !self.set_aside.lock().contains(&(key, log_dir.id())))
    }

    /// Records that a log directory no longer holds a partition that was found in it.
    pub fn mark_set_aside(&self, key: TopicPartition, log_dir: &BrokerLogDir) {
        self.set_aside.lock().insert((key, log_dir.id()));
    }

    /// Returns the log directory that holds a partition's files. If several do, prefers `assigned`.
    ///
    /// If the files are missing or their topic id is damaged, returns the log directory that expects the log to have
    /// records, because only opening the log there detects the loss.
    pub fn locate(&self, log: &LogIdentity, assigned: DirectoryId) -> Option<&Arc<BrokerLogDir>> {
        let is_unassigned = |log_dir: &&Arc<BrokerLogDir>| log_dir.id() != assigned;
        let key = TopicPartition { topic: log.topic_id, partition: log.partition };
        let promising = self.all.iter().filter(|log_dir| log_dir.storage().expects_log(log));
        // Prefer a log directory that has the partition's files. After an unfinished move, another one may still expect
        // the log without having them.
        let lacks_files = |log_dir: &BrokerLogDir| {
            let mut found = log_dir.storage().found().iter();
            !found.any(|one| one.partition == log.partition && one.topic == log.topic)
        };
        self.found(key)
            .min_by_key(is_unassigned)
            .or_else(|| promising.min_by_key(|one| (lacks_files(one), is_unassigned(one))))
            .or_else(|| self.all.get(*self.found_by_name.get(&log.topic)?.get(&log.partition)?))
    }

    /// The log directories other than `home` that still have a partition's files, or still expect its log, after an
    /// unfinished move.
    pub fn with_leftovers(
        &self,
        log: &LogIdentity,
        home: &Arc<BrokerLogDir>,
    ) -> impl Iterator<Item = &Arc<BrokerLogDir>> {
        let key = TopicPartition { topic: log.topic_id, partition: log.partition };
        let others = self.all.iter().filter(move |log_dir| !Arc::ptr_eq(log_dir, home));
        others.filter(move |log_dir| {
            self.found(key).any(|found| Arc::ptr_eq(found, log_dir))
                || log_dir.storage().expects_log(log)
        })
    }

    /// Applies `log.dir.reserved.bytes`, and measures the free space.
    pub fn measure(&self, settings: &BrokerConfig) {
        let bytes = u64::try_from(settings.log_dir_reserved_bytes).ok();
        for log_dir in self.all.iter().filter(|log_dir| !log_dir.has_failed()) {
            log_dir.storage().reserve().configure(bytes);
        }
    }

    /// Counts the partitions in each log directory.
    pub fn partition_counts<'p>(
        &self,
        partitions: impl Iterator<Item = &'p Arc<Partition>>,
        image: &Image,
        me: BrokerId,
    ) -> PartitionCounts {
        let mut counts = PartitionCounts(vec![Count::default(); self.all.len()]);
        // With one log directory there is no choice to make.
        if self.all.len() > 1 {
            for partition in partitions {
                let id = partition.id();
                let state = image.topic(id.topic).and_then(|topic| topic.partition(id.partition));
                let is_copied = state.is_some_and(|one| one.adding_replicas.contains(&me));
                counts.add(self, &partition.log_dir(), is_copied);
            }
        }
        counts
    }

    /// The log directory for a partition without files: the assigned one, or else one that is neither failed nor
    /// cordoned. A replica that `is_copied` from another broker takes the most room. An empty one takes the fewest
    /// partitions among those with half as much room, because its size will not show for a long time.
    pub fn choose(
        &self,
        assigned: DirectoryId,
        is_copied: bool,
        counts: &PartitionCounts,
        settings: &BrokerConfig,
    ) -> Option<&Arc<BrokerLogDir>> {
        if let Some(log_dir) = self.all.iter().find(|log_dir| log_dir.id() == assigned) {
            return Some(log_dir);
        }
        let room = |log_dir: &Arc<BrokerLogDir>| log_dir.storage().reserve().room_bytes();
        let flaws = |log_dir: &Arc<BrokerLogDir>| {
            (log_dir.has_failed(), self.is_cordoned(log_dir, settings), log_dir.is_full())
        };
        // Even if no log directory is suitable, the replica must be placed somewhere.
        let least = self.all.iter().map(flaws).min()?;
        let rooms = || self.all.iter().filter(|log_dir| flaws(log_dir) == least).map(room);
        let most = rooms().max().unwrap_or(0);
        let is_uneven = rooms().any(|bytes| bytes < most - most / SIMILAR_ROOM_DIVISOR);
        let chosen = self.all.iter().zip(&counts.0).min_by_key(|(log_dir, count)| {
            let share = (is_copied && is_uneven).then(|| room(log_dir) / (count.growing + 1));
            (flaws(log_dir), Reverse(share), room(log_dir) < most / 2, count.all)
        });
        chosen.map(|(log_dir, _)| log_dir)
    }

    fn index_of(&self, log_dir: &Arc<BrokerLogDir>) -> Option<usize> {
        self.all.iter().position(|one| Arc::ptr_eq(one, log_dir))
    }

    /// Whether a log directory gets no new replicas (KIP-1066).
    pub fn is_cordoned(&self, log_dir: &Arc<BrokerLogDir>, settings: &BrokerConfig) -> bool {
        settings
            .cordoned_log_dirs
            .iter()
            .any(|named| named == ALL_LOG_DIRS || self.is_name_of(named, log_dir))
    }

    /// Whether a path is a log directory's configured or full path.
    fn is_name_of(&self, named: &str, log_dir: &Arc<BrokerLogDir>) -> bool {
        let named = Path::new(named);
        let configured = self.index_of(log_dir).and_then(|index| self.configured.get(index));
        log_dir.path() == named || configured.is_some_and(|configured| configured == named)
    }

    /// Returns the entries of a `cordoned.log.dirs` list that match none of this broker's log directories.
    pub fn unknown<'n>(&self, list: &'n str) -> Vec<&'n str> {
        let named = list.split(',').map(str::trim).filter(|named| !named.is_empty());
        let is_known = |named: &str| {
            named == ALL_LOG_DIRS || self.all.iter().any(|one| self.is_name_of(named, one))
        };
        named.filter(|named| !is_known(named)).collect()
    }
}

impl PartitionCounts {
    /// Counts one more partition in a log directory.
    pub fn add(&mut self, log_dirs: &LogDirs, log_dir: &Arc<BrokerLogDir>, is_growing: bool) {
        let index = log_dirs.index_of(log_dir);
        if let Some(count) = index.and_then(|index| self.0.get_mut(index)) {
            count.all += 1;
            count.growing += u64::from(is_growing);
        }
    }
}
