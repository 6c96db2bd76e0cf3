//! Reads all partitions of some topics without a group. The oldest record comes first, as in a task of a persistent query.

use super::record::Record;
use crate::budgets::{prefetch_bytes, query_too_large, queued_bytes_max};
use crate::limits::{QUEUED_RECORDS_MAX, RETRY_PAUSE, TOPICS_INTERVAL};
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use crate::throttle::Throttle;
use crate::topics::{self, Topics};
use headwater_client::AdminClient;
use headwater_client::admin::OffsetSpec;
use headwater_consumer::{
    Batch, Consumer, ConsumerError, Isolation, OffsetReset, Settings, StartAt, TopicPartition,
};
use headwater_settings::{Budget, Charge, Memory, Pool};
use headwater_streams::internal::{Inputs, Next};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The queues of one reader get this fraction of the free budget.
const QUEUES_FRACTION: usize = 3;

struct Source {
    partition: TopicPartition,
    /// The committed end when the reader last asked for it.
    end: i64,
    is_paused: bool,
}

pub(crate) struct Reader {
    admin: AdminClient,
    consumer: Consumer,
    topics: Topics,
    /// In the order of the queues.
    sources: Vec<Source>,
    inputs: Inputs<Record>,
    /// The keys and values in `inputs`. The charge has those beyond two prefetches.
    queued_bytes: usize,
    charge: Charge,
    checked: Instant,
    warnings: Throttle,
    /// The reader leaves out the records that came after its start.
    pub is_bounded: bool,
    /// Before it gives a new record, the reader asks for the ends of all partitions. The consumer's lag can be old,
    /// so one partition could otherwise overtake another after a slow client has held the query up.
    pub checks_ends: bool,
    has_stale_ends: bool,
    /// The offsets that the brokers deleted before the reader got to them.
    pub deleted_count: u64,
}

impl Reader {
    /// `starts` says for each topic where to begin. The places are fixed when the call returns.
    pub async fn open(shared: &Shared, starts: BTreeMap<String, OffsetSpec>) -> Outcome<Self> {
        let admin = &shared.admin;
        let topics = topics::find(admin, starts.keys().cloned().collect()).await?;
        let (mut sources, mut places) = (Vec::new(), Vec::new());
        for (name, start) in starts {
            let topic = topics::existing(&topics, &name)?;
            let firsts = topics::offsets(admin, &name, topic, start).await?;
            let ends = topics::offsets(admin, &name, topic, OffsetSpec::Latest).await?;
            for ((number, first), end) in (0..).zip(firsts).zip(ends) {
                let partition = TopicPartition::new(name.as_str(), number);
                places.push((partition.clone(), StartAt::Offset(first)));
                sources.push(Source { partition, end, is_paused: false });
            }
        }
        let settings = Settings {
            isolation: Isolation::ReadCommitted,
            offset_reset: OffsetReset::None,
            prefetch_bytes: prefetch_bytes(),
            // A partition that is resumed waits for the end of the fetch that is under way.
            fetch_max_wait_ms: 100,
            ..Settings::default()
        };
        let mut consumer = Consumer::on(admin.client().clone(), settings);
        consumer.assign(places);
        let inputs = Inputs::new(sources.iter().map(|_| -1), Some(0));
        let (admin, checked) = (admin.clone(), Instant::now());
        Ok(Self {
            admin,
            consumer,
            topics,
            sources,
            inputs,
            queued_bytes: 0,
            charge: shared.budgets.transient.charge(0),
            checked,
            warnings: Throttle::default(),
            is_bounded: false,
            checks_ends: false,
            has_stale_ends: false,
            deleted_count: 0,
        })
    }

    /// For the server's own work, which other queries must not fail.
    pub fn without_budget(self) -> Self {
        let unlimited = Pool::new(Memory::default()).account(Budget::PushQueries);
        Self { charge: unlimited.charge(0), ..self }
    }

    /// The next record, if no partition can have an older one. `time_of` gives the time of a record.
    pub fn next(&mut self, mut time_of: impl FnMut(&Record) -> i64) -> Option<Record> {
        match self.inputs.next(0, |_, record| time_of(record)) {
            Next::Record(_, record) => {
                self.queued_bytes = self.queued_bytes.saturating_sub(record.bytes());
                Some(record)
            }
            Next::Wait(_) => None,
        }
    }

    /// Whether a bounded reader has given all its records.
    pub fn has_ended(&self) -> bool {
        self.inputs.queues.iter().all(|queue| queue.is_caught_up && queue.records.is_empty())
    }

    /// Waits a while for more records.
    pub async fn fill(&mut self) -> Outcome {
        self.fill_within(Duration::MAX).await
    }

