//! Tests client quotas with a simulated clock. The test clients ignore `throttle_time_ms` and send as fast as the
//! broker reads, so the broker alone must enforce the quotas.

use crate::data::{batch, broker_with_topic, fetch_request, partitions, produce_request};
use crate::support::Broker;
use headwater_metadata::extension::QuotaKey;
use headwater_node::ConnectionId;
use headwater_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use headwater_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use headwater_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use headwater_protocol::messages::delete_topics::DeleteTopicsRequest;
use headwater_protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest,
};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use std::time::Duration;

type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

const EACH_USER: Entity<'static> = &[("user", None)];
const PRODUCE: &str = "producer_byte_rate";
const CONNECT: &str = "connection_creation_rate";

fn entry(entity: Entity<'_>, key: &str, value: Option<f64>) -> EntryData {
    let entity = entity.iter().map(|&(kind, name)| EntityData {
        entity_type: kind.into(),
        entity_name: name.map(Into::into),
        ..Default::default()
    });
    let op = OpData {
        key: key.into(),
        value: value.unwrap_or(0.0),
        remove: value.is_none(),
        ..Default::default()
    };
    EntryData { entity: entity.collect(), ops: vec![op], ..Default::default() }
}

pub(super) fn set(broker: &mut Broker, entity: Entity<'_>, key: &str, value: Option<f64>) {
    let request =
        AlterClientQuotasRequest { entries: vec![entry(entity, key, value)], ..Default::default() };
    let admin = broker.connect();
    assert_eq!(broker.request_on(admin, 0, &request).entries[0].error_code, 0);
}

fn limited(key: &str, limit: f64) -> Broker {
    let mut broker = broker_with_topic(&[]);
    set(&mut broker, EACH_USER, key, Some(limit));
    broker
}

fn produce(broker: &Broker, acks: i16, bytes: usize) -> ProduceRequest {
    produce_request(acks, vec![(0, batch(broker, &[&"x".repeat(bytes)], None))])
}

fn is_read(broker: &mut Broker, id: ConnectionId) -> bool {
    broker.worker.connection(id).expect("connected").has_room()
}

/// Runs three connections under one quota. Checks that their combined rate and the quota metric match `limit` in the
/// minute after the initial burst. Returns each connection's rate as a fraction of `limit`.
fn assert_rate(
    broker: &mut Broker,
    key: QuotaKey,
    limit: f64,
    mut step: impl FnMut(&mut Broker, ConnectionId) -> f64,
) -> [f64; 3] {
    let mut used = [0; 3].map(|_| (broker.connect(), 0.0));
    for ms in (0..80_000).step_by(10) {
        for (id, sum) in &mut used {
            let amount = if is_read(broker, *id) { step(broker, *id) } else { 0.0 };
            *sum += if ms >= 20_000 { amount } else { 0.0 };
        }
        broker.advance_time(10);
    }
    let shares = used.map(|(_, sum)| sum / 60.0 / limit);
    assert!((shares.iter().sum::<f64>() - 1.0).abs() < 0.05, "{shares:?}");
    let usage = broker.node.quota_usages(key, broker.now)[0].1;
    assert!((usage.rate / limit - 1.0).abs() < 0.1 && usage.delay_ms > 0.0, "{usage:?}");
    shares
}

#[test]
fn producers_share_their_quota_evenly_with_any_acks() {
    for acks in [0, -1] {
        let broker = &mut limited(PRODUCE, 50_000.0);
        let request = produce(broker, acks, 10_000);
        let shares = assert_rate(broker, QuotaKey::Produce, 50_000.0, |broker, id| {
            broker.send_on(id, 9, &request);
            assert_eq!(broker.response_on::<ProduceRequest>(id, 9).is_some(), acks != 0);
            10_000.0
        });
        assert!(shares.iter().all(|share| *share > 0.3), "{shares:?}");
    }
}

#[test]
fn consumers_share_their_quota_evenly() {
    let broker = &mut limited("consumer_byte_rate", 50_000.0);
    broker.request(9, &produce(broker, -1, 10_000));
    let shares = assert_rate(broker, QuotaKey::Fetch, 50_000.0, |broker, id| {
        let response = broker.request_on(id, 12, &fetch_request(&[(0, 0)]));
        assert_eq!(response.responses.is_empty(), response.throttle_time_ms > 0);
        partitions(&response)
            .iter()
            .flat_map(|one| &one.records)
            .map(|records| records.length() as f64)
            .sum()
    });
    assert!(shares.iter().all(|share| *share > 0.3), "{shares:?}");
}

