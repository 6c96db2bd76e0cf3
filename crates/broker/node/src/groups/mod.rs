//! The broker's side of the group coordinator.
//!
//! [`crate::coordinators`] hosts the groups of each `__consumer_offsets` partition that this broker leads. [`routing`]
//! routes a request there, and parks it until the response is ready.

mod cluster_view;
mod lag;
mod log_bounds;
mod retention;
mod routing;
mod states;
mod status;

pub(crate) use cluster_view::settings;
pub use lag::{GroupTotals, LagMeasurement, LagResponse};
pub(crate) use log_bounds::respond_to_lag_query;
pub(crate) use routing::{
    response_of, send_in_transaction, send_to_group, send_to_group_then, send_to_groups,
    send_to_groups_then, send_to_shards, send_to_shards_until, send_to_share_group,
};
pub use status::{GroupStatus, GroupStatuses, OffsetStatus};

use crate::context::RequestContext;
use crate::coordinators::{Coordinator, CoordinatorKind, HostedMachine, OFFSETS_TOPIC};
use crate::events::{NodeEvent, NodeEvents};
use crate::node::{Node, View};
use crate::outbox::{Outbox, Wake};
use crate::shell::Timer;
use cluster_view::AuthorizedView;
use headwater_group::{CoordinatorEvent, Groups, Notification, Response};
use headwater_metadata::image::{Delta, Image, TopicImage};
use headwater_protocol::records::Codec;
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, Now, SplitMix64, Uuid};
use retention::OffsetRetention;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The group coordinator of this broker.
pub(crate) struct GroupSubsystem {
    pub coordinator: Coordinator<Groups>,
    pub member_ids: MemberIds,
    retention: OffsetRetention,
}

impl GroupSubsystem {
    pub fn new(seed: u64, events: &Arc<NodeEvents>, pool: &headwater_settings::Pool) -> Self {
        Self {
            coordinator: Coordinator::new(Arc::clone(events), pool),
            member_ids: MemberIds::new(seed),
            retention: OffsetRetention::default(),
        }
    }

    /// Lets idle offsets expire, and evicts abandoned groups if memory is short.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.retention.tick(node, view, now, out);
    }

    /// Loads and unloads groups after leader changes, and notifies them of changed topics and ACLs.
    pub fn apply_metadata(
        &self,
        me: BrokerId,
        old: &Image,
        view: &View,
        delta: &Delta,
        out: &mut Outbox,
    ) {
        self.coordinator.apply_metadata(me, view, delta, out);
        self.notify_all(&notifications_for(delta), out);
        // Report an ACL change as a topic change, because a regex subscription matches only the topics that the member
        // may describe.
        if old.acls() != view.image.acls() {
            self.notify_all(&[Notification::TopicsChanged], out);
        }
    }

    fn notify_all(&self, notifications: &[Notification], out: &mut Outbox) {
        if !notifications.is_empty() {
            self.coordinator.all().iter().for_each(|hosted| hosted.notify(notifications, out));
        }
    }
}

impl CoordinatorKind for Groups {
    const TOPIC: &'static str = OFFSETS_TOPIC;

    fn timer(partition: i32) -> Timer {
        Timer::Groups(partition)
    }

    fn wake(partition: i32, response: Response) -> Wake {
        Wake::Group(Box::new((partition, response)))
    }

    fn cluster_view(node: &Node, sender: Option<&RequestContext>) -> Arc<Self::World> {
        let view = node.view();
        match sender.cloned() {
            Some(context) => Arc::new(AuthorizedView {
                view,
                authorization: Arc::clone(&node.security.authorization),
                context,
            }),
            None => view,
        }
    }

    fn codec(node: &Node) -> Codec {
        Codec::ALL
            .get(node.view().settings.offsets_topic_compression_codec)
            .copied()
            .unwrap_or_default()
    }

    fn deliver(node: &Node, from: &HostedMachine<Self>, event: CoordinatorEvent, out: &mut Outbox) {
        match event {
            CoordinatorEvent::Group(event) => node.events().record(NodeEvent::Group { event }),
            CoordinatorEvent::ChangeStates(change) => states::change(node, from, change, out),
        }
    }
}

/// Generates member ids from a counter and a random seed that is chosen at startup.
pub(crate) struct MemberIds {
    seed: u64,
    count: AtomicU64,
}

impl MemberIds {
    pub fn new(seed: u64) -> Self {
        Self { seed, count: AtomicU64::new(0) }
    }

    /// An id that was never handed out before.
    pub fn fresh(&self) -> Uuid {
        let count = self.count.fetch_add(1, Ordering::Relaxed);
        let half = |salt: u64| {
            u128::from(SplitMix64::mix(self.seed ^ SplitMix64::mix(count.wrapping_add(salt))))
        };
        Uuid(((half(0) << 64) | half(1 << 63)).to_be_bytes())
    }
}

/// The notifications that a metadata change causes for the group coordinator.
fn notifications_for(delta: &Delta) -> Vec<Notification> {
    let deleted = delta.topics_deleted.iter().map(|topic| (topic.id, Str::from(&*topic.name)));
    let deleted: Vec<_> = deleted.collect();
    let grown = |old: &TopicImage, new: &TopicImage| old.partition_count() != new.partition_count();
    let changed = !delta.topics_created.is_empty()
        || !deleted.is_empty()
        || delta.topics_changed.iter().any(|change| grown(&change.old, &change.new));
    let mut notifications = Vec::new();
    if !deleted.is_empty() {
        notifications.push(Notification::TopicsDeleted(deleted));
    }
    if changed {
        notifications.push(Notification::TopicsChanged);
    }
    notifications
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn fresh_ids_are_never_the_same() {
        let (one, other) = (MemberIds::new(1), MemberIds::new(2));
        let ids: BTreeSet<_> = (0..1_000).flat_map(|_| [one.fresh(), other.fresh()]).collect();
        assert_eq!(ids.len(), 2_000);
    }
}
