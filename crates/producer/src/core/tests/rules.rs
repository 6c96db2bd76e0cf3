//! Tests the producer's core logic against fake brokers, one rule per test.

use super::brokers::{Harness, TOPIC, broken, config};
use crate::core::{Acks, Opening, ProduceError, ProduceOutcome, ProducerConfig, Record, Refused};
use headwater_client::Disposition;
use headwater_types::ErrorCode;
use std::time::Duration;

fn new_harness(partitions: usize) -> Harness {
    Harness::new(config(), partitions)
}

fn lingering(ms: u64) -> ProducerConfig {
    ProducerConfig { linger: Duration::from_millis(ms), ..config() }
}

fn numbers(harness: &Harness, partition: usize) -> &[u64] {
    &harness.brokers.logs[partition].records
}

#[test]
fn records_share_a_batch_until_they_have_lingered() {
    let mut harness = Harness::new(lingering(5), 1);
    let names: Vec<_> = (0..3).map(|number| harness.push(0, number).unwrap()).collect();
    assert_eq!(names, [(0, 0), (0, 1), (0, 2)]);
    harness.wait(4);
    assert!(!harness.read(1), "it lingers");
    harness.wait(1);
    assert!(harness.read(1) && harness.deliver_response(1));
    assert_eq!(numbers(&harness, 0), [0, 1, 2]);
    assert_eq!(harness.offset((0, 2)), Some(2));
    assert_eq!(harness.producer.used_bytes(), 0);
}

#[test]
fn a_full_batch_does_not_linger_and_the_next_one_does() {
    let mut harness = Harness::new(ProducerConfig { batch_bytes: 320, ..lingering(1_000) }, 1);
    for number in 0..3 {
        harness.push_padded(0, number, 100).unwrap();
    }
    assert!(harness.read(1) && harness.deliver_response(1));
    assert_eq!(numbers(&harness, 0), [0, 1]);
    assert!(!harness.read(1));
    harness.wait(1_000);
    assert!(harness.read(1));
    assert_eq!(numbers(&harness, 0), [0, 1, 2]);
}

#[test]
fn a_record_larger_than_a_batch_has_one_of_its_own() {
    let mut harness = Harness::new(ProducerConfig { batch_bytes: 300, ..lingering(0) }, 1);
    harness.push_padded(0, 1, 5_000).unwrap();
    harness.heal();
    assert_eq!(numbers(&harness, 0), [1]);
}

#[test]
fn at_most_five_requests_are_in_flight() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.push(0, 1).unwrap();
    assert_eq!(harness.sent[&1].len(), 1, "the first one goes alone");
    harness.heal();
    for number in 2..10 {
        harness.push(0, number).unwrap();
    }
    assert_eq!(harness.sent[&1].len(), 5);
    assert!(harness.read(1) && harness.deliver_response(1));
    // Five requests are in flight again, because the three waiting records were sent together in the freed slot.
    assert_eq!(harness.sent[&1].len(), 5);
    harness.heal();
    assert_eq!(numbers(&harness, 0), (0..10).collect::<Vec<_>>());
}

#[test]
fn partitions_of_one_broker_share_a_request() {
    let mut harness = Harness::new(lingering(5), 4);
    for partition in 0..4 {
        harness.push(partition, 1).unwrap();
    }
    harness.wait(5);
    let requests: usize = harness.sent.values().map(|sent| sent.len()).sum();
    assert_eq!(requests, 3, "partitions 0 and 3 are led by broker 1");
}

#[test]
fn a_lost_answer_neither_loses_nor_repeats_a_record() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.heal();
    let names: Vec<_> = (1..4).map(|number| harness.push(0, number).unwrap()).collect();
    assert!(harness.read(1) && harness.read(1));
    harness.disconnect(1);
    assert!(!harness.read(1), "it backs off");
    harness.heal();
    assert_eq!(numbers(&harness, 0), [0, 1, 2, 3]);
    let offsets: Vec<_> = names.iter().map(|&name| harness.offset(name)).collect();
    assert_eq!(offsets, [Some(1), Some(2), Some(3)]);
}

