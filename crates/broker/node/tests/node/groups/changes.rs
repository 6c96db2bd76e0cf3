//! Tests metadata changes that arrive while a group request is being handled.

use super::{AT_ONCE, code, commit, coordinator_with, creating};
use crate::support::{Broker, ME, Options};
use headwater_metadata::command::Command;
use headwater_metadata::image::delta;
use headwater_node::authorizer::{Authorizer, Operation, Resource, Verdict};
use headwater_node::{
    OutboundRequest, Outbox, Pool, RequestContext, Requester, Shell, Task, Ticket, Timer, Wake,
};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_types::ErrorCode;
use std::sync::{Arc, Mutex, mpsc};

/// A callback that simulates another thread acting in the middle of a request.
type Meanwhile = Box<dyn FnOnce() + Send>;

/// An authorizer that allows everything. It first runs the stored action, once, so that a test can change state in the
/// middle of a request.
#[derive(Default)]
struct Interrupting(Mutex<Option<Meanwhile>>);

impl Authorizer for Interrupting {
    fn authorize(&self, _: &RequestContext, _: Operation, _: Resource<'_>) -> Verdict {
        let meanwhile = self.0.lock().expect("no panic before").take();
        meanwhile.into_iter().for_each(|happens| happens());
        Verdict::Allowed
    }
}

/// Collects the partitions of the group coordinator's timers, and drops all other effects.
struct GroupTimers(Vec<i32>);

impl Shell for GroupTimers {
    fn schedule(&mut self, timer: Timer, _: Option<u64>) {
        if let Timer::Groups(partition) = timer {
            self.0.push(partition);
        }
    }

    fn wake(&mut self, _: Ticket, _: Wake) {}
    fn submit(&mut self, _: Command, _: Option<Requester>) {}
    fn run(&mut self, _: Option<Pool>, _: Task) {}
    fn send_to_peer(&mut self, _: Box<OutboundRequest>) {}
}

#[test]
fn a_topic_that_is_created_during_a_heartbeat_is_not_missed() {
    let authorizer = Arc::new(Interrupting::default());
    let mut broker = coordinator_with(Options {
        settings: AT_ONCE.to_vec(),
        authorizer: authorizer.clone(),
        ..Options::default()
    });
    let alive = |epoch| ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch: epoch,
        ..Default::default()
    };
    let joined = broker.request(
        1,
        &ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".into(), "late".into()]),
            topic_partitions: Some(Vec::new()),
            ..alive(0)
        },
    );
    assert_eq!((joined.error_code, joined.member_epoch), (0, 1));

    let (_, news) = broker.commit(creating("late", 1)).expect("the command is fine");
    let (image, delta) = news.expect("a topic is new");
    let (node, now) = (Arc::clone(&broker.node), broker.now);
    let meanwhile = move || {
        let (mut out, mut later) = (Outbox::new(), Outbox::new());
        node.apply_image(image, &delta, &mut out);
        let mut timers = GroupTimers(Vec::new());
        out.deliver(&mut timers);
        for partition in timers.0 {
            node.poll_groups(partition, now, &mut later);
        }
    };
    *authorizer.0.lock().expect("no panic before") = Some(Box::new(meanwhile));
    assert_eq!(broker.request(1, &alive(1)).error_code, 0);
    // Let a second pass, because the coordinator computes a target assignment at most once per second.
    broker.advance_time(1_000);
    let told = broker.request(1, &alive(1));
    assert_eq!((told.error_code, told.member_epoch), (0, 2), "the new topic is shared out");
}

/// Like `Interrupting`, but runs the hook only when a topic is authorized. The group coordinator does that under its
/// lock, when it resolves a regex subscription.
#[derive(Default)]
struct InterruptingGroups(Interrupting);

impl Authorizer for InterruptingGroups {
    fn authorize(&self, by: &RequestContext, operation: Operation, on: Resource<'_>) -> Verdict {
        match on {
            Resource::Topic(_) => self.0.authorize(by, operation, on),
            _ => Verdict::Allowed,
        }
    }
}

/// The total number of records appended to this broker's open logs: the sum of their log end offsets.
fn records_held(broker: &Broker) -> i64 {
    let view = broker.node.view();
    view.partitions.values().filter_map(|one| one.status().ends).map(|ends| ends.log_end.0).sum()
}

#[test]
fn a_coordinator_of_an_earlier_epoch_appends_nothing() {
    let authorizer = Arc::new(InterruptingGroups::default());
    let mut broker = coordinator_with(Options {
        settings: AT_ONCE.to_vec(),
        authorizer: authorizer.clone(),
        ..Options::default()
    });
    commit(&mut broker, "g", "t", 1);
    let held = records_held(&broker);

    // The broker loses and regains the leadership of its partitions while the group coordinator is handling a new
    // member's join.
    let old = broker.image.clone();
    for command in [Command::FenceBroker(ME), Command::UnfenceBroker(ME)] {
        broker.commit(command).expect("the command is fine");
    }
    let (delta, image) = (delta(&old, &broker.image), Arc::new(broker.image.clone()));
    let (node, (began, applying)) = (Arc::clone(&broker.node), mpsc::channel());
    let meanwhile = move || {
        let (applier, position) = (Arc::clone(&node), image.position());
        let thread = std::thread::spawn(move || {
            let mut out = Outbox::new();
            applier.apply_image(image, &delta, &mut out);
            out
        });
        // Wait for the new metadata view. By then the partitions have their new leader epoch, and the thread that
        // applies the image goes on to wait for the group's lock.
        while node.view().image.position() != position && !thread.is_finished() {
            std::thread::yield_now();
        }
        began.send(thread).expect("the test waits");
    };
    *authorizer.0.0.lock().expect("no panic before") = Some(Box::new(meanwhile));
    let joining = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some("t".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    broker.send(1, &joining);
    let thread = applying.try_recv().expect("the group has resolved the pattern");
    thread.join().expect("no bug").deliver(&mut broker);
    broker.advance_time(0);

    assert_eq!(records_held(&broker), held);
    let refused = broker.response::<ConsumerGroupHeartbeatRequest>(1).expect("an answer");
    assert_eq!(code(refused.error_code), ErrorCode::NotCoordinator);
    assert_eq!(broker.request(1, &joining).error_code, 0, "the coordinator of the new epoch works");
    assert!(records_held(&broker) > held);
}
