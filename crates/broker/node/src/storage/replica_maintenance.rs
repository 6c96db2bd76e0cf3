//! Keeps this broker's replicas consistent with the metadata: reports their log directories to the controller, discards
//! obsolete logs, and lists stray logs.

use crate::events::{DiscardReason, NodeEvent, Replica};
use crate::node::{Node, View};
use crate::outbox::{JobOutcome, Outbox, Pool};
use crate::partition::{
    MaintenanceAction, Partition, TICKS_PER_IDLE_VISIT, TickContext, TickOutcome,
};
use crate::storage::housekeeping::HousekeepingError;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::{LogDirError, LogIdentity};
use headwater_metadata::command::{AssignReplicasToDirs, Command, ReplicaDirectory};
use headwater_metadata::image::Image;
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_types::{Now, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

/// The minimum time between two AssignReplicasToDirs commands, in ms. The controller may need that long to process one.
const REPORT_DIRECTORIES_EVERY_MS: u64 = 2_000;

/// The maximum number of logs that one task discards. Each takes a few syncs, and other background work waits
/// meanwhile.
const DISCARDS_PER_TASK: usize = 64;

/// The state that replica maintenance keeps between ticks.
#[derive(Default)]
pub(crate) struct ReplicaMaintenance(Mutex<State>);

#[derive(Default)]
struct State {
    /// The number of ticks since the idle partitions were last visited.
    ticks: u64,
    /// When log directories were last reported to the controller, on the monotonic clock.
    directories_reported_ms: Option<u64>,
    /// Shows whether a task is discarding logs. That task holds the only strong reference, so this is alive only until
    /// the task ends.
    discarding: Weak<()>,
    has_listed_strays: bool,
    /// Logs of deleted topics that were found at startup. They are removed once the broker has registered.
    orphaned_logs: Vec<(Arc<BrokerLogDir>, LogIdentity)>,
}

impl State {
    /// Counts a tick, and returns whether idle partitions are due for a visit. They stay due until a tick that includes
    /// an ISR check.
    fn count_tick(&mut self, lacks_isr_check: bool) -> bool {
        self.ticks += 1;
        let is_due = self.ticks >= TICKS_PER_IDLE_VISIT;
        if is_due && !lacks_isr_check {
            self.ticks = 0;
        }
        is_due
    }
}

impl Node {
    /// Ticks each partition, and starts its due work. All checks share one pass, because CPU cache misses are the main
    /// cost of visiting an idle partition.
    pub(crate) fn tick_partitions(&self, view: &View, now: Now, out: &mut Outbox) {
        let (mut misplaced, mut discarded, mut gone) = (Vec::new(), Vec::new(), Vec::new());
        let mut compared = Vec::new();
        // Until the broker has registered, its metadata may be stale.
        let is_registered = self.is_registered(&view.image);
        let mut isr_check = self.begin_isr_check(view, now);
        let visits_idle = self
            .storage
            .maintenance
            .0
            .lock()
            .count_tick(isr_check.is_none() && view.image.broker_count() > 1);
        // Idle followers must report a full disk at once, or a full leader would hand over to them.
        let visits_idle = self.check_space(view, now, out) || visits_idle;
        self.storage.unsynced.update(self.log_dirs(), out, |listed, out| {
            let mut wanted = BTreeSet::new();
            for (id, partition) in &view.partitions {
                let is_listed = listed.contains(&id.topic);
                if partition.is_idle_at_tick() && !visits_idle {
                    wanted.extend(is_listed.then_some(id.topic));
                    continue;
                }
                let TickOutcome { maintenance: action, is_unsynced } =
                    partition.tick(TickContext { is_listed, is_registered }, now, out);
                if let Some(isr_check) = &mut isr_check {
                    isr_check.visit(partition, now, out);
                }
                if is_unsynced {
                    wanted.insert(id.topic);
                }
                match action {
                    Some(MaintenanceAction::ReportDirectory(directory)) => {
                        misplaced.push(ReplicaDirectory { partition: *id, directory });
                    }
                    Some(MaintenanceAction::Discard) => discarded.push(Arc::clone(partition)),
                    Some(MaintenanceAction::Compare) => compared.push(partition),
                    Some(MaintenanceAction::Remove) => gone.push(partition),
                    None => {}
                }
            }
            // Do not update the on-disk lists of topics that commit without an fsync until the broker is registered and
            // unfenced. Before that, the controller may not have received the lists from the previous run.
            view.image.broker(self.me()).filter(|me| is_registered && !me.fenced).map(|_| wanted)
        });
        if let Some(isr_check) = isr_check {
            self.end_isr_check(isr_check, out);
        }
        if is_registered {
            self.report_directories(misplaced, now, out);
            self.replication.comparisons.start(self, &compared, now, out);
            self.discard(discarded, now, out);
            self.remove_partitions(&gone);
        }
    }

    /// Reports each replica's actual log directory to the controller, for replicas that the metadata assigns to a
    /// different directory (KIP-858).
    fn report_directories(&self, mut replicas: Vec<ReplicaDirectory>, now: Now, out: &mut Outbox) {
        let told_ms = &mut self.storage.maintenance.0.lock().directories_reported_ms;
        let is_recent =
            |at_ms| now.monotonic_ms.saturating_sub(at_ms) < REPORT_DIRECTORIES_EVERY_MS;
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
        partitions.truncate(DISCARDS_PER_TASK);
        let under_way = Arc::new(());
        *discarding = Arc::downgrade(&under_way);
        let task = Box::new(move |out: &mut Outbox| {
            partitions.iter().for_each(|partition| partition.discard(now, out));
            drop(under_way);
        });
        out.run_task(Pool::Background, task);
    }

    /// Removes the logs of deleted topics that no partition owns. A crash during a deletion leaves such logs.
    pub(crate) fn remove_orphaned_logs(&self, old: &View, image: &Image, out: &mut Outbox) {
        if self.is_registered(&old.image) {
            return;
        }
        let left_over = &mut self.storage.maintenance.0.lock().orphaned_logs;
        for log_dir in self.log_dirs() {
            for found in log_dir.storage().found() {
                let is_news = |id: &_| image.was_deleted(*id) && !old.image.was_deleted(*id);
                let Some(topic_id) = found.topic_id.filter(is_news) else { continue };
                let (topic, partition) = (found.topic.clone(), found.partition);
                // Keep a mirrored topic's log, because the mirror may have deleted the topic only to copy it again. The
                // old log is then renamed to a stray directory when the new copy opens.
                let is_kept = image.mirror_topic(&topic).is_some();
                if old.partition(topic_id, partition.0).is_none() && !is_kept {
                    log_dir.storage().will_delete(topic_id, partition);
                    left_over
                        .push((Arc::clone(log_dir), LogIdentity { topic, topic_id, partition }));
                }
            }
        }
        // Delete the logs only once the metadata is current, because a deleted topic may have been imported again
        // since, with the same id.
        if self.is_registered(image) {
            let deleted = left_over.drain(..).filter(|(_, log)| image.was_deleted(log.topic_id));
            for (log_dir, log) in deleted {
                let (topic, path) = (Arc::from(&*log.topic), log_dir.path().to_owned());
                let replica = Replica { topic, partition: log.partition, folder: path };
                let events = Arc::clone(self.events());
                let job = Box::new(move || -> JobOutcome {
                    events.record(match log_dir.delete_log(&log) {
                        Ok(()) => {
                            NodeEvent::LogDiscarded { replica, reason: DiscardReason::TopicDeleted }
                        }
                        Err(error) => {
                            NodeEvent::RemovalFailed { replica, problem: error.to_string() }
                        }
                    });
                    Box::new(())
                });
                out.run_job(job, None);
            }
        }
    }

    /// Removes the files of damaged replicas that have been replaced. The first run also reports stray partition
    /// directories. May block.
    pub(crate) fn clean_up_leftovers(&self) -> Result<(), HousekeepingError> {
        if !self.is_registered(&self.view().image) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.storage.maintenance.0.lock().has_listed_strays, true) {
            self.log_dirs().iter().for_each(|log_dir| self.list_strays(log_dir));
        }
        let errors =
            self.log_dirs().iter().filter_map(|log_dir| self.remove_damaged(log_dir).err());
        HousekeepingError::of(errors.collect())
    }

    fn remove_damaged(&self, log_dir: &BrokerLogDir) -> Result<(), LogDirError> {
        let view = self.view();
        let is_replaced = |id: TopicPartition| match view.partitions.get(&id) {
            Some(partition) => partition.has_caught_up(),
            None => view.image.topic(id.topic).is_some() || view.image.was_deleted(id.topic),
        };
        let removed = log_dir.storage().remove_damaged(is_replaced)?;
        for partition in removed.iter().filter_map(|id| view.partitions.get(id)) {
            self.events().record(NodeEvent::ReplicaRepaired { replica: partition.replica() });
        }
        Ok(())
    }

    fn list_strays(&self, log_dir: &BrokerLogDir) {
        let view = self.view();
        for found in log_dir.storage().found() {
            // Look the topic up by name, because it may have been recreated with a new id since this directory was
            // found.
            let topic = view.image.topic_named(&found.topic);
            let is_held =
                topic.and_then(|topic| view.partition(topic.id, found.partition.0)).is_some();
            let is_deleted = found.topic_id.is_some_and(|id| view.image.was_deleted(id));
            if !is_held && !is_deleted && log_dir.disk().list(&found.folder).is_ok() {
                let (topic, log_dir) = (Arc::from(&*found.topic), log_dir.path().to_owned());
                let replica = Replica { topic, partition: found.partition, folder: log_dir };
                self.events().record(NodeEvent::StrayReplica { replica });
            }
        }
    }
}
