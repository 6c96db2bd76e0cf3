//! Tests the simulation's check that the cluster loses no records of a user's programs, unless the configs allow it.

use headwater_consumer::client::admin::{
    CreateTopics, ElectLeaders, ElectionType, NewTopic, PartitionKey,
};
use headwater_consumer::{AdminClient, Consumer, ConsumerConfig, StartAt};
use headwater_producer::{Acks, Producer, ProducerConfig, Record};
use headwater_simulation::faults::{Fault, FaultKind};
use headwater_simulation::{Cluster, ProgramResult, Report};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn fault(second: u64, machine: usize, kind: FaultKind) -> Fault {
    Fault { at: second * 1_000_000, machine, kind }
}

fn topic_with(configs: &[(&str, &str)]) -> NewTopic {
    let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    NewTopic { configs: configs.collect(), ..NewTopic::default() }
}

/// Runs a program that creates a topic and writes `count` records, one per second. Each record uses a new producer, so
/// that the loss of earlier records cannot cause sequence errors. While a record is unacknowledged, the program
/// requests a leader election every 2 s.
fn write(cluster: Cluster, topic: NewTopic, count: u32, election: ElectionType) -> Report {
    cluster.without_comparison().run(move |scenario| {
        let topics = [("t".to_owned(), topic.clone())].into();
        let call = CreateTopics { topics, ..CreateTopics::default() };
        scenario.program("writer", async move |bootstrap| {
            let producer = || Producer::new(ProducerConfig::new(&bootstrap).linger(SECOND));
            let admin = AdminClient::on(producer()?.client().clone());
            assert!(admin.create_topics(call.clone()).await.values().all(Result::is_ok));
            for number in 0..count {
                let producer = producer()?;
                let mut outcome = producer.send(Record::to("t").value(&number.to_string())).await?;
                loop {
                    if let Ok(place) = tokio::time::timeout(2 * SECOND, &mut outcome).await {
                        place?;
                        break;
                    }
                    let partitions = vec![PartitionKey::new("t", 0)];
                    admin.elect_leaders(ElectLeaders { election, partitions, timeout_ms: 0 }).await;
                }
            }
            Ok(())
        });
    })
}

#[test]
fn acknowledged_records_are_checked_even_if_no_program_reads_them() {
    let cut = FaultKind::PowerCut { operations: None, down: 1, again: None, seed: 0 };
    let cluster = Cluster::new(1).fault_time(5 * SECOND).listed_faults(vec![fault(3, 0, cut)]);
    // These configs make the broker rewrite the batches. The simulation must still match the stored records to the
    // acknowledged ones.
    let topic =
        topic_with(&[("compression.type", "gzip"), ("message.timestamp.type", "LogAppendTime")]);
    let report = write(cluster, topic, 5, ElectionType::Preferred);
    report.assert_ok();
    assert_eq!(report.records, 5);
}

#[test]
fn a_record_with_acks_1_counts_once_it_is_read() {
    async fn program(bootstrap: &str, reads: bool) -> ProgramResult {
        let producer = Producer::new(ProducerConfig::new(bootstrap).acks(Acks::Leader))?;
        producer.send(Record::to("t").value("v")).await?.await?;
        if reads {
            let mut consumer = Consumer::new(ConsumerConfig::new(bootstrap)?)?;
            consumer.assign([(("t", 0), StartAt::Earliest)]);
            consumer.poll_one().await?;
        }
        Ok(())
    }
    for reads in [false, true] {
        let report = Cluster::new(1).calm().fault_time(SECOND).run(move |scenario| {
            scenario.program("p", async move |bootstrap| program(&bootstrap, reads).await);
        });
        report.assert_ok();
        assert_eq!(report.records, u64::from(reads));
    }
}

#[test]
fn an_unclean_election_that_the_user_allows_breaks_no_rule() {
    const UNCLEAN: &str = "unclean.leader.election.enable";
    // Broker 2 misses records while it is stopped. Broker 1 is then killed, so broker 2 is the only live replica when
    // it returns.
    let faults = vec![
        fault(6, 1, FaultKind::Stop { down: 4_500_000 }),
        fault(10, 0, FaultKind::Kill { operations: None, down: 15_000_000, again: None }),
    ];
    let cluster = Cluster::new(3).fault_time(26 * SECOND).listed_faults(faults);
    let minimum = ("min.insync.replicas", "1");
    for (cluster, topic, election) in [
        (cluster.clone(), topic_with(&[minimum, (UNCLEAN, "true")]), ElectionType::Preferred),
        (cluster.clone(), topic_with(&[minimum]), ElectionType::Unclean),
        (cluster.set(UNCLEAN, "true"), topic_with(&[minimum]), ElectionType::Preferred),
    ] {
        let assignment = [(0, [1, 2].map(headwater_types::BrokerId).into())].into();
        let report = write(cluster, NewTopic { assignment, ..topic }, 15, election);
        report.assert_ok();
        assert!(report.records < 15, "the election was clean: {report}");
    }
}
