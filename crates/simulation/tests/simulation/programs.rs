//! Tests that the simulation's report identifies misbehaving programs and misconfigured clusters.

#![allow(clippy::panic, reason = "helpers of tests")]

use headwater_consumer::AdminClient;
use headwater_producer::{BlockingProducer, Producer, ProducerConfig, Record};
use headwater_simulation::faults::{Fault, FaultKind};
use headwater_simulation::{Cluster, Problem, ProgramResult, Report};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// A single-broker cluster without faults. Its fault phase lasts only one second, to keep the run short.
fn small() -> Cluster {
    Cluster::new(1).calm().fault_time(SECOND)
}

fn run(
    cluster: &Cluster,
    program: impl AsyncFn(String) -> ProgramResult + Copy + Send + Sync + 'static,
) -> Report {
    cluster.run(move |scenario| scenario.program("p", program))
}

async fn write(bootstrap: &str, value: &str) -> ProgramResult {
    let producer = Producer::new(ProducerConfig::new(bootstrap))?;
    producer.send(Record::to("t").value(value)).await?.await?;
    Ok(())
}

fn failure(report: &Report) -> &str {
    match &report.problems[..] {
        [Problem::Failed { message, .. }] => message,
        _ => panic!("{report}"),
    }
}

#[test]
fn an_error_and_a_panic_fail_the_run_and_no_check_begins() {
    assert_eq!(failure(&run(&small(), async |_| Err("no luck".into()))), "no luck");
    let report = small().run(|scenario| {
        scenario.program("p", async |_| panic!("boom"));
        scenario.check("c", async |_| Err("it has begun".into()));
    });
    assert_eq!(failure(&report), "it panicked: boom");
}

#[test]
fn a_program_that_waits_forever_hits_the_time_limit() {
    let report = run(&small().time_limit(3 * SECOND), async |_| std::future::pending().await);
    assert_eq!(failure(&report), "it has not ended within the time limit");
}

#[test]
fn a_program_may_work_long_after_the_faults() {
    let report = run(&small().without_comparison(), async |bootstrap| {
        sleep(150 * SECOND).await;
        write(&bootstrap, "late").await
    });
    report.assert_ok();
}

#[test]
fn a_blocking_program_or_setup_is_reported() {
    fn block() -> ! {
        loop {
            std::thread::park();
        }
    }
    let cluster = small().patience(2 * SECOND);
    let report = cluster.run(|_| block());
    assert!(report.to_string().contains("fills the scenario blocks"), "{report}");
    let report = run(&cluster, async |_| block());
    assert!(matches!(&report.problems[..], [Problem::Stuck { program, .. }] if program == "p"));
}

#[test]
fn state_from_outside_is_reported_with_the_first_event_that_differs() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    let program = async |bootstrap: String| {
        write(&bootstrap, "the same").await?;
        sleep(2 * SECOND).await;
        write(&bootstrap, &RUNS.fetch_add(1, Ordering::Relaxed).to_string()).await
    };
    let report = run(&small(), program);
    let [Problem::Diverged { first, second }] = &report.problems[..] else { panic!("{report}") };
    assert!(
        first.starts_with("at 2.") && first.contains("`p` sends") && first != second,
        "{report}"
    );
    assert_eq!(report.replay(), "0");
    run(&small().without_comparison(), program).assert_ok();
}

#[test]
fn a_replay_is_the_same_run_or_says_that_it_is_not() {
    let one = async |bootstrap: String| write(&bootstrap, "one").await;
    let first = run(&small().seed(5), one);
    let replay = small().replay(&first.replay());
    let again = run(&replay, one);
    assert_eq!((again.replay(), again.has_other_sources), (first.replay(), false));
    let changed = run(&replay, async |bootstrap| write(&bootstrap, "two").await);
    assert!(changed.is_ok() && changed.to_string().contains("comes from other sources"));
    let command = format!("SIMULATION_SEED={} cargo test", first.replay());
    assert!(first.to_string().contains(&command), "{first}");
}

#[test]
fn a_listed_fault_happens_at_its_time() {
    let kind = FaultKind::Stop { down: 4_000_000 };
    let cluster = small().fault_time(10 * SECOND);
    let stopped = cluster.listed_faults(vec![Fault { at: 1_000_000, machine: 0, kind }]);
    let report = run(&stopped, async |_| {
        let began = Instant::now();
        sleep(2 * SECOND).await;
        write("localhost:9092", "waits").await?;
        assert!(began.elapsed() >= 4 * SECOND, "simulated time");
        Ok(())
    });
    report.assert_ok();
}

