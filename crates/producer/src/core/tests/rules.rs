//! Each test checks one rule of the core.

use super::brokers::{TOPIC, World, broken, config};
use crate::core::{Acks, Answer, Opening, ProduceError, ProducerConfig, Record, Refused};
use headwater_client::core::Disposition;
use headwater_types::ErrorCode;
use std::time::Duration;

fn world(partitions: usize) -> World {
    World::new(config(), partitions)
}

fn lingering(ms: u64) -> ProducerConfig {
    ProducerConfig { linger: Duration::from_millis(ms), ..config() }
}

fn numbers(world: &World, partition: usize) -> &[u64] {
    &world.brokers.logs[partition].records
}

#[test]
fn records_share_a_batch_until_they_have_lingered() {
    let mut world = World::new(lingering(5), 1);
    let names: Vec<_> = (0..3).map(|number| world.push(0, number).unwrap()).collect();
    assert_eq!(names, [(0, 0), (0, 1), (0, 2)]);
    world.wait(4);
    assert!(!world.read(1), "it lingers");
    world.wait(1);
    assert!(world.read(1) && world.hear(1));
    assert_eq!(numbers(&world, 0), [0, 1, 2]);
    assert_eq!(world.offset((0, 2)), Some(2));
    assert_eq!(world.producer.used_bytes(), 0);
}

#[test]
fn a_full_batch_does_not_linger_and_the_next_one_does() {
    let mut world = World::new(ProducerConfig { batch_bytes: 320, ..lingering(1_000) }, 1);
    for number in 0..3 {
        world.push_padded(0, number, 100).unwrap();
    }
    assert!(world.read(1) && world.hear(1));
    assert_eq!(numbers(&world, 0), [0, 1]);
    assert!(!world.read(1));
    world.wait(1_000);
    assert!(world.read(1));
    assert_eq!(numbers(&world, 0), [0, 1, 2]);
}

#[test]
fn a_record_larger_than_a_batch_has_one_of_its_own() {
    let mut world = World::new(ProducerConfig { batch_bytes: 300, ..lingering(0) }, 1);
    world.push_padded(0, 1, 5_000).unwrap();
    world.heal();
    assert_eq!(numbers(&world, 0), [1]);
}

#[test]
fn at_most_five_requests_are_in_flight() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.push(0, 1).unwrap();
    assert_eq!(world.sent[&1].len(), 1, "the first one goes alone");
    world.heal();
    for number in 2..10 {
        world.push(0, number).unwrap();
    }
    assert_eq!(world.sent[&1].len(), 5);
    assert!(world.read(1) && world.hear(1));
    // The three records that had to wait share the next request.
    assert_eq!(world.sent[&1].len(), 5);
    world.heal();
    assert_eq!(numbers(&world, 0), (0..10).collect::<Vec<_>>());
}

#[test]
fn partitions_of_one_broker_share_a_request() {
    let mut world = World::new(lingering(5), 4);
    for partition in 0..4 {
        world.push(partition, 1).unwrap();
    }
    world.wait(5);
    let requests: usize = world.sent.values().map(|sent| sent.len()).sum();
    assert_eq!(requests, 3, "partitions 0 and 3 are led by broker 1");
}

#[test]
fn a_lost_answer_neither_loses_nor_repeats_a_record() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.heal();
    let names: Vec<_> = (1..4).map(|number| world.push(0, number).unwrap()).collect();
    assert!(world.read(1) && world.read(1));
    world.cut(1);
    assert!(!world.read(1), "it backs off");
    world.heal();
    assert_eq!(numbers(&world, 0), [0, 1, 2, 3]);
    let offsets: Vec<_> = names.iter().map(|&name| world.offset(name)).collect();
    assert_eq!(offsets, [Some(1), Some(2), Some(3)]);
}

#[test]
fn nothing_overtakes_a_batch_that_is_sent_again() {
    for first in [0, 1] {
        let mut world = World::new(lingering(0), 1);
        for number in 0..first {
            world.push(0, number).unwrap();
        }
        world.heal();
        world.brokers.errors.push_back(ErrorCode::NotEnoughReplicas);
        for number in first..4 {
            world.push(0, number).unwrap();
        }
        while world.read(1) {}
        world.heal();
        assert_eq!(numbers(&world, 0), [0, 1, 2, 3]);
    }
}

