//! Tests the dead-letter handling of records that are rejected or reach the delivery count limit.

use super::*;
use crate::data::{fetch_request, partitions};
use headwater_protocol::records::Record;
use headwater_protocol::wire::Records;

const CONSENT: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

/// Sets the group's dead letter topic to `dlq.t`, produces `values`, and returns a member that has acquired all of
/// those records.
fn holding(broker: &mut Broker, values: &[&str]) -> Member {
    configure(broker, "errors.deadletterqueue.topic.name", "dlq.t");
    append(broker, values);
    let mut member = Member::new(broker, "a");
    assert_eq!(member.fetch(broker, &[]), [(0, values.len() as i64 - 1, 1)]);
    member
}

fn set_prefix(broker: &mut Broker, prefix: &str) {
    let (all_brokers, name) = ((4, ""), "errors.deadletterqueue.topic.name.prefix");
    assert_eq!(set_config(broker, all_brokers, name, prefix), OK);
}

fn letters(broker: &mut Broker) -> Vec<Record> {
    let mut request = fetch_request(&[(0, 0)]);
    (request.max_wait_ms, request.topics[0].topic) = (0, "dlq.t".into());
    let response = broker.request(12, &request);
    let bytes = partitions(&response)[0].records.clone().and_then(Records::into_memory);
    let all = ReceivedBatches::parse(bytes.unwrap_or_default(), BatchLimits::NONE).expect("whole");
    let records = all
        .into_iter()
        .flat_map(|batch| batch.validate().expect("sound").records(1 << 20).expect("readable"));
    records.map(|record| record.expect("a whole record")).collect()
}

fn header(letter: &Record, name: &str) -> String {
    let key = format!("__dlq.errors.{name}");
    let header = letter.headers().find(|header| header.key == key.as_bytes()).expect("the header");
    String::from_utf8_lossy(header.value.expect("a value")).into_owned()
}

fn problem(broker: &Broker) -> String {
    broker.node.share_metrics(broker.now).partitions.remove(0).2.dead_letter_problem
}

#[test]
fn rejected_and_exhausted_records_get_a_dead_letter() {
    let mut broker = started();
    create(&mut broker, "dlq.t", 1, &[CONSENT]);
    configure(&mut broker, "share.delivery.count.limit", "2");
    let mut a = holding(&mut broker, &["0", "1", "2"]);
    assert_eq!(
        a.fetch(&mut broker, &[(0, 0, ACCEPT), (1, 1, REJECT), (2, 2, RELEASE)]),
        [(2, 2, 2)]
    );
    configure(&mut broker, "errors.deadletterqueue.copy.record.enable", "true");
    broker.advance_time(LOCK_MS);
    let letters = letters(&mut broker);
    let names = ["topic", "partition", "offset", "group", "delivery.count"];
    let headers: Vec<_> =
        letters.iter().map(|letter| names.map(|name| header(letter, name))).collect();
    assert_eq!(headers, [["t", "0", "1", "g", "1"], ["t", "0", "2", "g", "2"]]);
    assert_eq!(header(&letters[0], "message"), "Offset rejected by client.");
    assert_eq!(header(&letters[1], "message"), "Offset delivery count exceeded the threshold.");
    assert_eq!((letters[0].value.as_deref(), letters[1].value.as_deref()), (None, Some(&b"2"[..])));
    assert_eq!(stored_start(&mut broker), 3);
    assert_eq!(broker.node.share_metrics(broker.now).counts.dead_letters, 2);
}

#[test]
fn records_are_kept_until_the_topic_accepts_their_dead_letters() {
    let mut broker = started();
    let mut a = holding(&mut broker, &["0"]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, REJECT)]), OK);
    assert_eq!(problem(&broker), "dlq.t: the topic does not exist");
    assert_eq!(broker.node.take_share_notices().0[0].detail, problem(&broker));
    create(&mut broker, "dlq.t", 1, &[]);
    assert!(problem(&broker).contains(CONSENT.0));
    set_prefix(&mut broker, "");
    configure(&mut broker, "errors.deadletterqueue.topic.name", "other");
    set_prefix(&mut broker, "dlq.");
    broker.advance_time(1_001);
    assert!(problem(&broker).contains("must begin with dlq."));
    configure(&mut broker, "errors.deadletterqueue.topic.name", "dlq.t");
    assert_eq!((letters(&mut broker).len(), stored_start(&mut broker)), (0, 0));
    broker.kill_and_restart();
    broker.delete_topic("dlq.t");
    create(&mut broker, "dlq.t", 1, &[CONSENT]);
    assert_eq!(Member::new(&mut broker, "a").fetch(&mut broker, &[]), []);
    assert_eq!((letters(&mut broker).len(), stored_start(&mut broker)), (1, 1));
    assert_eq!(problem(&broker), "");
}

