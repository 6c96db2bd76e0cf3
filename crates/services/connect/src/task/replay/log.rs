//! Reads the committed records of one topic by their offsets.

use crate::task::Environment;
use crate::task::clients::{Reader, consumer_error};
use headwater_client::TopicId;
use headwater_client::admin::OffsetSpec;
use headwater_connector::{Error, Properties};
use headwater_consumer::{OffsetReset, Record as Raw, StartAt, TopicPartition};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A position can move without records, so the reader looks at it so often.
const POLL_TIME: Duration = Duration::from_millis(100);
const READ_TIME_MAX: Duration = Duration::from_secs(120);
/// The reader seeks instead of reading past more offsets than this.
const GAP_MAX: i64 = 1_000;

pub(in crate::task) struct Log {
    /// A topic that does not exist has no id and no partitions.
    pub id: Option<TopicId>,
    /// The offsets of each partition when the log was opened.
    pub partitions: BTreeMap<i32, Range<i64>>,
    topic: String,
    reader: Reader,
    /// The partition and the offset of the last read. `fetched` continues from there.
    last: Option<(i32, i64)>,
    fetched: VecDeque<Raw>,
}

impl Log {
    pub async fn open(
        worker: &Environment,
        config: &Properties,
        topic: &str,
    ) -> Result<Self, Error> {
        let reader = Reader::new(worker, config, None, OffsetReset::Earliest)?;
        let described = reader.describe(vec![topic.to_owned()]).await?;
        let starts = reader.offsets(&described, OffsetSpec::Earliest).await?;
        let ends = reader.offsets(&described, OffsetSpec::Latest).await?;
        let partitions =
            starts.iter().filter_map(|(key, start)| Some((key.partition, *start..*ends.get(key)?)));
        let (id, partitions) = (described.first().map(|it| it.id), partitions.collect());
        Ok(Self {
            id,
            partitions,
            topic: topic.to_owned(),
            reader,
            last: None,
            fetched: VecDeque::new(),
        })
    }

    /// Compaction may have removed records of the last read below this offset.
    pub fn compacted_end(&self, partition: i32) -> i64 {
        self.reader.consumer.handle().compacted_end(&TopicPartition::new(&*self.topic, partition))
    }

    /// The first record within these offsets, which must not pass the log's end. Ascending reads are cheap.
    pub async fn first(
        &mut self,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<Option<Raw>, Error> {
        let log = self.partitions.get(&partition);
        if offsets.is_empty() || log.is_none_or(|it| offsets.end <= it.start) {
            return Ok(None);
        }
        let (key, consumer) =
            (TopicPartition::new(&*self.topic, partition), &mut self.reader.consumer);
        let last = self.last.replace((partition, offsets.start));
        if !last
            .is_some_and(|it| it.0 == partition && (0..=GAP_MAX).contains(&(offsets.start - it.1)))
        {
            self.fetched.clear();
            consumer.assign([(key.clone(), StartAt::Offset(offsets.start))]);
        }
        let began = Instant::now();
        loop {
            self.fetched.drain(..self.fetched.partition_point(|it| it.offset() < offsets.start));
            if let Some(record) = self.fetched.front() {
                return Ok((record.offset() < offsets.end).then(|| record.clone()));
            } else if consumer.handle().position(&key).is_some_and(|it| it >= offsets.end) {
                return Ok(None);
            } else if began.elapsed() > READ_TIME_MAX {
                let fix = "look for an open transaction or an offline partition";
                return Err(Error::transient(format_args!("reading {key} has timed out: {fix}")));
            }
            if let Ok(batch) = timeout(POLL_TIME, consumer.poll_batch()).await {
                self.fetched.extend(batch.map_err(|error| consumer_error(&error))?);
            }
        }
    }
}
