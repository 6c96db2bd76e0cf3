//! Reads all partitions of some topics without a group. The oldest record comes first, as in a task of a persistent query.

use crate::limits::{PREFETCH_BYTES, QUEUED_RECORDS_MAX, RETRY_PAUSE, TOPICS_INTERVAL};
use crate::refusal::{Outcome, Refusal};
use crate::topics::{self, Topics};
use headwater_client::AdminClient;
use headwater_client::admin::OffsetSpec;
use headwater_consumer::{
    Consumer, Isolation, OffsetReset, Record, Settings, StartAt, TopicPartition,
};
use headwater_streams::Header;
use headwater_streams::core::{Inputs, Next, RawRecord};
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout};

struct Source {
    partition: TopicPartition,
    /// The committed end when the reader began.
    first_end: i64,
    is_paused: bool,
}

pub(super) struct Reader {
    admin: AdminClient,
    consumer: Consumer,
    topics: Topics,
    /// In the order of the queues.
    sources: Vec<Source>,
    inputs: Inputs<Record>,
    checked: Instant,
    /// The reader leaves out the records that came after its start.
    pub is_bounded: bool,
}

impl Reader {
    /// `starts` says for each topic where to begin. The places are fixed when the call returns.
    pub async fn open(admin: &AdminClient, starts: BTreeMap<String, OffsetSpec>) -> Outcome<Self> {
        let topics = topics::find(admin, starts.keys().cloned().collect()).await?;
        let (mut sources, mut places) = (Vec::new(), Vec::new());
        for (name, start) in starts {
            let topic = topics::existing(&topics, &name)?;
            let firsts = topics::offsets(admin, &name, topic, start).await?;
            let ends = topics::offsets(admin, &name, topic, OffsetSpec::Latest).await?;
            for ((number, first), first_end) in (0..).zip(firsts).zip(ends) {
                let partition = TopicPartition::new(name.as_str(), number);
                places.push((partition.clone(), StartAt::Offset(first)));
                sources.push(Source { partition, first_end, is_paused: false });
            }
        }
        let settings = Settings {
            isolation: Isolation::ReadCommitted,
            offset_reset: OffsetReset::Earliest,
            prefetch_bytes: PREFETCH_BYTES,
            // A partition that is resumed waits for the end of the fetch that is under way.
            fetch_max_wait_ms: 100,
            ..Settings::default()
        };
        let mut consumer = Consumer::on(admin.client().clone(), settings);
        consumer.assign(places);
        let inputs = Inputs::new(sources.iter().map(|_| -1), Some(0));
        let (admin, checked) = (admin.clone(), Instant::now());
        Ok(Self { admin, consumer, topics, sources, inputs, checked, is_bounded: false })
    }

    /// The next record, if no partition can have an older one. `time_of` gives the time of a record.
    pub fn next(&mut self, mut time_of: impl FnMut(&Record) -> i64) -> Option<Record> {
        match self.inputs.next(0, |_, record| time_of(record)) {
            Next::Record(_, record) => Some(record),
            Next::Wait(_) => None,
        }
    }

    /// Whether a bounded reader has given all its records.
    pub fn has_ended(&self) -> bool {
        self.inputs.queues.iter().all(|queue| queue.is_caught_up && queue.records.is_empty())
    }

    /// Waits a while for more records.
    pub async fn fill(&mut self) -> Outcome {
        if self.checked.elapsed() >= TOPICS_INTERVAL {
            let now = topics::find(&self.admin, self.topics.keys().cloned().collect()).await;
            if let Some(topic) = now.ok().and_then(|now| topics::deleted(&self.topics, &now)) {
                return Err(Refusal::failed(format_args!("the topic {topic} was deleted")));
            }
            self.checked = Instant::now();
        }
        for (source, queue) in self.sources.iter_mut().zip(&self.inputs.queues) {
            let is_full =
                queue.records.len() > QUEUED_RECORDS_MAX || (self.is_bounded && queue.is_caught_up);
            match (std::mem::replace(&mut source.is_paused, is_full), is_full) {
                (false, true) => self.consumer.pause(&source.partition).map_err(Refusal::failed)?,
                (true, false) => {
                    self.consumer.resume(&source.partition).map_err(Refusal::failed)?
                }
                _ => {}
            }
        }
        // A partition can reach its end without a record, behind the marker of a transaction.
        let is_idle = self.has_ended() && !self.is_bounded;
        let patience = if is_idle { TOPICS_INTERVAL } else { RETRY_PAUSE };
        if let Ok(batch) = timeout(patience, self.consumer.poll_batch()).await {
            let batch = batch.map_err(Refusal::failed)?;
            let mut all = self.sources.iter().zip(&mut self.inputs.queues);
            if let Some((source, queue)) = all.find(|it| it.0.partition == *batch.source()) {
                let end = if self.is_bounded { source.first_end } else { i64::MAX };
                queue.records.extend(batch.into_iter().filter(|record| record.offset() < end));
            }
        }
        let positions = self.consumer.handle();
        for (source, queue) in self.sources.iter().zip(&mut self.inputs.queues) {
            let has_first = positions.position(&source.partition) >= Some(source.first_end);
            let lag = positions.lag(&source.partition).filter(|_| !self.is_bounded);
            queue.is_caught_up = lag.map_or(has_first, |lag| lag == 0);
        }
        Ok(())
    }
}

/// Lends a record in the form that a task takes.
pub(super) fn with_raw<T>(record: &Record, take: impl FnOnce(RawRecord<'_>) -> T) -> T {
    let headers = record.headers().map(|header| {
        let name = String::from_utf8_lossy(header.key);
        header.value.map_or_else(|| Header::null(&*name), |value| Header::new(&*name, value))
    });
    let (key, value, headers) = (record.key(), record.value(), &headers.collect::<Vec<_>>());
    take(RawRecord { key, value, timestamp: record.timestamp(), headers })
}
