//! A careless tenant on a node with 256 MiB sends valid requests of every API and service, with large counts, long names
//! and abandoned sessions. It has permissions for names that begin with `t`. The module `honest` has its opposite.
//!
//! `TENANT_SEEDS=1..20` runs more seeds with more requests. Even ones give the tenant permissions for the cluster too.
//! `TENANT_ONLY` can be `state`, `apis` or `services`.
//! The node has the image's allocator settings, or none with `TENANT_ALLOCATOR=default`.
//!
//! The test reads the anonymous resident memory, because the code of an unoptimised program takes half of the limit, and
//! the kernel can evict it. The end checks that the memory has returned.

pub mod any_api;
pub mod client;
mod honest;
mod requests;
mod services;

use crate::support::*;
use any_api::{Api, Filling};
use client::{Client, when_ready};
use headwater_client::protocol::types::SplitMix64;
use requests::Delivery;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const LIMIT_MIB: usize = 256;
/// The rest of the limit is for the code of an optimised program.
const PEAK_MIB_MAX: usize = LIMIT_MIB - 32;
/// In each third seed, the other tenant's offsets first bring the node to this size.
const BALLAST_MIB: usize = 120;
/// After the cleanup, the node may hold this much more than at its start: the metadata log, caches and buffers.
const KEPT_MIB_MAX: usize = 12;
/// Each thread has its own stack and caches, so their number must not depend on the machine's cores.
const THREADS: usize = 2;
const SHORT_EXPIRY: [&str; 2] = [
    "transactional.id.expiration.ms=10000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=1000",
];
const POLL_PAUSE: Duration = Duration::from_millis(250);

/// The tenant repeats a request until it has asked for this much memory, sent this many, or got this many errors.
const ASKED_BYTES_MAX: usize = 320 << 20;
const REQUESTS_MAX: usize = 400;
/// A request has only one transactional id, so they need more requests to fill the pool.
const TRANSACTIONAL_IDS_MAX: usize = 6_000;
const ERRORS_MAX: usize = 3;

/// Meanwhile the other tenant writes and reads on this many connections in turn. None of them may be closed.
const STEADY_CLIENTS: usize = 20;
const STEADY_PAUSE: Duration = Duration::from_millis(20);

const NAME_LENGTHS: [usize; 3] = [12, 249, 32_000];
const COUNTS: [usize; 3] = [1, 200, 9_000];
const FRAME_BYTES: [usize; 3] = [512 << 10, 8 << 20, 20 << 20];
const LARGEST: Shape = Shape { name_bytes: 32_000, count: 9_000, frame_bytes: 8 << 20 };
/// Single requests also have these lengths of arrays.
const LONG_COUNTS: [usize; 3] = [19_000, 90_000, 900_000];

/// The size of a request. It has fewer items if their names would exceed the frame.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub name_bytes: usize,
    pub count: usize,
    pub frame_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Requests that fill one kind of the broker's state.
    State(requests::Kind, Shape),
    Service(services::Kind, Shape),
    /// The index of an API. Requests whose responses are not read are repeated.
    Api(usize, Filling, Delivery),
}

#[test]
fn a_careless_tenant_stops_neither_the_node_nor_another_tenant() {
    let Ok(seeds) = std::env::var("TENANT_SEEDS") else { return run(0, false) };
    let (first, end) = seeds.split_once("..").unwrap();
    (first.parse().unwrap()..end.parse().unwrap()).for_each(|seed| run(seed, true));
}