#[test]
fn a_rejected_batch_does_not_block_later_batches() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.heal();
    world.brokers.errors.push_back(ErrorCode::InvalidTimestamp);
    let names: Vec<_> = (1..5).map(|number| world.push(0, number).unwrap()).collect();
    // The broker rejects the later batches as out of order, so the partition resets its sequence numbers.
    while world.read(1) {}
    world.heal();
    assert_eq!(numbers(&world, 0), [0, 2, 3, 4]);
    let refused = world.told[&names[0]].as_ref().unwrap_err();
    assert_eq!(refused.error_code(), Some(ErrorCode::InvalidTimestamp));
    assert_eq!(refused.disposition(), Disposition::Fatal);
    assert_eq!(world.offset(names[3]), Some(3));
}

#[test]
fn a_batch_after_a_long_idle_time_is_not_mistaken_for_a_duplicate() {
    let idle = Duration::from_secs(60);
    let config = ProducerConfig { metadata_max_idle: idle, metadata_max_age: idle, ..lingering(0) };
    let mut world = World::new(config, 1);
    world.push(0, 0).unwrap();
    world.heal();
    for _ in 0..5 {
        world.wait(60_000);
    }
    assert!(matches!(world.push(0, 1), Err(Refused::NotKnown { .. })), "it was forgotten");
    let name = loop {
        match world.push(0, 1) {
            Ok(name) => break name,
            Err(_) => world.wait(1_000),
        }
    };
    world.heal();
    assert_eq!(numbers(&world, 0), [0, 1]);
    assert_eq!(world.offset(name), Some(1));
}

#[test]
fn a_producer_that_the_broker_forgot_resets_its_sequence() {
    for error in [ErrorCode::UnknownProducerId, ErrorCode::InvalidProducerEpoch] {
        let mut world = World::new(lingering(0), 1);
        world.push(0, 0).unwrap();
        world.heal();
        world.brokers.errors.push_back(error);
        world.push(0, 1).unwrap();
        assert!(world.read(1) && world.hear(1));
        assert!(world.told.len() == 1, "it is sent again");
        // `heal` would clear the errors that are left: there must be none.
        assert!(world.brokers.errors.is_empty());
        world.heal();
        assert_eq!(numbers(&world, 0), [0, 1], "{error}");
    }
}

#[test]
fn a_batch_that_is_too_large_is_split() {
    let mut world = World::new(lingering(5), 1);
    world.brokers.batch_bytes_max = 500;
    let names: Vec<_> = (0..10).map(|number| world.push_padded(0, number, 100).unwrap()).collect();
    world.heal();
    assert_eq!(numbers(&world, 0), (0..10).collect::<Vec<_>>());
    for (number, &name) in names.iter().enumerate() {
        assert_eq!(world.offset(name), Some(number));
    }
    assert_eq!(world.producer.used_bytes(), 0);
    let alone = world.push_padded(0, 11, 600).unwrap();
    world.heal();
    let refused = world.told[&alone].as_ref().unwrap_err();
    assert_eq!(refused.error_code(), Some(ErrorCode::MessageTooLarge));
}

#[test]
fn a_leader_that_moved_is_found_again() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.brokers.leaders[0] = 2;
    world.push(0, 1).unwrap();
    world.heal();
    assert_eq!(numbers(&world, 0), [0, 1]);
}

#[test]
fn buffer_memory_is_bounded_and_freed_on_acknowledgement() {
    let config = ProducerConfig { buffer_bytes: 3_000, request_bytes_max: 3_000, ..lingering(50) };
    let mut world = World::new(config, 1);
    let mut taken = 0;
    while world.push_padded(0, taken, 500).is_ok() {
        taken += 1;
    }
    assert_eq!(taken, 5);
    assert_eq!(world.push_padded(0, 9, 500), Err(Refused::Full));
    // A sender is waiting for memory, so the batch does not linger.
    world.turn();
    assert!(world.read(1) && world.hear(1));
    assert_eq!(world.producer.used_bytes(), 0);
    world.push_padded(0, taken, 500).unwrap();
}

