//! Tests that a share acknowledgement survives a broker failure once the broker has confirmed it.

use crate::share::member::{ACCEPT, Member, RELEASE};
use crate::share::support::{Fixture, STATE_TOPIC, TOPIC, WAIT_MAX};
use headwater_harness::wait::try_until;
use headwater_types::ErrorCode;
use std::time::Duration;

/// Produces four records and has a member acquire them. The member accepts offsets 0 and 2, releases 1, and keeps 3
/// locked.
async fn work(fixture: &Fixture) -> Member {
    fixture.produce(0..4).await;
    let mut a = fixture.join("a").await;
    a.take_through(3).await;
    a.acknowledge(&[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, ACCEPT)]).await;
    a
}

/// Checks that a new member receives the records that [`work`] left unaccepted.
async fn finish(fixture: &Fixture) {
    fixture.until_at(1, 2).await;
    fixture.produce(4..5).await;
    let mut b = fixture.join("b").await;
    let taken = b.take_through(4).await;
    // Offset 3 has delivery count 2 if its release was persisted before the failure, and 1 otherwise.
    assert!(matches!(taken[..], [(1, 2), (3, 1 | 2), (4, 1)]), "{taken:?}");
    b.accept_all().await;
    fixture.until_at(5, 0).await;
}

#[tokio::test]
async fn a_crash_keeps_the_state_and_ends_the_sessions() {
    let mut fixture = Fixture::start(1).await;
    let mut a = work(&fixture).await;
    fixture.cluster.broker(1).kill();
    fixture.cluster.start_stopped();
    a.connection = fixture.connect(1).await;
    assert_eq!(a.try_acknowledge(&[(3, 3, ACCEPT)]).await, ErrorCode::ShareSessionNotFound);
    finish(&fixture).await;
}

#[tokio::test]
async fn a_new_leader_delivers_only_uncompleted_records() {
    let mut fixture = Fixture::start(3).await;
    let _a = work(&fixture).await;
    let leader = fixture.cluster.leader(TOPIC, 0).unwrap();
    fixture.cluster.broker(leader).kill();
    fixture.cluster.wait_until_active();
    finish(&fixture).await;
}

#[tokio::test]
async fn an_acknowledgement_waits_for_the_next_share_coordinator() {
    let mut fixture = Fixture::start(3).await;
    let mut a = work(&fixture).await;
    fixture.cluster.broker(2).kill();
    a.acknowledge(&[(3, 3, ACCEPT)]).await;
    fixture.cluster.wait_until_active();
    fixture.until_at(1, 1).await;
    assert_eq!(a.take_through(1).await, [(1, 2)]);
}

#[tokio::test]
async fn a_pruned_log_still_has_the_state() {
    let mut fixture = Fixture::start(1).await;
    let _a = work(&fixture).await;
    let end = fixture.list_offset(STATE_TOPIC, -1).await;
    assert_eq!(fixture.list_offset(STATE_TOPIC, -2).await, 0);
    fixture.cluster.advance(Duration::from_secs(5 * 60));
    // With a longer limit, the real time would reach the next pruning too.
    let is_pruned = async || fixture.list_offset(STATE_TOPIC, -2).await >= end;
    try_until(WAIT_MAX, is_pruned).await.unwrap();
    fixture.cluster.broker(1).restart();
    assert!(fixture.list_offset(STATE_TOPIC, -2).await >= end);
    finish(&fixture).await;
}