#[test]
fn nothing_overtakes_a_batch_that_is_sent_again() {
    for first in [0, 1] {
        let mut harness = Harness::new(lingering(0), 1);
        for number in 0..first {
            harness.push(0, number).unwrap();
        }
        harness.heal();
        harness.brokers.errors.push_back(ErrorCode::NotEnoughReplicas);
        for number in first..4 {
            harness.push(0, number).unwrap();
        }
        while harness.read(1) {}
        harness.heal();
        assert_eq!(numbers(&harness, 0), [0, 1, 2, 3]);
    }
}

#[test]
fn a_rejected_batch_does_not_block_later_batches() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.heal();
    harness.brokers.errors.push_back(ErrorCode::InvalidTimestamp);
    let names: Vec<_> = (1..5).map(|number| harness.push(0, number).unwrap()).collect();
    // After the failed batch, the broker rejects the later ones as out of order. The producer then resets the
    // partition's sequence numbers and resends them.
    while harness.read(1) {}
    harness.heal();
    assert_eq!(numbers(&harness, 0), [0, 2, 3, 4]);
    let refused = harness.outcomes[&names[0]].as_ref().unwrap_err();
    assert_eq!(refused.error_code(), Some(ErrorCode::InvalidTimestamp));
    assert_eq!(refused.disposition(), Disposition::Fatal);
    assert_eq!(harness.offset(names[3]), Some(3));
}

#[test]
fn a_batch_after_a_long_idle_time_is_not_mistaken_for_a_duplicate() {
    let idle = Duration::from_secs(60);
    let config = ProducerConfig { metadata_max_idle: idle, metadata_max_age: idle, ..lingering(0) };
    let mut harness = Harness::new(config, 1);
    harness.push(0, 0).unwrap();
    harness.heal();
    for _ in 0..5 {
        harness.wait(60_000);
    }
    assert!(matches!(harness.push(0, 1), Err(Refused::NotKnown { .. })), "it was forgotten");
    let name = loop {
        match harness.push(0, 1) {
            Ok(name) => break name,
            Err(_) => harness.wait(1_000),
        }
    };
    harness.heal();
    assert_eq!(numbers(&harness, 0), [0, 1]);
    assert_eq!(harness.offset(name), Some(1));
}

#[test]
fn a_producer_that_the_broker_forgot_resets_its_sequence() {
    for error in [ErrorCode::UnknownProducerId, ErrorCode::InvalidProducerEpoch] {
        let mut harness = Harness::new(lingering(0), 1);
        harness.push(0, 0).unwrap();
        harness.heal();
        harness.brokers.errors.push_back(error);
        harness.push(0, 1).unwrap();
        assert!(harness.read(1) && harness.deliver_response(1));
        assert!(harness.outcomes.len() == 1, "it is sent again");
        // Check that the broker has returned the injected error. Do so before `heal`, which discards unused errors.
        assert!(harness.brokers.errors.is_empty());
        harness.heal();
        assert_eq!(numbers(&harness, 0), [0, 1], "{error}");
    }
}

#[test]
fn a_batch_that_is_too_large_is_split() {
    let mut harness = Harness::new(lingering(5), 1);
    harness.brokers.batch_bytes_max = 500;
    let names: Vec<_> =
        (0..10).map(|number| harness.push_padded(0, number, 100).unwrap()).collect();
    harness.heal();
    assert_eq!(numbers(&harness, 0), (0..10).collect::<Vec<_>>());
    for (number, &name) in names.iter().enumerate() {
        assert_eq!(harness.offset(name), Some(number));
    }
    assert_eq!(harness.producer.used_bytes(), 0);
    let alone = harness.push_padded(0, 11, 600).unwrap();
    harness.heal();
    let refused = harness.outcomes[&alone].as_ref().unwrap_err();
    assert_eq!(refused.error_code(), Some(ErrorCode::MessageTooLarge));
}