#[test]
fn a_record_that_can_never_be_sent_fails_at_once() {
    let mut world = world(2);
    let opening = || Opening { token: 9, now_ms: 0 };
    // Apache Kafka's producer takes 1,048,489 bytes without a key by default, and not one more.
    let large = vec![0; 1_048_490];
    let fits = large.get(1..).unwrap();
    let mut push = |value| world.producer.push(&Record::to(TOPIC).value(value), 0, opening);
    push(fits).unwrap();
    let refused = push(&large).unwrap_err();
    let Refused::Error(ProduceError::RecordTooLarge { bytes, limit_bytes, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert!(bytes > limit_bytes);
    assert_eq!(world.push(-1, 0).unwrap_err(), Refused::Error(unknown_partition(-1, 2)));
    world.producer.close();
    assert_eq!(world.push(0, 0).unwrap_err(), Refused::Error(ProduceError::Closed));
}

fn unknown_partition(partition: i32, partitions: usize) -> ProduceError {
    ProduceError::UnknownPartition { topic: TOPIC.to_owned(), partition, partitions }
}

#[test]
fn an_unknown_partition_triggers_a_refresh_before_it_fails() {
    let mut world = world(1);
    world.brokers.leaders.push(2);
    world.brokers.logs.push(Default::default());
    assert!(matches!(world.push(1, 0), Err(Refused::NotKnown { .. })));
    world.wait(1_000);
    world.push(1, 0).unwrap();
    assert!(matches!(world.push(2, 0), Err(Refused::NotKnown { .. })));
    world.wait(1_000);
    assert_eq!(world.push(2, 0).unwrap_err(), Refused::Error(unknown_partition(2, 2)));
}

#[test]
fn records_go_to_the_remaining_partitions_when_a_topic_shrinks() {
    let mut world = World::new(lingering(0), 3);
    world.push(2, 0).unwrap();
    world.heal();
    world.brokers.leaders.truncate(1);
    world.learn();
    assert_eq!(world.producer.partitions(TOPIC), Some(1));
    for number in 1..9 {
        let (value, now_ms) = (number.to_string(), world.now_ms);
        let record = Record::to(TOPIC).key(&value).value(&value);
        world.producer.push(&record, 0, || Opening { token: 100 + number, now_ms }).unwrap();
        world.turn();
    }
    world.heal();
    assert_eq!(numbers(&world, 0).len(), 8);
}

#[test]
fn records_for_a_deleted_topic_are_not_buffered() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.heal();
    world.brokers.deleted = true;
    world.learn();
    let problem = Some(ErrorCode::UnknownTopicOrPartition.code());
    assert!(
        matches!(world.push(0, 1), Err(Refused::NotKnown { problem: told, .. }) if told == problem)
    );
    world.brokers.deleted = false;
    world.wait(1_000);
    world.push(0, 1).unwrap();
}

#[test]
fn an_unreachable_broker_uses_up_no_retries() {
    let mut world = World::new(ProducerConfig { retries: 1, ..lingering(0) }, 1);
    let name = world.push(0, 0).unwrap();
    for _ in 0..10 {
        world.refuse_connections(1);
        world.wait(2_000);
    }
    assert!(!world.told.contains_key(&name));
    world.heal();
    assert_eq!(world.offset(name), Some(0));
}

#[test]
fn new_batches_wait_while_a_retry_is_in_flight() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.heal();
    world.push(0, 1).unwrap();
    world.cut(1);
    for number in 2..5 {
        world.push(0, number).unwrap();
    }
    world.wait(2_000);
    assert_eq!(world.sent[&1].len(), 1, "the repeat goes alone");
    assert!(world.read(1) && world.hear(1));
    assert_eq!(world.sent[&1].len(), 1, "and then the others, which have gathered");
    world.heal();
    assert_eq!(numbers(&world, 0), [0, 1, 2, 3, 4]);
}

#[test]
fn a_batch_sent_with_acks_0_is_never_retried() {
    let config = ProducerConfig { acks: Acks::None, idempotence: false, ..lingering(0) };
    let mut world = World::new(config, 1);
    let name = world.push(0, 0).unwrap();
    let dispatch = world.sent.get_mut(&1).unwrap().pop_front().unwrap();
    let answer = Answer::Unanswered { hung_up: true };
    world.producer.answered(world.now_ms, dispatch, answer);
    world.wait(10_000);
    assert_eq!(world.told[&name].as_ref().unwrap().base_offset, None);
    assert!(!world.read(1));
}

