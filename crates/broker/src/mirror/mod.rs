//! Runs the mirror thread, which replicates other clusters into this one.
//!
//! Each broker fetches the records of the partitions that it leads (`fetch`). One broker copies topics, configs,
//! offsets, ACLs and quotas, and finishes cut-overs (`sync`). The tasks keep their state in the metadata, so they may
//! be cancelled at any await.

mod allowed;
mod config;
mod fetch;
mod metrics;
mod sync;

pub(crate) use metrics::render as render_metrics;

use crate::shared::Shared;
use headwater_metadata::command::CommandError;
use headwater_metadata::extension::{Extension, Mirror, MirrorChange, Reply};
use headwater_metadata::image::Image;
use headwater_metadata::internal::{OpenCommand, OpenOutcome};
use headwater_node::Outbox;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

/// When a mirrored partition's local leader epoch is raised, it is set this far above the source's leader epoch.
const EPOCH_HEADROOM: i32 = 100;
/// A mirrored partition's local leader epoch is raised when it is less than this far above the source's.
const EPOCH_HEADROOM_MIN: i32 = 10;
/// How long to wait for the controller's response to a command.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How soon a task that has panicked starts again.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// The state that the other threads share with the mirrors' thread.
#[derive(Default)]
pub(crate) struct Mirrors {
    changed: Notify,
    thread: Mutex<Thread>,
    /// Fetch statistics, by mirror name.
    stats: Mutex<BTreeMap<String, metrics::FetchStats>>,
}

#[derive(Default)]
enum Thread {
    #[default]
    NotStarted,
    /// The mirror thread is running. Dropping the sender stops it.
    Running(oneshot::Sender<()>, JoinHandle<io::Result<()>>),
    Stopped,
}

impl Mirrors {
    /// Signals the thread to stop, and returns its handle. No new thread starts afterwards.
    pub fn stop(&self) -> Option<JoinHandle<io::Result<()>>> {
        let before = std::mem::replace(&mut *self.thread.lock(), Thread::Stopped);
        let Thread::Running(stop, thread) = before else { return None };
        drop(stop);
        Some(thread)
    }
}

/// Sets up the mirror thread to start on demand: when a mirror exists, or when a check of a source cluster is
/// requested.
pub(crate) fn start(shared: &Arc<Shared>) {
    let weak = Arc::downgrade(shared);
    shared.node.mirror_state().on_change(Box::new(move || {
        if let Some(shared) = weak.upgrade() {
            wake(&shared);
        }
    }));
    if shared.node.view().image.mirrors().next().is_some() {
        wake(shared);
    }
}

fn wake(shared: &Arc<Shared>) {
    shared.mirrors.changed.notify_one();
    let mut thread = shared.mirrors.thread.lock();
    if !matches!(*thread, Thread::NotStarted) {
        return;
    }
    let (stop, stopped) = oneshot::channel();
    let own = Arc::clone(shared);
    let builder = std::thread::Builder::new().name("headwater-mirror".to_owned());
    match builder.spawn(move || run(&own, stopped)) {
        Ok(started) => *thread = Thread::Running(stop, started),
        Err(error) => {
            tracing::error!(%error, "the thread for mirrors cannot be started");
            shared.set_fatal_error("the thread for mirrors cannot be started");
        }
    }
}

/// The main function of the mirror thread.
fn run(shared: &Arc<Shared>, stopped: oneshot::Receiver<()>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build();
    let runtime =
        runtime.inspect_err(|_| shared.set_fatal_error("mirrors cannot get a runtime"))?;
    LocalSet::new().block_on(&runtime, async {
        let supervisor = spawn_local(supervise(Arc::clone(shared)));
        tokio::select! {
            _ = supervisor => shared.set_fatal_error("the supervisor of mirrors has panicked"),
            _ = stopped => {}
        }
    });
    // Do not wait for blocking tasks, because a slow DNS lookup must not delay the broker's shutdown.
    runtime.shutdown_background();
    Ok(())
}

/// A mirror's background task. Dropping this value cancels the task.
struct Task {
    /// The mirror's definition when the task started.
    mirror: Mirror,
    handle: tokio::task::JoinHandle<()>,
}

