//! One broker's tiered storage: its state, its timer, and the node's interface to it.

use crate::host::{Host, Runtime, Shared};
use crate::pool::Pool;
use crate::store::Bucket;
use crate::watch::Watch;
use crate::{admin, deletions, growth, heartbeats, metrics, reader, replica_starts, uploads};
use bytes::Bytes;
use headwater_metadata::command::{Command, CommandError, CommandOutcome};
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::decide::check_nodes_support;
use headwater_metadata::extension::TierChange;
use headwater_metadata::image::{Image, Position};
use headwater_node::{
    Node, Outbox, Ownership, RemoteLookup, RemoteRead, RemoteTier, Throttle, Ticket, Wake,
};
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::{TierRequest, TierResponse};
use headwater_tier::{Error, ErrorKind, Manifest, RemoteLocation, Signs};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, TopicPartition};
use parking_lot::{Condvar, Mutex, RwLock};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Once, OnceLock, Weak};
use std::time::Duration;

/// The bounds of the interval between two checks for due work.
const TICK_MS_MIN: u64 = 5;
const TICK_MS_MAX: u64 = 500;
/// The longest single sleep of a throttled thread, so that it soon notices a changed rate limit or a shutdown.
const PAUSE_MS_MAX: u64 = 100;
/// The timeout for a command submitted to the controller.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The limits for running and queued Tier requests. Status requests are counted separately.
const REQUESTS_RUNNING_MAX: usize = 4;
const REQUESTS_WAITING_MAX: usize = 256;

/// One broker's tiered storage.
pub struct Tier {
    me: Weak<Self>,
    /// The broker. Threads hold the read lock while they use it, so that shutdown can wait for them.
    host: RwLock<Option<Weak<dyn Host>>>,
    pub(crate) runtime: Arc<dyn Runtime>,
    /// The broker's settings as of the last tick.
    settings: Mutex<Arc<BrokerConfig>>,
    /// The cluster id, set once the broker has joined its cluster.
    cluster_id: OnceLock<String>,
    is_stopped: AtomicBool,
    /// Whether the next tick should run at once.
    is_tick_requested: Mutex<bool>,
    tick_requested: Condvar,
    ticking: Once,
    /// The position of the metadata at the last tick.
    followed: Mutex<Option<Position>>,
    ticks: Pool,
    statuses: Pool,
    requests: Pool,
    /// Held during a restore.
    pub(crate) restoring: Mutex<()>,
    /// Watches the store's owner before a take-over.
    pub(crate) owner_watch: Mutex<Watch<Signs>>,
    pub(crate) heartbeats: heartbeats::Heartbeats,
    pub(crate) bucket: Bucket,
    pub(crate) backups: crate::backups::Backups,
    pub(crate) uploads: uploads::Uploads,
    pub(crate) reader: reader::Reader,
    pub(crate) replica_starts: replica_starts::ReplicaStarts,
    pub(crate) deletions: deletions::Deletions,
    pub(crate) disks: growth::Disks,
    pub(crate) counters: metrics::Counters,
}

