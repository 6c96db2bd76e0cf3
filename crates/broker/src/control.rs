//! The control thread: starts everything, accepts connections, sends the broker's heartbeats, stops everything.
//!
//! While the broker runs, this thread takes no partition lock and does no work that grows with the partition count.
//! Timers that need either run on a separate thread.

use crate::acceptor::accept;
use crate::admin::LogLevel;
use crate::broker::StopError;
use crate::controlled_shutdown::controlled_shutdown;
use crate::events;
use crate::failed_log_dirs;
use crate::hanging_disks;
use crate::mailbox::Message;
use crate::membership::{heartbeat_loop, until_active};
use crate::metadata::{
    QuorumView, join, join_timeout, register, request_snapshots, start_controller,
};
use crate::options::BrokerOptions;
use crate::security::reload;
use crate::shared::Shared;
use crate::start::{PreparedBroker, StartError, StartedBroker, prepare};
use crate::timer_thread::{StopSignal, TimerThread};
use crate::worker;
use headwater_log::LogDirError;
use headwater_node::Outbox;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinSet, LocalSet};

/// The interval of the node's periodic work, such as checking whether logs are due for an fsync.
const TICK_EVERY: Duration = Duration::from_millis(500);

/// How long a starting broker delays accepting connections, at most, while it waits to become active in its cluster.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// How often the broker checks that all its threads still run.
const WATCH_EVERY: Duration = Duration::from_secs(1);

/// How long a stopped broker waits, at most, until no other thread uses its state.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The body of the control thread.
pub(crate) fn run(
    options: BrokerOptions,
    ready: oneshot::Sender<Result<StartedBroker, StartError>>,
    mut stopped: oneshot::Receiver<()>,
    ended: oneshot::Sender<Result<(), StopError>>,
) {
    let runtime =
        match tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                let _ = ready.send(Err(StartError::Thread(error)));
                return;
            }
        };
    let (in_use, released) = mpsc::channel();
    let mut failed_start = None;
    let outcome = LocalSet::new().block_on(&runtime, async {
        let (mut running, started) = match start(&options, in_use, &mut stopped).await {
            Ok(running) => running,
            Err(error) => {
                failed_start = Some((ready, error));
                return Ok(());
            }
        };
        if ready.send(Ok(started)).is_err() {
            return running.stop().await;
        }
        tokio::select! {
            // Stop when the `Broker` handle sends the stop signal or is dropped.
            _ = stopped => running.stop().await,
            cause = running.wait_for_fatal_error() => {
                tracing::error!(cause, "the broker cannot continue and stops");
                // Ignore shutdown errors, because they follow from `cause`.
                let _ = running.stop().await;
                Err(StopError::Died { cause })
            }
        }
    });
    let _ = ended.send(outcome);
    // The log directories stay locked until the last user of `Shared` drops it. That may be a task of this runtime, or a
    // disk thread that is reporting a sync. The caller may start another broker on them at once, so wait for both.
    drop(runtime);
    if released.recv_timeout(RELEASE_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
        tracing::warn!("the broker has stopped, but a busy thread still locks its log directories");
    }
    if let Some((ready, error)) = failed_start {
        let _ = ready.send(Err(error));
    }
}

/// The threads and tasks that have been started so far.
struct RunningBroker {
    shared: Arc<Shared>,
    stop_accepting: Arc<Notify>,
    acceptors: Vec<tokio::task::JoinHandle<()>>,
    timers: JoinSet<()>,
    timer_threads: Vec<TimerThread>,
    workers: Vec<JoinHandle<std::io::Result<()>>>,
    controller: JoinHandle<()>,
}

