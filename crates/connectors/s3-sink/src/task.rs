//! One task: it sorts records into the files of their partitions, and decides when those close.

use crate::bucket::all;
use crate::clock::now_ms;
use crate::config::{Config, Nulls};
use crate::encoder::Encoder;
use crate::ledger::Ledgers;
use crate::memory::Share;
use crate::name::Facts;
use crate::partition::{Partition, Row};
use headwater_connector::{
    ByteString, Error, Origin, Record, SinkContext, SinkTask, TopicPartition, Written, async_trait,
};
use object_store::path::Path;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Each output keeps so many encoders for the partitions to share.
const ENCODERS_MAX: usize = 16;

pub(crate) struct Task {
    config: Config,
    ledgers: Ledgers,
    share: Share,
    context: SinkContext,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// For each output, the row of the current record.
    rows: Vec<Row>,
    /// For each output, the newest encoders with their topics. A tombstone must not get another topic's schema.
    encoders: Vec<VecDeque<(ByteString, Arc<Encoder>)>>,
}

/// A record whose rows are ready.
struct Prepared {
    time_ms: i64,
    closes_files: bool,
    /// For each output, the name of the file that the row starts.
    paths: [Option<Path>; 3],
}

impl Task {
    pub fn new(config: Config, ledgers: Ledgers, share: Share, context: SinkContext) -> Self {
        let (rows, encoders) =
            config.outputs.iter().map(|_| <(Row, VecDeque<_>)>::default()).unzip();
        Self { config, ledgers, share, context, partitions: BTreeMap::new(), rows, encoders }
    }

    async fn topic_id(context: &SinkContext, topic: &str) -> Result<Option<String>, Error> {
        match &context.topics {
            Some(topics) => topics.id(topic).await,
            None => Ok(None),
        }
    }

    /// Commits the chosen partitions.
    async fn commit(
        &mut self,
        is_chosen: impl Fn(&TopicPartition, &Partition, &Config) -> bool,
    ) -> Result<(), Error> {
        let (config, ledgers) = (&self.config, &self.ledgers);
        let chosen = self.partitions.iter_mut().filter(|(key, it)| is_chosen(key, it, config));
        let commits: Vec<_> = chosen.map(|(_, it)| it.commit(config, ledgers)).collect();
        all(commits).await?;
        self.count_memory();
        Ok(())
    }

    /// A commit passes the rejected records, so Kafka must have their dead letters first.
    async fn commit_one(
        &mut self,
        key: &TopicPartition,
        written: &mut Written,
    ) -> Result<(), Error> {
        self.context.report(written).await?;
        Box::pin(self.commit(|it, _, _| it == key)).await
    }

    fn count_memory(&mut self) {
        self.share.set(self.partitions.values().map(|it| it.bytes).sum());
    }

    /// Frees the memory of the largest partitions while the task holds too much.
    async fn shed(&mut self, written: &mut Written) -> Result<(), Error> {
        while self.share.is_over() {
            let largest = self.partitions.iter_mut().max_by_key(|(_, it)| it.bytes);
            let Some((key, partition)) = largest else { break };
            if partition.pack(&self.config, &self.ledgers).await? {
                self.count_memory();
            } else {
                let key = key.clone();
                self.commit_one(&key, written).await?;
            }
        }
        Ok(())
    }

    /// Returns the reason if the record is rejected.
    async fn write(
        &mut self,
        record: &Record,
        now_ms: i64,
        written: &mut Written,
    ) -> Result<Option<String>, Error> {
        let origin =
            record.origin.as_ref().ok_or_else(|| Error::fatal("a record has no origin"))?;
        let key = (origin.topic.clone(), origin.partition);
        if find(&mut self.partitions, &key)?.next.is_some_and(|next| origin.offset < next) {
            // The topic was made anew or has lost its end, so these are other records with old offsets.
            self.commit_one(&key, written).await?;
            let id = Self::topic_id(&self.context, &origin.topic).await?;
            let partition = find(&mut self.partitions, &key)?;
            partition.ledger.entry.start_again(id);
            partition.next = None;
            tracing::warn!(topic = &*key.0, partition = key.1, "the offsets have gone back");
        }
        let prepared = match self.prepare(&key, record, origin, now_ms) {
            Ok(Some(prepared)) => prepared,
            Ok(None) => return Ok(None),
            Err(reason) => return Ok(Some(reason)),
        };
        if prepared.closes_files {
            self.commit_one(&key, written).await?;
        }
        let partition = find(&mut self.partitions, &key)?;
        let others = self.share.bytes() - partition.bytes;
        partition.admit(&self.config, origin.offset, prepared.time_ms, now_ms);
        for (index, (row, path)) in self.rows.iter().zip(prepared.paths).enumerate() {
            partition.append((&self.config, &self.ledgers), index, row, path).await?;
        }
        partition.next = Some(origin.offset + 1);
        self.share.set(others + partition.bytes);
        if partition.is_due(&self.config, now_ms) {
            self.commit_one(&key, written).await?;
        }
        if self.share.is_over() {
            Box::pin(self.shed(written)).await?;
        }
        Ok(None)
    }