    /// The same, but it waits at most `wait` for a record.
    pub async fn fill_within(&mut self, wait: Duration) -> Outcome {
        if self.checked.elapsed() >= TOPICS_INTERVAL {
            self.check_topics().await?;
        }
        let beyond = self.queued_bytes.saturating_sub(2 * prefetch_bytes());
        // While the budget is full, two more prefetches are free.
        if !self.charge.resize_if_room(beyond)
            && beyond > self.charge.bytes() + 2 * prefetch_bytes()
        {
            return Err(query_too_large(self.charge.account().refuse()));
        }
        let records_max =
            if self.queued_bytes > queued_bytes_max() { 0 } else { QUEUED_RECORDS_MAX };
        for (source, queue) in self.sources.iter_mut().zip(&self.inputs.queues) {
            let is_full =
                queue.records.len() > records_max || (self.is_bounded && queue.is_caught_up);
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
        match timeout(patience.min(wait), self.consumer.poll_batch()).await {
            Ok(Ok(batch)) => self.enqueue(batch)?,
            Ok(Err(error)) => self.recover(error).await?,
            Err(_) => {}
        }
        if self.has_stale_ends {
            match self.update_ends().await {
                Ok(()) => self.has_stale_ends = false,
                Err(error) if self.warnings.admits() => {
                    tracing::warn!(%error, "a push query waits for the end offsets of its sources");
                }
                Err(_) => {}
            }
        }
        let positions = self.consumer.handle();
        for (source, queue) in self.sources.iter().zip(&mut self.inputs.queues) {
            let is_at_end = positions.position(&source.partition) >= Some(source.end);
            let lag =
                positions.lag(&source.partition).filter(|_| !self.is_bounded && !self.checks_ends);
            queue.is_caught_up = !self.has_stale_ends && lag.map_or(is_at_end, |lag| lag == 0);
        }
        Ok(())
    }

    /// Once the queues are full, it copies only a partition's share of the batch, and fetches the rest again later.
    fn enqueue(&mut self, batch: Batch) -> Outcome {
        let share = self.share_bytes();
        let mut all = self.sources.iter().zip(&mut self.inputs.queues);
        let Some((source, queue)) = all.find(|it| it.0.partition == *batch.source()) else {
            return Ok(());
        };
        let end = if self.is_bounded { source.end } else { i64::MAX };
        let before = self.queued_bytes;
        for fetched in batch.into_iter().filter(|record| record.offset() < end) {
            let record = match share {
                None => Record::Shared(fetched),
                Some(share) if self.queued_bytes - before <= share => Record::copy(&fetched),
                Some(_) => {
                    let rest = StartAt::Offset(fetched.offset());
                    self.consumer.seek(&source.partition, rest).map_err(Refusal::failed)?;
                    break;
                }
            };
            self.queued_bytes += record.bytes();
            queue.records.push_back(record);
        }
        let is_new = queue.records.back().is_some_and(|it| it.offset() >= source.end);
        self.has_stale_ends |= is_new && self.checks_ends && self.sources.len() > 1;
        Ok(())
    }

    /// The bytes that one partition may add to full queues.
    fn share_bytes(&self) -> Option<usize> {
        let account = self.charge.account();
        if self.queued_bytes <= prefetch_bytes() || !account.is_limited() {
            return None;
        }
        let left = account.room().saturating_add(self.charge.bytes());
        Some((left / QUEUES_FRACTION).max(prefetch_bytes()) / self.sources.len().max(1))
    }

    async fn check_topics(&mut self) -> Outcome {
        let now = topics::find(&self.admin, self.topics.keys().cloned().collect()).await;
        if let Ok(now) = now {
            if let Some(topic) = topics::deleted(&self.topics, &now) {
                return Err(Refusal::failed(format_args!("the topic {topic} was deleted")));
            }
            if !self.is_bounded {
                self.add_partitions(&now);
            }
        }
        self.checked = Instant::now();
        // A log can shrink, and the reader must not wait for its old end.
        self.has_stale_ends |= self.checks_ends && !self.has_ended();
        Ok(())
    }

    /// Reads added partitions from their start. The sources stay in the order of their topics.
    fn add_partitions(&mut self, now: &Topics) {
        let mut index = 0;
        for (name, topic) in &mut self.topics {
            index += topic.size.partitions.unsigned_abs() as usize;
            let count = now.get(name).map_or(0, |it| it.size.partitions);
            for number in topic.size.partitions..count {
                let partition = TopicPartition::new(name.as_str(), number);
                self.consumer.assign_more([(partition.clone(), StartAt::Earliest)]);
                self.sources.insert(index, Source { partition, end: 0, is_paused: false });
                self.inputs.queues.splice(index..index, Inputs::new([-1], None).queues);
                (index, topic.size.partitions) = (index + 1, number + 1);
                self.has_stale_ends |= self.checks_ends;
            }
        }
    }

    async fn update_ends(&mut self) -> Outcome {
        let ends = self.offsets(OffsetSpec::Latest).await?;
        self.sources.iter_mut().zip(ends).for_each(|(source, end)| source.end = end);
        Ok(())
    }

    /// One offset for each source.
    async fn offsets(&mut self, which: OffsetSpec) -> Outcome<Vec<i64>> {
        let mut all = Vec::new();
        for (name, topic) in &self.topics {
            all.extend(topics::offsets(&self.admin, name, topic, which).await?);
        }
        Ok(all)
    }

    /// Goes on at the next record that exists, if the log no longer has the reader's position.
    async fn recover(&mut self, error: ConsumerError) -> Outcome {
        self.check_topics().await?;
        let (partition, next) = match &error {
            ConsumerError::Truncated { partition, end, .. } => (partition, *end),
            ConsumerError::OffsetOutOfRange { partition, offset, .. } => {
                let firsts = self.offsets(OffsetSpec::Earliest).await?;
                let found = self.sources.iter().zip(firsts).find(|it| it.0.partition == *partition);
                let first = found.map_or(0, |(_, first)| first);
                self.deleted_count += u64::try_from(first - offset).unwrap_or(0);
                (partition, first)
            }
            _ => return Err(Refusal::failed(error)),
        };
        if self.warnings.admits() {
            tracing::warn!(%error, next, "the brokers have deleted records that a query needs");
        }
        self.consumer.seek(partition, StartAt::Offset(next)).map_err(Refusal::failed)
    }
}
