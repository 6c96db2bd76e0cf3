//! All keys of one partition are slow, and those of another are fast.

use crate::consumer_calls::NAME;
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_simulation::{Cluster, ProgramResult};
use tokio::sync::watch;
use tokio::time::{Duration, sleep, timeout};

const RECORDS: usize = 400;

#[test]
fn many_slow_keys_leave_handlers_for_another_partition() {
    let cluster = Cluster::new(1).calm().set("num.partitions", "2").without_comparison();
    cluster.run(|it| it.program("worker", worker)).assert_ok();
}

async fn worker(bootstrap: String) -> ProgramResult {
    let producer = Producer::new(ProducerConfig::new(&bootstrap))?;
    for number in 0..2 * RECORDS as i32 {
        let key = number.to_string();
        drop(producer.send(Record::to(NAME).partition(number % 2).key(&key)).await?);
    }
    producer.flush().await;
    let config = ConsumerConfig::new(&bootstrap)?.group(NAME);
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest))?;
    consumer.subscribe([NAME])?;
    let (fast, mut finished) = watch::channel(0);
    let handler = move |record: headwater_consumer::Record| {
        let (fast, is_fast) = (fast.clone(), record.partition() == 1);
        async move {
            sleep(Duration::from_millis(if is_fast { 2 } else { 5_000 })).await;
            fast.send_modify(|count| *count += usize::from(is_fast));
            Ok(())
        }
    };
    tokio::spawn(consumer.work(16, handler, std::future::pending()));
    // The slow partition alone takes 125 s.
    timeout(Duration::from_secs(30), finished.wait_for(|count| *count == RECORDS)).await??;
    Ok(())
}