impl Tier {
    /// Creates the tiered storage of a broker. No work begins before `start`.
    pub fn new(
        host: Weak<dyn Host>,
        runtime: Arc<dyn Runtime>,
        settings: Arc<BrokerConfig>,
        bucket: Bucket,
    ) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            me: me.clone(),
            host: RwLock::new(Some(host)),
            runtime,
            reader: reader::Reader::new(&settings),
            settings: Mutex::new(settings),
            cluster_id: OnceLock::new(),
            is_stopped: AtomicBool::new(false),
            is_tick_requested: Mutex::new(false),
            tick_requested: Condvar::new(),
            ticking: Once::new(),
            followed: Mutex::new(None),
            ticks: Pool::default(),
            statuses: Pool::default(),
            requests: Pool::default(),
            restoring: Mutex::new(()),
            owner_watch: Mutex::default(),
            heartbeats: heartbeats::Heartbeats::default(),
            bucket,
            backups: crate::backups::Backups::default(),
            uploads: uploads::Uploads::default(),
            replica_starts: replica_starts::ReplicaStarts::default(),
            deletions: deletions::Deletions::default(),
            disks: growth::Disks::default(),
            counters: metrics::Counters::default(),
        })
    }

    /// Starts tiered storage once the broker has joined its cluster.
    pub fn start(&self, node: &Node, cluster_id: &str) {
        self.bucket.gate.iter().for_each(|gate| gate.admit(cluster_id, &node.view().image));
        self.cluster_id.get_or_init(|| cluster_id.to_owned());
        if self.store().is_ok() || needs_store(&node.view().image) {
            self.image_changed();
        }
    }

    /// Stops tiered storage. When this returns, no upload or remote read accesses the node any more.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        self.tick_soon();
        *self.host.write() = None;
    }

    pub(crate) fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    /// Submits a tiered storage change to the controller, and waits until this node has applied the resulting metadata.
    pub(crate) fn change(
        &self,
        shared: &Arc<Shared>,
        change: TierChange,
    ) -> Result<(), CommandError> {
        wait_for_controller(&*self.runtime, &submit(shared, change))
    }

    /// Like `change`, but holds no reference to the node while it waits. Logs a failure.
    pub(crate) fn record(&self, change: TierChange) -> bool {
        let Some(receiver) = self.with_node(|shared| submit(shared, change)) else { return false };
        let outcome = wait_for_controller(&*self.runtime, &receiver);
        if let Err(error) = &outcome
            && self.should_log("failed changes of the metadata for tiered storage")
        {
            tracing::warn!(%error, "the controller has not recorded a change of tiered storage");
        }
        outcome.is_ok()
    }

    /// Sends a command to the controller, and returns the metadata after its reply.
    pub(crate) fn image_after(&self, command: Command) -> Option<Arc<Image>> {
        let (sender, receiver) = channel();
        let reply = Box::new(move |outcome| drop(sender.send(outcome)));
        self.with_node(|shared| Arc::clone(&shared.host).submit(command, reply))?;
        wait_for_reply(&*self.runtime, &receiver).ok()?;
        self.with_node(|shared| Arc::clone(&shared.node.view().image))
    }

    /// Runs `work` with the node, or returns `None` once the broker is stopping. `work` must not call the store.
    pub(crate) fn with_node<T>(&self, work: impl FnOnce(&Arc<Shared>) -> T) -> Option<T> {
        if self.is_stopped() {
            return None;
        }
        let weak = self.host.read_recursive();
        let host = weak.as_ref()?.upgrade()?;
        let (node, runtime) = (Arc::clone(host.node()), Arc::clone(&self.runtime));
        Some(work(&Arc::new(Shared { node, runtime, host })))
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    pub(crate) fn settings(&self) -> Arc<BrokerConfig> {
        Arc::clone(&self.settings.lock())
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.runtime.monotonic_ms()
    }

    /// Whether an event of the kind `events` should be logged now. Repeats are rate-limited and only counted.
    pub(crate) fn should_log(&self, events: &str) -> bool {
        self.with_node(|shared| shared.host.should_log(events)).unwrap_or(false)
    }

    /// Queues `work` on `pool`, which may grow to `threads_max` threads. A panic in `work` stops the broker.
    pub(crate) fn run(
        &self,
        pool: &Pool,
        threads_max: usize,
        work: impl FnOnce(&Self) + Send + 'static,
    ) {
        let Some(tier) = self.me.upgrade() else { return };
        pool.run(&*self.runtime, threads_max, move || {
            if !tier.is_stopped() && catch_unwind(AssertUnwindSafe(|| work(&tier))).is_err() {
                tier.with_node(|shared| shared.host.set_fatal_error("tiered storage has panicked"));
            }
        });
    }

    /// Waits until the throttle time for earlier bytes has passed, and then charges `bytes`. An error from `check` ends
    /// the wait.
    pub(crate) fn wait_for_quota(
        &self,
        throttle: &Mutex<Throttle>,
        rate: fn(&BrokerConfig) -> u64,
        bytes: usize,
        check: impl Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        while !self.is_stopped() {
            check()?;
            let (rate, now_ms) = (rate(&self.settings()), self.now_ms());
            let wait_ms = throttle.lock().admit(rate, bytes as u64, now_ms);
            if wait_ms == 0 {
                return Ok(());
            }
            self.runtime.sleep(Duration::from_millis(wait_ms.min(PAUSE_MS_MAX)));
        }
        Err(stopping())
    }

    pub(crate) fn wake(&self, tickets: impl IntoIterator<Item = Ticket>) {
        let mut out = Outbox::new();
        tickets.into_iter().for_each(|ticket| out.wake(ticket));
        self.with_node(|shared| shared.deliver(&mut out));
    }

    pub(crate) fn reply(&self, ticket: Ticket, response: TierResponse) {
        let mut out = Outbox::new();
        out.resume(ticket, Wake::Tier(Box::new(response)));
        self.with_node(|shared| shared.deliver(&mut out));
    }

    pub(crate) fn tick_soon(&self) {
        *self.is_tick_requested.lock() = true;
        self.tick_requested.notify_one();
    }

    fn tick_loop(&self) {
        while let Some(pause) = self.tick() {
            let mut is_tick_requested = self.is_tick_requested.lock();
            if !*is_tick_requested {
                self.tick_requested.wait_for(&mut is_tick_requested, pause);
            }
            *is_tick_requested = false;
        }
    }

    /// Whether a tick was requested since the last call. It is for a host without threads, which calls `tick` itself.
    pub fn take_tick_request(&self) -> bool {
        std::mem::take(&mut *self.is_tick_requested.lock())
    }

    /// Starts the work that is due. Returns the time until the next tick, or `None` once the broker is stopping.
    pub fn tick(&self) -> Option<Duration> {
        let pause_ms = self.with_node(|shared| {
            let view = shared.node.view();
            let (image, me) = (&view.image, shared.node.me());
            *self.settings.lock() = Arc::clone(&view.settings);
            // Do no uploads or deletions until the broker has registered. Before that, stale metadata may assign it
            // work that now belongs to another broker.
            let is_registered = shared.node.own_registration(image).is_some();
            if self.followed.lock().replace(image.position()) != Some(image.position()) {
                self.update_leaderships(is_registered.then_some(&**image), me);
            }
            let active = image.brokers().map(|broker| broker.id).filter(|id| image.is_active(*id));
            if is_registered && active.min() == Some(me) {
                self.tick_deletions(image);
            }
            self.tick_store(shared);
            self.tick_uploads();
            self.tick_reader();
            self.tick_replica_starts();
            self.tick_disks();
            view.settings.remote_task_interval_ms.min(view.settings.remote_retry_backoff_ms)
        })?;
        Some(Duration::from_millis(pause_ms.clamp(TICK_MS_MIN, TICK_MS_MAX)))
    }
}