#[expect(clippy::print_stdout, reason = "a failed run shows which steps raised the memory")]
fn run(seed: u64, is_long: bool) {
    let directory = TempDir::new().unwrap();
    let mut running = start(&directory, LIMIT_MIB, &SHORT_EXPIRY);
    let peak = Peak::watch(running.id());
    // The services create their topics when they start.
    let mut services = services::Tenant::new(&mut running);
    let listener = running.after("broker    listens on  SASL_PLAINTEXT://");
    let mut admin = Client::connect(&running.broker());
    admin.allow("team", "t");
    admin.allow("other", "other");
    if is_long && seed.is_multiple_of(2) {
        admin.allow_on_cluster("team");
    }
    let apis = admin.served(any_api::all());
    let mut other = Client::log_in(&listener, "other");
    other.create_topic("other", honest::PARTITIONS).unwrap();
    let mut careless = requests::Tenant::new(&listener);
    apis.iter().for_each(|api| careless.check_small_request(api));
    let start_mib = resident_mib(running.id());
    // A nearly full pool is the worst case for all that the pool does not count, and makes each step short.
    if seed.is_multiple_of(3) {
        honest::commit_until(&mut other, running.id(), BALLAST_MIB);
    }
    let (working, stopped) = channel::<()>();
    let mut clients: Vec<_> = (0..STEADY_CLIENTS).map(|_| other.again()).collect();
    let steady = std::thread::spawn(move || {
        while stopped.recv_timeout(STEADY_PAUSE) == Err(RecvTimeoutError::Timeout) {
            clients.rotate_left(1);
            assert_eq!(when_ready(|| clients[0].produce_and_fetch("other")), Ok(()));
        }
    });

    for (number, step) in plan(seed, is_long, &apis).into_iter().enumerate() {
        let api = if let Step::Api(index, ..) = step { apis[index].name.as_str() } else { "" };
        let (context, start) =
            (format!("seed {seed}, step {number}: {api} {step:?}"), Instant::now());
        if let Step::State(kind, _) = step {
            careless.prepare(kind);
        }
        let (mut asked, mut errors) = (0, 0);
        let is_of_ids = matches!(step, Step::State(requests::Kind::TransactionalIds, _));
        for _ in 0..if is_of_ids { TRANSACTIONAL_IDS_MAX } else { REQUESTS_MAX } {
            let (bytes, is_accepted) = match step {
                Step::State(kind, shape) => {
                    let (bytes, outcome) = careless.send(kind, shape);
                    (bytes, outcome.is_ok())
                }
                Step::Service(kind, shape) => services.send(kind, shape),
                Step::Api(index, filling, how) => {
                    (careless.send_any(&apis[index], filling, how), true)
                }
            };
            (asked, errors) = (asked + bytes, errors + usize::from(!is_accepted));
            peak.check(&context);
            if asked >= ASKED_BYTES_MAX || errors == ERRORS_MAX {
                break;
            }
        }
        assert_eq!(other.write_as_new_application("other", number), Ok(()), "{context}");
        assert!(!steady.is_finished(), "{context}");
        if let Step::Service(..) = step {
            services.serves_others(&context);
        }
        println!("{} MiB, {:.1?}: {context}", peak.check(&context), start.elapsed());
    }

    let metrics = running.after("broker    metrics at  http://");
    let metrics = metrics.trim_end_matches("/metrics");
    if std::env::var("TENANT_ONLY").is_err() {
        let (_, page) = ask(metrics, "GET /metrics", "", "");
        for budget in ["connections", "groups", "transactions"] {
            let name = format!("headwater_memory_rejections_total{{budget=\"{budget}\"}} ");
            let count = page.lines().find_map(|line| line.strip_prefix(&name));
            assert!(count.is_some_and(|count| count != "0"), "seed {seed}: {name}{count:?}");
        }
    }
    println!("{} MiB are resident before the cleanup", resident_mib(running.id()));
    careless.clean_up();
    services.clean_up();
    let start = Instant::now();
    // Sessions and transactional ids expire within seconds here.
    while let Some(line) = budget_in_use(metrics) {
        let left = admin.delete_empty_groups();
        assert!(start.elapsed() < PATIENCE, "seed {seed}: {line}, with the groups {left:?}");
        std::thread::park_timeout(POLL_PAUSE);
    }
    drop(working);
    steady.join().unwrap();
    let start = Instant::now();
    loop {
        let mib = resident_mib(running.id());
        println!("{mib} MiB are resident, and were {start_mib} at the start");
        if mib <= start_mib + KEPT_MIB_MAX {
            break;
        }
        assert!(start.elapsed() < PATIENCE, "seed {seed}: the memory has not returned");
        std::thread::park_timeout(POLL_PAUSE);
    }
    assert_eq!(other.create_topic("other.wide", 2_000), Ok(()), "seed {seed}");
    println!(
        "{} MiB at the end, {} now",
        peak.check(&format!("seed {seed}, the end")),
        resident_mib(running.id())
    );
}

