//! Tests that pipelined requests on one connection get their responses in request order.

use super::{
    batch, broker_with_topic, end, fetch_request, latest, outcomes, partitions, produce_request,
};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::ErrorCode;

#[test]
fn a_response_is_never_staler_than_the_one_before_it() {
    let mut broker = broker_with_topic(&[]);
    broker.send(12, &fetch_request(&[(0, 0)]));
    broker.send(7, &latest(0));
    assert!(broker.response::<FetchRequest>(12).is_none(), "it waits for a record");
    let writer = broker.connect();
    let request = produce_request(-1, vec![(0, batch(&broker, &["a"], None))]);
    broker.request_on(writer, 9, &request);
    let fetched = broker.response::<FetchRequest>(12).expect("woken");
    assert_eq!(partitions(&fetched)[0].high_watermark, 1);
    assert_eq!(end(&mut broker), Some((0, 1)), "the fetch has told of the record");
}

#[test]
fn a_produce_behind_another_request_waits_for_its_turn() {
    let mut broker = broker_with_topic(&[]);
    broker.send(12, &fetch_request(&[(0, 0)]));
    broker.send(9, &produce_request(1, vec![(0, batch(&broker, &["a"], None))]));
    assert_eq!(broker.waiting_frames(), 1);
    broker.advance_time(500);
    let fetched = broker.response::<FetchRequest>(12).expect("its time is up");
    assert_eq!(partitions(&fetched)[0].high_watermark, 0);
    let produced = broker.response::<ProduceRequest>(9).expect("then it was appended");
    assert_eq!(outcomes(&produced), [(0, ErrorCode::None, 0)]);
}

#[test]
fn a_request_after_a_produce_sees_its_records() {
    let mut broker = broker_with_topic(&[]);
    broker.hold_disk(true);
    broker.send(9, &produce_request(-1, vec![(0, batch(&broker, &["a"], None))]));
    broker.send(7, &latest(0));
    broker.hold_disk(false);
    assert!(broker.response::<ProduceRequest>(9).is_some());
    assert_eq!(end(&mut broker), Some((0, 1)));
}

#[test]
fn pipelined_produces_are_appended_and_answered_in_order() {
    let mut broker = broker_with_topic(&[]);
    broker.hold_disk(true);
    for value in ["a", "b", "c", "d", "e"] {
        broker.send(9, &produce_request(-1, vec![(0, batch(&broker, &[value], None))]));
    }
    assert_eq!(broker.waiting_frames(), 0, "all are appended at once");
    assert!(broker.response::<ProduceRequest>(9).is_none());
    broker.hold_disk(false);
    for offset in 0..5 {
        let response = broker.response::<ProduceRequest>(9).expect("synced");
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
}