#[test]
fn a_leader_that_moved_is_found_again() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.brokers.leaders[0] = 2;
    harness.push(0, 1).unwrap();
    harness.heal();
    assert_eq!(numbers(&harness, 0), [0, 1]);
}

#[test]
fn buffer_memory_is_bounded_and_freed_on_acknowledgement() {
    let config = ProducerConfig { buffer_bytes: 3_000, request_bytes_max: 3_000, ..lingering(50) };
    let mut harness = Harness::new(config, 1);
    let mut taken = 0;
    while harness.push_padded(0, taken, 500).is_ok() {
        taken += 1;
    }
    assert_eq!(taken, 5);
    assert_eq!(harness.push_padded(0, 9, 500), Err(Refused::Full));
    // The last push was rejected for lack of buffer memory, so the batch is sent without waiting for `linger.ms`.
    harness.poll();
    assert!(harness.read(1) && harness.deliver_response(1));
    assert_eq!(harness.producer.used_bytes(), 0);
    harness.push_padded(0, taken, 500).unwrap();
}

#[test]
fn a_record_that_can_never_be_sent_fails_at_once() {
    let mut harness = new_harness(2);
    let opening = || Opening { token: 9, now_ms: 0 };
    // With default settings, the largest keyless value that Apache Kafka's producer accepts is 1,048,489 bytes.
    let large = vec![0; 1_048_490];
    let fits = large.get(1..).unwrap();
    let mut push = |value| harness.producer.push(&Record::to(TOPIC).value(value), 0, opening);
    push(fits).unwrap();
    let refused = push(&large).unwrap_err();
    let Refused::Error(ProduceError::RecordTooLarge { bytes, limit_bytes, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert!(bytes > limit_bytes);
    assert_eq!(harness.push(-1, 0).unwrap_err(), Refused::Error(unknown_partition(-1, 2)));
    harness.producer.close();
    assert_eq!(harness.push(0, 0).unwrap_err(), Refused::Error(ProduceError::Closed));
}

fn unknown_partition(partition: i32, partitions: usize) -> ProduceError {
    ProduceError::UnknownPartition { topic: TOPIC.to_owned(), partition, partitions }
}

#[test]
fn an_unknown_partition_triggers_a_refresh_before_it_fails() {
    let mut harness = new_harness(1);
    harness.brokers.leaders.push(2);
    harness.brokers.logs.push(Default::default());
    assert!(matches!(harness.push(1, 0), Err(Refused::NotKnown { .. })));
    harness.wait(1_000);
    harness.push(1, 0).unwrap();
    assert!(matches!(harness.push(2, 0), Err(Refused::NotKnown { .. })));
    harness.wait(1_000);
    assert_eq!(harness.push(2, 0).unwrap_err(), Refused::Error(unknown_partition(2, 2)));
}

#[test]
fn records_go_to_the_remaining_partitions_when_a_topic_shrinks() {
    let mut harness = Harness::new(lingering(0), 3);
    harness.push(2, 0).unwrap();
    harness.heal();
    harness.brokers.leaders.truncate(1);
    harness.update_metadata();
    assert_eq!(harness.producer.partitions(TOPIC), Some(1));
    for number in 1..9 {
        let (value, now_ms) = (number.to_string(), harness.now_ms);
        let record = Record::to(TOPIC).key(&value).value(&value);
        harness.producer.push(&record, 0, || Opening { token: 100 + number, now_ms }).unwrap();
        harness.poll();
    }
    harness.heal();
    assert_eq!(numbers(&harness, 0).len(), 8);
}

#[test]
fn records_for_a_deleted_topic_are_not_buffered() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.heal();
    harness.brokers.deleted = true;
    harness.update_metadata();
    let problem = Some(ErrorCode::UnknownTopicOrPartition.code());
    assert!(
        matches!(harness.push(0, 1), Err(Refused::NotKnown { problem: told, .. }) if told == problem)
    );
    harness.brokers.deleted = false;
    harness.wait(1_000);
    harness.push(0, 1).unwrap();
}

#[test]
fn an_unreachable_broker_uses_up_no_retries() {
    let mut harness = Harness::new(ProducerConfig { retries: 1, ..lingering(0) }, 1);
    let name = harness.push(0, 0).unwrap();
    for _ in 0..10 {
        harness.refuse_connections(1);
        harness.wait(2_000);
    }
    assert!(!harness.outcomes.contains_key(&name));
    harness.heal();
    assert_eq!(harness.offset(name), Some(0));
}

#[test]
fn new_batches_wait_while_a_retry_is_in_flight() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.heal();
    harness.push(0, 1).unwrap();
    harness.disconnect(1);
    for number in 2..5 {
        harness.push(0, number).unwrap();
    }
    harness.wait(2_000);
    assert_eq!(harness.sent[&1].len(), 1, "the repeat goes alone");
    assert!(harness.read(1) && harness.deliver_response(1));
    assert_eq!(harness.sent[&1].len(), 1, "and then the others, which have gathered");
    harness.heal();
    assert_eq!(numbers(&harness, 0), [0, 1, 2, 3, 4]);
}

