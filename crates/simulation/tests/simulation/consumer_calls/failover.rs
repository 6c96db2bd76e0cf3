//! A coordinator fails without a word, and another broker takes the group over within the session.

use crate::consumer_calls::NAME;
use headwater_consumer::{Assignor, Consumer, ConsumerConfig, GroupProtocol};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_simulation::faults::{Fault, FaultKind};
use headwater_simulation::{Cluster, ProgramResult};
use tokio::time::{Duration, sleep};

/// Enough groups, so that each broker coordinates some of each protocol.
const GROUPS: usize = 18;

#[test]
fn a_failover_within_the_session_loses_no_partition() {
    let pause = Fault { at: 8_000_000, machine: 1, kind: FaultKind::Pause { time: 30_000_000 } };
    let cluster = Cluster::new(3)
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.consumer.min.session.timeout.ms", "20000")
        .set("group.consumer.session.timeout.ms", "20000")
        .listed_faults(vec![pause])
        .fault_time(Duration::from_secs(40));
    cluster.without_comparison().run(|it| it.program("members", members)).assert_ok();
}

async fn members(bootstrap: String) -> ProgramResult {
    let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
    producer.send(Record::to(NAME).value("a")).await?.await?;
    let mut meters = Vec::new();
    for group in 0..GROUPS {
        let mut config = ConsumerConfig::new(&bootstrap)?.group(format!("{}", group * 7));
        if group % 2 == 0 {
            config = config.group_protocol(GroupProtocol::Classic);
            config = config.session_timeout(Duration::from_secs(20));
            config.settings.group.as_mut().unwrap().assignors = vec![Assignor::CooperativeSticky];
        }
        let mut consumer = Consumer::new(config)?;
        consumer.subscribe([NAME])?;
        meters.push(consumer.meter());
        tokio::spawn(consumer.work(1, async |_| Ok(()), std::future::pending()));
    }
    sleep(Duration::from_secs(42)).await;
    for (group, metrics) in meters.iter().map(|it| it.metrics()).enumerate() {
        let counts = ["assigned-partitions", "partitions-lost-total"].map(|it| metrics.get(it));
        assert_eq!(counts, [Some(1.0), Some(0.0)], "group {group}");
    }
    Ok(())
}