impl Task {
    fn is_current(&self, image: &Image) -> bool {
        let Mirror { name, source_cluster_id, settings, .. } = &self.mirror;
        !self.handle.is_finished()
            && image.mirror(name).is_some_and(|now| {
                now.settings == *settings && now.source_cluster_id == *source_cluster_id
            })
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

async fn supervise(shared: Arc<Shared>) {
    let board = shared.node.mirror_state();
    let (images, _) = watch::channel(());
    let (mut fetchers, mut syncers) = (BTreeMap::new(), BTreeMap::new());
    loop {
        for probe in board.take_probes() {
            let shared = Arc::clone(&shared);
            spawn_local(async move {
                let outcome = sync::probe(&shared, &probe).await;
                let mut out = Outbox::new();
                shared.node.mirror_state().complete_probe(probe.ticket, outcome, &mut out);
                shared.deliver(&mut out);
            });
        }
        let image = Arc::clone(&shared.node.view().image);
        let me = shared.node.me();
        let fetches =
            shared.node.server().is_broker() && shared.node.own_registration(&image).is_some();
        let active = image.brokers().map(|broker| broker.id).filter(|id| image.is_active(*id));
        let syncs = active.min() == Some(me) && fetches;
        for name in end_tasks(&mut fetchers, &image, fetches) {
            board.set_source_problem(&name, None);
            if let Some(stats) = shared.mirrors.stats.lock().get_mut(&name) {
                stats.oldest_fetch_ms = None;
            }
        }
        for name in end_tasks(&mut syncers, &image, syncs) {
            board.clear_diagnostics(&name);
        }
        for mirror in image.mirrors() {
            let (name, task) = (&mirror.name, |handle| Task { mirror: mirror.clone(), handle });
            if fetches && !fetchers.contains_key(name) {
                let work = fetch::run(Arc::clone(&shared), mirror.clone(), images.subscribe());
                fetchers.insert(name.clone(), task(spawn_local(work)));
            }
            if syncs && !syncers.contains_key(name) {
                let work = sync::run(Arc::clone(&shared), name.clone(), images.subscribe());
                syncers.insert(name.clone(), task(spawn_local(work)));
            }
        }
        board.retain_progress(|key| leads_copy(&image, me, key));
        shared.mirrors.stats.lock().retain(|name, _| image.mirror(name).is_some());
        drop(image);
        if tokio::time::timeout(RESTART_AFTER, shared.mirrors.changed.notified()).await.is_ok() {
            images.send_replace(());
        }
    }
}

/// Stops the tasks that are unwanted or out of date, and returns the names of their mirrors.
fn end_tasks(tasks: &mut BTreeMap<String, Task>, image: &Image, are_wanted: bool) -> Vec<String> {
    let mut ended = Vec::new();
    tasks.retain(|name, task| {
        let stays = are_wanted && task.is_current(image);
        if !stays {
            ended.push(name.clone());
        }
        stays
    });
    ended
}

/// Returns whether this broker leads the partition, and the partition belongs to a read-only mirrored topic.
fn leads_copy(image: &Image, me: BrokerId, key: TopicPartition) -> bool {
    let partition = image.topic(key.topic).and_then(|topic| topic.partition(key.partition));
    partition.is_some_and(|partition| partition.leader == Some(me))
        && image.mirror_topic_by_id(key.topic).is_some_and(|entry| entry.is_read_only())
}

/// Submits a command to the active controller, and returns once this node's view has the result. All nodes can read the
/// command, because a mirror exists only at a feature level that supports every command its tasks send.
async fn submit(shared: &Arc<Shared>, command: OpenCommand) -> OpenOutcome {
    let silence = || CommandError::new(ErrorCode::RequestTimedOut, "The controller is silent.");
    let controller = shared.controller.get().ok_or_else(silence)?;
    let (sender, receiver) = oneshot::channel();
    let own = Arc::clone(shared);
    let reply = move |outcome: OpenOutcome| {
        own.applier.then(move || drop(sender.send(outcome)));
    };
    controller.submit_open_to_leader(command, Box::new(reply));
    match tokio::time::timeout(SUBMIT_TIMEOUT, receiver).await {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) | Err(_) => Err(silence()),
    }
}

/// Submits a change to a mirror, and returns the result of each item.
async fn change(
    shared: &Arc<Shared>,
    mirror: &str,
    change: MirrorChange,
) -> Result<Vec<Result<(), CommandError>>, CommandError> {
    let command = OpenCommand::Extension(Extension::Mirror { name: mirror.to_owned(), change });
    Reply::items(submit(shared, command).await?).ok_or_else(|| {
        CommandError::new(ErrorCode::UnknownServerError, "The controller's reply has no items.")
    })
}

/// The epoch to which the local leader epoch must be raised to stay ahead of the source's. `None` if it is already far
/// enough ahead.
fn needed_epoch(ours: LeaderEpoch, source: LeaderEpoch) -> Option<LeaderEpoch> {
    let is_near = ours.0 < source.0.saturating_add(EPOCH_HEADROOM_MIN);
    is_near.then_some(LeaderEpoch(source.0.saturating_add(EPOCH_HEADROOM)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_epoch_is_raised_when_its_headroom_falls_below_ten() {
        let needed = |ours, source| needed_epoch(LeaderEpoch(ours), LeaderEpoch(source));
        assert_eq!(needed(100, 90), None);
        assert_eq!(needed(100, 91), Some(LeaderEpoch(191)));
        assert_eq!(needed(100, i32::MAX), Some(LeaderEpoch(i32::MAX)));
    }
}
