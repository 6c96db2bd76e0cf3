//! Tests the threads on a replicated record's path.

#![allow(clippy::unwrap_used, reason = "tests")]

use super::cluster::wait_until;
use crate::mirror::support::{Side, write};
use headwater_broker::testing::{DiskState, TestCluster};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};

const AFTER_SYNC: &str = "headwater_replica_fetches_total{sent=\"after_sync\"}";
const AT_ONCE: &str = "headwater_replica_fetches_total{sent=\"at_once\"}";

fn metric(address: SocketAddr, name: &str) -> u64 {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let page = std::io::read_to_string(stream).unwrap();
    page.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
}

#[tokio::test]
async fn a_follower_keeps_fetching_while_its_own_sync_hangs() {
    // No timeout may remove the follower.
    let settings = [
        ("metrics.listener", "127.0.0.1:0"),
        ("disk.hang.timeout.ms", "3600000"),
        ("broker.session.timeout.ms", "3600000"),
        ("replica.lag.time.max.ms", "3600000"),
    ];
    let mut cluster = TestCluster::start_with(3, settings);
    let side = Side::new(&cluster.bootstrap(), Vec::new());
    side.create_topic("t", 1, &[]).await;
    cluster.wait_until_in_sync();
    let all = side.producer(&[]);
    let one = side.producer(&[("acks", "1"), ("enable.idempotence", "false")]);
    write(&all, "t", 0..1).await;
    let follower = cluster.leader("t", 0).unwrap() % 3 + 1;
    let follower = cluster.broker(follower);
    let count = |name| metric(follower.metrics_address().unwrap(), name);

    // The second round hangs the thread that has replaced the first one.
    for _ in 0..2 {
        let before = count(AFTER_SYNC);
        let produce = async || write(&all, "t", 0..1).await;
        wait_until("a fast disk", produce, |_| count(AFTER_SYNC) > before).await;
        follower.hang_disk();
        let before = count(AT_ONCE);
        let produce = async || write(&one, "t", 0..1).await;
        wait_until("further fetches", produce, |_| count(AT_ONCE) > before + 2).await;
        follower.set_disk(DiskState::Working);
        write(&all, "t", 0..1).await;
    }
}

#[tokio::test]
async fn pipelined_responses_stay_in_order_whichever_thread_sends_them() {
    let cluster = TestCluster::start_with(3, [("worker.threads", "3")]);
    let side = Side::new(&cluster.bootstrap(), Vec::new());
    side.create_topic("t", 1, &[]).await;
    cluster.wait_until_in_sync();
    let produce = async || {
        let producer = side.producer(&[("linger.ms", "0"), ("batch.size", "1"), ("retries", "1")]);
        let offsets = write(&producer, "t", 0..200).await;
        assert!(offsets.is_sorted(), "{offsets:?}");
        offsets
    };
    let mut all = <[_; 3]>::from(tokio::join!(produce(), produce(), produce())).concat();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(0..600));
}
