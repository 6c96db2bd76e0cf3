//! The leader's side of share groups (KIP-932): sessions, record locks and dead letters.
//!
//! [`Shares`] has an [`Entry`] for each share partition in use. An entry applies an acknowledgement in memory at once,
//! and only the response waits for the share state write. So other members can fetch records while that write becomes
//! durable.
//!
//! Start at `entry.rs`, then read `acquiring.rs`. An entry's lock is never acquired while a lock of [`Shares`] is held.

mod acquiring;
mod batches;
mod dead_letter_batch;
mod dead_letters;
mod entry;
mod loading;
mod metrics;
mod queue;
mod sessions;
mod subsystem;

pub(crate) use acquiring::{Delivery, Demand, NoRecords};
pub(crate) use entry::Entry;
pub use metrics::{ShareMetrics, ShareNotice};
pub(crate) use sessions::Session;
pub(crate) use subsystem::ShareSubsystem;

use crate::call::Call;
use crate::features::has_share_groups;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::partition::{Partition, PartitionError};
use crate::shell::Timer;
use headwater_metadata::config::{BrokerConfig, ShareGroupConfig};
use headwater_metadata::image::PartitionImage;
use headwater_protocol::extension::share::ShareProgress;
use headwater_settings::{Budget, Charge};
use headwater_share::{ConnectionKey, SessionRequest, SessionStep, ShareKey};
use headwater_types::{
    BrokerId, ErrorCode, LeaderEpoch, Now, PartitionIndex, TopicId, TopicPartition,
};
use metrics::ShareStats;
use parking_lot::{Mutex, RwLock};
use sessions::OpenSessions;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of share partitions that one broker serves at a time.
const SHARE_PARTITIONS_MAX: usize = 100_000;
/// The estimated memory of a share partition with few records in flight.
const SHARE_PARTITION_BYTES: usize = 2 << 10;

/// The node, the time and the outbox, which each operation on a share partition needs.
pub(crate) struct Env<'a> {
    node: &'a Node,
    now: Now,
    out: &'a mut Outbox,
}

impl<'a> Env<'a> {
    pub fn of(call: &'a mut Call<'_>) -> Self {
        Self { node: call.node, now: call.now, out: &mut *call.out }
    }
}

/// The share partitions that this broker leads, and the members' sessions.
pub(crate) struct Shares {
    entries: RwLock<BTreeMap<ShareKey, Arc<Entry>>>,
    /// The memory of `entries`. Its lock is taken after theirs.
    charge: Mutex<Charge>,
    sessions: Mutex<OpenSessions>,
    scheduled: Mutex<ScheduledWork>,
    stats: Mutex<ShareStats>,
}

/// The pending work that runs when [`Timer::Shares`] fires.
#[derive(Default)]
struct ScheduledWork {
    timers: BTreeSet<(u64, ShareKey)>,
    /// The share partitions that the next `poll` processes, even if none of their timers is due.
    watched: BTreeSet<ShareKey>,
    /// The group id and member id of each share session whose connection has closed.
    closed: Vec<(Arc<str>, Arc<str>)>,
}

impl Shares {
    pub fn new(pool: &headwater_settings::Pool) -> Self {
        Self {
            entries: RwLock::default(),
            charge: pool.account(Budget::SharePartitions).charge(0).into(),
            sessions: OpenSessions::new(pool).into(),
            scheduled: Mutex::default(),
            stats: Mutex::default(),
        }
    }

    /// Forgets an entry, and returns its memory.
    fn remove(&self, key: &ShareKey) {
        let mut entries = self.entries.write();
        entries.remove(key);
        self.charge.lock().resize(entries.len() * SHARE_PARTITION_BYTES);
    }

    /// Does the work that is due: timers, closed connections and dead letters.
    pub fn poll(&self, node: &Node, now: Now, out: &mut Outbox) {
        let mut scheduled = self.scheduled.lock();
        let closed = std::mem::take(&mut scheduled.closed);
        let mut due = std::mem::take(&mut scheduled.watched);
        while scheduled.timers.first().is_some_and(|(at_ms, _)| *at_ms <= now.monotonic_ms) {
            due.extend(scheduled.timers.pop_first().map(|(_, key)| key));
        }
        drop(scheduled);
        let env = &mut Env { node, now, out };
        for (group, member) in &closed {
            self.release(env, group, member);
        }
        for entry in due.iter().filter_map(|key| self.get(key)) {
            entry.poll(env);
        }
    }

    /// Called each second. Does the due work, refreshes each entry's log offsets, and drops idle entries.
    pub fn tick(&self, node: &Node, now: Now, out: &mut Outbox) {
        self.poll(node, now, out);
        let env = &mut Env { node, now, out };
        for entry in self.all() {
            entry.tick(env);
        }
    }

    /// Applies the leadership and the settings of a new image.
    pub fn apply_metadata(&self, me: BrokerId, view: &View, out: &mut Outbox) {
        let mut has_work = false;
        for of_group in self.all().chunk_by(|one, next| one.key.group == next.key.group) {
            let Some(first) = of_group.first() else { continue };
            let config = ShareGroupConfig::resolve(&view.settings, &view.image, &first.key.group);
            for entry in of_group {
                has_work |= entry.apply_metadata(
                    self,
                    led_partition(me, view, entry.key.partition),
                    &config,
                    out,
                );
            }
        }
        if has_work {
            out.schedule(Timer::Shares, None);
        }
    }

