//! A confirmed acknowledgement survives the failure of its broker.

use crate::member::{ACCEPT, Member, RELEASE};
use crate::support::{STATE_TOPIC, Site, TOPIC, until};
use headwater_types::ErrorCode;
use std::time::Duration;

/// Leaves offsets 0 and 2 accepted, 1 released, and 3 acquired by the member.
async fn work(site: &Site) -> Member {
    site.produce(0..4).await;
    let mut a = site.join("a").await;
    a.take_through(3).await;
    a.acknowledge(&[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, ACCEPT)]).await;
    a
}

/// Checks that a new member gets what [`work`] has left.
async fn finish(site: &Site) {
    site.until_at(1, 2).await;
    site.produce(4..5).await;
    let mut b = site.join("b").await;
    let taken = b.take_through(4).await;
    // The delivery count of offset 3 depends on whether its release was stored.
    assert!(matches!(taken[..], [(1, 2), (3, 1 | 2), (4, 1)]), "{taken:?}");
    b.accept_all().await;
    site.until_at(5, 0).await;
}

#[tokio::test]
async fn a_crash_keeps_the_state_and_ends_the_sessions() {
    let mut site = Site::start(1).await;
    let mut a = work(&site).await;
    site.cluster.broker(1).kill();
    site.cluster.start_stopped();
    a.connection = site.connect(1).await;
    assert_eq!(a.try_acknowledge(&[(3, 3, ACCEPT)]).await, ErrorCode::ShareSessionNotFound);
    finish(&site).await;
}

#[tokio::test]
async fn a_new_leader_delivers_only_uncompleted_records() {
    let mut site = Site::start(3).await;
    let _a = work(&site).await;
    let leader = site.cluster.leader(TOPIC, 0).unwrap();
    site.cluster.broker(leader).kill();
    site.cluster.wait_until_active();
    finish(&site).await;
}

#[tokio::test]
async fn an_acknowledgement_waits_for_the_next_share_coordinator() {
    let mut site = Site::start(3).await;
    let mut a = work(&site).await;
    site.cluster.broker(2).kill();
    a.acknowledge(&[(3, 3, ACCEPT)]).await;
    site.cluster.wait_until_active();
    site.until_at(1, 1).await;
    assert_eq!(a.take_through(1).await, [(1, 2)]);
}

#[tokio::test]
async fn a_pruned_log_still_has_the_state() {
    let mut site = Site::start(1).await;
    let _a = work(&site).await;
    let end = site.list_offset(STATE_TOPIC, -1).await;
    assert_eq!(site.list_offset(STATE_TOPIC, -2).await, 0);
    site.cluster.advance(Duration::from_secs(5 * 60));
    until(async || site.list_offset(STATE_TOPIC, -2).await, |start| *start >= end).await;
    site.cluster.broker(1).restart();
    assert!(site.list_offset(STATE_TOPIC, -2).await >= end);
    finish(&site).await;
}
