//! One log directory, and the partitions in it that need a sync.
//!
//! Group commit: a sync begins when the last one has ended and a partition is dirty, or after a short [`CommitDelay`].
//! Partitions that become dirty meanwhile share the next one. A failed sync is final for the log directory: the kernel
//! may have dropped the pages that it could not write, so a second sync would report success for lost data. Partitions
//! that are still dirty are notified that their records will not become durable.
//!
//! A deleted topic's partition may lose its directory during a sync that covers it. That is not a failure: the sync is
//! repeated without it.

use crate::node::Node;
use crate::outbox::Outbox;
use crate::partition::Partition;
use crate::shell::Timer;
use crate::storage::commit_delay::CommitDelay;
use crate::storage::sync_timers::{Added, SyncTimers};
use headwater_log::{
    Completion, Disk, DiskError, DiskTask, LogDir, LogDirError, LogIdentity, QueueFull, SpaceUse,
    SyncPlan,
};
use headwater_types::{DirectoryId, Uuid, buggify};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// A log directory, with the state for syncing its partitions together (group commit).
pub struct BrokerLogDir {
    storage: LogDir,
    /// A copy of the directory id, so that a thread that holds a partition's lock can read it without waiting for the
    /// log directory's lock.
    id: DirectoryId,
    disk: Arc<dyn Disk>,
    /// Identifies this log directory in the `Completion` that the disk returns after a sync.
    token: u64,
    /// The first write or sync that failed.
    failure: OnceLock<DiskError>,
    sync: Mutex<SyncState>,
    /// The number of appends that wait for the next sync.
    pending: AtomicU32,
}

#[derive(Default)]
struct SyncState {
    dirty: Vec<Arc<Partition>>,
    /// Whether a caller is running syncs, which only one may do at a time. This stays set from one sync to the next
    /// until no partition is dirty.
    running: bool,
    /// The partitions that the in-flight disk sync covers, each with its `SyncPlan`.
    plans: Plans,
    delay: CommitDelay,
    /// Wakes the thread that is delaying the next group commit, once enough appends have arrived.
    delayed: Option<Waker>,
    timers: SyncTimers,
}

type Plans = Vec<(Arc<Partition>, SyncPlan)>;

impl BrokerLogDir {
    /// Wraps a log directory that was opened and locked. The completions of its syncs carry `token`.
    pub fn new(storage: LogDir, token: u64) -> Self {
        Self {
            disk: Arc::clone(storage.disk()),
            id: storage.directory_id(),
            storage,
            token,
            failure: OnceLock::new(),
            sync: Mutex::new(SyncState::default()),
            pending: AtomicU32::new(0),
        }
    }

    /// The log directory's id.
    pub fn id(&self) -> DirectoryId {
        self.id
    }

    /// The log directory's path.
    pub fn path(&self) -> &Path {
        self.storage.path()
    }

    /// The `headwater_log` log directory that this type wraps.
    pub fn storage(&self) -> &LogDir {
        &self.storage
    }

    /// Deletes the files of a partition whose topic was deleted. May block.
    pub(crate) fn delete_log(&self, identity: &LogIdentity) -> Result<(), LogDirError> {
        // The topic id serves as the unique id for the deletion, because it is random and never reused.
        self.storage.delete_log(identity, Uuid(identity.topic_id.0))?;
        self.storage.remove_damaged_log(identity)
    }

    /// The disk that holds this log directory.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The free space that producers cannot use (`log.dir.reserved.bytes`).
    pub fn reserved_bytes(&self) -> u64 {
        self.storage.reserve().bytes()
    }

    /// Whether producers are rejected, because only the reserve is left.
    pub fn is_full(&self) -> bool {
        !self.storage.reserve().has_room(SpaceUse::Records)
    }

    /// Checks that an append leaves enough of the reserve.
    pub(crate) fn admit(&self, usage: SpaceUse, bytes: usize) -> Result<(), DiskError> {
        self.storage.reserve().admit(usage, bytes)
    }

    /// Whether a write or a sync has failed. After that, nothing in this log directory is trusted to become durable.
    pub fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    /// The first disk error, if any, for reporting to the operator.
    pub fn failure(&self) -> Option<&DiskError> {
        self.failure.get()
    }