async fn start(
    options: &BrokerOptions,
    in_use: mpsc::Sender<()>,
    stopped: &mut oneshot::Receiver<()>,
) -> Result<(RunningBroker, StartedBroker), StartError> {
    let quorum = Arc::new(QuorumView::default());
    let mut prepared = prepare(options, Arc::clone(&quorum) as _, in_use)?;
    let controller = match start_controller(&mut prepared, &quorum) {
        Ok(controller) => controller,
        Err(error) => {
            stop_jobs(&prepared.shared);
            log_close_error(prepared.shared.node.close_refused());
            return Err(error);
        }
    };
    // From here on, a failed start must stop the threads that already run.
    let mut running = RunningBroker {
        shared: Arc::clone(&prepared.shared),
        stop_accepting: Arc::new(Notify::new()),
        acceptors: Vec::new(),
        timers: JoinSet::new(),
        timer_threads: Vec::new(),
        workers: Vec::new(),
        controller,
    };
    let shared = Arc::clone(&prepared.shared);
    match running.start(options, prepared, stopped).await {
        Ok(started) => Ok((running, started)),
        Err(error) => {
            // Ignore whether a thread panicked, because that thread has already reported its panic.
            running.stop_threads().await;
            log_close_error(shared.node.close_refused());
            Err(error)
        }
    }
}

/// Logs an error from closing the log directories after a failed start. The caller gets the start's own error.
fn log_close_error(closed: Result<(), LogDirError>) {
    if let Err(error) = closed {
        tracing::warn!(%error, "the parts that had started did not stop cleanly");
    }
}

/// Finishes the background work, and starts no more of it.
fn stop_jobs(shared: &Shared) {
    shared.tier.stop();
    shared.peers.stop();
    shared.node.stop_background();
    shared.moving.stop();
    shared.cleaning.stop();
    shared.opening.stop();
    shared.jobs.stop();
    events::log_new_events(&shared.node);
    crate::audit::write_due(&shared.node, u64::MAX);
    crate::schemas::log_rejections(&shared.node, u64::MAX);
    crate::metrics::shares::log_notices(&shared.node);
}

