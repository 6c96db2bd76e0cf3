//! Hands the records of one request to the shared producer. The request waits only after its last record.

use crate::call::Call;
use crate::limits::TOPIC_WAIT;
use crate::refusal::{Outcome, Refusal, code};
use axum::http::StatusCode;
use futures_util::FutureExt;
use headwater_client::MetadataRequestFor;
use headwater_http::{Operation, Resource};
use headwater_producer::{Delivery, Disposition, ProduceError, Record, RecordMetadata};
use std::pin::pin;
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
        if call.caller.is_enforced() {
            producer.disable_topic_creation();
            if producer.partitions(topic).now_or_never().is_none() {
                create_topic(call).await;
            }
        }
        let partitions = match timeout(TOPIC_WAIT, producer.partitions(topic)).await {
            Ok(count) => count?,
            // The producer would wait for `max.block.ms`, in the hope that somebody creates the topic.
            Err(_) => match call.topic().await {
                Err(missing) if missing.status() == StatusCode::NOT_FOUND => {
                    let creation = call.caller.need_topic(Operation::Create, topic);
                    return Err(creation
                        .err()
                        .map_or(missing.clone(), |it| it.at(missing.message)));
                }
                found => found?.partitions.len(),
            },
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

pub(crate) async fn delivered(call: &Call, sent: Sent) -> Outcome<RecordMetadata> {
    let mut delivery = pin!(sent?);
    loop {
        match timeout(TOPIC_WAIT, &mut delivery).await {
            Ok(place) => return Ok(place?),
            // The topic may have been deleted since the producer has looked it up.
            Err(_) => create_topic(call).await,
        }
    }
}

/// Lets the brokers create the path's topic, if it is missing and `auto.create.topics.enable` is on.
///
/// Under ACLs the producer must not do that by itself, because it cannot tell its callers apart.
async fn create_topic(call: &Call) {
    let topic = call.name("topic");
    if call.caller.is_enforced() && call.caller.allows(Operation::Create, Resource::Topic(topic)) {
        let wanted = MetadataRequestFor::TopicsToWrite(vec![topic.to_owned()]);
        // The producer reports a topic that stays missing.
        let _ = timeout(TOPIC_WAIT, call.shared.producer.client().refresh(&wanted)).await;
    }
}