#[test]
fn a_record_fails_after_the_delivery_timeout() {
    let mut world = World::new(lingering(0), 1);
    let under_way = world.push(0, 0).unwrap();
    world.wait(60_000);
    let later = world.push(0, 1).unwrap();
    world.wait(60_000);
    let error = world.told[&under_way].as_ref().unwrap_err();
    assert!(matches!(error, ProduceError::NotAcknowledged { waited_ms: 120_000, .. }), "{error}");
    assert!(!world.told.contains_key(&later));
    // The expired record is still written, but it gets no second outcome.
    world.heal();
    assert_eq!(numbers(&world, 0), [0, 1]);
    assert_eq!(world.offset(later), Some(1));
    assert_eq!(world.producer.used_bytes(), 0);
}

#[test]
fn a_timeout_error_includes_the_last_failure() {
    let mut world = World::new(lingering(0), 1);
    let name = world.push(0, 0).unwrap();
    world.cut(1);
    world.obliging = false;
    world.wait(120_000);
    let text = world.told[&name].as_ref().unwrap_err().to_string();
    assert!(text.contains("orders-0: not acknowledged within 120000 ms; last failure:"), "{text}");
}

#[test]
fn without_retries_the_first_failure_is_final() {
    let config = ProducerConfig { retries: 0, idempotence: false, ..lingering(0) };
    let mut world = World::new(config, 1);
    let name = world.push(0, 0).unwrap();
    world.cut(1);
    assert_eq!(world.told[&name].as_ref().unwrap_err().disposition(), Disposition::Retriable);
}

#[test]
fn abandoning_the_producer_fails_all_pending_records() {
    let mut world = World::new(lingering(5), 2);
    let under_way = world.push(0, 0).unwrap();
    world.wait(5);
    let waiting = world.push(1, 1).unwrap();
    assert_eq!(world.producer.abandon(), 2);
    world.turn();
    for name in [under_way, waiting] {
        assert_eq!(world.told[&name], Err(ProduceError::Closed));
    }
    assert!(world.producer.is_over());
    let dispatch = world.sent.get_mut(&1).unwrap().pop_front().unwrap();
    world.producer.answered(world.now_ms, dispatch, Answer::Failed(broken()));
    world.turn();
    assert_eq!(world.producer.used_bytes(), 0);
}

#[test]
fn keys_decide_the_partition_and_keyless_records_stick_to_one() {
    let mut world = World::new(lingering(1_000), 3);
    let mut push = |key: Option<&str>| {
        let record = Record { key: key.map(str::as_bytes), ..Record::to(TOPIC).value("1") };
        let token = world.next_token;
        world.next_token += 1;
        let opening = || Opening { token, now_ms: 1_000 };
        world.producer.push(&record, 0, opening).unwrap().token
    };
    let first = push(Some("abc"));
    assert_eq!(push(Some("abc")), first);
    let sticky = push(None);
    assert!((0..50).all(|_| push(None) == sticky));
}

#[test]
fn an_idle_topic_is_forgotten() {
    let mut world = World::new(lingering(0), 1);
    world.push(0, 0).unwrap();
    world.heal();
    assert_eq!(world.producer.partitions(TOPIC), Some(1));
    world.wait(300_000);
    world.wait(300_001);
    assert_eq!(world.producer.partitions(TOPIC), None);
}

#[test]
fn a_lagging_partition_gets_no_keyless_records_while_another_is_available() {
    let availability_timeout = Duration::from_millis(100);
    for (silent_ms, lags) in [(99, false), (100, true)] {
        let config = ProducerConfig { availability_timeout, batch_bytes: 300, ..lingering(0) };
        let mut world = World::new(config, 2);
        world.push(0, 0).unwrap();
        world.push(1, 0).unwrap();
        assert!(world.read(2) && world.hear(2), "only broker 1 is silent");
        world.wait(silent_ms);
        for number in 1..50 {
            // Each record fills a batch, so the sticky partitioner may switch after each.
            let value = format!("{number:250}");
            let opening = || Opening { token: 100 + number, now_ms: world.now_ms };
            world.producer.push(&Record::to(TOPIC).value(&value), 5, opening).unwrap();
        }
        world.heal();
        assert_eq!(numbers(&world, 0).len() == 1, lags, "{:?}", numbers(&world, 0));
        assert!(numbers(&world, 1).len() > 1);
    }
}
