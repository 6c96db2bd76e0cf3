//! Tests which records a ShareFetch returns, and when.

use super::*;
use crate::data::transactions;
use crate::support::produce;

#[test]
fn members_share_a_partition_and_get_released_records_again() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0", "1", "2"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 2, 1)]);
    append(&mut broker, &["3"]);
    let response = b.fetch_with(&mut broker, |_| {});
    assert_eq!((acquired(&response), batches(&response)), (vec![(3, 3, 1)], vec![3]));
    assert_eq!(response.acquisition_lock_timeout_ms, 30_000);
    append(&mut broker, &["4"]);
    let request = a.request(&[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, REJECT)]);
    let response = broker.request_on(a.connection, V, &request);
    assert_eq!(acquired(&response), [(1, 1, 2), (4, 4, 1)]);
    assert_eq!(batches(&response), [0, 4], "not the batch that the other member holds");
    assert_eq!(stored_start(&mut broker), 1);
}

#[test]
fn only_the_strict_mode_acquires_part_of_a_batch() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    (0..3).for_each(|_| append(&mut broker, &["x"; 10]));
    assert_eq!(acquired(&a.fetch_with(&mut broker, |it| it.max_records = 5)), [(0, 9, 1)]);
    let strict = |it: &mut ShareFetchRequest| (it.max_records, it.share_acquire_mode) = (8, 1);
    assert_eq!(acquired(&a.fetch_with(&mut broker, strict)), [(10, 17, 1)]);
    assert_eq!(a.acknowledge(&mut broker, &[(11, 12, RELEASE)]), OK);
    let response = a.fetch_with(&mut broker, strict);
    assert_eq!(acquired(&response), [(11, 12, 2), (18, 23, 1)]);
    assert_eq!(batches(&response), [10, 20], "each batch once");
}

#[test]
fn max_bytes_of_one_returns_one_batch_and_zero_returns_nothing() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    (0..2).for_each(|_| append(&mut broker, &["x", "y"]));
    assert_eq!(acquired(&a.fetch_with(&mut broker, |it| it.max_bytes = 0)), []);
    assert_eq!(acquired(&a.fetch_with(&mut broker, |it| it.max_bytes = 1)), [(0, 1, 1)]);
}

#[test]
fn only_the_acquired_batches_of_a_file_are_sent() {
    let mut broker = started();
    let large = "x".repeat(5_000);
    (0..40).for_each(|index| {
        append(&mut broker, &[if index % 10 == 0 { large.as_str() } else { "x" }])
    });
    broker.kill_and_restart();
    let mut a = Member::new(&mut broker, "a");
    let response = a.fetch_with(&mut broker, |it| it.max_wait_ms = 500);
    assert_eq!(batches(&response), (0..40).collect::<Vec<_>>());
    let request =
        ShareFetchRequest { max_wait_ms: 500, ..a.request(&[(3, 4, RELEASE), (30, 30, RELEASE)]) };
    assert_eq!(batches(&broker.request_on(a.connection, V, &request)), [3, 4, 30]);
}

#[test]
fn waiting_fetches_are_served_in_order() {
    let mut broker = started();
    let mut members = ["a", "b", "c", "d"].map(|id| Member::new(&mut broker, id));
    members.iter_mut().for_each(|member| member.wait(&mut broker, 1));
    let [mut a, b, c, d] = members;
    append(&mut broker, &["0"]);
    assert_eq!((a.response(&mut broker), b.response(&mut broker)), (Some(vec![(0, 0, 1)]), None));
    broker.disconnect(b.connection);
    broker.advance_time(0);
    append(&mut broker, &["1"]);
    assert_eq!((c.response(&mut broker), d.response(&mut broker)), (Some(vec![(1, 1, 1)]), None));
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, RELEASE)]), OK);
    assert_eq!(d.response(&mut broker), Some(vec![(0, 0, 2)]));
    assert_eq!(broker.worker.parked_count(), 0);
}

