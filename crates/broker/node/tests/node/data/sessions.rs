//! End-to-end tests of incremental fetch sessions.

use super::{
    batch, broker_with_topic, create, fetch_request, leader, nearest, partitions, produce_request,
    values,
};
use crate::support::{Broker, Options, produce};
use headwater_node::authorizer::{Authorizer, Operation, Resource, Verdict};
use headwater_node::{Outbox, Partition, RequestContext};
use headwater_protocol::messages::fetch::{FetchRequest, ForgottenTopic};
use headwater_types::{ErrorCode, LeaderEpoch, Now};
use parking_lot::Mutex;
use std::sync::Arc;

const V: i16 = 12;

fn next(id: i32, epoch: i32) -> FetchRequest {
    FetchRequest {
        session_id: id,
        session_epoch: epoch,
        topics: Vec::new(),
        max_wait_ms: 0,
        ..fetch_request(&[])
    }
}

#[test]
fn an_incremental_fetch_returns_only_changed_partitions() {
    let mut broker = broker_with_topic(&[]);
    let open =
        FetchRequest { session_epoch: 0, max_wait_ms: 0, ..fetch_request(&[(0, 0), (1, 0)]) };
    let response = broker.request(V, &open);
    let id = response.session_id;
    assert_ne!(id, 0);
    assert_eq!(partitions(&response).len(), 2, "the first answer is full");

    assert!(partitions(&broker.request(V, &next(id, 1))).is_empty(), "nothing is new");

    broker.request(9, &produce_request(-1, vec![(1, batch(&broker, &["a"], None))]));
    let response = broker.request(V, &next(id, 2));
    let parts = partitions(&response);
    assert_eq!(parts.len(), 1);
    assert_eq!((parts[0].partition_index, values(parts[0])), (1, vec![(0, "a".to_owned())]));

    let moved = FetchRequest {
        session_id: id,
        session_epoch: 3,
        max_wait_ms: 0,
        forgotten_topics_data: vec![ForgottenTopic {
            topic: "t".into(),
            partitions: vec![0],
            ..ForgottenTopic::default()
        }],
        ..fetch_request(&[(1, 1)])
    };
    assert!(partitions(&broker.request(V, &moved)).is_empty(), "its place in the log moved on");
}

