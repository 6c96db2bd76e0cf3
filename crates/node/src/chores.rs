//! Keeps this broker's replicas consistent with the metadata: reports their log directories to the controller, discards
//! obsolete logs, and lists stray logs.

use crate::facts::{DiscardReason, Fact, Replica};
use crate::folder::Folder;
use crate::housekeeping::HousekeepingError;
use crate::node::{Node, View};
use crate::outbox::{JobOutcome, Outbox, Pool};
use crate::partition::{Chore, Partition, TICKS_PER_IDLE_VISIT, Tick, Ticked};
use headwater_log::{FolderError, LogIdentity};
use headwater_metadata::command::{AssignReplicasToDirs, Command, ReplicaDirectory};
use headwater_metadata::image::Image;
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_types::{Now, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

/// The minimum time between two reports of log directories, in ms. The controller may need that long to process one.
const TELL_DIRECTORIES_EVERY_MS: u64 = 2_000;

/// Logs that one task discards. Each takes a few syncs, and other background work waits meanwhile.
const DISCARDS_AT_ONCE: usize = 64;

/// The state between two rounds.
#[derive(Default)]
pub(crate) struct Chores(Mutex<State>);

#[derive(Default)]
struct State {
    /// The number of ticks since the idle partitions were last visited.
    ticks: u64,
    /// When log directories were last reported to the controller, on the monotonic clock.
    directories_told_ms: Option<u64>,
    /// Lives as long as the task that discards logs.
    discarding: Weak<()>,
    has_listed_strays: bool,
    /// Logs of deleted topics that were found at startup. They are removed once the broker has registered.
    left_over: Vec<(Arc<Folder>, LogIdentity)>,
}

impl State {
    /// Returns whether this tick visits the idle partitions. If it cannot review their in-sync sets, the next one visits
    /// them again.
    fn count_tick(&mut self, lacks_review: bool) -> bool {
        self.ticks += 1;
        let is_due = self.ticks >= TICKS_PER_IDLE_VISIT;
        if is_due && !lacks_review {
            self.ticks = 0;
        }
        is_due
    }
}

impl Node {
    /// Ticks each partition, and starts its due work. One pass does everything, because the main cost of an idle
    /// partition is loading it from memory.
    pub(crate) fn tick_partitions(&self, view: &View, now: Now, out: &mut Outbox) {
        let (mut misplaced, mut discarded, mut gone) = (Vec::new(), Vec::new(), Vec::new());
        // Until the broker has registered, its metadata may be stale.
        let is_registered = self.is_registered(&view.image);
        let mut review = self.begin_review(view, now);
        let visits_idle = self
            .storage
            .maintenance
            .0
            .lock()
            .count_tick(review.is_none() && view.image.broker_count() > 1);
        self.storage.unsynced.review(self.folders(), out, |listed, out| {
            let mut wanted = BTreeSet::new();
            for (id, partition) in &view.partitions {
                let is_listed = listed.contains(&id.topic);
                if partition.is_idle_at_tick() && !visits_idle {
                    wanted.extend(is_listed.then_some(id.topic));
                    continue;
                }
                let Ticked { chore, is_unsynced } =
                    partition.tick(Tick { is_listed, is_registered }, now, out);
                if let Some(review) = &mut review {
                    review.visit(partition, now, out);
                }
                if is_unsynced {
                    wanted.insert(id.topic);
                }
                match chore {
                    Some(Chore::TellDirectory(directory)) => {
                        misplaced.push(ReplicaDirectory { partition: *id, directory });
                    }
                    Some(Chore::Discard) => discarded.push(Arc::clone(partition)),
                    Some(Chore::Forget) => gone.push(partition),
                    None => {}
                }
            }
            // A fenced broker may not have reported the unsynced topics of its last run to the controller yet.
            view.image.broker(self.me()).filter(|me| is_registered && !me.fenced).map(|_| wanted)
        });
        if let Some(review) = review {
            self.end_review(review, now, out);
        }
        if is_registered {
            self.tell_directories(misplaced, now, out);
            self.discard(discarded, now, out);
            self.forget_partitions(&gone);
        }
    }

    /// Reports the log directories of replicas for which the controller has another one on record (KIP-858).
    fn tell_directories(&self, mut replicas: Vec<ReplicaDirectory>, now: Now, out: &mut Outbox) {
        let told_ms = &mut self.storage.maintenance.0.lock().directories_told_ms;
        let is_recent = |at_ms| now.monotonic_ms.saturating_sub(at_ms) < TELL_DIRECTORIES_EVERY_MS;
        if replicas.is_empty() || told_ms.is_some_and(is_recent) {
            return;
        }
        *told_ms = Some(now.monotonic_ms);
        replicas.truncate(RECORDS_PER_COMMAND_MAX);
        let (broker, broker_epoch) = (self.me(), self.broker_epoch());
        let command =
            Command::AssignReplicasToDirs(AssignReplicasToDirs { broker, broker_epoch, replicas });
        out.submit(command, None);
    }

    fn discard(&self, mut partitions: Vec<Arc<Partition>>, now: Now, out: &mut Outbox) {
        let discarding = &mut self.storage.maintenance.0.lock().discarding;
        if partitions.is_empty() || discarding.strong_count() > 0 {
            return;
        }
        partitions.truncate(DISCARDS_AT_ONCE);
        let under_way = Arc::new(());
        *discarding = Arc::downgrade(&under_way);
        let task = Box::new(move |out: &mut Outbox| {
            partitions.iter().for_each(|partition| partition.discard(now, out));
            drop(under_way);
        });
        out.run_task(Pool::Background, task);
    }

    /// Removes the logs of deleted topics that no partition owns. A crash during a deletion leaves such logs.
    pub(crate) fn remove_left_over(&self, old: &View, image: &Image, out: &mut Outbox) {
        if self.is_registered(&old.image) {
            return;
        }
        let left_over = &mut self.storage.maintenance.0.lock().left_over;
        for folder in self.folders() {
            for found in folder.log_folder().found() {
                let is_news = |id: &_| image.was_deleted(*id) && !old.image.was_deleted(*id);
                let Some(topic_id) = found.topic_id.filter(is_news) else { continue };
                let (topic, partition) = (found.topic.clone(), found.partition);
                // A mirror's recovery may have replaced it. The new copy moves it aside as a stray.
                let is_kept = image.mirror_topic(&topic).is_some();
                if old.partition(topic_id, partition.0).is_none() && !is_kept {
                    folder.log_folder().will_delete(topic_id, partition);
                    left_over
                        .push((Arc::clone(folder), LogIdentity { topic, topic_id, partition }));
                }
            }
        }
        // Older metadata may lack the adoption that has brought a topic back.
        if self.is_registered(image) {
            let deleted = left_over.drain(..).filter(|(_, log)| image.was_deleted(log.topic_id));
            for (folder, log) in deleted {
                let (topic, path) = (Arc::from(&*log.topic), folder.path().to_owned());
                let replica = Replica { topic, partition: log.partition, folder: path };
                let facts = Arc::clone(self.facts());
                let job = Box::new(move || -> JobOutcome {
                    facts.note(match folder.delete_log(&log) {
                        Ok(()) => {
                            Fact::LogDiscarded { replica, reason: DiscardReason::TopicDeleted }
                        }
                        Err(error) => Fact::RemovalFailed { replica, problem: error.to_string() },
                    });
                    Box::new(())
                });
                out.run_job(job, None);
            }
        }
    }

    /// Removes damaged replicas that have been replaced, and lists strays once. May block.
    pub(crate) fn review_leftovers(&self) -> Result<(), HousekeepingError> {
        if !self.is_registered(&self.view().image) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.storage.maintenance.0.lock().has_listed_strays, true) {
            self.folders().iter().for_each(|folder| self.list_strays(folder));
        }
        let errors = self.folders().iter().filter_map(|folder| self.remove_damaged(folder).err());
        HousekeepingError::of(errors.collect())
    }

    fn remove_damaged(&self, folder: &Folder) -> Result<(), FolderError> {
        let view = self.view();
        let is_replaced = |id: TopicPartition| match view.partitions.get(&id) {
            Some(partition) => partition.has_caught_up(),
            None => view.image.topic(id.topic).is_some() || view.image.was_deleted(id.topic),
        };
        let removed = folder.log_folder().remove_damaged(is_replaced)?;
        for partition in removed.iter().filter_map(|id| view.partitions.get(id)) {
            self.facts().note(Fact::ReplicaRepaired { replica: partition.replica() });
        }
        Ok(())
    }

    fn list_strays(&self, folder: &Folder) {
        let view = self.view();
        for found in folder.log_folder().found() {
            // Look up by name, because a new topic may have replaced the one that was found.
            let topic = view.image.topic_named(&found.topic);
            let is_held =
                topic.and_then(|topic| view.partition(topic.id, found.partition.0)).is_some();
            let is_deleted = found.topic_id.is_some_and(|id| view.image.was_deleted(id));
            if !is_held && !is_deleted && folder.disk().list(&found.folder).is_ok() {
                let (topic, folder) = (Arc::from(&*found.topic), folder.path().to_owned());
                let replica = Replica { topic, partition: found.partition, folder };
                self.facts().note(Fact::StrayReplica { replica });
            }
        }
    }
}
