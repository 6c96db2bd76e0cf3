//! Hands the records of one request to the shared producer. The request waits only after its last record.

use crate::call::Call;
use crate::limits::TOPIC_WAIT;
use crate::refusal::{Outcome, Refusal, code};
use futures_util::FutureExt;
use headwater_producer::{Delivery, Disposition, ProduceError, Record, RecordPlace};
use tokio::time::timeout;

/// A record on its way, or the reason why the producer has not taken it.
pub(crate) type Sent = Outcome<Delivery>;

pub(crate) struct Sender<'a> {
    call: &'a Call,
    pub topic: &'a str,
    /// The producer's count, which may be old.
    pub partitions: usize,
    /// Whether this request has asked a broker for the count. It asks only once, because it may have many records.
    has_asked: bool,
    /// After a wait in vain the further records fail at once. They also must not overtake the failed one.
    stuck: Option<ProduceError>,
}

impl<'a> Sender<'a> {
    /// A sender to the path's topic. For a topic that the producer knows, it asks no broker.
    pub async fn new(call: &'a Call) -> Outcome<Self> {
        let (topic, producer) = (call.topic_name()?, &call.shared.producer);
        let partitions = match timeout(TOPIC_WAIT, producer.partitions(topic)).await {
            Ok(count) => count?,
            // The producer would wait for `max.block.ms`, in the hope that somebody creates the topic.
            Err(_) => call.topic().await?.partitions.len(),
        };
        Ok(Self { call, topic, partitions, has_asked: false, stuck: None })
    }

    /// Refuses a partition that the topic lacks.
    pub async fn check(&mut self, partition: i32) -> Outcome<()> {
        let index = usize::try_from(partition).unwrap_or(usize::MAX);
        if index >= self.partitions && !self.has_asked {
            self.partitions = self.call.topic().await?.partitions.len();
            self.has_asked = true;
        }
        let missing =
            || Refusal { error_code: code::NO_PARTITION, ..self.call.no_partition(partition) };
        (index < self.partitions).then_some(()).ok_or_else(missing)
    }

    pub async fn send(&mut self, record: Record<'_>) -> Sent {
        if let Some(error) = &self.stuck {
            return Err(error.clone().into());
        }
        let sent = self.call.shared.producer.send(Record { topic: self.topic, ..record }).await;
        Ok(sent.inspect_err(|error| {
            self.stuck = (error.disposition() == Disposition::Retriable).then(|| error.clone());
        })?)
    }

    /// Whether a record has waited in vain, so that no later one may follow it.
    pub fn is_stuck(&self) -> bool {
        self.stuck.is_some()
    }

    /// Sends the batches without their linger, because this request has no more records.
    pub fn finish(self) {
        if !self.call.shared.config.lingers {
            // The first poll begins the flush. The deliveries tell its end.
            self.call.shared.producer.flush().now_or_never();
        }
    }
}

pub(crate) async fn delivered(sent: Sent) -> Outcome<RecordPlace> {
    Ok(sent?.await?)
}