#[test]
fn a_fetch_that_waits_for_more_bytes_holds_up_no_other() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    a.wait(&mut broker, 1_000);
    b.wait(&mut broker, 1);
    append(&mut broker, &["0"]);
    assert_eq!((a.response(&mut broker), b.response(&mut broker)), (None, Some(vec![(0, 0, 1)])));
    append(&mut broker, &["1"]);
    assert_eq!(a.response(&mut broker), None);
    append(&mut broker, &["x".repeat(1_000).as_str()]);
    assert_eq!(a.response(&mut broker), Some(vec![(1, 2, 1)]));
    assert_eq!(a.acknowledge(&mut broker, &[(1, 2, ACCEPT)]), OK);
    assert_eq!(b.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), OK);
    append(&mut broker, &["3"]);
    a.wait(&mut broker, i32::MAX);
    broker.advance_time(60_000);
    assert_eq!(a.response(&mut broker), Some(vec![(3, 3, 1)]), "its time is over");
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0", "1"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 1, 1)]);
    b.wait(&mut broker, 1);
    broker.advance_time(LOCK_MS - 1);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, RENEW)]), OK);
    assert_eq!(b.response(&mut broker), None);
    broker.advance_time(1);
    assert_eq!(b.response(&mut broker), Some(vec![(1, 1, 2)]));
    assert_eq!(a.acknowledge(&mut broker, &[(1, 1, ACCEPT)]), ErrorCode::InvalidRecordState);
    configure(&mut broker, "share.renew.acknowledge.enable", "false");
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, RENEW)]), ErrorCode::InvalidRecordState);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), OK);
}

#[test]
fn a_closed_session_or_connection_releases_its_locks() {
    let mut broker = started();
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|id| Member::new(&mut broker, id));
    append(&mut broker, &["0", "1"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 1, 1)]);
    b.wait(&mut broker, 1);
    c.wait(&mut broker, 1);
    a.epoch = -1;
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, ACCEPT)]), OK);
    assert_eq!(b.response(&mut broker), Some(vec![(1, 1, 2)]));
    broker.disconnect(b.connection);
    broker.advance_time(0);
    assert_eq!(c.response(&mut broker), Some(vec![(1, 1, 3)]));
    assert_eq!(broker.node.share_metrics(broker.now).sessions, 1);
}

#[test]
fn a_fetch_whose_session_was_replaced_acquires_nothing() {
    let mut broker = started();
    let (mut old, mut new) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "a"));
    old.wait(&mut broker, 1);
    new.wait(&mut broker, 1);
    append(&mut broker, &["0"]);
    assert_eq!(
        (old.response(&mut broker), new.response(&mut broker)),
        (Some(vec![]), Some(vec![(0, 0, 1)]))
    );
}

#[test]
fn raising_the_record_lock_limit_wakes_a_waiting_fetch() {
    let mut broker = started();
    configure(&mut broker, "share.partition.max.record.locks", "100");
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    (0..2).for_each(|_| append(&mut broker, &["x"; 100]));
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 99, 1)]);
    b.wait(&mut broker, 1);
    configure(&mut broker, "share.partition.max.record.locks", "200");
    assert_eq!(b.response(&mut broker), Some(vec![(100, 199, 1)]));
}

#[test]
fn the_partitions_of_a_session_take_turns() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    let both = |it: &mut ShareFetchRequest| {
        it.max_records = 1;
        it.topics[0].partitions.push(FetchPartition { partition_index: 1, ..Default::default() });
    };
    assert_eq!(acquired(&a.fetch_with(&mut broker, both)), []);
    for partition in [0, 0, 1, 1] {
        produce(&mut broker, "t", partition, 1);
    }
    let served = [(); 2]
        .map(|()| a.fetch_with(&mut broker, both).responses[0].partitions[0].partition_index);
    assert_ne!(served[0], served[1]);
}