#[test]
fn a_wrong_session_epoch_or_id_gets_an_error() {
    let mut broker = broker_with_topic(&[]);
    let open = FetchRequest { session_epoch: 0, max_wait_ms: 0, ..fetch_request(&[(0, 0)]) };
    let id = broker.request(V, &open).session_id;
    let wrong = broker.request(V, &next(id, 7));
    assert_eq!(wrong.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
    let unknown = broker.request(V, &next(id ^ 1, 1));
    assert_eq!(unknown.error_code, ErrorCode::FetchSessionIdNotFound.code());
}

/// Opens a session for the first `count` partitions of `t`, at offset 0.
fn open(broker: &mut Broker, count: i32) -> i32 {
    let all: Vec<_> = (0..count).map(|index| (index, 0)).collect();
    broker
        .request(V, &FetchRequest { session_epoch: 0, max_wait_ms: 0, ..fetch_request(&all) })
        .session_id
}

/// The number of fetches and sessions that are registered, summed over all partitions.
pub(super) fn registrations(broker: &Broker) -> usize {
    broker.node.view().partitions.values().map(|one| one.consumer_registrations()).sum()
}

#[test]
fn a_fetch_reads_no_idle_partition_and_no_other_one_twice() {
    let mut broker = Broker::start_with(Options::with_acls());
    create(&mut broker, "t", 100, &[]);
    let (id, consumer) = (open(&mut broker, 100), broker.connect());
    // Each read or write of a partition is authorized, so the audit log counts them.
    broker.node.allowed_accesses().enable(true);
    let mut total = 0;
    let mut visits = |broker: &Broker| {
        let before = std::mem::replace(&mut total, broker.node.allowed_accesses().total());
        total - before
    };
    broker.send_on(consumer, V, &FetchRequest { max_wait_ms: 500, ..next(id, 1) });
    broker.advance_time(500);
    assert_eq!(broker.response_on::<FetchRequest>(consumer, V).expect("timed out").responses, []);
    assert_eq!(visits(&broker), 0);

    let mut consumed = (0, 0);
    for number in 2..10 {
        let request =
            FetchRequest { session_id: id, session_epoch: number, ..fetch_request(&[consumed]) };
        broker.send_on(consumer, V, &request);
        assert_eq!(visits(&broker), 1, "the partition in the request");
        produce(&mut broker, "t", number, 1);
        let response = broker.response_on::<FetchRequest>(consumer, V).expect("woken");
        assert_eq!((partitions(&response).len(), visits(&broker)), (1, 2), "a write and a read");
        consumed = (number, 1);
    }
    broker.send_on(consumer, V, &fetch_request(&[(0, 0), (1, 0)]));
    assert_eq!(visits(&broker), 2, "a sessionless fetch reads once before it waits");
}

#[test]
fn an_evicted_session_leaves_no_registration() {
    let settings = vec![("max.incremental.fetch.session.cache.slots", "1")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    create(&mut broker, "t", 5, &[]);
    open(&mut broker, 5);
    assert_eq!(registrations(&broker), 5);
    broker.advance_time(120_001);
    open(&mut broker, 2);
    assert_eq!((registrations(&broker), broker.node.fetch_sessions()), (2, (1, 2)));
}

#[test]
fn a_silent_session_leaves_a_busy_partition_and_still_gets_its_records() {
    let mut broker = broker_with_topic(&[]);
    let id = open(&mut broker, 2);
    broker.request(9, &produce_request(-1, vec![(1, batch(&broker, &["a"], None))]));
    broker.tick();
    assert_eq!(registrations(&broker), 1);
    let response = broker.request(V, &next(id, 1));
    assert_eq!(values(partitions(&response)[0]), [(0, "a".to_owned())]);
    assert_eq!(registrations(&broker), 2);
}

#[test]
fn a_fetch_on_another_connection_ends_the_wait_of_the_last_one() {
    let mut broker = broker_with_topic(&[]);
    let id = open(&mut broker, 2);
    broker.send(V, &FetchRequest { max_wait_ms: 60_000, min_bytes: 1, ..next(id, 1) });
    assert!(broker.response::<FetchRequest>(V).is_none());
    let other = broker.connect();
    broker.request_on(other, V, &next(id, 2));
    assert!(partitions(&broker.response::<FetchRequest>(V).unwrap()).is_empty());
}

#[test]
fn closing_a_session_does_not_wait_for_a_locked_partition() {
    let mut broker = broker_with_topic(&[]);
    let (id, now) = (open(&mut broker, 2), broker.now);
    let locked = super::follower::partition(&broker);
    locked
        .with_log(LeaderEpoch::NONE, now, |_| broker.request(V, &next(id, -1)))
        .expect("it leads");
    assert_eq!(registrations(&broker), 1);
    broker.tick();
    assert_eq!(registrations(&broker), 0);
}

#[test]
fn a_fetch_on_a_new_connection_takes_the_session_over() {
    let mut broker = broker_with_topic(&[]);
    let (id, old, new) = (open(&mut broker, 2), broker.connect(), broker.connect());
    broker.send_on(old, V, &FetchRequest { max_wait_ms: 100, ..next(id, 1) });
    broker.send_on(new, V, &FetchRequest { max_wait_ms: 500, ..next(id, 2) });
    broker.advance_time(100);
    assert_eq!(broker.response_on::<FetchRequest>(old, V).expect("timed out").responses, []);
    produce(&mut broker, "t", 1, 1);
    let response = broker.response_on::<FetchRequest>(new, V).expect("woken");
    assert_eq!(values(partitions(&response)[0]).len(), 1);
}

#[test]
fn an_idle_session_learns_that_a_follower_in_its_rack_can_serve_it() {
    let mut broker = leader::leader_with(nearest::BY_RACK.to_vec(), &[]);
    let mut damaged = FetchRequest { max_wait_ms: 0, ..leader::fetch(&broker, 2, leader::all(0)) };
    headwater_node::replica_fetch::set_damaged(&mut damaged.topics[0].partitions[0]);
    broker.request(18, &damaged);
    let open = FetchRequest { session_epoch: 0, max_wait_ms: 0, ..nearest::request("rack-2", 0) };
    let first = broker.request(V, &open);
    assert_eq!(partitions(&first)[0].preferred_read_replica, -1);
    leader::fetched(&mut broker, 2, leader::all(0));
    let request = FetchRequest { rack_id: open.rack_id, ..next(first.session_id, 1) };
    assert_eq!(partitions(&broker.request(V, &request))[0].preferred_read_replica, 2);
}

/// Appends to partition 0 in the middle of a fetch, as another thread may.
#[derive(Default)]
struct Interfering(Mutex<Option<(Arc<Partition>, Now)>>);

impl Authorizer for Interfering {
    fn authorize(&self, _: &RequestContext, _: Operation, resource: Resource<'_>) -> Verdict {
        if let Some((partition, now)) = self.0.lock().take_if(|_| resource == Resource::Topic("u"))
        {
            let appended = partition.append(super::busy::small(), None, now, &mut Outbox::new());
            assert_eq!(appended.expect("it leads").records, 1);
        }
        Verdict::Allowed
    }
}

#[test]
fn a_commit_between_the_read_and_the_wait_is_not_missed() {
    for session_epoch in [-1, 0] {
        let interfering = Arc::new(Interfering::default());
        let mut broker =
            Broker::start_with(Options { authorizer: interfering.clone(), ..Options::default() });
        create(&mut broker, "t", 1, &[("durability", "replicated")]);
        broker.tick();
        broker.tick();
        *interfering.0.lock() = Some((super::follower::partition(&broker), broker.now));
        broker.hold_disk(true);
        let mut request = FetchRequest { session_epoch, ..fetch_request(&[(0, 0)]) };
        request.topics.extend_from_within(..);
        request.topics[1].topic = "u".into();
        assert_eq!(values(partitions(&broker.request(V, &request))[0]).len(), 1);
    }
}