impl RemoteTier for Tier {
    fn read(
        &self,
        manifest: &Arc<Manifest>,
        from: Offset,
        upper: EndOffset,
        bytes_max: usize,
        at_least_one: bool,
        ticket: Option<Ticket>,
    ) -> RemoteLookup<RemoteRead> {
        let reading = reader::ReadContext { tier: self, manifest, ticket };
        reader::lookup(reading.batches(from, upper, bytes_max, at_least_one))
    }

    fn find_time(
        &self,
        manifest: &Arc<Manifest>,
        timestamp_ms: i64,
        upper: EndOffset,
        ticket: Option<Ticket>,
    ) -> RemoteLookup<Option<(Offset, i64, LeaderEpoch)>> {
        let reading = reader::ReadContext { tier: self, manifest, ticket };
        reader::lookup(reading.find_time(timestamp_ms, upper))
    }

    fn replica_start(
        &self,
        location: &RemoteLocation,
        leaders_start: Offset,
    ) -> RemoteLookup<(Offset, Option<Bytes>)> {
        self.look_up_replica_start(location, leaders_start)
    }

    fn wake_uploader(&self, partition: TopicPartition) {
        self.schedule(|schedule, out| schedule.wake(partition, out));
    }

    fn image_changed(&self) {
        if self.cluster_id.get().is_some() {
            if self.runtime.has_threads() {
                self.ticking.call_once(|| self.run(&self.ticks, 1, Self::tick_loop));
            }
            self.tick_soon();
        }
    }