    /// Marks the log directory as failed after a failed write or sync, including syncs outside the group commit.
    pub(crate) fn mark_failed(&self, error: &DiskError) {
        // A name that is too long for the file system harms only its own partition.
        if error.kind() != std::io::ErrorKind::InvalidFilename {
            let _ = self.failure.set(error.clone());
        }
    }

    /// Queues a partition for the next sync. The caller holds the partition's lock, and ensures that it is queued only
    /// once.
    pub(crate) fn mark_dirty(&self, partition: Arc<Partition>) {
        self.sync.lock().dirty.push(partition);
    }

    /// Adds `count` to the number of appends that wait for the next sync.
    pub(crate) fn count_appends(&self, count: usize) {
        self.pending.fetch_add(u32::try_from(count).unwrap_or(0), Ordering::Relaxed);
    }

    /// Whether a commit takes about as little time as a request to another broker.
    pub(crate) fn has_fast_commits(&self) -> bool {
        self.disk.has_fast_commits(self.path())
    }

    /// Lets `timer` fire when the appends so far are synced.
    pub(crate) fn schedule_after_sync(&self, timer: Timer) -> Added {
        let state = &mut *self.sync.lock();
        state.timers.add(timer, !state.dirty.is_empty())
    }

    pub(crate) fn is_scheduled(&self, timer: Timer) -> bool {
        self.sync.lock().timers.contains(timer)
    }

    /// Reserves the sync that `timer` waits for, if no sync is running. The caller must then continue with
    /// [`Node::next_commit`].
    pub(crate) fn claim_sync(&self, timer: Timer) -> bool {
        let state = &mut *self.sync.lock();
        state.timers.contains(timer) && !std::mem::replace(&mut state.running, true)
    }

    /// Drops the partitions that wait for a sync, to break their reference cycle with the log directory.
    pub(crate) fn clear_partitions(&self) {
        let forgotten = std::mem::take(&mut *self.sync.lock());
        drop(forgotten);
    }

    /// Begins a sync if none is running and a partition is dirty.
    pub(crate) fn begin_sync(&self, out: &mut Outbox) {
        let mut state = self.sync.lock();
        if state.running {
            let is_over = state.delay.is_over(self.pending.load(Ordering::Relaxed));
            let delayed = state.delayed.take_if(|_| is_over);
            drop(state);
            delayed.into_iter().for_each(Waker::wake);
        } else if !state.dirty.is_empty() {
            state.running = true;
            drop(state);
            self.submit(out);
        }
    }

    /// Submits the next sync to the disk, or runs it on this thread if the disk's queue is full. The caller must be the
    /// one that holds the `running` flag.
    pub(crate) fn submit(&self, out: &mut Outbox) {
        while let Some(task) = self.next_task(out) {
            let submitted = match buggify::fires("directory: the disk's queue is full") {
                true => Err(QueueFull(task)),
                false => self.disk.submit(self.token, task),
            };
            let Err(refused) = submitted else { return };
            self.end_sync(self.disk.run(&refused.0), out);
        }
    }

    /// Returns the disk task for the next sync. If no partition needs one, this clears `running`, so that another
    /// caller can start syncing.
    fn next_task(&self, out: &mut Outbox) -> Option<DiskTask> {
        let (mut plans, mut appends) = (std::mem::take(&mut self.sync.lock().plans), 0);
        while plans.is_empty() {
            let dirty;
            (dirty, appends) = self.take_dirty(out)?;
            match self.failure() {
                Some(failure) => dirty.iter().for_each(|one| one.fail(self, failure, out)),
                None => {
                    let plan = |one: Arc<Partition>| one.begin_sync(self, out).map(|it| (one, it));
                    plans = dirty.into_iter().filter_map(plan).collect();
                }
            }
        }
        let task = self.storage.commit_task(plans.iter().map(|(_, plan)| plan));
        let bytes = plans.iter().map(|(_, plan)| plan.journaled_bytes()).sum();
        let mut state = self.sync.lock();
        state.delay.begin_commit(appends, bytes);
        state.plans = plans;
        Some(task)
    }