impl RunningBroker {
    /// Registers the broker, and starts its workers, acceptors and timers.
    async fn start(
        &mut self,
        options: &BrokerOptions,
        mut prepared: PreparedBroker,
        stopped: &mut oneshot::Receiver<()>,
    ) -> Result<StartedBroker, StartError> {
        let is_member = prepared.is_member;
        // Start the admin port first, because health probes must get a response while the node waits for its quorum.
        let metrics = prepared.admin.as_ref().map(|listener| listener.address);
        if let Some(listener) = prepared.admin.take() {
            let log_level =
                LogLevel { get: options.get_log_level.clone(), set: options.set_log_level.clone() };
            let serving = crate::admin::serve(Arc::clone(&prepared.shared), listener, log_level);
            self.timers.spawn_local(serving);
        }
        let (shared, disk) = (&prepared.shared, &prepared.disk);
        shared.logins.start(&mut self.timers).await.map_err(StartError::CannotJoin)?;
        let embedded = options.embedded_registry.clone();
        crate::schemas::start(shared, &prepared.server, embedded, &mut self.timers)
            .map_err(StartError::CannotJoin)?;
        if !shared.certificates.listeners.is_empty() {
            self.spawn_loop("headwater-tls", reload::watch)?;
        }
        let (watched, probed) = (Arc::clone(disk), Arc::clone(disk));
        self.spawn_loop("headwater-watch", move |shared, stop| {
            hanging_disks::watch(shared, &*watched, stop)
        })?;
        if is_member {
            self.spawn_loop("headwater-probe", move |shared, stop| {
                hanging_disks::probe(shared, &*probed, stop)
            })?;
        }
        if !is_member {
            headwater_node::start::check_directories(&prepared.shared.node)?;
            register(&prepared).await?;
        } else {
            // Joining waits for the other voters, which may take a long time to start. So also watch for the timeout, a
            // fatal error and a stop request.
            tokio::select! {
                joined = join(&prepared) => joined?,
                late = join_timeout(&prepared.shared) => return Err(late),
                why = self.wait_for_fatal_error() => return Err(StartError::CannotJoin(why)),
                _ = stopped => return Err(StartError::Abandoned),
            }
        }
        let PreparedBroker { shared, listeners, cluster_id, server, temporary, .. } = prepared;
        let has_session = is_member && server.is_broker();
        let cluster_id = headwater_node::start::adopt_cluster(&shared.node, cluster_id)?;
        // Reload the TLS key and trust stores, because dynamic configs in the metadata may name other stores than the
        // static settings.
        reload::refresh(&shared);
        crate::mirror::start(&shared);
        shared.tier.start(&shared.node, &cluster_id);
        if let Err(error) = crate::tier::start_backups(&shared) {
            tracing::error!(%error, "the thread for backups in tiered storage cannot be started");
            shared.set_fatal_error("the thread for backups in tiered storage cannot be started");
        }
        for index in 0..shared.mailboxes.len() {
            let index = u16::try_from(index).unwrap_or(u16::MAX);
            let shared = Arc::clone(&shared);
            let thread = std::thread::Builder::new()
                .name(format!("headwater-worker-{index}"))
                .spawn(move || worker::run(shared, index))
                .map_err(StartError::Thread)?;
            self.workers.push(thread);
        }
        let addresses: Vec<_> =
            listeners.iter().map(|one| (one.name.to_string(), one.address)).collect();
        self.acceptors.extend(listeners.into_iter().map(|listener| {
            let (shared, stop) = (Arc::clone(&shared), Arc::clone(&self.stop_accepting));
            tokio::task::spawn_local(async move {
                if has_session {
                    // Wait for the broker to become active before accepting connections. A fenced broker's Metadata
                    // response may list no brokers, and librdkafka does not retry then.
                    let _ = tokio::time::timeout(ACTIVE_TIMEOUT, until_active(&shared)).await;
                }
                accept(shared, listener, stop).await;
            })
        }));
        let timers = run_partition_timers(Arc::clone(&shared));
        let thread = TimerThread::spawn("headwater-timers", |stop| stop.run(timers));
        self.timer_threads.push(thread.map_err(StartError::Thread)?);
        self.timers.spawn_local(request_snapshots(Arc::clone(&shared)));
        if has_session {
            let session = heartbeat_loop(Arc::clone(&shared));
            self.timers.spawn_local(session);
            let folders = failed_log_dirs::watch(Arc::clone(&shared));
            self.timers.spawn_local(folders);
        }
        shared.has_started.store(true, Ordering::Release);
        Ok(StartedBroker {
            addresses,
            metrics,
            log_dirs: server.log_dirs.clone(),
            cluster_id,
            shared: Arc::downgrade(&shared),
            temporary,
        })
    }

    /// Runs a loop of blocking work on a dedicated thread.
    fn spawn_loop(
        &mut self,
        name: &str,
        body: impl FnOnce(&Shared, &StopSignal) + Send + 'static,
    ) -> Result<(), StartError> {
        let shared = Arc::clone(&self.shared);
        let thread = TimerThread::spawn(name, move |stop| {
            body(&shared, &stop);
            Ok(())
        });
        self.timer_threads.push(thread.map_err(StartError::Thread)?);
        Ok(())
    }

    /// Waits for a fatal error, such as the end of an essential thread, and returns its cause.
    async fn wait_for_fatal_error(&mut self) -> String {
        let mut turns = tokio::time::interval(WATCH_EVERY);
        loop {
            tokio::select! {
                _ = turns.tick() => {}
                () = self.shared.has_failed.notified() => {}
            }
            // A failed sync is reported at once, but a failed write is not.
            self.shared.report_failed_log_dirs();
            if let Some(why) = self.shared.fatal.get() {
                return (*why).to_owned();
            }
            if self.controller.is_finished() {
                let failure = self.shared.controller.get().and_then(|one| one.failure());
                let why = failure.unwrap_or_else(|| "its thread has panicked".to_owned());
                return format!("the metadata cannot be kept: {why}");
            }
            if matches!(self.timers.try_join_next(), Some(Err(_)))
                || self.timer_threads.iter().any(TimerThread::is_finished)
            {
                return "a timer has panicked".to_owned();
            }
            if self.workers.iter().any(JoinHandle::is_finished) {
                return "a worker thread has ended".to_owned();
            }
        }
    }
}

