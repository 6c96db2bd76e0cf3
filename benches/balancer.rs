//! The time of one plan for 100,000 partitions with three replicas on 50 brokers in five racks.
//!
//! `cargo bench -p headwater-benches --bench balancer`.

#![allow(missing_docs)]

use criterion::{Criterion, criterion_group, criterion_main};
use headwater_balancer::{
    Balancer, Broker, Cluster, Directory, Log, Partition, Replica, Settings, Topic, balance,
};
use headwater_types::{BrokerId, SplitMix64, Uuid};
use std::time::Duration;

const BROKERS: i32 = 50;
const PARTITIONS: i32 = 100_000;

/// The first `filled` brokers hold all replicas. A third of the topics is empty.
fn cluster(topics: i32, filled: i32, dead: Option<i32>) -> Cluster {
    let broker = |id| Broker {
        id: BrokerId(id),
        rack: Some(format!("rack-{}", id % 5)),
        is_active: Some(id) != dead,
        is_cordoned: false,
        is_emptied: false,
        is_in_maintenance: false,
        replicas_max: None,
        directories: vec![Directory { usable_bytes: Some(1 << 44), is_cordoned: false }],
    };
    let mut random = SplitMix64::new(1);
    let topic = |number: i32| {
        let (scale, start) = (random.draw() % 3, (random.draw() % 1_000) as i32);
        let partition = |index| {
            let bytes = scale * (random.draw() % (1 << 29));
            let replica = |id| Replica {
                broker: BrokerId(id),
                is_in_sync: Some(id) != dead,
                is_failed: false,
                log: Some(Log { directory: 0, bytes }),
            };
            let replicas: Vec<_> =
                (0..3).map(|place| replica((start + index + place) % filled)).collect();
            let leader = replicas.iter().find(|one| one.is_in_sync).map(|one| one.broker);
            Partition {
                index,
                replicas,
                leader,
                bytes_in_per_second: bytes >> 16,
                ..Partition::default()
            }
        };
        Topic {
            name: format!("topic-{number}"),
            id: Uuid(i128::from(number).to_be_bytes()),
            is_internal: false,
            is_tiered: false,
            growth_steps: Vec::new(),
            retention: None,
            partitions: (0..PARTITIONS / topics).map(partition).collect(),
        }
    };
    Cluster {
        brokers: (0..BROKERS).map(broker).collect(),
        topics: (0..topics).map(topic).collect(),
    }
}

fn plans(criterion: &mut Criterion) {
    let settings = Settings { heal_after: Some(Duration::ZERO), ..Settings::default() };
    let mut group = criterion.benchmark_group("balancer");
    group.sample_size(10);
    for topics in [100, 10_000] {
        for (case, filled, dead) in
            [("even", 50, None), ("1 dead", 50, Some(7)), ("5 new", 45, None), ("25 new", 25, None)]
        {
            let cluster = cluster(topics, filled, dead);
            group.bench_function(format!("round/{topics} topics/{case}"), |bencher| {
                bencher.iter(|| Balancer::default().step(&cluster, &settings, Duration::ZERO));
            });
            group.bench_function(format!("manual/{topics} topics/{case}"), |bencher| {
                bencher.iter(|| balance(&cluster, &settings, |_, _| true));
            });
        }
    }
}

criterion_group!(benches, plans);
criterion_main!(benches);
