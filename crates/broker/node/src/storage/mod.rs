//! The log directories and their background work: syncs, replica moves, compaction, scrubbing and tiered storage.
//!
//! This module accesses an open log through the log's [`Partition`](crate::Partition), and sends no request to another
//! broker.

pub(crate) mod cleaning;
pub(crate) mod commit_delay;
pub(crate) mod housekeeping;
pub(crate) mod log_dir;
pub(crate) mod log_starts;
pub(crate) mod moves;
pub(crate) mod only_copy;
pub(crate) mod placement;
pub(crate) mod producer_limit;
pub(crate) mod remote_tier;
pub(crate) mod replica_maintenance;
pub(crate) mod scrubbing;
pub(crate) mod space;
pub(crate) mod sync_timers;
pub(crate) mod unsynced;

use crate::events::NodeEvents;
use crate::node::View;
use crate::outbox::Outbox;
use crate::partition::UnreadCache;
use cleaning::CleanerManager;
use headwater_log::internal::BatchMemory;
use headwater_log::internal::TRUNCATED_RETENTION_MS;
use headwater_metadata::config::BrokerConfig;
use headwater_settings::Budget;
use headwater_types::Now;
use moves::Moves;
use parking_lot::Mutex;
use placement::LogDirs;
use producer_limit::{ProducerCeiling, ProducerLimit};
use remote_tier::TierSlot;
use replica_maintenance::ReplicaMaintenance;
use scrubbing::Scrubber;
use space::FullLogDirs;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use unsynced::UnsyncedTopics;

/// The storage state that spans partitions.
pub(crate) struct StorageSubsystem {
    pub log_dirs: LogDirs,
    pub full_log_dirs: Mutex<FullLogDirs>,
    pub producer_limit: Arc<Mutex<ProducerLimit>>,
    pub producer_ceiling: ProducerCeiling,
    pub moves: Arc<Moves>,
    pub maintenance: ReplicaMaintenance,
    pub tier: Arc<TierSlot>,
    pub unsynced: UnsyncedTopics,
    pub scrubber: Arc<Scrubber>,
    pub unread_cache: Arc<UnreadCache>,
    pub cleaners: Arc<CleanerManager>,
    pub batch_memory: BatchMemory,
    /// The time by which deleted and truncated logs expire, as of the last tick or retention pass.
    pub trash_expiry_ms: AtomicI64,
}

impl StorageSubsystem {
    pub fn new(
        log_dirs: LogDirs,
        settings: &BrokerConfig,
        seed: u64,
        events: &Arc<NodeEvents>,
        pool: &headwater_settings::Pool,
    ) -> Self {
        log_dirs.measure(settings);
        if let Some(bytes) = settings.memory.bytes(Budget::RecentBatches) {
            let all = log_dirs.all();
            all.iter().for_each(|log_dir| log_dir.storage().limit_memory(bytes / all.len()));
        }
        Self {
            full_log_dirs: Mutex::default(),
            producer_limit: Arc::default(),
            producer_ceiling: ProducerCeiling::new(pool),
            unsynced: UnsyncedTopics::new(log_dirs.all()),
            log_dirs,
            moves: Arc::new(Moves::new(seed, Arc::clone(events))),
            maintenance: ReplicaMaintenance::default(),
            tier: Arc::new(TierSlot::new(settings.remote_task_interval_ms)),
            scrubber: Arc::default(),
            unread_cache: Arc::default(),
            cleaners: Arc::new(CleanerManager::new(seed, Arc::clone(events), pool)),
            batch_memory: BatchMemory::new(pool),
            trash_expiry_ms: AtomicI64::new(0),
        }
    }

    /// Records the time, and continues the throttled replica moves.
    pub fn tick(&self, view: &View, now: Now, out: &mut Outbox) {
        self.record_time(view, now);
        self.moves.tick(view.settings.replica_alter_log_dirs_bytes_per_second, now, out);
    }

    pub fn record_time(&self, view: &View, now: Now) {
        let expiry_ms = view.clock.expiry_ms(now, TRUNCATED_RETENTION_MS.unsigned_abs());
        self.trash_expiry_ms.store(expiry_ms, Ordering::Relaxed);
    }

    /// Starts the scrubbing, the compaction and the eviction of producer ids that are due.
    pub fn start_background_tasks(
        &self,
        events: &Arc<NodeEvents>,
        view: &Arc<View>,
        now: Now,
        out: &mut Outbox,
    ) {
        self.scrubber.tick(view, now, out);
        self.cleaners.tick(view, now, out);
        producer_limit::tick(&self.producer_limit, &self.producer_ceiling, events, view, now, out);
    }
}