    /// Fills the rows, unless the record is ignored. It changes no file.
    fn prepare(
        &mut self,
        key: &TopicPartition,
        record: &Record,
        origin: &Origin,
        now_ms: i64,
    ) -> Result<Option<Prepared>, String> {
        let (config, is_tombstone) = (&self.config, record.value.value.is_null());
        match config.nulls {
            Nulls::Ignore if is_tombstone => return Ok(None),
            Nulls::Fail if is_tombstone => {
                return Err(
                    "the record is a tombstone; set behavior.on.null.values to ignore or write"
                        .into(),
                );
            }
            _ => {}
        }
        let partition = find(&mut self.partitions, key).map_err(|it| it.to_string())?;
        let names = || config.outputs.iter().map(|it| it.name_for(is_tombstone));
        let has_time = names().flatten().any(|it| it.has_time());
        let time_ms = match config.clock.time_of(record, now_ms) {
            Err(reason) if has_time => return Err(reason),
            time => time.unwrap_or(now_ms),
        };
        let time = if has_time { config.clock.local(time_ms)? } else { Default::default() };
        let facts = Facts { record, origin, time, generation: partition.ledger.entry.generation };
        let states = self.rows.iter_mut().zip(&mut self.encoders).zip(&partition.encoders);
        for (output, ((row, shared), last)) in config.outputs.iter().zip(states) {
            row.encoder = None;
            let Some(name) = output.name_for(is_tombstone) else { continue };
            let siblings = shared.iter().filter(|it| it.0 == origin.topic).map(|it| &it.1);
            let known = last.iter().chain(siblings).find(|it| it.fits(output, record));
            let encoder = match known {
                Some(known) => Arc::clone(known),
                None => {
                    let new = Arc::new(Encoder::new(output, record).map_err(|it| it.to_string())?);
                    shared.truncate(ENCODERS_MAX - 1);
                    shared.push_front((origin.topic.clone(), Arc::clone(&new)));
                    new
                }
            };
            encoder
                .encode(output, (record, origin), &mut row.bytes)
                .map_err(|it| it.to_string())?;
            name.group(&facts, &mut row.group)?;
            row.encoder = Some(encoder);
        }
        let closes_files = partition.ends_before(config, &self.rows, time_ms);
        let mut paths = [None, None, None];
        for (index, ((name, row), path)) in names().zip(&self.rows).zip(&mut paths).enumerate() {
            let name = name.filter(|_| closes_files || !partition.has_file(index, &row.group));
            *path = name.map(|it| it.path(&facts)).transpose()?;
        }
        Ok(Some(Prepared { time_ms, closes_files, paths }))
    }
}

fn find<'a>(
    partitions: &'a mut BTreeMap<TopicPartition, Partition>,
    key: &TopicPartition,
) -> Result<&'a mut Partition, Error> {
    partitions.get_mut(key).ok_or_else(|| Error::fatal("a record's partition is not open"))
}

#[async_trait]
impl SinkTask for Task {
    async fn open(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut ids = BTreeMap::new();
        for (topic, _) in partitions {
            if !ids.contains_key(topic) {
                ids.insert(topic, Self::topic_id(&self.context, topic).await?);
            }
        }
        let ledgers = &self.ledgers;
        let open = |key: &TopicPartition| {
            let key = key.clone();
            async move { ledgers.open(&key).await.map(|ledger| (key, ledger)) }
        };
        let opening: Vec<_> = partitions.iter().map(open).collect();
        let mut offsets = BTreeMap::new();
        for (key, mut ledger) in all(opening).await? {
            match (&ledger.entry.topic_id, ids.get(&key.0).cloned().flatten()) {
                (Some(old), Some(id)) if *old != id => ledger.entry.start_again(Some(id)),
                (None, id) => ledger.entry.topic_id = id,
                _ => {}
            }
            offsets.extend(ledger.entry.next.map(|next| (key.clone(), next)));
            self.partitions.insert(key, Partition::new(ledger, &self.config));
        }
        self.count_memory();
        Ok(offsets)
    }

    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let (mut written, now_ms) = (Written::default(), now_ms());
        for (index, record) in records.iter().enumerate() {
            if let Some(reason) = self.write(record, now_ms, &mut written).await? {
                written.reject(index, reason);
                if !self.context.tolerates_errors {
                    // The records before it become visible, so a person may set the offset past this one alone.
                    self.flush().await?;
                    break;
                }
            }
        }
        Ok(written)
    }

    async fn flush(&mut self) -> Result<(), Error> {
        self.commit(|_, _, _| true).await
    }

    async fn pre_commit(&mut self) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let firsts = self.partitions.iter().map(|(key, it)| Some((key.clone(), it.batch?.first)));
        Ok(firsts.flatten().collect())
    }

    async fn tick(&mut self) -> Result<(), Error> {
        let now_ms = now_ms();
        self.commit(|_, it, config| it.is_due(config, now_ms)).await?;
        self.shed(&mut Written::default()).await?;
        let files: usize = self.partitions.values().map(Partition::files_count).sum();
        self.context.progress.set("open_files", files);
        self.context.progress.set("buffered_bytes", self.share.bytes());
        Ok(())
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for key in partitions {
            if let Some(partition) = self.partitions.remove(key) {
                partition.discard(&self.ledgers).await;
            }
        }
        self.count_memory();
        Ok(())
    }
}
