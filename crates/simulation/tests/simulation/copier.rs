//! Tests `exactly_once`: two group members copy a topic while they and the brokers are killed. The output must equal
//! the input.
//!
//! To run other seeds, set an environment variable such as `COPIER_SEEDS=100..200`.

use headwater_consumer::client::admin::{UpdateFeatures, UpgradeType};
use headwater_consumer::client::{environment, parse_bootstrap};
use headwater_consumer::{
    AdminClient, ClientConfig, Consumer, ConsumerConfig, GroupProtocol, OffsetReset,
};
use headwater_exactly_once::exactly_once;
use headwater_producer::{
    Producer, ProducerConfig, Record, TransactionalConfig, TransactionalProducer,
};
use headwater_simulation::{Cluster, ProgramResult};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PARTITIONS: i32 = 3;
const RECORDS: i32 = 300;

async fn source(bootstrap: String) -> ProgramResult {
    let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
    for number in 0..RECORDS {
        drop(
            producer
                .send(Record::to("input").partition(number % PARTITIONS).value(&number.to_string()))
                .await?,
        );
        sleep(Duration::from_millis(100)).await;
    }
    Ok(producer.close(Duration::from_secs(300)).await?)
}

/// Changes `transaction.version` while the copiers run.
async fn operator(bootstrap: String) -> ProgramResult {
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(&bootstrap)?));
    for (level, upgrade_type) in [(0, UpgradeType::SafeDowngrade), (2, UpgradeType::Upgrade)] {
        sleep(Duration::from_millis(environment::seed() % 20_000)).await;
        let levels = [("transaction.version".to_owned(), level)].into();
        // Ignore the result, because a fault may make the update fail.
        drop(
            admin
                .update_features(UpdateFeatures { levels, upgrade_type, validate_only: false })
                .await,
        );
    }
    Ok(())
}

fn reader(bootstrap: &str, group: &str) -> Result<ConsumerConfig, Box<dyn std::error::Error>> {
    Ok(ConsumerConfig::new(bootstrap)?
        .group(group)
        .for_transactions()
        .offset_reset(OffsetReset::Earliest))
}

async fn copier(bootstrap: String, id: &str) -> ProgramResult {
    let protocol = if environment::seed().is_multiple_of(2) {
        GroupProtocol::Classic
    } else {
        GroupProtocol::Consumer
    };
    let mut consumer = Consumer::new(
        reader(&bootstrap, "copiers")?
            .group_protocol(protocol)
            .session_timeout(Duration::from_secs(6)),
    )?;
    consumer.subscribe(["input"])?;
    let config = ProducerConfig {
        metadata_max_age: Duration::from_secs(2),
        ..ProducerConfig::new(&bootstrap)
    };
    let config = TransactionalConfig::new(config, id).timeout(Duration::from_secs(8));
    let mut producer = TransactionalProducer::with_config(config).await?;
    let copied = exactly_once(&mut consumer, &mut producer, async |records, transaction| {
        for record in &records {
            let copy = Record::to("output")
                .partition(record.partition())
                .value(record.value().unwrap_or_default());
            drop(transaction.send(copy).await?);
        }
        Ok(())
    });
    Ok(copied.await?)
}

async fn audit(bootstrap: String) -> ProgramResult {
    let mut output = Consumer::new(reader(&bootstrap, "audit")?)?;
    output.subscribe(["output"])?;
    let mut next: Vec<i32> = (0..PARTITIONS).collect();
    loop {
        let is_complete = next.iter().all(|number| *number >= RECORDS);
        // Keep polling for 5 s after the last expected record, because a duplicate may still follow it.
        let patience = Duration::from_secs(if is_complete { 5 } else { 120 });
        let record = match timeout(patience, output.poll_one()).await {
            Ok(record) => record?,
            Err(_) if is_complete => return Ok(()),
            Err(_) => return Err(format!("the copies end before {next:?}").into()),
        };
        let expected =
            next.get_mut(usize::try_from(record.partition())?).ok_or("a further partition")?;
        if record.value_as::<&str>()? != expected.to_string() {
            return Err(
                format!("{record:?} is {}, not {expected}", record.value_as::<&str>()?).into()
            );
        }
        *expected += PARTITIONS;
    }
}

#[test]
fn the_output_equals_the_input() {
    let seeds = std::env::var("COPIER_SEEDS").unwrap_or("0..1".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let cluster = Cluster::new(3)
        .seeds(first.parse().unwrap()..end.parse().unwrap())
        .set("num.partitions", "3");
    let cluster = cluster
        .set("group.consumer.min.session.timeout.ms", "6000")
        .set("group.consumer.session.timeout.ms", "6000");
    let cluster = cluster
        .set("group.consumer.min.heartbeat.interval.ms", "500")
        .set("group.consumer.heartbeat.interval.ms", "500");
    let report = cluster.run(|scenario| {
        scenario.program("source", source);
        scenario.program("operator", operator);
        for id in ["copier-a", "copier-b"] {
            scenario.service(id, async move |bootstrap| copier(bootstrap, id).await);
        }
        scenario.check("audit", audit);
    });
    report.assert_ok();
}