    fn misconfiguration(&self) -> Option<String> {
        let problem = self.bucket.problem();
        let is_lasting =
            |it: &Error| matches!(it.kind, ErrorKind::Misconfigured | ErrorKind::Outdated);
        problem.filter(is_lasting).map(|it| it.message)
    }

    fn ownership(&self) -> Ownership {
        self.bucket.ownership()
    }

    fn request(&self, request: TierRequest, ticket: Ticket) {
        let pool = if request.action == action::STATUS { &self.statuses } else { &self.requests };
        if pool.waiting() >= REQUESTS_WAITING_MAX {
            let refusal = TierResponse {
                error_code: ErrorCode::ThrottlingQuotaExceeded.code(),
                error_message: Some("Too many requests wait for tiered storage.".into()),
                ..TierResponse::default()
            };
            return self.reply(ticket, refusal);
        }
        self.run(pool, REQUESTS_RUNNING_MAX, move |tier| {
            if let Some(shared) = tier.with_node(Arc::clone) {
                tier.reply(ticket, admin::handle(&shared, tier, &request));
            }
        });
    }
}

/// Returns whether the cluster needs the object store: it has tiered topics, or remote data that awaits deletion.
pub(crate) fn needs_store(image: &Image) -> bool {
    image.tier_topics().next().is_some() || image.tier_deletions().next().is_some()
}

pub(crate) fn stopping() -> Error {
    Error::new(ErrorKind::Fenced, "The broker stops.")
}

/// The backoff after this many consecutive failures.
pub(crate) fn backoff_ms(settings: &BrokerConfig, failures: u32) -> u64 {
    let factor = 2_u64.saturating_pow(failures.saturating_sub(1));
    settings
        .remote_retry_backoff_ms
        .saturating_mul(factor)
        .min(settings.remote_retry_backoff_max_ms)
}

/// Submits a change to the controller. The outcome arrives once this node's metadata reflects the change.
fn submit(shared: &Arc<Shared>, change: TierChange) -> Receiver<CommandOutcome> {
    let (sender, receiver) = channel();
    let command = Command::Tier(change);
    if let Some(level) = command.level()
        && let Err(error) = check_nodes_support(&shared.node.view().image, level)
    {
        drop(sender.send(Err(error)));
    } else {
        let reply = Box::new(move |outcome| drop(sender.send(outcome)));
        Arc::clone(&shared.host).submit(command, reply);
    }
    receiver
}

fn wait_for_reply(runtime: &dyn Runtime, receiver: &Receiver<CommandOutcome>) -> CommandOutcome {
    let silence = || CommandError::new(ErrorCode::RequestTimedOut, "The controller is silent.");
    let mut received = Err(RecvTimeoutError::Timeout);
    runtime.wait(SUBMIT_TIMEOUT, &mut |timeout| {
        received = receiver.recv_timeout(timeout);
        !matches!(received, Err(RecvTimeoutError::Timeout))
    });
    received.map_err(|_| silence())?
}

fn wait_for_controller(
    runtime: &dyn Runtime,
    receiver: &Receiver<CommandOutcome>,
) -> Result<(), CommandError> {
    let reply = wait_for_reply(runtime, receiver)?;
    reply.into_items().and_then(|items| items.into_iter().next()).unwrap_or_else(|| {
        Err(CommandError::new(
            ErrorCode::UnknownServerError,
            "The controller's reply has no items.",
        ))
    })
}