#[test]
fn a_service_starts_again_and_its_tasks_end_with_it() {
    struct Alive(Rc<Cell<u32>>);
    impl Drop for Alive {
        fn drop(&mut self) {
            self.0.set(self.0.get() - 1);
        }
    }
    let report = small().fault_time(20 * SECOND).crash_every(Some(SECOND)).run(|scenario| {
        let alive = Rc::new(Cell::new(0));
        scenario.service("s", async move |_| {
            assert_eq!(alive.replace(1), 0, "a task of the last life is still there");
            let guard = Alive(Rc::clone(&alive));
            let task = tokio::task::spawn_local(async move {
                let _guard = guard;
                std::future::pending::<()>().await;
            });
            Ok(task.await?)
        });
    });
    report.assert_ok();
    assert!(report.crashes.len() >= 3, "{report}");
}

#[test]
fn settings_reach_all_brokers() {
    let cluster = Cluster::new(3).calm().fault_time(SECOND).set("num.partitions", "5");
    let report = run(&cluster, async |bootstrap| {
        let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
        assert_eq!(producer.partitions("t").await?, 5);
        let admin = AdminClient::on(producer.client().clone());
        assert_eq!(admin.describe_cluster(Default::default()).await?.brokers.len(), 3);
        Ok(())
    });
    report.assert_ok();
}

#[test]
fn a_service_that_never_ran_does_not_pass() {
    let cluster = small().fault_time(Duration::ZERO);
    let report = cluster.run(|scenario| scenario.service("s", async |_| Ok(())));
    assert_eq!(failure(&report), "the run was over before it could start");
}

#[test]
fn the_time_limit_counts_from_the_end_of_the_faults() {
    let report = small().fault_time(5 * SECOND).time_limit(2 * SECOND).run(|scenario| {
        scenario.check("c", async |bootstrap| write(&bootstrap, "in time").await);
    });
    report.assert_ok();
}

/// Tests that the simulator raises neither of two false alarms. It must not mistake a user's topic for one of its own,
/// such as `victim-0`. Its disk check, which simulates a power cut once a minute, must accept that
/// `durability=replicated` acknowledges records before an fsync.
#[test]
fn similar_names_and_a_lower_durability_break_no_rule_of_the_cluster() {
    for brokers in [1, 3] {
        let cluster = Cluster::new(brokers).calm().without_comparison().fault_time(SECOND);
        let report = run(&cluster.set("durability", "replicated"), async |bootstrap| {
            let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
            for topic in ["victims", "stable-coins"].repeat(31) {
                producer.send(Record::to(topic).value("v")).await?.await?;
                sleep(SECOND).await;
            }
            Ok(())
        });
        report.assert_ok();
    }
}

#[test]
fn a_blocking_client_and_a_socket_are_refused() {
    let report = run(&small(), async |_| {
        tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        Ok(())
    });
    assert_eq!(failure(&report), "it opened a socket, and a simulation has none");
    let report = run(&small(), async |bootstrap| {
        BlockingProducer::new(ProducerConfig::new(&bootstrap))?;
        Ok(())
    });
    assert!(failure(&report).contains("must use the async clients"), "{report}");
}

#[test]
fn an_invalid_setup_is_reported() {
    let drain = |at| vec![Fault { at, machine: 0, kind: FaultKind::Drain }];
    let kind = FaultKind::Emptied { keeps_metadata: false, down: 1 };
    let too_early = vec![Fault { at: 0, machine: 0, kind }];
    for (cluster, expected) in [
        (Cluster::new(0), "1 to 9 brokers, not 0"),
        (Cluster::new(10), "1 to 9 brokers, not 10"),
        (small().set("num.partitions", "many"), "num.partitions"),
        (small().set("num.partitons", "3"), "num.partitons"),
        (small().seeds(3..3), "holds no seed"),
        (small().replay("7:x"), "SIMULATION_SEED is `7:x`"),
        (small().listed_faults(drain(2_000_000)), "begins after `fault_time`"),
        (small().listed_faults(drain(0)), "needs several brokers"),
        (Cluster::new(3).fault_time(SECOND).listed_faults(too_early), "was left out"),
    ] {
        let report = cluster.run(|_| {});
        assert!(!report.is_ok() && report.to_string().contains(expected), "{report}");
    }
    let report = small().run(|_| panic!("in the setup"));
    assert_eq!(report.problems, [Problem::Setup("it panicked: in the setup".to_owned())]);
}