#[test]
fn a_batch_sent_with_acks_0_is_never_retried() {
    let config = ProducerConfig { acks: Acks::None, idempotence: false, ..lingering(0) };
    let mut harness = Harness::new(config, 1);
    let name = harness.push(0, 0).unwrap();
    let dispatch = harness.sent.get_mut(&1).unwrap().pop_front().unwrap();
    let answer = ProduceOutcome::Unanswered { hung_up: true };
    harness.producer.handle_response(harness.now_ms, dispatch, answer);
    harness.wait(10_000);
    assert_eq!(harness.outcomes[&name].as_ref().unwrap().base_offset, None);
    assert!(!harness.read(1));
}

#[test]
fn a_record_fails_after_the_delivery_timeout() {
    let mut harness = Harness::new(lingering(0), 1);
    let in_flight = harness.push(0, 0).unwrap();
    harness.wait(60_000);
    let later = harness.push(0, 1).unwrap();
    harness.wait(60_000);
    let error = harness.outcomes[&in_flight].as_ref().unwrap_err();
    assert!(matches!(error, ProduceError::NotAcknowledged { waited_ms: 120_000, .. }), "{error}");
    assert!(!harness.outcomes.contains_key(&later));
    // The broker still appends the timed-out record, but the producer reports no second result for it.
    harness.heal();
    assert_eq!(numbers(&harness, 0), [0, 1]);
    assert_eq!(harness.offset(later), Some(1));
    assert_eq!(harness.producer.used_bytes(), 0);
}

#[test]
fn a_timeout_error_includes_the_last_failure() {
    let mut harness = Harness::new(lingering(0), 1);
    let name = harness.push(0, 0).unwrap();
    harness.disconnect(1);
    harness.auto_respond = false;
    harness.wait(120_000);
    let text = harness.outcomes[&name].as_ref().unwrap_err().to_string();
    assert!(text.contains("orders-0: not acknowledged within 120000 ms; last failure:"), "{text}");
}

#[test]
fn without_retries_the_first_failure_is_final() {
    let config = ProducerConfig { retries: 0, idempotence: false, ..lingering(0) };
    let mut harness = Harness::new(config, 1);
    let name = harness.push(0, 0).unwrap();
    harness.disconnect(1);
    assert_eq!(harness.outcomes[&name].as_ref().unwrap_err().disposition(), Disposition::Retriable);
}