#[test]
fn a_throttled_fetch_keeps_its_session_but_creates_no_new_one() {
    let broker = &mut limited("consumer_byte_rate", 100.0);
    broker.request(9, &produce(broker, -1, 2_000));
    let fetch = |session_id, session_epoch| FetchRequest {
        session_id,
        session_epoch,
        ..fetch_request(&[(0, 0)])
    };
    let id = broker.request(12, &fetch(0, 0)).session_id;
    let throttled = broker.request(12, &fetch(id, 1));
    assert_eq!((throttled.session_id, throttled.responses.len()), (id, 0));
    let other = broker.connect();
    let new = broker.request_on(other, 12, &fetch(0, 0));
    assert_eq!((new.session_id, new.throttle_time_ms), (0, throttled.throttle_time_ms));
    broker.advance_time(throttled.throttle_time_ms as u64);
    assert_eq!(partitions(&broker.request(12, &fetch(id, 2))).len(), 1);
}

#[test]
fn request_time_is_limited_but_not_for_brokers_or_without_acks() {
    let broker = &mut limited("request_percentage", 10.0);
    assert_rate(broker, QuotaKey::Request, 10.0, |broker, id| {
        broker.request_on(id, 12, &MetadataRequest::default());
        broker.worker.charge_time(id, Duration::from_millis(10), broker.now);
        1.0
    });
    let [slow, silent, follower] = [0; 3].map(|_| broker.connect());
    broker.request_on(slow, 12, &MetadataRequest::default());
    broker.worker.charge_time(slow, Duration::from_secs(60), broker.now);
    assert_eq!(broker.request(12, &MetadataRequest::default()).throttle_time_ms, 1_000);
    broker.send_on(silent, 9, &produce(broker, 0, 1));
    broker.send_on(follower, 12, &FetchRequest { replica_id: 2, ..fetch_request(&[(0, 0)]) });
    assert!(is_read(broker, silent) && is_read(broker, follower));
}

fn create(name: String, num_partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

#[test]
fn mutations_are_limited_to_their_quota() {
    let (broker, mut count) = (&mut limited("controller_mutation_rate", 1.0), 2);
    assert_rate(broker, QuotaKey::Mutation, 1.0, |broker, id| {
        let topic = CreatePartitionsTopic {
            name: "t".into(),
            count: count + 1,
            assignments: None,
            ..Default::default()
        };
        let request = CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms: 1_000,
            ..Default::default()
        };
        let added = i32::from(broker.request_on(id, 3, &request).results[0].error_code == 0);
        count += added;
        added.into()
    });
}

#[test]
fn a_mutation_above_the_quota_is_rejected_unless_the_client_is_old() {
    let broker = &mut limited("controller_mutation_rate", 1.0);
    for (version, name, partitions, expected) in [
        (6, "a", 15, (0, 0)),
        (6, "b", 1, (89, 4_000)),
        (6, "a", 1, (36, 0)),
        (5, "b", 1, (0, 5_000)),
    ] {
        let id = broker.connect();
        let response = broker.request_on(id, version, &create(name.into(), partitions));
        assert_eq!((response.topics[0].error_code, response.throttle_time_ms), expected);
    }
    let delete = DeleteTopicsRequest {
        topic_names: vec!["a".into()],
        timeout_ms: 1_000,
        ..Default::default()
    };
    assert_eq!(broker.request(5, &delete).responses[0].error_code, 89);
    broker.advance_time(5_000);
    assert_eq!(broker.request(5, &delete).responses[0].error_code, 0);
}

#[test]
fn each_address_connects_at_its_own_rate() {
    let broker = &mut Broker::start();
    set(broker, &[("ip", None)], CONNECT, Some(1.0));
    set(broker, &[("ip", Some("::ffff:192.0.2.1"))], CONNECT, Some(5.0));
    let connects = |broker: &Broker, host: u8| {
        broker.node.admit_connection([192, 0, 2, host].into(), broker.now).is_ok()
    };
    assert_rate(broker, QuotaKey::Connection, 5.0, |broker, _| connects(broker, 1).into());
    for host in [2, 3] {
        assert_eq!((0..100).filter(|_| connects(broker, host)).count(), 11);
    }
}

