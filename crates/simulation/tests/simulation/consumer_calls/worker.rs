//! A member that runs the worker loop, with slow and failing handlers.

use crate::consumer_calls::KEYS;
use crate::consumer_calls::member::{Member, below, panic_quietly, up_to_ms};
use headwater_client::internal::RecordWriter;
use headwater_consumer::{Consumer, JobError, Record, RecordHeader, WorkOptions};
use headwater_producer::{Producer, ProducerConfig};
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

impl Member {
    pub async fn work(self, consumer: Consumer) {
        let concurrency = 1 + below(8) as usize;
        let mut options = WorkOptions::new(concurrency)
            .attempts_max(1 + below(4) as u32)
            .retry_delay(up_to_ms(300), up_to_ms(1_000))
            .shutdown_timeout(self.shutdown_time());
        if !self.misbehaves(3) {
            let producer = Producer::new(ProducerConfig::new(&self.bootstrap)).unwrap();
            options = options.dead_letter_topic(DeadLetters(producer, self.clone()), "dead");
        }
        self.note(&format!("work({concurrency})"));
        let (member, slots) = (self.clone(), Arc::new(Semaphore::new(concurrency)));
        let handler = move |record| member.clone().handle(record, Arc::clone(&slots));
        let handle = consumer.handle();
        let shutdown = async {
            let end = Instant::now() + up_to_ms(10_000);
            while Instant::now() < end {
                sleep(up_to_ms(400)).await;
                self.interfere(&handle);
            }
            self.note("stop the worker");
        };
        self.check_stop(&consumer.work(options, handler, shutdown).await);
    }

    async fn handle(self, record: Record, slots: Arc<Semaphore>) -> Result<(), JobError> {
        let (partition, offset) = (record.partition(), record.offset());
        let slot = slots.try_acquire();
        if slot.is_err() {
            self.ledger.fail("too many handlers run");
        }
        if offset >= KEYS && !self.ledger.is_finished(partition, offset - KEYS) {
            self.ledger.fail(&format!("{partition}@{offset} overtook a record of its key"));
        }
        sleep(self.handler_time()).await;
        match below(40) {
            0 => panic_quietly(),
            1 => Err(JobError::reject("invalid")),
            2..6 => Err(JobError::retry("unavailable")),
            _ => {
                self.ledger.finish(partition, offset);
                Ok(())
            }
        }
    }
}

/// A producer that counts a record as finished once the dead letter topic has it.
struct DeadLetters(Producer, Member);

impl RecordWriter for DeadLetters {
    fn write<'a>(
        &'a self,
        topic: &'a str,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [RecordHeader<'a>],
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>> {
        let Self(producer, member) = self;
        Box::pin(async move {
            if member.misbehaves(4) {
                return Err("refused".to_owned());
            }
            producer.write(topic, key, value, headers).await?;
            let value = std::str::from_utf8(value.unwrap()).unwrap();
            let (partition, offset) = value.split_once(' ').unwrap();
            member.ledger.finish(partition.parse().unwrap(), offset.parse().unwrap());
            Ok(())
        })
    }
}
