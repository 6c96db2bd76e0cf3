//! A job queue on an embedded broker: four workers share one partition. One job fails at first and
//! is retried, and one is malformed and is rejected.
//!
//! ```text
//! cargo run -p headwater-consumer --example job_queue
//! ```

#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use headwater_broker::{Broker, BrokerOptions};
use headwater_consumer::client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigResourceKind,
};
use headwater_consumer::{AdminClient, JobError, ShareConfig, ShareConsumer, ShareRecord, Text};
use headwater_producer::{Producer, ProducerConfig, Record};
use std::error::Error;
use tokio::sync::watch;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let broker = Broker::start(BrokerOptions::ephemeral()?).await?;
    println!("done: {:?}", run(&broker.bootstrap()).await?);
    Ok(broker.shutdown().await?)
}

async fn resize(job: &ShareRecord) -> Result<u32, JobError> {
    let Text(image) = job.value_as::<Text<u32>>().map_err(JobError::reject)?;
    println!("image {image}, attempt {}", job.delivery_count());
    if image == 3 && job.delivery_count() == 1 {
        return Err(JobError::retry("the image store is busy"));
    }
    Ok(image)
}

/// Queues the jobs, works on them, and returns the images that were resized.
pub(crate) async fn run(bootstrap: &str) -> Result<Vec<u32>, Box<dyn Error>> {
    let producer = Producer::new(ProducerConfig::new(bootstrap))?;
    for job in ["1", "2", "oops", "3", "4", "5"] {
        producer.send(Record::to("images").value(job)).await?.await?;
    }

    // Start at the earliest offset, because by default a new share group starts at the end of its topics.
    let group = ConfigResource { kind: ConfigResourceKind::Group, name: "resizers".to_owned() };
    let earliest = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        operation: ConfigOperation::Set("earliest".to_owned()),
    };
    let call = AlterConfigs { resources: [(group, vec![earliest])].into(), validate_only: false };
    let admin = AdminClient::from_properties([("bootstrap.servers", bootstrap)])?;
    for outcome in admin.alter_configs(call).await.into_values() {
        outcome?;
    }

    let (done, mut progress) = watch::channel(Vec::new());
    let handler = move |job: ShareRecord| {
        let done = done.clone();
        async move {
            let image = resize(&job).await?;
            done.send_modify(|images| images.push(image));
            Ok(())
        }
    };
    // Stop once all five valid jobs are done. A real service would wait for a shutdown signal here.
    let shutdown = async {
        let _ = progress.wait_for(|images: &Vec<u32>| images.len() == 5).await;
    };
    let mut consumer = ShareConsumer::new(ShareConfig::new(bootstrap, "resizers")?)?;
    consumer.subscribe(["images"]);
    consumer.work(4, handler, shutdown).await?;
    let images = progress.borrow().clone();
    Ok(images)
}
