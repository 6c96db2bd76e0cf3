//! Honest clients with heavy work. None is refused or disconnected while under half of the limit is in use.

use super::client::{Client, Outcome, unless_short, when_ready};
use super::{Peak, allow_all_files, resident_mib, start};
use crate::support::*;
use headwater_client::Str;
use headwater_client::protocol::messages::api_versions::ApiVersionsRequest;
use std::sync::atomic::Ordering::Relaxed;
use tempfile::TempDir;

const TOPIC: &str = "other";
pub const PARTITIONS: usize = 200;
/// Each kind of work needs more than its own share of 256 MiB.
const CONNECTIONS: usize = 3_000;
const PRODUCERS: usize = 200;
const TRANSACTIONAL_IDS: usize = 8_000;
const SLOW_UPLOADS: usize = 40;
const DECOMPRESSED_BYTES: usize = 20 << 20;

#[test]
fn honest_clients_can_use_half_of_256_mib() {
    run(256);
}

#[test]
fn honest_clients_can_use_half_of_1_gib() {
    run(1_024);
}

fn run(limit_mib: usize) {
    allow_all_files();
    let directory = TempDir::new().unwrap();
    let mut running = start(&directory, limit_mib, &[]);
    let peak = Peak::watch(running.id());
    let listener = running.after("broker    listens on  SASL_PLAINTEXT://");
    let metrics = running.after("broker    metrics at  http://");
    let mut admin = Client::connect(&running.broker());
    admin.allow("other", "other");
    admin.allow("team", "t");
    admin.create_topic("team", 1).unwrap();
    let mut client = Client::log_in(&listener, "other");
    admin.find_coordinators();
    client.create_topic(TOPIC, PARTITIONS).unwrap();

    let mut idle: Vec<_> = (0..CONNECTIONS).map(|_| client.again()).collect();
    let mut slow: Vec<_> = (0..SLOW_UPLOADS).map(|_| client.again()).collect();
    slow.iter_mut().for_each(|one| one.begin_upload(50_000, 1_000_000));
    assert_eq!(when_ready(|| client.produce(TOPIC, 1, None, &vec![b'v'; 900_000])), Ok(()));
    drop(slow);
    assert_eq!(client.produce_and_look_up(TOPIC, DECOMPRESSED_BYTES), Ok(()));
    for number in 0..PRODUCERS {
        let id = when_ready(|| client.init_producer(None)).unwrap();
        assert_eq!(
            when_ready(|| client.produce(TOPIC, PARTITIONS, Some(id), b"v")),
            Ok(()),
            "{number}"
        );
    }
    for number in 0..TRANSACTIONAL_IDS {
        let id = Str::from(format!("other-checkpoint-{number}"));
        assert!(when_ready(|| client.init_producer(Some(id.clone()))).is_ok(), "{id}");
    }
    commit_until(&mut client, running.id(), limit_mib / 2);
    for one in &mut idle {
        assert!(one.call(0, &ApiVersionsRequest::default()).is_ok());
    }
    let (_, page) = ask(metrics.trim_end_matches("/metrics"), "GET /metrics", "", "");
    let refusals =
        page.lines().filter(|line| line.starts_with("headwater_memory_rejections_total"));
    let refusals: Vec<_> = refusals.collect();
    assert!(refusals.len() > 3 && refusals.iter().all(|it| it.ends_with(" 0")), "{refusals:?}");

    // The same work without an end is refused in time, and another tenant can still begin.
    for number in 0.. {
        if commit(&mut client, &format!("other-excess-{number}")).is_err() {
            break;
        }
        assert!(peak.mib.load(Relaxed) < limit_mib - 32);
    }
    assert_eq!(Client::log_in(&listener, "team").write_as_new_application("team", 0), Ok(()));
}

/// Commits offsets for new groups until the node has this much resident memory.
pub fn commit_until(client: &mut Client, process: u32, mib: usize) {
    for number in (0..).take_while(|_| resident_mib(process) < mib) {
        let outcome = commit(client, &format!("other-group-{number}"));
        assert_eq!(outcome, Ok(()), "{} MiB", resident_mib(process));
    }
}

fn commit(client: &mut Client, group: &str) -> Outcome {
    let metadata = Str::from("m".repeat(4_000));
    unless_short(|| client.commit(group.into(), TOPIC, PARTITIONS, &metadata))
}
