//! Sends share groups' state changes to the share coordinators, and returns the results to the group coordinator.

use crate::coordinators::HostedMachine;
use crate::node::Node;
use crate::outbox::Outbox;
use crate::share_state::StateCallback;
use headwater_group::{Failures, Groups, Notification, StateChange, Step};
use headwater_protocol::extension::share::Fence;
use headwater_protocol::wire::Str;
use headwater_share::{ShareKey, StateOp};
use headwater_types::{ErrorCode, LeaderEpoch, Offset};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

const NOT_CHANGED: &str = "the state of a share partition cannot be initialised, reset or deleted";

/// A share state change whose per-partition operations (steps) are in flight.
struct PendingChange {
    /// The `__consumer_offsets` partition whose coordinator requested the change, and its leader epoch. The epoch is
    /// needed because `number` restarts in each leader epoch.
    from: (i32, LeaderEpoch),
    number: u64,
    /// The number of per-partition operations that are still in flight, and the failures of the finished ones.
    results: Mutex<(usize, Failures)>,
}

/// Sends each partition's operation in `change` to its share coordinator. The group coordinator is notified once, when
/// all have finished.
pub(super) fn change(
    node: &Node,
    from: &HostedMachine<Groups>,
    change: StateChange,
    out: &mut Outbox,
) {
    // If the group's `__consumer_offsets` partition is unavailable, send nothing to the share coordinators. The change
    // then times out in the group coordinator.
    let Ok(end) = from.partition().committed_end(from.epoch()) else { return };
    let topic = from.partition().id().topic;
    let fence = Some(Fence { topic, leader_epoch: from.epoch().0, end: end.0 });
    let count: usize = change.steps.values().map(BTreeMap::len).sum();
    let running = Arc::new(PendingChange {
        from: (from.index(), from.epoch()),
        number: change.number,
        results: Mutex::new((count, Failures::new())),
    });
    for (group, steps) in change.steps {
        let group: Arc<str> = Arc::from(&*group);
        for (partition, step) in steps {
            let op = match step {
                Step::Create { state_epoch, start } => {
                    StateOp::Initialize { state_epoch, start: Offset(start), fence, is_first: true }
                }
                Step::Initialize { state_epoch, start } => StateOp::Initialize {
                    state_epoch,
                    start: Offset(start),
                    fence,
                    is_first: false,
                },
                Step::Delete => StateOp::Delete { fence },
            };
            let key = ShareKey { group: Arc::clone(&group), partition };
            let (running, own) = (Arc::clone(&running), key.clone());
            let done: StateCallback = Box::new(move |node, result, _, out| {
                running.complete_step(node, &own, result.err(), out)
            });
            node.shares.persister.submit(key, op, out, done);
        }
    }
}

impl PendingChange {
    fn complete_step(
        &self,
        node: &Node,
        key: &ShareKey,
        error: Option<ErrorCode>,
        out: &mut Outbox,
    ) {
        let failures = {
            let mut results = self.results.lock();
            let (open, failures) = &mut *results;
            if let Some(error) = error {
                let failed = failures.entry(Str::from(&*key.group)).or_default();
                if failed.insert(key.partition.topic, error).is_none() {
                    node.record_share_problem(key, NOT_CHANGED, error.name().to_owned());
                }
            }
            *open = open.saturating_sub(1);
            if *open > 0 {
                return;
            }
            std::mem::take(failures)
        };
        let (partition, epoch) = self.from;
        if let Ok(hosted) = node.groups.coordinator.hosted(partition)
            && hosted.epoch() == epoch
        {
            hosted.notify(&[Notification::StatesChanged(self.number, failures)], out);
        }
    }
}
