//! Which of this broker's log folders holds a partition, or shall.

use crate::folder::Folder;
use crate::partition::Partition;
use headwater_log::LogIdentity;
use headwater_metadata::config::BrokerConfig;
use headwater_types::{DirectoryId, PartitionIndex, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Stands for all log folders where some are to be named.
const ALL_FOLDERS: &str = "*";

/// The log folders, and what they held when the broker started.
pub(crate) struct Folders {
    all: Vec<Arc<Folder>>,
    /// The same, as they were configured.
    configured: Vec<PathBuf>,
    /// Which of them held which partition: more than one only after a crash at the end of a move.
    found: BTreeMap<TopicPartition, Vec<usize>>,
    /// The partitions whose topic id cannot be read, by their topic's name. A power cut may have torn that file.
    found_by_name: BTreeMap<String, BTreeMap<PartitionIndex, usize>>,
    /// Those of `found` that the start has put aside.
    put_aside: Mutex<BTreeSet<(TopicPartition, DirectoryId)>>,
}

/// How many partitions each folder holds, while new ones are placed.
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

    /// All of them.
    pub fn all(&self) -> &[Arc<Folder>] {
        &self.all
    }

    /// Those that held a partition when the broker started.
    pub fn found(&self, key: TopicPartition) -> impl Iterator<Item = &Arc<Folder>> {
        let places = self.found.get(&key).map_or(&[][..], Vec::as_slice);
        let folders = places.iter().filter_map(|place| self.all.get(*place));
        folders.filter(move |folder| !self.put_aside.lock().contains(&(key, folder.id())))
    }

    /// Notes that a folder no longer holds a partition that was found in it.
    pub fn note_put_aside(&self, key: TopicPartition, folder: &Folder) {
        self.put_aside.lock().insert((key, folder.id()));
    }

    /// The folder with a partition's files. Of several it is the one to which the partition is assigned.
    ///
    /// If the files are gone or their topic id is damaged, it is the folder that promises records. Only that folder notices the loss.
    pub fn home(&self, log: &LogIdentity, assigned: DirectoryId) -> Option<&Arc<Folder>> {
        let is_unassigned = |folder: &&Arc<Folder>| folder.id() != assigned;
        let key = TopicPartition { topic: log.topic_id, partition: log.partition };
        let promising = self.all.iter().filter(|folder| folder.log_folder().expects_log(log));
        // An unfinished move leaves a promise without files.
        let lacks_files = |folder: &Folder| {
            let mut found = folder.log_folder().found().iter();
            !found.any(|one| one.partition == log.partition && one.topic == log.topic)
        };
        self.found(key)
            .min_by_key(is_unassigned)
            .or_else(|| promising.min_by_key(|one| (lacks_files(one), is_unassigned(one))))
            .or_else(|| self.all.get(*self.found_by_name.get(&log.topic)?.get(&log.partition)?))
    }

    /// The folders beside its home in which an unfinished move has left a partition's files, or a promise of its records.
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

    /// Counts what they hold now.
    pub fn held<'p>(&self, partitions: impl Iterator<Item = &'p Arc<Partition>>) -> Held {
        let mut held = Held(vec![0; self.all.len()]);
        // With one folder nothing is chosen.
        if self.all.len() > 1 {
            for partition in partitions {
                held.add(self, &partition.folder());
            }
        }
        held
    }

    /// The folder for a partition without files: the one it was assigned to, else the one that holds the fewest and
    /// has neither failed nor is cordoned.
    pub fn choose(
        &self,
        assigned: DirectoryId,
        held: &Held,
        settings: &BrokerConfig,
    ) -> Option<&Arc<Folder>> {
        if let Some(folder) = self.all.iter().find(|folder| folder.id() == assigned) {
            return Some(folder);
        }
        // If no folder is fit, the replica must lie somewhere all the same.
        let chosen = self.all.iter().zip(&held.0).min_by_key(|(folder, count)| {
            (folder.has_failed(), self.is_cordoned(folder, settings), **count)
        });
        chosen.map(|(folder, _)| folder)
    }

    fn place_of(&self, folder: &Arc<Folder>) -> Option<usize> {
        self.all.iter().position(|one| Arc::ptr_eq(one, folder))
    }

    /// Whether a folder gets no new replicas (KIP-1066).
    pub fn is_cordoned(&self, folder: &Arc<Folder>, settings: &BrokerConfig) -> bool {
        settings
            .cordoned_log_dirs
            .iter()
            .any(|named| named == ALL_FOLDERS || self.is_name_of(named, folder))
    }

    /// Whether a path names a folder: as it was configured, or in full.
    fn is_name_of(&self, named: &str, folder: &Arc<Folder>) -> bool {
        let named = Path::new(named);
        let configured = self.place_of(folder).and_then(|place| self.configured.get(place));
        folder.path() == named || configured.is_some_and(|configured| configured == named)
    }

    /// The entries of a list of folders to cordon that name none of these.
    pub fn unknown<'n>(&self, list: &'n str) -> Vec<&'n str> {
        let named = list.split(',').map(str::trim).filter(|named| !named.is_empty());
        let is_known = |named: &str| {
            named == ALL_FOLDERS || self.all.iter().any(|one| self.is_name_of(named, one))
        };
        named.filter(|named| !is_known(named)).collect()
    }
}

impl Held {
    /// One more lies in a folder.
    pub fn add(&mut self, folders: &Folders, folder: &Arc<Folder>) {
        let place = folders.place_of(folder);
        if let Some(count) = place.and_then(|place| self.0.get_mut(place)) {
            *count += 1;
        }
    }
}