/// Raises this process's limit of open files.
fn allow_all_files() {
    let files = rustix::process::Resource::Nofile;
    let limit = rustix::process::getrlimit(files);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    rustix::process::setrlimit(files, raised).unwrap();
}

fn start(directory: &TempDir, limit_mib: usize, settings: &[&str]) -> Running {
    let options = BROKER.replace("--broker-listen 0", "--registry-listen 0");
    let mut command = program(directory, &options);
    command.env("TOKIO_WORKER_THREADS", THREADS.to_string());
    if std::env::var("TENANT_ALLOCATOR").as_deref() != Ok("default") {
        let image = crate::packaging::packaged("Containerfile");
        let line = image.lines().find(|line| line.starts_with("ENV MALLOC_")).unwrap();
        command.envs(line.split(' ').filter_map(|word| word.split_once('=')));
    }
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 user_team=\"team\" user_other=\"other\";";
    for setting in [
        &format!("memory.limit.bytes={}", limit_mib << 20),
        &format!("worker.threads={THREADS}"),
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN",
        &format!("listener.name.sasl_plaintext.plain.sasl.jaas.config={login}"),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "metrics.listener=127.0.0.1:0",
        "durability=replicated",
        "offsets.topic.num.partitions=2",
        "transaction.state.log.num.partitions=2",
        "share.coordinator.state.topic.num.partitions=2",
    ] {
        command.args(["--set", setting]);
    }
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    for kind in ["consumer", "share", "streams"] {
        for setting in ["min.session.timeout.ms=6000", "session.timeout.ms=10000"] {
            command.args(["--set", &format!("group.{kind}.{setting}")]);
        }
    }
    Running::start(&mut command)
}