#[test]
fn aborted_records_are_skipped_and_markers_come_once() {
    let (mut broker, producer) = transactions::started();
    enable(&mut broker);
    configure(&mut broker, "share.isolation.level", "read_committed");
    let mut a = Member::new(&mut broker, "a");
    assert_eq!(transactions::write(&mut broker, 12, producer, 0, 0), OK);
    assert_eq!(a.fetch(&mut broker, &[]), [], "the transaction is open");
    let (_, producer) = transactions::end(&mut broker, 5, producer, false);
    assert_eq!(transactions::write(&mut broker, 12, producer, 0, 0), OK);
    assert_eq!(transactions::end(&mut broker, 5, producer, true).0, OK);
    let response = a.fetch_with(&mut broker, |_| {});
    assert_eq!((acquired(&response), batches(&response)), (vec![(1, 3, 1)], vec![1, 2, 3]));
    assert_eq!(a.fetch(&mut broker, &[(1, 1, GAP), (2, 3, RELEASE)]), [(2, 2, 2)]);
    assert_eq!(a.acknowledge(&mut broker, &[(2, 2, ACCEPT)]), OK);
    assert_eq!(stored_start(&mut broker), 4);
}

#[test]
fn deleted_records_are_not_delivered() {
    let mut broker = started();
    let mut a = Member::new(&mut broker, "a");
    append(&mut broker, &["0", "1", "2", "3"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 3, 1)]);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 3, RELEASE)]), OK);
    delete_before(&mut broker, 2);
    assert_eq!(a.fetch(&mut broker, &[]), [(2, 3, 2)]);
    assert_eq!(a.acknowledge(&mut broker, &[(2, 3, RELEASE)]), OK);
    delete_before(&mut broker, 4);
    broker.tick();
    assert_eq!(stored_start(&mut broker), 4, "without any fetch");
}

#[test]
fn a_group_begins_where_its_setting_says() {
    for (start, first) in [("earliest", 0), ("by_duration:PT1M", 1), ("latest", 2)] {
        let mut broker = started();
        configure(&mut broker, "share.auto.offset.reset", start);
        append(&mut broker, &["old"]);
        broker.advance_time(61_000);
        append(&mut broker, &["new"]);
        Member::new(&mut broker, "a").fetch(&mut broker, &[]);
        assert_eq!(stored_start(&mut broker), first, "{start}");
    }
}

#[test]
fn the_end_of_an_empty_log_is_stored_at_once() {
    let mut broker = started();
    configure(&mut broker, "share.auto.offset.reset", "latest");
    let mut a = Member::new(&mut broker, "a");
    assert_eq!((a.fetch(&mut broker, &[]), stored_start(&mut broker)), (vec![], 0));
    broker.kill_and_restart();
    append(&mut broker, &["0"]);
    let mut b = Member::new(&mut broker, "b");
    assert_eq!(acquired(&b.fetch_with(&mut broker, |it| it.max_wait_ms = 500)), [(0, 0, 1)]);
}

#[test]
fn a_waiting_fetch_notices_news_in_a_partition_that_it_has_skipped() {
    let mut broker = started();
    let (mut a, mut b) = (Member::new(&mut broker, "a"), Member::new(&mut broker, "b"));
    append(&mut broker, &["0"]);
    assert_eq!(a.fetch(&mut broker, &[]), [(0, 0, 1)]);
    let second = FetchPartition { partition_index: 1, ..Default::default() };
    assert_eq!(acquired(&b.fetch_with(&mut broker, |it| it.topics[0].partitions.push(second))), []);
    b.wait(&mut broker, 1);
    produce(&mut broker, "t", 1, 2);
    assert_eq!(b.response(&mut broker), Some(vec![(0, 1, 1)]));
    b.wait(&mut broker, 1);
    assert_eq!(a.acknowledge(&mut broker, &[(0, 0, RELEASE)]), OK);
    assert_eq!(b.response(&mut broker), Some(vec![(0, 0, 2)]));
}