#[test]
fn a_delay_is_bounded_and_a_change_reaches_open_connections() {
    let broker = &mut limited(PRODUCE, 1.0);
    let (request, other) = (produce(broker, -1, 10_000), broker.connect());
    assert_eq!(broker.request(9, &request).throttle_time_ms, 300_000);
    broker.request_on(other, 9, &request);
    broker.disconnect(other);
    assert_eq!(broker.worker.parked_count(), 1);
    set(broker, &[("user", Some("ANONYMOUS"))], PRODUCE, Some(1e6));
    broker.send(9, &request);
    broker.advance_time(299_999);
    assert_eq!(broker.waiting_frames(), 1);
    broker.advance_time(1);
    assert_eq!(broker.response::<ProduceRequest>(9).expect("it was read").throttle_time_ms, 0);
    set(broker, &[("user", Some("ANONYMOUS"))], PRODUCE, None);
    set(broker, EACH_USER, PRODUCE, None);
    assert_eq!(broker.request(9, &request).throttle_time_ms, 0);
    assert!(!broker.worker.has_quotas());
}

#[test]
fn each_entity_has_its_own_outcome_and_filters_find_it() {
    let broker = &mut Broker::start();
    let user = |name| ("user", Some(name));
    let cases: [(Entity<'_>, &str, f64, i16); 16] = [
        (&[user("")], PRODUCE, 1.0, 42),
        (&[user("a")], PRODUCE, 1.0, 0),
        (&[user("a"), ("client-id", None)], "request_percentage", 0.5, 0),
        (&[], PRODUCE, 1.0, 42),
        (&[("group", None)], PRODUCE, 1.0, 42),
        (&[user("b"), ("ip", None)], CONNECT, 1.0, 42),
        (&[("ip", Some("no address"))], CONNECT, 1.0, 42),
        (&[user("c")], CONNECT, 1.0, 42),
        (&[user("d")], "rate", 1.0, 42),
        (&[user("e")], PRODUCE, 0.0, 42),
        (&[user("f")], PRODUCE, 1.5, 42),
        (&[user("g")], PRODUCE, f64::NAN, 42),
        (&[user("h")], "request_percentage", f64::INFINITY, 42),
        (&[user("i")], PRODUCE, 1.0, 42),
        (&[user("i")], PRODUCE, 2.0, 42),
        (EACH_USER, PRODUCE, 1.0, 0),
    ];
    for validate_only in [true, false] {
        assert!(broker.image.quotas().is_empty());
        let entries = cases.map(|(entity, key, value, _)| entry(entity, key, Some(value))).into();
        let response = broker
            .request(1, &AlterClientQuotasRequest { entries, validate_only, ..Default::default() });
        let codes: Vec<_> = response.entries.iter().map(|one| one.error_code).collect();
        assert_eq!(codes, cases.map(|(.., code)| code));
    }
    for (match_type, name, strict, expected) in [
        (0, Some("a"), false, 2),
        (0, Some("a"), true, 1),
        (0, Some(""), false, 0),
        (1, None, false, 1),
        (2, None, false, 3),
    ] {
        let component = ComponentData {
            entity_type: "user".into(),
            match_type,
            match_: name.map(Into::into),
            ..Default::default()
        };
        let request = DescribeClientQuotasRequest {
            components: vec![component],
            strict,
            ..Default::default()
        };
        assert_eq!(
            broker.request(0, &request).entries.expect("a list").len(),
            expected,
            "{request:?}"
        );
    }
}

/// The expected orders are those of `ClientQuotasImage.describe` in Apache Kafka 4.3.1.
#[test]
fn responses_list_entities_and_quotas_in_kafkas_order() {
    let [fetch, time, mutate] =
        ["consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
    let mut broker = broker_with_topic(&[]);
    for (key, expected) in [
        (PRODUCE, &[PRODUCE][..]),
        (fetch, &[fetch, PRODUCE]),
        (time, &[fetch, time, PRODUCE]),
        (mutate, &[PRODUCE, fetch, mutate, time]),
    ] {
        let entries = vec![entry(&[("user", Some("u")), ("client-id", Some("c"))], key, Some(1e6))];
        let altered =
            broker.request(1, &AlterClientQuotasRequest { entries, ..Default::default() });
        assert_eq!(&*altered.entries[0].entity[0].entity_type, "client-id");
        let found = broker.request(0, &DescribeClientQuotasRequest::default()).entries.unwrap();
        let types = Vec::from_iter(found[0].entity.iter().map(|it| &*it.entity_type));
        assert_eq!(types, ["client-id", "user"]);
        assert_eq!(Vec::from_iter(found[0].values.iter().map(|it| &*it.key)), expected);
    }
}
