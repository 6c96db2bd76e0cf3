//! Two copies that crash, on three brokers that are killed and lose their power, count like an undisturbed run.
//!
//! `STREAMS_SEEDS=200` runs so many seeds, and `STREAMS_SEEDS=100..200` runs these. `STREAMS_FAULTS=all` takes the simulator's faults instead.

use crate::running::shop::{Customer, QUICK, show_logs, topology};
use headwater_simulation::faults::{Fault, FaultKind};
use headwater_simulation::{Cluster, Scenario};
use headwater_streams::{BoxError, Streams, StreamsConfig, StreamsError, Topology};
use headwater_types::SplitMix64;
use std::time::Duration;

const ROUNDS: i64 = 40;

#[test]
fn the_totals_survive_kills_and_power_cuts() {
    show_logs();
    let seeds = std::env::var("STREAMS_SEEDS").unwrap_or("2".into());
    let (first, end) = seeds.split_once("..").unwrap_or(("0", &seeds));
    let settings = [
        ("group.streams.session.timeout.ms", "3000"),
        ("group.streams.num.standby.replicas", "1"),
        ("num.partitions", "2"),
    ];
    let cluster = QUICK
        .iter()
        .chain(&settings)
        .fold(Cluster::new(3), |cluster, (name, value)| cluster.set(name, value));
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let mut cluster = cluster
            .clone()
            .seed(seed)
            .fault_time(Duration::from_secs(20))
            .patience(Duration::from_secs(600));
        if std::env::var_os("STREAMS_FAULTS").is_none() {
            cluster = cluster.listed_faults(faults(seed));
        }
        // The comparison runs a seed twice.
        let cluster = if seed == 0 { cluster } else { cluster.without_comparison() };
        cluster
            .run(move |scenario| fill(scenario, if seed % 4 == 1 { "classic" } else { "streams" }))
            .assert_ok();
    }
}

/// One kill and one power cut. The simulator's own choice often has neither.
fn faults(seed: u64) -> Vec<Fault> {
    let mut random = SplitMix64::new(seed);
    let (operations, down, again) = (Some(random.draw() % 50), 1 + random.draw() % 3_000_000, None);
    let kinds = [
        (5_000_000, FaultKind::Kill { operations, down, again }),
        (14_000_000, FaultKind::PowerCut { operations, down, again, seed }),
    ];
    kinds
        .map(|(from, kind)| Fault {
            at: from + random.draw() % 2_000_000,
            machine: (random.draw() % 3) as usize,
            kind,
        })
        .into()
}

fn fill(scenario: &mut Scenario, protocol: &'static str) {
    scenario.program("orders", async |bootstrap| {
        let customer = Customer::new(&bootstrap).await;
        let mut pace = tokio::time::interval(Duration::from_millis(500));
        for _ in 0..ROUNDS {
            customer.order(1).await;
            pace.tick().await;
        }
        Ok(())
    });
    for name in ["first", "second"] {
        scenario.service(name, async move |bootstrap| {
            let config = StreamsConfig::new(bootstrap)
                .set("group.protocol", protocol)
                .set("session.timeout.ms", 6000)
                .set("heartbeat.interval.ms", 500)
                .set("fetch.max.wait.ms", 500)
                .set("transaction.timeout.ms", 3000)
                .set("state.checkpoint.interval.ms", 4000)
                .set("repartition.purge.interval.ms", 4000);
            // No fault may stop an application.
            Streams::new(topology(), config).unwrap().run().await.unwrap();
            Ok(())
        });
    }
    scenario.check("totals", async |bootstrap| {
        Customer::new(&bootstrap).await.expect(ROUNDS).await;
        Ok(())
    });
}

#[test]
fn calls_that_outlast_every_transaction_stop_the_application() {
    let cluster =
        QUICK.iter().fold(Cluster::new(1), |cluster, (name, value)| cluster.set(name, value));
    let report = cluster.calm().without_comparison().run(|scenario| {
        scenario.program("slow", async |bootstrap| {
            Customer::new(&bootstrap).await.send("orders", [("key".into(), "order".into())]).await;
            let mut topology = Topology::new("shop");
            let orders = topology.stream::<String, String>("orders");
            orders.to("counts");
            orders
                .map_async(1, |_, order| async {
                    // The call gives up on a silent service, in virtual time.
                    let answer = std::future::pending::<String>();
                    let answer = tokio::time::timeout(Duration::from_secs(2), answer).await;
                    Ok::<_, BoxError>(answer.unwrap_or(order))
                })
                .to("counts");
            let config = StreamsConfig::new(bootstrap).set("transaction.timeout.ms", 500);
            assert!(matches!(
                Streams::new(topology, config)?.run().await,
                Err(StreamsError::TooSlow)
            ));
            Ok(())
        });
    });
    report.assert_ok();
}
