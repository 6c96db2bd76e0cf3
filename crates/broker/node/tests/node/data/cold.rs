//! Tests reads of cold data. A background task validates data that was already on disk when the log was opened, and
//! loads data that has left the page cache.

use super::damage::damage;
use super::leader::{all, fetch, fetched, leader, send_record};
use super::{broker_with_topic, fetch_request, latest, partitions, values};
use crate::support::{Broker, produce};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::list_offsets::ListOffsetsRequest;
use headwater_types::{ErrorCode, buggify};

/// Restarts the broker cleanly and opens its logs. Later background tasks are queued until the test runs them.
fn restart(broker: &mut Broker) {
    broker.node.close().expect("a clean stop");
    broker.kill_and_restart();
    broker.apply_retention();
    broker.hold_tasks(true);
}

#[test]
fn producers_go_on_while_a_task_checks_cold_data_and_finds_its_damage() {
    let mut broker = broker_with_topic(&[]);
    let sizes = [0; 4].map(|_| produce(&mut broker, "t", 0, 5_000));
    restart(&mut broker);
    damage(&broker, sizes[0]);
    let consumer = broker.connect();
    broker.send_on(consumer, 12, &fetch_request(&[(0, 0)]));
    produce(&mut broker, "t", 0, 1);
    assert!(broker.response_on::<FetchRequest>(consumer, 12).is_none());
    broker.do_one_task();
    let response = broker.response_on::<FetchRequest>(consumer, 12).expect("it was checked");
    assert_eq!(values(partitions(&response)[0]).len(), 5_000, "the batch before the damage");
    let response = broker.request(12, &fetch_request(&[(0, 5_000)]));
    assert_eq!(partitions(&response)[0].error_code, ErrorCode::CorruptMessage.code());
}

#[test]
fn producers_go_on_while_tasks_check_each_segment_that_a_search_by_time_passes() {
    let mut broker = broker_with_topic(&[("segment.bytes", "1048576"), ("retention.ms", "-1")]);
    for _ in 0..12 {
        produce(&mut broker, "t", 0, 20_000);
    }
    restart(&mut broker);
    let (consumer, mut request) = (broker.connect(), latest(0));
    request.topics[0].partitions[0].timestamp = i64::MAX;
    broker.send_on(consumer, 7, &request);
    let mut tasks = 0;
    let response = loop {
        if let Some(response) = broker.response_on::<ListOffsetsRequest>(consumer, 7) {
            break response;
        }
        broker.do_one_task();
        tasks += 1;
        assert!(tasks < 20, "the search does not get on");
    };
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset), (0, -1));
    assert!(tasks > 1, "{tasks} tasks");
}

#[test]
fn a_consumer_learns_that_cold_data_cannot_be_read() {
    let mut broker = broker_with_topic(&[]);
    produce(&mut broker, "t", 0, 20_000);
    restart(&mut broker);
    broker.fail_reads(true);
    broker.hold_tasks(false);
    let response = broker.request(12, &fetch_request(&[(0, 0)]));
    assert_eq!(partitions(&response)[0].error_code, ErrorCode::KafkaStorageError.code());
}

#[test]
fn a_followers_waiting_fetch_gets_cold_data_once_it_is_checked() {
    let mut broker = leader(&[]);
    send_record(&mut broker, &"a".repeat(200_000));
    fetched(&mut broker, 3, all(1));
    restart(&mut broker);
    let first = FetchRequest { session_epoch: 0, ..fetch(&broker, 2, all(0)) };
    let response = broker.request(18, &first);
    assert!(response.responses.is_empty());
    let session_id = response.session_id;
    broker.send(18, &FetchRequest { session_id, session_epoch: 1, topics: Vec::new(), ..first });
    broker.do_one_task();
    let response = broker.response::<FetchRequest>(18).expect("it was checked");
    assert_eq!(values(partitions(&response)[0]).len(), 1);
}

/// Runs only in debug builds, because the in-memory disk needs `buggify` fault injection to simulate a page cache miss.
#[cfg(debug_assertions)]
#[test]
fn a_fetch_that_misses_the_page_cache_waits_for_one_task_and_gets_the_same_records() {
    let mut broker = broker_with_topic(&[]);
    for _ in 0..200 {
        produce(&mut broker, "t", 0, 1);
    }
    let consumer = broker.connect();
    let requests = [0, 1].map(|offset| fetch_request(&[(0, offset)]));
    let cached =
        requests.each_ref().map(|request| values(partitions(&broker.request(12, request))[0]));
    broker.hold_tasks(true);
    let mut misses = 0;
    for (seed, which) in (0..400).zip([0, 1].into_iter().cycle()) {
        buggify::arm(seed);
        broker.send_on(consumer, 12, &requests[which]);
        buggify::disarm();
        let response = broker.response_on::<FetchRequest>(consumer, 12).unwrap_or_else(|| {
            misses += 1;
            broker.do_one_task();
            broker.response_on::<FetchRequest>(consumer, 12).expect("it was loaded")
        });
        // Accept a prefix of the expected records, because `buggify` may also inject a short read.
        let read = values(partitions(&response)[0]);
        assert!(!read.is_empty() && cached[which].starts_with(&read), "seed {seed}");
    }
    assert!(misses > 1, "{misses} misses");
}
