//! Sinks of topics with transactions.

use super::Rig;
use headwater_producer::{ProducerConfig, Record, TransactionalProducer};

const TABLE: &str = "connector.class=Table topics=in own.offsets=true";

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_reads_aborted_records_only_if_a_config_says_so() {
    let cases = [
        ("", "", false),
        ("consumer.isolation.level=read_uncommitted", "", true),
        ("", "consumer.override.isolation.level=read_uncommitted", true),
    ];
    for (worker, own, reads_aborted) in cases {
        let rig = Rig::with_input(worker, 1).await;
        let config = ProducerConfig::new(rig.broker.bootstrap());
        let mut producer = TransactionalProducer::new(config, "writer").await.unwrap();
        for (value, commits) in [("1", false), ("2", true), ("3", false)] {
            let transaction = producer.begin();
            transaction.send(Record::to("in").value(value)).await.unwrap().await.unwrap();
            match commits {
                true => transaction.commit().await.unwrap(),
                false => transaction.abort().await.unwrap(),
            }
        }
        let task = rig.spawn(0, &format!("{TABLE} {own}"));
        // The offset and the lag pass the aborted records and the markers at the end.
        rig.until_committed(6).await;
        task.until("lag", |it| *it == 0).await;
        let (rows, delivery) = match reads_aborted {
            true => (vec![1, 2, 3], "at-least-once"),
            false => (vec![2], "exactly-once"),
        };
        assert_eq!(rig.rows(), rows);
        assert_eq!(task.handle.details()["delivery"], delivery);
    }
}
