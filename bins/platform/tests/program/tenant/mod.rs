//! A careless tenant on a node with 256 MiB sends valid requests with large counts, long names and abandoned sessions.
//!
//! `TENANT_SEEDS=1..20` runs more seeds. The test reads the anonymous resident memory, because the code of an
//! unoptimised program takes half of the limit, and the kernel can evict it. The allocator keeps freed memory, so the
//! end of the test checks that the budgets are free again.

mod client;
mod requests;

use crate::support::*;
use client::Client;
use headwater_client::protocol::types::SplitMix64;
use requests::{KINDS, Shape, Tenant};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use tempfile::TempDir;

const LIMIT_MIB: usize = 256;
/// The rest of the limit is for the code of an optimised program.
const PEAK_MIB_MAX: usize = LIMIT_MIB - 32;

/// The tenant repeats a request until it has asked for this much memory, sent this many, or got this many errors.
const ASKED_BYTES_MAX: usize = 320 << 20;
const REQUESTS_MAX: usize = 400;
const ERRORS_MAX: usize = 3;

/// The number of drawn requests without `TENANT_SEEDS`.
const QUICK_DRAWS: usize = 3;

const NAME_LENGTHS: [usize; 3] = [12, 249, 32_000];
const COUNTS: [usize; 3] = [1, 200, 9_000];
const FRAME_BYTES: [usize; 3] = [512 << 10, 8 << 20, 20 << 20];

#[test]
fn a_careless_tenant_stops_neither_the_node_nor_another_tenant() {
    let Ok(seeds) = std::env::var("TENANT_SEEDS") else { return run(0, QUICK_DRAWS) };
    let (first, end) = seeds.split_once("..").unwrap();
    (first.parse().unwrap()..end.parse().unwrap()).for_each(|seed| run(seed, 2 * KINDS.len()));
}

/// Sends the largest request of each kind, and so many drawn ones, in a drawn order.
fn run(seed: u64, draws: usize) {
    let directory = TempDir::new().unwrap();
    let options = BROKER.replace("--broker-listen 0", "--registry-listen 0");
    let mut command = program(&directory, &options);
    let login =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_other=\"other\";";
    for setting in [
        &format!("memory.limit.bytes={}", LIMIT_MIB << 20),
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN",
        &format!("listener.name.sasl_plaintext.plain.sasl.jaas.config={login}"),
        "metrics.listener=127.0.0.1:0",
        "durability=replicated",
        "offsets.topic.num.partitions=2",
        "transaction.state.log.num.partitions=2",
        "share.coordinator.state.topic.num.partitions=2",
    ] {
        command.args(["--set", setting]);
    }
    let mut running = Running::start(&mut command);
    let id = running.id();
    let peak = Arc::new(AtomicUsize::new(0));
    let (_sampling, stopped) = channel::<()>();
    let sampled = Arc::clone(&peak);
    std::thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_millis(5)) == Err(RecvTimeoutError::Timeout) {
            sampled.fetch_max(resident_mib(id), Relaxed);
        }
    });
    let check_peak = |context: &str| {
        let peak = peak.load(Relaxed).max(resident_mib(id));
        assert!(peak < PEAK_MIB_MAX, "{peak} MiB in {context}");
    };

    // The services create their topics when they start.
    let (sql, ..) = (running.sql(), running.registry(), running.connect());
    let mut other =
        Client::log_in(&running.after("broker    listens on  SASL_PLAINTEXT://"), "other");
    let mut careless =
        Tenant::new(running.broker(), running.after("rest      listens on  http://"));
    other.create_topic("other", 1).unwrap();
    let mut random = SplitMix64::new(seed);
    let mut pick = |count: usize| random.draw() as usize % count;
    let largest = Shape { name_bytes: 32_000, count: 9_000, frame_bytes: 8 << 20 };
    let mut plan = Vec::new();
    for index in 0..KINDS.len() + draws {
        let (name_bytes, count) = (NAME_LENGTHS[pick(3)], COUNTS[pick(3)]);
        let drawn = (
            KINDS[pick(KINDS.len())],
            Shape { name_bytes, count, frame_bytes: FRAME_BYTES[pick(3)] },
        );
        plan.insert(pick(index + 1), KINDS.get(index).map_or(drawn, |kind| (*kind, largest)));
    }
    for (step, (kind, shape)) in plan.into_iter().enumerate() {
        let context = format!("seed {seed}, step {step}: {kind:?} with {shape:?}");
        careless.prepare(kind);
        let (mut asked, mut errors) = (0, 0);
        for _ in 0..REQUESTS_MAX {
            let (bytes, outcome) = careless.send(kind, shape);
            (asked, errors) = (asked + bytes, errors + usize::from(outcome.is_err()));
            check_peak(&context);
            if asked >= ASKED_BYTES_MAX || errors == ERRORS_MAX {
                break;
            }
        }
        assert_eq!(other.write_as_new_application("other", step), Ok(()), "{context}");
    }
    group_a_large_topic(&careless, &sql);
    check_peak(&format!("seed {seed}, the query"));
    assert_eq!(other.write_as_new_application("other", usize::MAX), Ok(()), "seed {seed}");

    careless.clean_up();
    let metrics = running.after("broker    metrics at  http://");
    let (_, metrics) = ask(metrics.trim_end_matches("/metrics"), "GET /metrics", "", "");
    let used = metrics
        .lines()
        .find_map(|line| line.strip_prefix(r#"headwater_memory_used_bytes{budget="groups"} "#));
    assert!(used.unwrap().parse::<usize>().unwrap() < 1 << 20, "seed {seed}: {used:?}");
    assert_eq!(other.create_topic("wide", 2_000), Ok(()), "seed {seed}");
    check_peak(&format!("seed {seed}, the end"));
}

/// Runs a push query whose state would take 320 MB.
fn group_a_large_topic(careless: &Tenant, sql: &str) {
    careless.fill_topic(400, 50_000);
    let create =
        "CREATE STREAM events (v VARCHAR) WITH (kafka_topic='team', value_format='KAFKA');";
    let created = ask(sql, "POST /ksql", "", &json!({"ksql": create}).to_string());
    assert_eq!(created.0, 200, "{created:?}");
    let query = format!(
        "SELECT ROWOFFSET, LATEST_BY_OFFSET(CONCAT({})) FROM events GROUP BY ROWOFFSET \
         HAVING COUNT(*) > 1 EMIT CHANGES;",
        ["v"; 16].join(", ")
    );
    let body = json!({"ksql": query, "streamsProperties": {"auto.offset.reset": "earliest"}});
    let (_, answer) = ask(sql, "POST /query", "", &body.to_string());
    assert!(answer.contains("the push queries of this server need more than"), "{answer}");
}

/// Returns 0 for a process that has ended, which the next request notices.
fn resident_mib(process: u32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
    kib.map_or(0, |kib| kib.trim().parse::<usize>().unwrap() >> 10)
}
