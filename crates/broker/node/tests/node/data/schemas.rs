//! Tests schema validation. The tests answer the broker's lookups themselves, in place of a schema registry.

use super::{broker_with_topic, fetch_request, outcomes, partitions, produce_request, values};
use crate::support::Broker;
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::image::ConfigResource;
use headwater_node::{Lookup, RejectionReason, SchemaId};
use headwater_protocol::messages::produce::{ProduceRequest, ProduceResponse};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId};

const V: i16 = 9;
const VALUES: &str = "confluent.value.schema.validation";

const ONE: Option<&[u8]> = Some(b"\0\0\0\0\x01a");
const TWO: Option<&[u8]> = Some(b"\0\0\0\0\x02b");

fn validating(configs: &[(&str, &str)]) -> Broker {
    let broker = broker_with_topic(&[&[(VALUES, "true")], configs].concat());
    broker.node.schema_cache().use_registry();
    broker
}

fn records(records: &[NewRecord<'_>], base_sequence: Option<i32>) -> Records {
    let producer = base_sequence.map(|base_sequence| ProducerStamp {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        base_sequence,
    });
    let mut batch = BatchBuilder::new(BatchOptions { producer, ..BatchOptions::default() });
    for record in records {
        batch.push(*record).expect("a small record");
    }
    Records::in_memory(batch.finish().expect("a batch").into_bytes())
}

fn batch(values: &[Option<&[u8]>], base_sequence: Option<i32>) -> Records {
    let all = values.iter().map(|&value| NewRecord { value, ..NewRecord::default() });
    records(&all.collect::<Vec<_>>(), base_sequence)
}

fn request(values: &[Option<&[u8]>]) -> ProduceRequest {
    produce_request(-1, vec![(0, batch(values, None))])
}

fn lookup(broker: &Broker) -> Option<Lookup> {
    broker.node.schema_cache().next_lookup()
}

/// Completes all pending schema lookups, and returns how many there were.
fn complete_lookups(broker: &mut Broker, registry: impl Fn(SchemaId) -> Option<bool>) -> usize {
    let mut count = 0;
    while let Some(lookup) = lookup(broker) {
        let response = registry(lookup.query.schema);
        broker.complete_lookup(lookup, response);
        count += 1;
    }
    count
}

fn only_one(schema: SchemaId) -> Option<bool> {
    Some(schema == SchemaId::Id(1))
}

fn response(broker: &mut Broker) -> ProduceResponse {
    broker.response::<ProduceRequest>(V).expect("an answer")
}

fn code(broker: &mut Broker) -> ErrorCode {
    outcomes(&response(broker))[0].1
}

/// Sends a Produce request, and answers its schema lookups as if only schema id 1 were registered.
fn produce(broker: &mut Broker, request: &ProduceRequest) -> ProduceResponse {
    broker.send(V, request);
    complete_lookups(broker, only_one);
    response(broker)
}

fn stored(broker: &mut Broker) -> usize {
    let mut request = fetch_request(&[(0, 0)]);
    request.min_bytes = 0;
    values(partitions(&broker.request(12, &request))[0]).len()
}

fn rejected(broker: &Broker) -> Vec<(RejectionReason, u64)> {
    broker.node.schema_rejections().all().iter().map(|it| (it.reason, it.records)).collect()
}

#[test]
fn a_registered_id_waits_once_and_later_requests_keep_their_order() {
    let mut broker = validating(&[]);
    broker.send(V, &request(&[ONE, None, ONE]));
    broker.send(V, &request(&[None]));
    assert!(broker.response::<ProduceRequest>(V).is_none());
    assert_eq!(complete_lookups(&mut broker, only_one), 1);
    assert_eq!(outcomes(&response(&mut broker)), [(0, ErrorCode::None, 0)]);
    assert_eq!(outcomes(&response(&mut broker)), [(0, ErrorCode::None, 3)]);
    assert_eq!(outcomes(&broker.request(V, &request(&[ONE]))), [(0, ErrorCode::None, 4)]);
    assert!(lookup(&broker).is_none());
}

#[test]
fn a_batch_with_a_bad_record_is_rejected_whole_and_the_response_lists_the_records() {
    let mut broker = validating(&[]);
    let no_id = "the value has no schema id";
    for (bad, text) in [
        (TWO, "schema id 2 is not registered under the subject t-value"),
        (Some(&[1; 17][..]), "01010101-0101-0101-0101-010101010101 is not registered"),
        (Some(b"{}"), no_id),
        (Some(b""), no_id),
        (Some(b"\0\0\0\0"), no_id),
        (Some(&[1; 16]), no_id),
    ] {
        let parts = vec![(0, batch(&[ONE, bad, None, bad], None)), (1, batch(&[ONE], None))];
        let response = produce(&mut broker, &produce_request(-1, parts));
        let codes: Vec<_> = outcomes(&response).iter().map(|it| it.1).collect();
        assert_eq!(codes, [ErrorCode::InvalidRecord, ErrorCode::None]);
        let partition = &response.responses[0].partition_responses[0];
        assert!(
            partition.error_message.as_ref().is_some_and(|it| it.contains(text)),
            "{partition:?}"
        );
        let named: Vec<_> = partition.record_errors.iter().map(|it| it.batch_index).collect();
        assert_eq!(named, [1, 3]);
    }
    assert_eq!(stored(&mut broker), 0);
    assert_eq!(rejected(&broker), [(RejectionReason::Invalid, 24)]);
    let due = |broker: &Broker| broker.node.schema_rejections().take_due(broker.now.monotonic_ms);
    assert_eq!(due(&broker)[0].unlogged, 24);
    produce(&mut broker, &request(&[TWO]));
    assert!(due(&broker).is_empty());
    broker.advance_time(60_000);
    assert_eq!(due(&broker)[0].unlogged, 1);
}

#[test]
fn keys_have_their_own_subject_and_the_topics_other_rules_still_hold() {
    let keys = ("confluent.key.schema.validation", "true");
    let mut broker = validating(&[keys, ("cleanup.policy", "compact")]);
    let now = broker.now.wall_ms;
    for (key, timestamp, expected) in [
        (TWO, now, ErrorCode::None),
        (ONE, now, ErrorCode::InvalidRecord),
        (None, now, ErrorCode::InvalidRecord),
        (TWO, now + 7_200_000, ErrorCode::InvalidTimestamp),
    ] {
        let record = NewRecord { key, value: ONE, timestamp, ..NewRecord::default() };
        broker.send(V, &produce_request(-1, vec![(0, records(&[record], None))]));
        while let Some(lookup) = lookup(&broker) {
            let id = if lookup.query.subjects.part == "key" { 2 } else { 1 };
            let is_registered = lookup.query.schema == SchemaId::Id(id);
            broker.complete_lookup(lookup, Some(is_registered));
        }
        assert_eq!(code(&mut broker), expected, "{key:?}");
    }
}

#[test]
fn an_id_passes_as_soon_as_it_is_registered() {
    let mut broker = validating(&[]);
    broker.send(V, &request(&[TWO]));
    let early = lookup(&broker).expect("a question");
    // A second producer registers the schema after the first lookup began, so that lookup's negative result must not
    // apply to it.
    let other = broker.connect();
    broker.send_on(other, V, &request(&[TWO]));
    broker.complete_lookup(early, Some(false));
    assert_eq!(code(&mut broker), ErrorCode::InvalidRecord);
    assert_eq!(complete_lookups(&mut broker, |_| Some(true)), 1);
    let late = broker.response_on::<ProduceRequest>(other, V).expect("an answer");
    assert_eq!(outcomes(&late), [(0, ErrorCode::None, 0)]);
}

#[test]
fn without_the_registry_known_ids_pass_and_new_ones_get_a_retriable_error() {
    let mut broker = validating(&[]);
    produce(&mut broker, &request(&[ONE]));
    for _ in 0..3 {
        broker.advance_time(3_600_000);
        broker.tick();
        assert_eq!(outcomes(&broker.request(V, &request(&[ONE])))[0].1, ErrorCode::None);
        assert_eq!(complete_lookups(&mut broker, |_| None), 1);
    }
    // A registry lookup hangs, and then fails. Later requests are rejected immediately instead of waiting for the
    // registry.
    broker.send(V, &request(&[TWO]));
    broker.advance_time(5_000);
    assert_eq!(code(&mut broker), ErrorCode::RequestTimedOut);
    complete_lookups(&mut broker, |_| None);
    assert_eq!(outcomes(&broker.request(V, &request(&[TWO])))[0].1, ErrorCode::RequestTimedOut);
    assert_eq!(rejected(&broker), [(RejectionReason::Unavailable, 2)]);
    assert_eq!(complete_lookups(&mut broker, |_| Some(true)), 1);
    assert_eq!(outcomes(&broker.request(V, &request(&[TWO]))), [(0, ErrorCode::None, 4)]);
}

#[test]
fn a_producers_second_batch_does_not_overtake_one_that_has_to_be_sent_again() {
    let mut broker = validating(&[]);
    produce(&mut broker, &request(&[ONE]));
    let both = [(TWO, 0), (ONE, 1)]
        .map(|(value, sequence)| produce_request(-1, vec![(0, batch(&[value], Some(sequence)))]));
    for (registry, expected) in [(None, ErrorCode::RequestTimedOut), (Some(true), ErrorCode::None)]
    {
        both.iter().for_each(|request| broker.send(V, request));
        complete_lookups(&mut broker, |_| registry);
        assert_eq!([code(&mut broker), code(&mut broker)], [expected; 2]);
        broker.advance_time(10_000);
        broker.tick();
    }
    assert_eq!(stored(&mut broker), 3);
}

#[test]
fn a_deleted_id_stops_passing_after_a_minute() {
    let mut broker = validating(&[]);
    produce(&mut broker, &request(&[ONE]));
    broker.advance_time(60_000);
    for expected in [ErrorCode::None, ErrorCode::InvalidRecord] {
        broker.send(V, &request(&[ONE]));
        assert_eq!(complete_lookups(&mut broker, |_| Some(false)), 1);
        assert_eq!(code(&mut broker), expected);
    }
}

#[test]
fn payloads_that_look_like_many_ids_cost_few_lookups() {
    let mut broker = validating(&[]);
    // At most eight schema lookups are pending at a time. The first result lets a ninth start, but also fails the
    // request, so 1,000 unknown ids cost at most nine lookups.
    for (count, lookups_max) in [(1_000, 9), (1_001, 0)] {
        let ids: Vec<_> = (0..count).map(|id: u64| (id << 24).to_be_bytes()).collect();
        broker.send(V, &request(&ids.iter().map(|id| Some(&id[..])).collect::<Vec<_>>()));
        assert!(complete_lookups(&mut broker, |_| Some(false)) <= lookups_max);
        assert_eq!(code(&mut broker), ErrorCode::InvalidRecord);
    }
    let ids: Vec<_> = (0..100u64).map(|id| (id << 24).to_be_bytes()).collect();
    broker.send(V, &request(&ids.iter().map(|id| Some(&id[..])).collect::<Vec<_>>()));
    assert_eq!(complete_lookups(&mut broker, |_| Some(true)), 100);
    assert_eq!(code(&mut broker), ErrorCode::None);
}

#[test]
fn the_producers_of_one_topic_cannot_fill_the_queue_of_lookups() {
    let mut broker = validating(&[]);
    let connections: Vec<_> = (0..40).map(|_| broker.connect()).collect();
    for (id, connection) in (0u64..).zip(&connections) {
        broker.send_on(*connection, V, &request(&[Some(&(id << 24).to_be_bytes())]));
    }
    let queued: Vec<_> = std::iter::from_fn(|| lookup(&broker)).collect();
    assert_eq!(queued.len(), 32);
    queued.into_iter().for_each(|lookup| broker.complete_lookup(lookup, Some(true)));
    assert_eq!(complete_lookups(&mut broker, |_| Some(true)), 8);
    for connection in connections {
        let response = broker.response_on::<ProduceRequest>(connection, V).expect("an answer");
        assert_eq!(outcomes(&response)[0].1, ErrorCode::None);
    }
}

#[test]
fn the_setting_applies_at_once_and_needs_a_registry() {
    let mut broker = broker_with_topic(&[]);
    for (value, expected) in [("true", ErrorCode::InvalidConfig), ("false", ErrorCode::None)] {
        let value = Some(value.to_owned());
        let changes = vec![ConfigChange { name: VALUES.to_owned(), op: ConfigOp::Set, value }];
        let resources = vec![ResourceChanges { resource: ConfigResource::topic("t"), changes }];
        let alter = IncrementalAlterConfigs { resources, validate_only: false };
        broker.command(Command::IncrementalAlterConfigs(alter));
        assert_eq!(outcomes(&broker.request(V, &request(&[ONE])))[0].1, expected);
    }
}
