//! The `/readyz` check: whether this node is fully in service, so that the next node may be restarted.

use crate::shared::Shared;
use headwater_metadata::image::PartitionImage;

/// Returns the reason why the node is not ready, or `None` if it is ready.
pub(crate) fn not_ready_reason(shared: &Shared) -> Option<String> {
    if let Some(failure) = shared.controller.get().and_then(|controller| controller.failure()) {
        return Some(format!("the controller has stopped: {failure}"));
    }
    if let Some(reason) = shared.disks.not_ready_reason() {
        return Some(reason);
    }
    let quorum = shared.node.quorum();
    let is_alone = quorum.voters.iter().all(|voter| voter.node == shared.node.me());
    if quorum.leader.is_none() && !is_alone {
        return Some("no controller is active".to_owned());
    }
    if let Some(reason) =
        shared.controller.get().and_then(|controller| controller.not_ready_reason())
    {
        return Some(reason);
    }
    shared.node.server().is_broker().then(|| broker_not_ready_reason(shared))?
}

fn broker_not_ready_reason(shared: &Shared) -> Option<String> {
    let (view, me) = (shared.node.view(), shared.node.me());
    match view.image.broker(me) {
        None => return Some("not registered yet".to_owned()),
        Some(own) if !own.is_active() => return Some("fenced, or about to stop".to_owned()),
        Some(_) => {}
    }
    let failed = shared.node.log_dirs().iter().filter(|log_dir| log_dir.has_failed());
    let failed: Vec<_> = failed.map(|log_dir| log_dir.path().display().to_string()).collect();
    if !failed.is_empty() {
        return Some(format!("log directories out of service: {}", failed.join(", ")));
    }
    // Ignore leaderless partitions, because their replicas cannot catch up. Ignore replicas that a reassignment is
    // still adding, because no partition depends on them yet.
    let is_behind = |one: &PartitionImage| {
        one.leader.is_some() && !one.isr.contains(&me) && one.original_replicas().contains(&me)
    };
    let mut behind = view.partitions.keys().filter_map(|id| {
        let topic = view.image.topic(id.topic)?;
        is_behind(topic.partition(id.partition)?).then_some((&topic.name, id.partition))
    });
    let (topic, index) = behind.next()?;
    Some(format!("replicas that are not in sync: {topic}-{index} and {} more", behind.count()))
}