    /// Queues the release of a closed connection's record locks. If this returns true, the caller schedules
    /// [`Timer::Shares`].
    pub fn handle_disconnect(&self, connection: ConnectionKey) -> bool {
        let closed = self.sessions.lock().disconnect(connection);
        let mut scheduled = self.scheduled.lock();
        scheduled.closed.extend(closed);
        !scheduled.closed.is_empty() || !scheduled.watched.is_empty()
    }

    /// A share group's progress in a partition that this broker leads. If the share partition is not loaded, only the
    /// end offset is known.
    pub fn progress(
        &self,
        node: &Node,
        key: &ShareKey,
        now: Now,
        out: &mut Outbox,
    ) -> Result<ShareProgress, ErrorCode> {
        let view = node.view();
        let (log, _) =
            led_partition(node.me(), &view, key.partition).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let end_offset = match log.offsets(LeaderEpoch::NONE, now) {
            Ok(offsets) => offsets.high_watermark.0,
            Err(PartitionError::Opening) => {
                log.open_in_background(now, out);
                return Err(ErrorCode::LeaderNotAvailable);
            }
            Err(error) => return Err(error.code_for_reader()),
        };
        let progress = self.get(key).and_then(|entry| entry.progress(now));
        Ok(ShareProgress { end_offset, ..progress.unwrap_or_default() })
    }

    /// Opens, continues or closes a member's session.
    pub fn step_session(
        &self,
        request: &SessionRequest<'_>,
        settings: &BrokerConfig,
    ) -> Result<(SessionStep, Session), ErrorCode> {
        self.sessions.lock().step(request, settings)
    }

    /// Releases a member's locks in all partitions.
    pub fn release(&self, env: &mut Env<'_>, group: &Arc<str>, member: &str) {
        let entries: Vec<_> = {
            let entries = self.entries.read();
            let from = entries.range(first_key(group, TopicId::ZERO)..);
            from.take_while(|(key, _)| key.group == *group)
                .map(|(_, one)| Arc::clone(one))
                .collect()
        };
        for entry in entries {
            entry.release_member(env, member);
        }
    }

    pub fn get(&self, key: &ShareKey) -> Option<Arc<Entry>> {
        self.entries.read().get(key).cloned()
    }

    /// Returns a share partition's in-memory entry, creating the entry if needed.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if this broker does not lead the partition. UNKNOWN_SERVER_ERROR if it already has
    /// [`SHARE_PARTITIONS_MAX`] entries, or as many as its memory holds.
    pub fn open(&self, env: &Env<'_>, key: ShareKey) -> Result<Arc<Entry>, ErrorCode> {
        if let Some(entry) = self.get(&key) {
            return Ok(entry);
        }
        let mut entries = self.entries.write();
        if let Some(entry) = entries.get(&key) {
            return Ok(Arc::clone(entry));
        }
        // Read the metadata while holding the `entries` lock. If a newer image arrives meanwhile, `apply_metadata` then
        // cannot miss the new entry.
        let view = env.node.view();
        let (log, image) = led_partition(env.node.me(), &view, key.partition)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let bytes = (entries.len() + 1) * SHARE_PARTITION_BYTES;
        if entries.len() >= SHARE_PARTITIONS_MAX || self.charge.lock().try_resize(bytes).is_err() {
            self.stats.lock().record_limit(&key, log.name(), entries.len(), env.now);
            return Err(ErrorCode::UnknownServerError);
        }
        let sibling = entries.range(first_key(&key.group, key.partition.topic)..).next();
        let totals = sibling
            .filter(|(other, _)| other.group == key.group)
            .filter(|(other, _)| other.partition.topic == key.partition.topic)
            .map_or_else(Arc::default, |(_, entry)| Arc::clone(&entry.totals));
        let config = ShareGroupConfig::resolve(&view.settings, &view.image, &key.group);
        let entry = Arc::new(Entry::new(key.clone(), (log, image), config, totals, env.now));
        entries.insert(key, Arc::clone(&entry));
        Ok(entry)
    }

    fn all(&self) -> Vec<Arc<Entry>> {
        self.entries.read().values().cloned().collect()
    }

    /// Makes the next [`Timer::Shares`] poll this share partition, even if its own timer is not due.
    fn watch(&self, key: &ShareKey) {
        self.scheduled.lock().watched.insert(key.clone());
    }

    fn set_timer(&self, key: &ShareKey, at_ms: u64, out: &mut Outbox) {
        self.scheduled.lock().timers.insert((at_ms, key.clone()));
        out.schedule(Timer::Shares, Some(at_ms));
    }
}

/// Whether this broker serves share groups for a partition.
pub(crate) fn is_led(call: &Call<'_>, partition: TopicPartition) -> bool {
    led_partition(call.node.me(), &call.view, partition).is_some()
}

/// A partition that this broker leads, and its metadata.
type LedPartition<'v> = (&'v Arc<Partition>, &'v PartitionImage);

fn led_partition(me: BrokerId, view: &View, id: TopicPartition) -> Option<LedPartition<'_>> {
    let image = view.image.topic(id.topic)?.partition(id.partition)?;
    // Require `has_caught_up`, because stale metadata may still name this broker as the leader.
    let is_led = image.leader == Some(me) && view.has_caught_up && has_share_groups(&view.image);
    Some((view.partitions.get(&id).filter(|_| is_led)?, image))
}

fn first_key(group: &Arc<str>, topic: TopicId) -> ShareKey {
    let partition = TopicPartition { topic, partition: PartitionIndex(0) };
    ShareKey { group: Arc::clone(group), partition }
}