#[test]
fn abandoning_the_producer_fails_all_pending_records() {
    let mut harness = Harness::new(lingering(5), 2);
    let in_flight = harness.push(0, 0).unwrap();
    harness.wait(5);
    let waiting = harness.push(1, 1).unwrap();
    assert_eq!(harness.producer.abandon(), 2);
    harness.poll();
    for name in [in_flight, waiting] {
        assert_eq!(harness.outcomes[&name], Err(ProduceError::Closed));
    }
    assert!(harness.producer.is_over());
    let dispatch = harness.sent.get_mut(&1).unwrap().pop_front().unwrap();
    harness.producer.handle_response(harness.now_ms, dispatch, ProduceOutcome::Failed(broken()));
    harness.poll();
    assert_eq!(harness.producer.used_bytes(), 0);
}

#[test]
fn keys_decide_the_partition_and_keyless_records_stick_to_one() {
    let mut harness = Harness::new(lingering(1_000), 3);
    let mut push = |key: Option<&str>| {
        let record = Record { key: key.map(str::as_bytes), ..Record::to(TOPIC).value("1") };
        let token = harness.next_token;
        harness.next_token += 1;
        let opening = || Opening { token, now_ms: 1_000 };
        harness.producer.push(&record, 0, opening).unwrap().token
    };
    let first = push(Some("abc"));
    assert_eq!(push(Some("abc")), first);
    let sticky = push(None);
    assert!((0..50).all(|_| push(None) == sticky));
}

#[test]
fn keyless_records_prefer_the_leaders_in_the_producers_rack() {
    for (rack, is_rack_aware, expected) in [
        ("rack-2", true, [false, true, false]),
        ("rack-2", false, [true; 3]),
        ("elsewhere", true, [true; 3]),
    ] {
        let config =
            ProducerConfig { rack: rack.into(), is_rack_aware, batch_bytes: 300, ..lingering(0) };
        let mut harness = Harness::new(config, 3);
        for number in 0..30 {
            // Each record fills a whole batch.
            let value = format!("{number:250}");
            let opening = || Opening { token: number, now_ms: harness.now_ms };
            harness.producer.push(&Record::to(TOPIC).value(&value), 5, opening).unwrap();
        }
        harness.heal();
        assert_eq!([0, 1, 2].map(|index| !numbers(&harness, index).is_empty()), expected, "{rack}");
    }
    assert!(ProducerConfig { is_rack_aware: true, ..lingering(0) }.check().is_err());
}

#[test]
fn an_idle_topic_is_forgotten() {
    let mut harness = Harness::new(lingering(0), 1);
    harness.push(0, 0).unwrap();
    harness.heal();
    assert_eq!(harness.producer.partitions(TOPIC), Some(1));
    harness.wait(300_000);
    harness.wait(300_001);
    assert_eq!(harness.producer.partitions(TOPIC), None);
}

#[test]
fn a_lagging_partition_gets_no_keyless_records_while_another_is_available() {
    let availability_timeout = Duration::from_millis(100);
    for (silent_ms, lags) in [(99, false), (100, true)] {
        let config = ProducerConfig { availability_timeout, batch_bytes: 300, ..lingering(0) };
        let mut harness = Harness::new(config, 2);
        harness.push(0, 0).unwrap();
        harness.push(1, 0).unwrap();
        assert!(harness.read(2) && harness.deliver_response(2), "only broker 1 is silent");
        harness.wait(silent_ms);
        for number in 1..50 {
            // Each record fills a whole batch, so the sticky partitioner may switch partitions after every record.
            let value = format!("{number:250}");
            let opening = || Opening { token: 100 + number, now_ms: harness.now_ms };
            harness.producer.push(&Record::to(TOPIC).value(&value), 5, opening).unwrap();
        }
        harness.heal();
        assert_eq!(numbers(&harness, 0).len() == 1, lags, "{:?}", numbers(&harness, 0));
        assert!(numbers(&harness, 1).len() > 1);
    }
}
