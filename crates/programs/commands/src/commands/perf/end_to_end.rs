//! `headwater perf end-to-end`.
//!
//! One record at a time, which is what an idle cluster takes, or with `--rate` at an even pace (see
//! [`super::paced`]), which is what a busy one does.

use super::keys::Keys;
use super::latency::{Latencies, Percentiles};
use super::paced;
use crate::connect::with_client;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{Table, print};
use crate::producing::{parse_rate, start};
use crate::progress::Progress;
use clap::Args;
use headwater_client::{AdminClient, Client, Destination, Refusal, Subject};
use headwater_consumer::{Consumer, Settings, StartAt, TopicPartition};
use headwater_producer::{ProducerConfig, Record};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::{Records, Str};
use headwater_protocol::{ApiKey, Request};
use serde::Serialize;
use std::time::{Duration, Instant};

/// The newest version of Produce that names topics by name.
const PRODUCE_BY_NAME_MAX: i16 = 12;

/// Sends one record at a time, or so many a second, and waits until a consumer has them.
#[derive(Debug, Args)]
pub struct EndToEnd {
    /// The topic; its partition 0 is used. Brokers that allow it create a missing one
    topic: String,

    /// Records to send
    #[arg(long, short = 'n', value_name = "COUNT", default_value = "10000")]
    count: usize,

    /// Bytes of each record
    #[arg(long, value_name = "BYTES", default_value = "100")]
    size: usize,

    /// When a record counts as written: 1 (the leader has it) or -1 (all replicas in sync have it)
    #[arg(long, value_name = "COUNT", default_value = "1", allow_hyphen_values = true)]
    acks: i16,

    /// Send this many records a second instead of one after the other; a record's time begins when it is
    /// due
    #[arg(long, value_name = "RECORDS", value_parser = parse_rate)]
    rate: Option<f64>,

    #[command(flatten)]
    keys: Keys,
}

#[derive(Debug, Serialize)]
struct Report {
    records: usize,
    latency_ms: Percentiles,
}

impl EndToEnd {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        if !matches!(self.acks, -1 | 1) {
            return Err(Failure::usage("--acks: 1 or -1 is expected").into());
        }
        let format = global.output;
        with_client(global, |client| async move {
            let latencies = match self.rate {
                None => {
                    self.create_topic(&client, global).await?;
                    self.one_by_one(client).await?
                }
                Some(rate) => {
                    let load = paced::Load {
                        topic: &self.topic,
                        count: self.count,
                        size: self.size,
                        acks: self.acks,
                        rate,
                        keys: self.keys,
                    };
                    paced::measure(client, global, load).await?
                }
            };
            self.report(&latencies, format)
        })
    }

    /// Has the brokers create a topic that is missing, where they allow it, as for any producer. Its leader may
    /// refuse records for a moment, so one record is sent as a producer sends it.
    async fn create_topic(&self, client: &Client, global: &Global) -> Result<(), Failures> {
        let config = ProducerConfig {
            block_max: global.timeout,
            linger: Duration::ZERO,
            ..ProducerConfig::new(&global.bootstrap_server)
        };
        let producer = start(&AdminClient::on(client.clone()), config).await?;
        let key = self.keys.of(0);
        let value = vec![b'x'; self.size];
        let record = Record::to(&self.topic).partition(0).value(&value);
        let record = Record { key: key.as_ref().map(String::as_bytes), ..record };
        producer.send(record).await.map_err(Failure::from)?.await.map_err(Failure::from)?;
        Ok(())
    }

    async fn one_by_one(&self, client: Client) -> Result<Latencies, Failures> {
        let source = TopicPartition::new(self.topic.as_str(), 0);
        let place = Destination::Leader { topic: self.topic.clone(), partition: 0 };
        // The consumer's long poll must not stand in the producer's way.
        let connection = client
            .with_own_connections()
            .connection_to(&place)
            .await
            .map_err(headwater_client::AdminError::from)?;
        let call = |error| Failures::from(headwater_client::AdminError::Call(error));
        let version = connection.version::<ProduceRequest>().map_err(call)?;
        let version = version.min(PRODUCE_BY_NAME_MAX);
        let timeout = client.config().request_timeout;

        let mut consumer = Consumer::on(client.clone(), Settings::default());
        consumer.assign([(source.clone(), StartAt::Latest)]);
        let value = vec![b'x'; self.size];
        let mut durations = Latencies::default();
        let mut progress = Progress::records("sending", self.count as u64);
        // The first record finds out where the end is, and warms everything up.
        for number in 0..=self.count {
            let key = self.keys.of(number as u64);
            let request = self.request(key.as_deref(), &value)?;
            let begun = Instant::now();
            let answer = connection.send(&request, version, timeout).await.map_err(call)?;
            if number == 0 {
                let offset = placed(answer.await.map_err(call)?, &source)?;
                consumer.seek(&source, StartAt::Offset(offset)).map_err(Failures::from)?;
                consumer.poll_one().await?;
                continue;
            }
            consumer.poll_one().await?;
            durations.add(begun.elapsed());
            progress.add(1);
            placed(answer.await.map_err(call)?, &source)?;
        }
        drop(progress);
        consumer.close().await?;
        Ok(durations)
    }

    fn report(&self, latencies: &Latencies, format: Format) -> Result<(), Failures> {
        let report = Report { records: self.count, latency_ms: latencies.percentiles() };
        print(format, &report, |report, out| {
            let mut table =
                Table::new([">RECORDS", ">P50 MS", ">P90 MS", ">P99 MS", ">P99.9 MS", ">MAX MS"]);
            let times = &report.latency_ms;
            let times = [times.p50, times.p90, times.p99, times.p999, times.max];
            let times = times.into_iter().map(|time| format!("{time:.3}"));
            table.row([report.records.to_string()].into_iter().chain(times));
            table.write(out)
        })
    }

    fn request(&self, key: Option<&str>, value: &[u8]) -> Result<ProduceRequest, Failure> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let timestamp = now.map_or(0, |now| i64::try_from(now.as_millis()).unwrap_or(i64::MAX));
        let key = key.map(str::as_bytes);
        let record = NewRecord { timestamp, key, value: Some(value), headers: &[] };
        let batch = builder.push(record).and_then(|()| builder.finish());
        let batch = batch.map_err(|error| Failure::failed(format!("--size: {error}")))?;
        let data = PartitionProduceData {
            records: Some(Records::in_memory(batch.into_bytes())),
            ..Default::default()
        };
        let topic = TopicProduceData {
            name: Str::from(self.topic.as_str()),
            partition_data: vec![data],
            ..Default::default()
        };
        Ok(ProduceRequest {
            acks: self.acks,
            timeout_ms: 30_000,
            topic_data: vec![topic],
            ..Default::default()
        })
    }
}

/// The record's offset, or the broker's no.
fn placed(
    answer: <ProduceRequest as Request>::Response,
    source: &TopicPartition,
) -> Result<i64, Failures> {
    let answer = answer.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
    let Some(answer) = answer else {
        return Err(Failure::failed("the broker's answer says nothing of the record").into());
    };
    let subject =
        || Subject::Partition { topic: source.topic.to_string(), partition: source.partition };
    let message = answer.error_message.as_deref();
    match Refusal::from_code(ApiKey::Produce, subject, answer.error_code, message) {
        Some(refusal) => Err(headwater_client::AdminError::from(refusal).into()),
        None => Ok(answer.base_offset),
    }
}