/// Runs the timer loops that access partitions: the periodic tick, the node's scheduled timers and log maintenance.
async fn run_partition_timers(shared: Arc<Shared>) {
    let (share, ticked) = (|| Arc::clone(&shared), Notify::new());
    tokio::join!(
        tick(share(), &ticked),
        run_node_timers(share()),
        maintenance_loop(share(), &ticked)
    );
}

/// Schedules the syncs that `flush.messages` and `flush.ms` require, and logs each failed log directory once.
/// Notifies `ticked` each time.
async fn tick(shared: Arc<Shared>, ticked: &Notify) {
    let mut turns = tokio::time::interval(TICK_EVERY);
    turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut out = Outbox::new();
    let mut told = BTreeSet::new();
    loop {
        turns.tick().await;
        ticked.notify_waiters();
        shared.node.tick(shared.clock.now(), &mut out);
        shared.deliver(&mut out);
        events::log_new_events(&shared.node);
        crate::audit::write_due(&shared.node, shared.clock.monotonic_ms());
        crate::schemas::log_rejections(&shared.node, shared.clock.monotonic_ms());
        crate::metrics::shares::log_notices(&shared.node);
        shared.log_suppressed();
        for folder in shared.node.log_dirs() {
            if let Some(error) = folder.failure()
                && told.insert(folder.path().to_owned())
            {
                tracing::error!(
                    folder = %folder.path().display(),
                    %error,
                    "a log directory is out of service until the broker is started again"
                );
            }
        }
    }
}

/// Runs the node's timers when they expire.
async fn run_node_timers(shared: Arc<Shared>) {
    let mut out = Outbox::new();
    loop {
        let Some(at_ms) = shared.timers.next_ms() else {
            shared.timers.changed().await;
            continue;
        };
        let at = tokio::time::Instant::from_std(shared.clock.instant_at(at_ms));
        tokio::select! {
            () = tokio::time::sleep_until(at) => {}
            () = shared.timers.changed() => continue,
        }
        run_expired_timers(&shared, &mut out);
    }
}

fn run_expired_timers(shared: &Arc<Shared>, out: &mut Outbox) {
    for due in shared.timers.take_due(shared.clock.monotonic_ms()) {
        shared.node.run_timer(due, shared.clock.now(), out);
    }
    shared.deliver(out);
}

/// Periodically runs retention, deletions and checkpoints, on a thread that may block.
async fn maintenance_loop(shared: Arc<Shared>, ticked: &Notify) {
    tokio::time::sleep(Duration::from_millis(shared.node.housekeeping_delay_ms())).await;
    loop {
        // Look again at each tick, because the interval shrinks when a disk fills.
        let began = tokio::time::Instant::now();
        let every = || Duration::from_millis(shared.node.housekeeping_every_ms());
        while began.elapsed() < every() {
            let _ = tokio::time::timeout_at(began + every(), ticked.notified()).await;
        }
        let (told, done) = oneshot::channel();
        run_maintenance(&shared, told);
        let _ = done.await;
    }
}

/// Runs one round of housekeeping on a thread that may block, and then signals `done`.
fn run_maintenance(shared: &Arc<Shared>, done: oneshot::Sender<()>) {
    let node = Arc::clone(&shared.node);
    let now = shared.clock.now();
    let task = Box::new(move |out: &mut Outbox| {
        let failures = node.run_housekeeping(now, out);
        for error in failures.retention {
            tracing::warn!(%error, "retention could not be applied");
        }
        for error in failures.folders {
            tracing::warn!(%error, "housekeeping of a log directory failed");
        }
    });
    let delivers = Arc::clone(shared);
    shared.jobs.run_task(task, move |out| {
        delivers.deliver(out);
        let _ = done.send(());
    });
}

