//! Finds or chooses the log directory for each partition on this broker.

use crate::folder::Folder;
use crate::partition::Partition;
use headwater_log::LogIdentity;
use headwater_metadata::config::BrokerConfig;
use headwater_types::{DirectoryId, PartitionIndex, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The wildcard in a list of log directories.
const ALL_FOLDERS: &str = "*";

/// The log directories, and the partitions that they held at startup.
pub(crate) struct Folders {
    all: Vec<Arc<Folder>>,
    /// Their paths as configured.
    configured: Vec<PathBuf>,
    /// The indexes of the log directories that held each partition. There are several only after a crash at the end of
    /// a move.
    found: BTreeMap<TopicPartition, Vec<usize>>,
    /// The partitions whose topic id cannot be read, by their topic's name. A power cut may have torn that file.
    found_by_name: BTreeMap<String, BTreeMap<PartitionIndex, usize>>,
    /// The entries of `found` that were set aside at startup.
    put_aside: Mutex<BTreeSet<(TopicPartition, DirectoryId)>>,
}

/// How many partitions each log directory holds, while new ones are placed.
pub(crate) struct Held(Vec<usize>);

impl Folders {
    pub fn new(all: Vec<Arc<Folder>>, configured: Vec<PathBuf>) -> Self {
        let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut found_by_name: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for (place, folder) in all.iter().enumerate() {
            for partition in folder.log_folder().found() {
                let Some(topic) = partition.topic_id else {
                    found_by_name
                        .entry(partition.topic.clone())
                        .or_default()
                        .insert(partition.partition, place);
                    continue;
                };
                let key = TopicPartition { topic, partition: partition.partition };
                found.entry(key).or_default().push(place);
            }
        }
        Self { all, configured, found, found_by_name, put_aside: Mutex::default() }
    }

    /// All log directories.
    pub fn all(&self) -> &[Arc<Folder>] {
        &self.all
    }

    /// The log directories that held a partition when the broker started.
    pub fn found(&self, key: TopicPartition) -> impl Iterator<Item = &Arc<Folder>> {
        let places = self.found.get(&key).map_or(&[][..], Vec::as_slice);
        let folders = places.iter().filter_map(|place| self.all.get(*place));
        folders.filter(move |folder| !self.put_aside.lock().contains(&(key, folder.id())))
    }

    /// Records that a log directory no longer holds a partition that was found in it.
    pub fn note_put_aside(&self, key: TopicPartition, folder: &Folder) {
        self.put_aside.lock().insert((key, folder.id()));
    }

    /// The log directory with a partition's files. If there are several, the assigned one wins.
    ///
    /// If the files are gone or their topic id is damaged, this is the log directory that expects the log to have
    /// records. Only that one notices the loss.
    pub fn home(&self, log: &LogIdentity, assigned: DirectoryId) -> Option<&Arc<Folder>> {
        let is_unassigned = |folder: &&Arc<Folder>| folder.id() != assigned;
        let key = TopicPartition { topic: log.topic_id, partition: log.partition };
        let promising = self.all.iter().filter(|folder| folder.log_folder().expects_log(log));
        // After an unfinished move, a log directory may expect a log whose files it lacks.
        let lacks_files = |folder: &Folder| {
            let mut found = folder.log_folder().found().iter();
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
        home: &Arc<Folder>,
    ) -> impl Iterator<Item = &Arc<Folder>> {
        let key = TopicPartition { topic: log.topic_id, partition: log.partition };
        let others = self.all.iter().filter(move |folder| !Arc::ptr_eq(folder, home));
        others.filter(move |folder| {
            self.found(key).any(|found| Arc::ptr_eq(found, folder))
                || folder.log_folder().expects_log(log)
        })
    }

    /// Counts the partitions in each log directory.
    pub fn held<'p>(&self, partitions: impl Iterator<Item = &'p Arc<Partition>>) -> Held {
        let mut held = Held(vec![0; self.all.len()]);
        // With one log directory there is no choice to make.
        if self.all.len() > 1 {
            for partition in partitions {
                held.add(self, &partition.folder());
            }
        }
        held
    }

    /// The log directory for a partition without files: the assigned one, or else the one with the fewest partitions
    /// that is neither failed nor cordoned.
    pub fn choose(
        &self,
        assigned: DirectoryId,
        held: &Held,
        settings: &BrokerConfig,
    ) -> Option<&Arc<Folder>> {
        if let Some(folder) = self.all.iter().find(|folder| folder.id() == assigned) {
            return Some(folder);
        }
        // Even if no log directory is suitable, the replica must be placed somewhere.
        let chosen = self.all.iter().zip(&held.0).min_by_key(|(folder, count)| {
            (folder.has_failed(), self.is_cordoned(folder, settings), **count)
        });
        chosen.map(|(folder, _)| folder)
    }

    fn place_of(&self, folder: &Arc<Folder>) -> Option<usize> {
        self.all.iter().position(|one| Arc::ptr_eq(one, folder))
    }

    /// Whether a log directory gets no new replicas (KIP-1066).
    pub fn is_cordoned(&self, folder: &Arc<Folder>, settings: &BrokerConfig) -> bool {
        settings
            .cordoned_log_dirs
            .iter()
            .any(|named| named == ALL_FOLDERS || self.is_name_of(named, folder))
    }

    /// Whether a path is a log directory's configured or full path.
    fn is_name_of(&self, named: &str, folder: &Arc<Folder>) -> bool {
        let named = Path::new(named);
        let configured = self.place_of(folder).and_then(|place| self.configured.get(place));
        folder.path() == named || configured.is_some_and(|configured| configured == named)
    }

    /// The entries in a list of log directories to cordon that this broker does not have.
    pub fn unknown<'n>(&self, list: &'n str) -> Vec<&'n str> {
        let named = list.split(',').map(str::trim).filter(|named| !named.is_empty());
        let is_known = |named: &str| {
            named == ALL_FOLDERS || self.all.iter().any(|one| self.is_name_of(named, one))
        };
        named.filter(|named| !is_known(named)).collect()
    }
}

impl Held {
    /// Counts one more partition in a log directory.
    pub fn add(&mut self, folders: &Folders, folder: &Arc<Folder>) {
        let place = folders.place_of(folder);
        if let Some(count) = place.and_then(|place| self.0.get_mut(place)) {
            *count += 1;
        }
    }
}