#[test]
fn a_rejected_record_of_the_dead_letter_topic_neither_loops_nor_stalls() {
    let mut broker = started();
    set_prefix(&mut broker, "");
    let mut a = holding(&mut broker, &["0", "1"]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, REJECT)]), OK);
    configure(&mut broker, "errors.deadletterqueue.topic.name", "t");
    assert_eq!(a.fetch(&mut broker, &[(1, 1, REJECT)]), []);
    assert_eq!((stored_start(&mut broker), problem(&broker)), (2, String::new()));
    assert_eq!(broker.node.share_metrics(broker.now).counts.dead_letters, 0);
}

#[test]
fn a_topic_without_the_current_prefix_is_rejected() {
    let (mut broker, name) = (started(), "errors.deadletterqueue.topic.name");
    assert_eq!(set_config(&mut broker, GROUP_CONFIGS, name, "failed.t"), ErrorCode::InvalidConfig);
    configure(&mut broker, name, "");
    set_prefix(&mut broker, "failed.");
    configure(&mut broker, name, "failed.t");
    assert_eq!(set_config(&mut broker, GROUP_CONFIGS, name, "dlq.t"), ErrorCode::InvalidConfig);
}

#[test]
fn the_broker_creates_the_topic_if_it_may() {
    let settings = vec![("errors.deadletterqueue.auto.create.topics.enable", "true")];
    let mut broker = started_with(Options { settings, ..Options::default() });
    let mut a = holding(&mut broker, &["0"]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, REJECT)]), OK);
    assert_eq!((letters(&mut broker).len(), stored_start(&mut broker)), (1, 1));
}

#[test]
fn the_broker_creates_the_topic_within_the_rules() {
    let start = |rules| {
        let creates = ("errors.deadletterqueue.auto.create.topics.enable", "true");
        let settings = vec![creates, ("topic.rules", rules)];
        let mut broker = started_with(Options { settings, ..Options::default() });
        let mut a = holding(&mut broker, &["0"]);
        assert_eq!(a.acknowledge(&mut broker, &[(0, 0, REJECT)]), OK);
        broker
    };
    let mut broker = start("dlq.*:retention.ms=..86400000,dlq.*:partitions=2..");
    assert_eq!(letters(&mut broker).len(), 1);
    let topic = broker.image.topic_named("dlq.t").expect("created");
    assert_eq!((topic.partition_count(), &*topic.configs["retention.ms"]), (2, "86400000"));
    assert!(problem(&start("dlq.*:cleanup.policy=compact")).contains("dlq.*:cleanup.policy"));
}

#[test]
fn a_rule_keeps_the_broker_from_creating_the_topic() {
    let settings = vec![
        ("errors.deadletterqueue.auto.create.topics.enable", "true"),
        ("topic.rules", "dlq.*:auto.create=false"),
    ];
    let mut broker = started_with(Options { settings, ..Options::default() });
    let mut a = holding(&mut broker, &["0"]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, REJECT)]), OK);
    assert!(broker.image.topic_named("dlq.t").is_none());
}

#[test]
fn dead_letters_omit_records_that_are_deleted_or_too_large_for_the_topic() {
    let mut broker = started();
    create(&mut broker, "dlq.t", 1, &[CONSENT, ("max.message.bytes", "1000")]);
    configure(&mut broker, "errors.deadletterqueue.copy.record.enable", "true");
    let values = [1, 500, 2_000, 500].map(|bytes| "x".repeat(bytes));
    let mut a = holding(&mut broker, &values.each_ref().map(String::as_str));
    delete_before(&mut broker, 1);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 3, REJECT)]), OK);
    let sizes: Vec<_> =
        letters(&mut broker).iter().map(|one| one.value.as_deref().map(<[u8]>::len)).collect();
    assert_eq!(sizes, [None, Some(500), None, Some(500)]);
    assert_eq!(stored_start(&mut broker), 4);
}

#[test]
fn without_a_topic_a_record_at_the_limit_is_counted_and_logged() {
    let mut broker = started();
    configure(&mut broker, "share.delivery.count.limit", "2");
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    assert_eq!(a.fetch(&mut broker, &[(0, 0, RELEASE)]), [(0, 0, 2)]);
    assert_eq!(a.fetch(&mut broker, &[(0, 0, RELEASE)]), []);
    let counts = broker.node.share_metrics(broker.now).by_topic.into_values().next().expect("used");
    assert_eq!((counts.acquired, counts.redelivered, counts.dropped), (2, 1, 1));
    let (notices, _) = broker.node.take_share_notices();
    assert_eq!(
        (&*notices[0].topic, &*notices[0].detail),
        ("t", "offsets 0 to 0, delivered 2 times")
    );
}