/// Runs the work that became due because a test advanced the clocks. Part of it may block the calling thread.
pub(crate) fn catch_up(shared: &Arc<Shared>) -> oneshot::Receiver<()> {
    for mailbox in &shared.mailboxes {
        mailbox.send([Message::Recheck]);
    }
    let mut out = Outbox::new();
    run_expired_timers(shared, &mut out);
    // Poll until no group timer is due. If another thread is working on the same groups, that thread finishes the
    // remaining work.
    loop {
        let now = shared.clock.now();
        let due = shared.node.groups_due(now);
        if due.is_empty() {
            break;
        }
        for partition in due {
            shared.node.poll_groups(partition, now, &mut out);
        }
        shared.deliver(&mut out);
    }
    shared.timers.wake();
    shared.node.tick(shared.clock.now(), &mut out);
    shared.deliver(&mut out);
    let (told, done) = oneshot::channel();
    run_maintenance(shared, told);
    done
}

impl RunningBroker {
    /// Shuts down from the outside in: stops accepting, sends the last responses, stops the controller and closes the
    /// logs.
    async fn stop(self) -> Result<(), StopError> {
        let shared = Arc::clone(&self.shared);
        // A controlled shutdown needs other nodes. Look for them in the quorum's members, because the metadata of a new
        // cluster may not list them yet.
        let has_others =
            shared.controller.get().is_some_and(|own| own.quorum().members().count() > 1);
        if has_others && shared.fatal.get().is_none() && !shared.faults.is_killed() {
            controlled_shutdown(&shared).await;
        }
        let panicked = self.stop_threads().await;
        shared.node.close()?;
        if panicked { Err(StopError::Panicked) } else { Ok(()) }
    }

    /// Stops all threads that use the logs. Returns whether any of them panicked.
    async fn stop_threads(self) -> bool {
        self.stop_accepting.notify_waiters();
        for acceptor in self.acceptors {
            acceptor.abort();
        }
        drop(self.timers);
        let mut workers = self.workers;
        workers.extend(self.timer_threads.into_iter().map(TimerThread::stop));
        workers.extend(self.shared.mirrors.stop());
        for mailbox in &self.shared.mailboxes {
            mailbox.send([Message::Stop]);
        }
        // Join the exiting threads on a blocking thread. The wait must not stall the controller, because the workers'
        // last requests may need its responses.
        let joined = tokio::task::spawn_blocking(move || {
            workers.into_iter().map(JoinHandle::join).collect::<Vec<_>>()
        });
        let mut panicked = false;
        for outcome in joined.await.unwrap_or_default() {
            match outcome {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::error!(%error, "a worker could not run"),
                Err(_) => panicked = true,
            }
        }
        if let Some(controller) = self.shared.controller.get() {
            controller.shutdown();
        }
        let controller = self.controller;
        let joined = tokio::task::spawn_blocking(move || controller.join());
        panicked |= !matches!(joined.await, Ok(Ok(())));
        self.shared.applier.stop();
        stop_jobs(&self.shared);
        panicked
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestBroker;

    #[test]
    fn shutdown_waits_for_a_thread_that_still_uses_the_broker() {
        let mut broker = TestBroker::start();
        let shared = broker.shared();
        let (stopped, has_stopped) = mpsc::channel();
        let user = std::thread::spawn(move || {
            let too_early = has_stopped.recv_timeout(Duration::from_secs(1)).is_ok();
            drop(shared);
            too_early
        });
        broker.stop();
        let _ = stopped.send(());
        assert!(!user.join().unwrap(), "the log directory was still locked");
        broker.restart();
    }
}
