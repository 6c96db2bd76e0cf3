//! Starts and stops the tasks of each mirror as the metadata changes.

use crate::host::{Host, Status};
use crate::shared::Shared;
use crate::{fetch, sync};
use headwater_metadata::extension::Mirror;
use headwater_metadata::image::Image;
use headwater_node::{Node, Outbox};
use headwater_types::{BrokerId, TopicPartition};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_local;

/// How soon a task that has panicked starts again.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// A mirror's background task. Dropping this value cancels the task.
struct Task {
    /// The mirror's definition when the task started.
    mirror: Mirror,
    handle: tokio::task::JoinHandle<()>,
    /// Signals each change of the metadata. Tasks share no channel, because tokio would wake them in a random order.
    images: watch::Sender<()>,
}

impl Task {
    fn spawn<F: Future<Output = ()> + 'static>(
        mirror: &Mirror,
        work: impl FnOnce(watch::Receiver<()>) -> F,
    ) -> Self {
        let (images, receiver) = watch::channel(());
        Self { mirror: mirror.clone(), handle: spawn_local(work(receiver)), images }
    }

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

/// Runs this broker's tasks for all mirrors until the future is dropped. It must run in a `LocalSet`.
///
/// The box keeps the tasks' code in this crate. Otherwise each caller would compile it.
#[inline(never)]
pub fn supervise(
    node: Arc<Node>,
    host: Box<dyn Host>,
    status: Arc<Status>,
) -> Pin<Box<dyn Future<Output = ()>>> {
    Box::pin(run(Arc::new(Shared { node, host, status })))
}

async fn run(shared: Arc<Shared>) {
    let board = shared.node.mirror_state();
    let (mut fetchers, mut syncers) = (BTreeMap::new(), BTreeMap::new());
    loop {
        for probe in board.take_probes() {
            let shared = Arc::clone(&shared);
            spawn_local(async move {
                let outcome = sync::probe(&shared, &probe).await;
                let mut out = Outbox::new();
                shared.node.mirror_state().complete_probe(probe.ticket, outcome, &mut out);
                shared.host.deliver(&mut out);
            });
        }
        for (id, request) in board.verifications.take_queued() {
            spawn_local(sync::verify(Arc::clone(&shared), id, request));
        }
        let image = Arc::clone(&shared.node.view().image);
        let me = shared.node.me();
        let fetches =
            shared.node.server().is_broker() && shared.node.own_registration(&image).is_some();
        let active = image.brokers().map(|broker| broker.id).filter(|id| image.is_active(*id));
        let syncs = active.min() == Some(me) && fetches;
        for name in end_tasks(&mut fetchers, &image, fetches) {
            board.set_source_problem(&name, None);
            if let Some(stats) = shared.status.stats.lock().get_mut(&name) {
                stats.oldest_fetch_ms = None;
            }
        }
        for name in end_tasks(&mut syncers, &image, syncs) {
            board.clear_diagnostics(&name);
        }
        shared.status.may_fence.lock().retain(|name| image.mirror(name).is_some());
        for mirror in image.mirrors() {
            if fetches && !sync::wants_fence(&image, mirror) {
                shared.status.may_fence.lock().insert(mirror.name.clone());
            }
            let name = &mirror.name;
            if fetches && !fetchers.contains_key(name) {
                let work = |images| fetch::run(Arc::clone(&shared), mirror.clone(), images);
                fetchers.insert(name.clone(), Task::spawn(mirror, work));
            }
            if syncs && !syncers.contains_key(name) {
                let work = |images| sync::run(Arc::clone(&shared), name.clone(), images);
                syncers.insert(name.clone(), Task::spawn(mirror, work));
            }
        }
        board.retain_progress(|key| leads_copy(&image, me, key));
        shared.status.stats.lock().retain(|name, _| image.mirror(name).is_some());
        drop(image);
        if tokio::time::timeout(RESTART_AFTER, shared.status.changed.notified()).await.is_ok() {
            for task in fetchers.values().chain(syncers.values()) {
                task.images.send_replace(());
            }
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