    /// Takes the dirty partitions and their append count, or clears `running` if there are none. The caller builds
    /// their sync plans after the `sync` lock is released, because locking a partition while holding it could deadlock.
    fn take_dirty(&self, out: &mut Outbox) -> Option<(Vec<Arc<Partition>>, u32)> {
        let mut state = self.sync.lock();
        // The partitions that were taken last may have needed no sync.
        state.timers.end_sync(out);
        let appends = self.pending.swap(0, Ordering::Relaxed);
        state.delay.end_delay(appends);
        state.delayed = None;
        state.running = !state.dirty.is_empty();
        state.running.then(|| {
            state.timers.begin_sync();
            (std::mem::take(&mut state.dirty), appends)
        })
    }

    /// Handles a completed sync: notifies the partitions, and begins the next sync if any partition is dirty.
    pub(crate) fn complete(&self, completion: Completion, out: &mut Outbox) {
        self.end_sync(completion.result, out);
        self.submit(out);
    }

    /// Notifies the partitions of a disk sync's result. If the sync must be retried, its plans are kept for the next
    /// sync.
    fn end_sync(&self, result: Result<(), DiskError>, out: &mut Outbox) {
        // If the log directory has failed meanwhile, treat this sync as failed too. The kernel reports a write error
        // only once, and another sync may have received it.
        let result = self.failure().map_or(result, |failure| Err(failure.clone()));
        let mut plans = std::mem::take(&mut self.sync.lock().plans);
        if result.as_ref().is_err_and(DiskError::is_not_found) {
            let (gone, left): (Plans, Plans) =
                plans.into_iter().partition(|(partition, _)| partition.is_deleted());
            if !gone.is_empty() {
                for (partition, plan) in gone {
                    partition.complete_sync(plan, Ok(()), out);
                }
                // Retry the sync without the deleted partitions. A retry is safe here, because the error was a missing
                // file, not a failed fsync.
                self.sync.lock().plans = left;
                return;
            }
            plans = left;
        }
        if let Err(error) = &result {
            self.mark_failed(error);
        }
        for (partition, plan) in plans {
            partition.complete_sync(plan, result.clone(), out);
        }
        self.sync.lock().timers.end_sync(out);
    }

    /// How long the next sync may wait for more appends, if at all. `waker` is woken as soon as enough have arrived.
    fn delay(&self, took: Option<Duration>, waker: Waker) -> Option<Duration> {
        let mut state = self.sync.lock();
        if !state.plans.is_empty() {
            return None;
        }
        let delay = state.delay.end_commit(took, self.pending.load(Ordering::Relaxed))?;
        state.delayed = Some(waker);
        Some(delay)
    }

    pub(crate) fn token(&self) -> u64 {
        self.token
    }
}

/// These methods split [`Node::complete`] into two steps, for a shell that runs the next group commit on the same
/// thread.
impl Node {
    /// Handles a completed group commit. `took` is its duration, if the caller measured it. The caller must call
    /// [`Node::next_commit`] after the returned delay, or when `waker` is woken.
    pub fn end_commit(
        &self,
        completion: Completion,
        took: Option<Duration>,
        waker: Waker,
        out: &mut Outbox,
    ) -> Option<Duration> {
        let log_dir = self.log_dir_with_token(completion.token)?;
        log_dir.end_sync(completion.result, out);
        self.report_changes(out);
        log_dir.delay(took, waker)
    }

    /// Whether the log directory has work for another group commit.
    pub fn is_commit_due(&self, token: u64) -> bool {
        self.log_dir_with_token(token).is_some_and(|log_dir| {
            let state = log_dir.sync.lock();
            !state.dirty.is_empty() || !state.plans.is_empty()
        })
    }

    /// Returns the disk task for the log directory's next group commit, if one is needed. Pass the task's result to
    /// [`Node::end_commit`], or to [`Node::complete`] to leave further commits to the disk's threads.
    pub fn next_commit(&self, token: u64, out: &mut Outbox) -> Option<(Arc<dyn Disk>, DiskTask)> {
        let log_dir = self.log_dir_with_token(token)?;
        let task = log_dir.next_task(out);
        self.report_changes(out);
        Some((Arc::clone(&log_dir.disk), task?))
    }

    pub(crate) fn log_dir_with_token(&self, token: u64) -> Option<&Arc<BrokerLogDir>> {
        self.log_dirs().iter().find(|log_dir| log_dir.token == token)
    }
}