/// The largest request of each kind, requests of each API, and drawn ones, in a drawn order.
fn plan(seed: u64, is_long: bool, apis: &[Api]) -> Vec<Step> {
    let mut random = SplitMix64::new(seed);
    let mut pick = |count: usize| random.draw() as usize % count;
    let shape = |pick: &mut dyn FnMut(usize) -> usize| Shape {
        name_bytes: NAME_LENGTHS[pick(3)],
        count: COUNTS[pick(3)],
        frame_bytes: FRAME_BYTES[pick(3)],
    };
    let mut steps = Vec::new();
    steps.extend(requests::KINDS.map(|kind| Step::State(kind, LARGEST)));
    steps.extend(services::KINDS.map(|kind| Step::Service(kind, LARGEST)));
    for _ in 0..if is_long { 20 } else { 2 } {
        steps.push(Step::State(requests::KINDS[pick(requests::KINDS.len())], shape(&mut pick)));
        steps.push(Step::Service(services::KINDS[pick(services::KINDS.len())], shape(&mut pick)));
    }
    for (index, api) in apis.iter().enumerate() {
        let newest = *api.versions.end();
        let known_faults = match api.name.as_str() {
            "Metadata" => Some((false, LARGEST, Delivery::Unread)),
            "DescribeProducers" | "ElectLeaders" => Some((false, LARGEST, Delivery::Read)),
            "DeleteTopics" => Some((false, LARGEST, Delivery::Disconnected)),
            "CreateTopics" => Some((false, Shape { name_bytes: 12, ..LARGEST }, Delivery::Read)),
            "DescribeConfigs" => Some((true, Shape { count: 19_000, ..LARGEST }, Delivery::Read)),
            _ => None,
        };
        if let Some((is_known, shape, how)) = known_faults {
            let version = newest.min(if how == Delivery::Read { 7 } else { 5 });
            let long_array =
                usize::from(["DescribeProducers", "ElectLeaders"].contains(&&*api.name));
            steps.push(Step::Api(index, Filling { version, long_array, is_known, shape }, how));
        }
        // A long name is multiplied if something copies it for each item of a long array.
        for long_array in 0..if is_long { api.array_count(newest) } else { 0 } {
            let shape = Shape { count: LONG_COUNTS[0], frame_bytes: 4 << 20, ..LARGEST };
            let filling = Filling { version: newest, long_array, is_known: false, shape };
            steps.push(Step::Api(index, filling, Delivery::Read));
        }
        for _ in 0..if is_long { 1 + 2 * api.array_count(newest) } else { 1 } {
            let version = newest - pick(api.versions.len()).min(pick(api.versions.len())) as i16;
            let mut shape = shape(&mut pick);
            let how = match pick(if is_long { 16 } else { 1 }) {
                1 => Delivery::Unread,
                2 => Delivery::Disconnected,
                _ => Delivery::Read,
            };
            if how == Delivery::Read && pick(2) == 0 {
                shape.count = LONG_COUNTS[pick(if is_long { 3 } else { 1 })];
            }
            let (long_array, is_known) = (pick(api.array_count(version).max(1)), pick(2) == 0);
            steps.push(Step::Api(index, Filling { version, long_array, is_known, shape }, how));
        }
    }
    if let Ok(only) = std::env::var("TENANT_ONLY") {
        steps.retain(|step| match step {
            Step::State(..) => only == "state",
            Step::Service(..) => only == "services",
            Step::Api(..) => only == "apis",
        });
    }
    for index in 1..steps.len() {
        steps.swap(index, pick(index + 1));
    }
    steps
}

/// The metric of a budget of which more than an eighth is in use, or that of groups with 1 MiB.
fn budget_in_use(metrics: &str) -> Option<String> {
    let (_, page) = ask(metrics, "GET /metrics", "", "");
    let values = |name: &'static str| {
        let lines = page.lines().filter_map(move |line| line.strip_prefix(name)?.split_once(' '));
        lines.map(|(labels, value)| (labels, value.parse::<usize>().unwrap()))
    };
    assert!(values("headwater_memory_used_bytes").count() >= 3, "{page}");
    let mut all =
        values("headwater_memory_used_bytes").zip(values("headwater_memory_budget_bytes"));
    all.find(|((labels, used), (_, budget))| {
        *used > budget / 8 || labels.contains("groups") && *used >= 1 << 20
    })
    .map(|it| format!("{it:?}"))
}

/// The most memory that a process has had.
struct Peak {
    process: u32,
    mib: Arc<AtomicUsize>,
    _sampling: Sender<()>,
}

impl Peak {
    fn watch(process: u32) -> Peak {
        let (mib, (_sampling, stopped)) = (Arc::<AtomicUsize>::default(), channel());
        let sampled = Arc::clone(&mib);
        std::thread::spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(5)) == Err(RecvTimeoutError::Timeout) {
                sampled.fetch_max(resident_mib(process), Relaxed);
            }
        });
        Peak { process, mib, _sampling }
    }

    fn check(&self, context: &str) -> usize {
        let peak = self.mib.load(Relaxed).max(resident_mib(self.process));
        assert!(peak < PEAK_MIB_MAX, "{peak} MiB in {context}");
        peak
    }
}

/// Returns 0 for a process that has ended, which the next request notices.
fn resident_mib(process: u32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
    kib.map_or(0, |kib| kib.trim().parse::<usize>().unwrap() >> 10)
}
