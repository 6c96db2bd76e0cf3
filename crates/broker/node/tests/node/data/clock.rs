//! Tests that a wrong system clock expires nothing early. `clock/timekeeper/tests.rs` has the rules in detail.

use super::follower::partition;
use super::leader::leader;
use super::{batch, create, outcomes, produce_request};
use crate::support::Broker;
use headwater_node::{NodeEvent, PeerConnection, PeerResponse};
use headwater_protocol::extension::clock::{ClockReading, ClockReference, ClockSkew};
use headwater_protocol::extension::monitoring::NodeHealth;
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use headwater_types::{ErrorCode, Now};
use std::sync::Arc;

const DAY_MS: i64 = 86_400_000;
const MONTH_MS: i64 = 30 * DAY_MS;

/// Sets the system clock, and gives the node the steady time as a shell does.
fn set_system_clock(broker: &mut Broker, wall_ms: i64) {
    broker.now = broker.node.clock().read(Now { wall_ms, ..broker.now });
    broker.tick();
}

fn start_clock(broker: &mut Broker, wall_ms: i64) {
    broker.node.start_clock(Now { wall_ms, ..broker.now }, Arc::default());
    set_system_clock(broker, wall_ms);
}

/// Writes the first batch of producer 7, and returns its offset.
fn write(broker: &mut Broker) -> i64 {
    let request = produce_request(-1, vec![(0, batch(broker, &["a"], Some((7, 0, 0))))]);
    let (_, error, offset) = outcomes(&broker.request(9, &request))[0];
    assert_eq!(error, ErrorCode::None);
    offset
}

fn keeps_records(broker: &mut Broker) -> bool {
    assert!(broker.apply_retention().is_empty());
    partition(broker).size_bytes().expect("open") > 0
}

/// Answers the clock probes, and returns their number. `None` is the answer of an older release.
fn answer_probes(broker: &mut Broker, time_ms: Option<i64>) -> usize {
    let mut probes = std::mem::take(&mut broker.asks);
    probes.retain(|one| one.id.connection == PeerConnection::Clocks);
    for probe in &probes {
        let mut response = DescribeLogDirsResponse::default();
        if let Some(ms) = time_ms {
            ClockReading { system_ms: ms, steady_ms: ms }
                .add_to(&mut response.unknown_tagged_fields);
        }
        broker.peer_responds(probe, Ok(PeerResponse::DescribeLogDirs(response)));
    }
    probes.len()
}

fn skew_in_health(broker: &mut Broker) -> Option<ClockSkew> {
    let mut request = DescribeLogDirsRequest::default();
    NodeHealth::request(&mut request.unknown_tagged_fields);
    let response = broker.request(4, &request);
    NodeHealth::find_in(&response.unknown_tagged_fields).expect("requested").clock_skew
}

#[test]
fn a_single_broker_keeps_records_and_producers_through_a_jump_and_a_wrong_start() {
    for is_restarted in [false, true] {
        let mut broker = Broker::start();
        let began_ms = broker.now.wall_ms;
        start_clock(&mut broker, began_ms);
        create(&mut broker, "t", 1, &[]);
        assert_eq!(write(&mut broker), 0);
        broker.advance_time(60_000);
        broker.tick();
        assert!(keeps_records(&mut broker));
        if is_restarted {
            broker.kill_and_restart();
            start_clock(&mut broker, began_ms + MONTH_MS);
        } else {
            set_system_clock(&mut broker, began_ms + MONTH_MS);
        }
        assert!(keeps_records(&mut broker), "{is_restarted}");
        assert_eq!(write(&mut broker), 0, "the retry is a duplicate");
        broker.advance_time(6 * DAY_MS.unsigned_abs());
        assert!(keeps_records(&mut broker), "{is_restarted}");
        broker.advance_time(DAY_MS.unsigned_abs() + 1);
        assert!(!keeps_records(&mut broker), "{is_restarted}");
    }
}

#[test]
fn a_broker_that_starts_ahead_takes_the_time_of_its_peers_and_reports_its_clock() {
    let mut broker = leader(&[]);
    let true_ms = broker.now.wall_ms;
    start_clock(&mut broker, true_ms + MONTH_MS);
    assert_eq!(broker.node.clock().expiry_ms(broker.now, 0), 0);
    assert_eq!(answer_probes(&mut broker, Some(true_ms)), 2);
    broker.advance_time(1_000);
    broker.tick();
    set_system_clock(&mut broker, true_ms + 1_000 + MONTH_MS);
    assert_eq!(broker.now.wall_ms, true_ms + 1_000);
    let skew = Some(ClockSkew { ahead_ms: MONTH_MS, reference: ClockReference::Cluster });
    assert_eq!(skew_in_health(&mut broker), skew);
    assert!(broker.node.take_events().contains(&NodeEvent::ClockSkew(skew)));

    set_system_clock(&mut broker, true_ms + 1_000);
    assert_eq!(skew_in_health(&mut broker), None);
    assert!(broker.node.take_events().contains(&NodeEvent::ClockSkew(None)));
}

#[test]
fn peers_that_send_no_time_do_not_stop_retention() {
    let mut broker = leader(&[]);
    let true_ms = broker.now.wall_ms;
    start_clock(&mut broker, true_ms);
    assert_eq!(answer_probes(&mut broker, None), 2);
    assert_eq!(broker.node.clock().expiry_ms(broker.now, DAY_MS.unsigned_abs()), true_ms);
    assert_eq!(skew_in_health(&mut broker), None);
}
