//! One task: it routes records to their tables, and decides when those commit.

mod gaps;
mod replay;
mod rows;
mod verify;

use crate::catalog::Catalog;
use crate::commit::Positions;
use crate::gaps::{Coverage, Reason};
use crate::maintenance::{Maintenance, Work};
use crate::now_ms;
use crate::offsets::Position;
use crate::settings::AUTO_CREATE;
use crate::table::{Shared, Table};
use crate::warehouse::Claim;
use headwater_connector::internal::{Notice, Replay, Replayed, Verify};
use headwater_connector::{
    Error, Json, Origin, Record, SinkContext, SinkPosition, SinkStart, SinkTask, TopicPartition,
    Written, async_trait, json,
};
use headwater_s3_sink::Share;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A task keeps this many dynamic tables loaded, and the counts of this many tables.
const TABLES_MAX: usize = 256;
/// A table with this many uploaded files commits early.
const FILES_MAX: usize = 1000;
/// The owner of a built-in table looks for new addresses and requests so often.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct Task {
    shared: Shared,
    share: Share,
    context: SinkContext,
    partitions: BTreeMap<TopicPartition, Cursor>,
    /// `None` is a table that did not exist at the last look.
    tables: BTreeMap<Arc<str>, Option<Table>>,
    /// The tables of the current record.
    targets: Vec<Arc<str>>,
    counts: BTreeMap<String, Counts>,
    committed: Instant,
    renewed: Instant,
    maintenance: BTreeMap<Arc<str>, Maintenance>,
    /// The gaps and generations of a topic's table, with the starts that it has not stored yet.
    coverage: Coverage,
    refreshed: Instant,
    /// The partitions whose start has no generation yet.
    undecided: BTreeSet<TopicPartition>,
    /// The generation of the dead letter that a replay is adding.
    replayed_generation: Option<i64>,
}

/// The task's place in a partition.
#[derive(Default)]
struct Cursor {
    topic_id: Option<String>,
    /// The position that the worker has got.
    offered: Option<SinkPosition>,
    start: Option<SinkPosition>,
    last: Option<Origin>,
    /// The worker has passed offsets up to here without giving their records.
    passed: Option<SinkPosition>,
    first_uncommitted: Option<i64>,
    gaps: gaps::Pending,
}

impl Cursor {
    /// The position after all that the task has got.
    fn position(&self) -> Option<SinkPosition> {
        let all =
            [self.start.clone(), self.last.as_ref().map(Origin::position), self.passed.clone()];
        all.into_iter().flatten().max_by_key(|it| it.next)
    }
}

/// A table's entry in the fact `tables`.
#[derive(Default, Deserialize, Serialize)]
struct Counts {
    rows: i64,
    commits: u64,
    failed_commits: u64,
    /// The times that a routed table was found rolled back or dropped.
    gaps: u64,
    last_commit_ms: Option<i64>,
    table_rows: Option<i64>,
    #[serde(flatten)]
    maintenance: Option<Work>,
}

impl Task {
    pub fn new(shared: Shared, share: Share, context: SinkContext) -> Self {
        // The counts outlive a restart of the task.
        let counts =
            context.progress.all().remove("tables").and_then(|it| serde_json::from_value(it).ok());
        Self {
            shared,
            share,
            context,
            partitions: BTreeMap::new(),
            tables: BTreeMap::new(),
            targets: Vec::new(),
            counts: counts.unwrap_or_default(),
            committed: Instant::now(),
            renewed: Instant::now(),
            maintenance: BTreeMap::new(),
            coverage: Coverage::default(),
            refreshed: Instant::now(),
            undecided: BTreeSet::new(),
            replayed_generation: None,
        }
    }

    /// Loads a table with its positions.
    async fn load(&mut self, name: &Arc<str>) -> Result<(), Error> {
        let mut table = Table::load(&self.shared, name).await?;
        if let Some(table) = &mut table {
            table.store.check(&table.folder("data")).await?;
            let keys = Vec::from_iter(self.partitions.keys().cloned());
            table.check_owner(&self.shared).await?;
            read_positions(table, &keys, &self.partitions, &self.context).await?;
            let counts = Counts::of(&mut self.counts, table);
            let was_dropped =
                counts.commits > 0 && !table.metadata.properties.contains_key(&table.scope.key);
            if self.shared.config.is_routed() && (was_dropped || table.offsets()?.is_rolled_back) {
                counts.gaps += 1;
                let warning = format!(
                    "the routed table {name} was rolled back or dropped, and lacks records: to fill it again, stop \
                     the connector, drop the table and reset the consumer group"
                );
                tracing::warn!("{warning}");
                self.context.progress.set("warning", warning);
            }
            Counts::show(&self.counts, &self.context);
        }
        self.tables.insert(Arc::clone(name), table);
        self.refresh_gaps()
    }

    /// The position from which each table gets all its records.
    ///
    /// A routed table commits only when it has rows, so its position may be very old. Then the group's offset counts.
    fn offer(&self, key: &TopicPartition) -> Option<SinkPosition> {
        if self.shared.config.is_routed() {
            return None;
        }
        let stored = self.tables.values().map(|table| {
            let table = table.as_ref()?;
            Some((table.floors.get(key), table.base.get(key)?.as_ref()?))
        });
        // A position of another log comes first, so that the worker sees the change.
        let least = stored.min_by_key(|it| it.map(|(floor, it)| (floor, it.next)))?;
        Some(least.map_or_else(SinkPosition::missing, |it| it.1.for_worker()))
    }

    /// Moves the partition's cursor past consecutive records, which `passed` gives by their first offset and last origin.
    fn advance(
        &mut self,
        key: &TopicPartition,
        passed: Option<(i64, &Origin)>,
    ) -> Result<(), Error> {
        let Some((first, last)) = passed else { return Ok(()) };
        let cursor = self.partitions.get_mut(key).filter(|it| it.start.is_some());
        let cursor = cursor.ok_or_else(|| Error::fatal("a record's partition is not open"))?;
        cursor.first_uncommitted.get_or_insert(first);
        cursor.last = Some(last.clone());
        Ok(())
    }

    /// Counts the memory, and tells whether [`Task::make_room`] must follow.
    fn is_crowded(&mut self) -> bool {
        self.share.set(self.tables.values().flatten().map(|it| it.memory_bytes).sum());
        self.share.is_over() || self.must_commit()
    }

    fn must_commit(&self) -> bool {
        self.tables.len() > TABLES_MAX.max(self.shared.config.tables.len())
            || self.tables.values().flatten().any(|it| it.closed_files() >= FILES_MAX)
    }

    async fn make_room(&mut self, written: &mut Written) -> Result<(), Error> {
        while self.is_crowded() {
            let must_commit = self.must_commit();
            let largest = self.tables.values_mut().flatten().max_by_key(|it| it.memory_bytes);
            let Some(table) = largest.filter(|_| !must_commit) else { break };
            if !table.shed(&self.shared).await? {
                break;
            }
        }
        if self.is_crowded() {
            // A commit passes the rejected records, so Kafka must have their dead letters first.
            self.context.report(written).await?;
            self.commit().await?;
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        self.committed = Instant::now();
        let is_routed = self.shared.config.is_routed();
        if is_routed {
            let is_full = self.tables.len() > TABLES_MAX;
            self.tables.retain(|_, it| it.as_ref().is_some_and(Table::has_rows));
            self.commit_tables().await?;
            self.tables.retain(|_, _| !is_full);
        } else {
            self.commit_tables().await?;
        }
        self.partitions.values_mut().for_each(|it| it.first_uncommitted = None);
        self.share.set(0);
        self.refresh_gaps()
    }

    async fn commit_tables(&mut self) -> Result<(), Error> {
        let maintains = self.maintains();
        for table in self.tables.values_mut().flatten() {
            let changes = changes(table, &self.partitions);
            let gaps = gaps::changes(table, &self.shared, &self.partitions, &changes)?;
            if changes.is_empty() && gaps.is_empty() {
                table.watch(&self.shared).await?;
                replay::report_rollback(table, &self.context);
                Counts::of(&mut self.counts, table);
                Counts::show(&self.counts, &self.context);
                if !maintains {
                    continue;
                }
                table.check_owner(&self.shared).await?;
            } else {
                let mut failures = 0;
                let outcome =
                    table.commit(&self.shared, changes, gaps.clone(), &mut failures).await;
                replay::report_rollback(table, &self.context);
                let counts = Counts::of(&mut self.counts, table);
                counts.failed_commits += failures.max(outcome.is_err().into());
                if let Ok(rows) = &outcome {
                    (counts.rows, counts.commits) = (counts.rows + rows, counts.commits + 1);
                    counts.last_commit_ms = Some(now_ms());
                }
                Counts::show(&self.counts, &self.context);
                outcome?;
                gaps::forget(&self.shared, &mut self.partitions, &gaps);
            }
            if maintains {
                self.maintenance.entry(Arc::clone(&table.name)).or_default().wake();
            }
            if let Err(error) = table.expire(&self.shared).await {
                tracing::warn!(table = &*table.name, %error, "old snapshots or their files stay");
                if !replay::shows_rollback(&self.context) {
                    let warning = format!("old snapshots or their files stay: {error}");
                    self.context.progress.set("warning", warning);
                }
            }
        }
        Ok(())
    }

    fn is_due(&self) -> bool {
        // Another task's cleanup takes uncommitted files for orphans at the minimum age.
        let patience_ms = self.shared.config.min_age.as_millis() / 2;
        let mut uploads = self.tables.values().flatten().filter_map(Table::oldest_upload_ms);
        // A topic's new table shows its first rows at once.
        let is_new = |it: &Table| it.has_rows() && it.metadata.last_sequence_number == 0;
        self.committed.elapsed() >= self.shared.config.interval
            || (self.shared.config.topic_id.is_some() && self.tables.values().flatten().any(is_new))
            || uploads.any(|it| u128::from(now_ms().abs_diff(it)) >= patience_ms)
    }

    /// The task with partition 0 maintains the built-in catalog's tables. A second one would only waste work.
    fn maintains(&self) -> bool {
        self.shared.catalog.is_built_in() && self.partitions.keys().any(|it| it.1 == 0)
    }

    /// Loads the tables that other tasks have created, because this one may never get a record.
    async fn load_missing(&mut self) -> Result<(), Error> {
        let missing = self.tables.iter().filter(|it| it.1.is_none()).map(|it| Arc::clone(it.0));
        for name in Vec::from_iter(missing) {
            self.load(&name).await?;
        }
        Ok(())
    }

    async fn renew_owner(&mut self) -> Result<(), Error> {
        if self.renewed.elapsed() < RENEWAL_INTERVAL || !self.maintains() {
            return Ok(());
        }
        self.renewed = Instant::now();
        let (shared, context) = (&self.shared, &self.context);
        if let Catalog::BuiltIn(catalog) = &shared.catalog {
            for table in self.tables.values_mut().flatten() {
                Claim { catalog, shared, context, asked: None }.renew(table).await?;
            }
        }
        Ok(())
    }

    async fn maintain(&mut self) {
        let maintains = self.maintains();
        self.maintenance.retain(|name, _| maintains && self.tables.contains_key(name));
        for work in self.counts.values_mut().filter_map(|it| it.maintenance.as_mut()) {
            work.maintaining = false;
        }
        for table in self.tables.values_mut().flatten() {
            if let Some(maintenance) = self.maintenance.get_mut(&table.name) {
                let work = Counts::of(&mut self.counts, table).maintenance.get_or_insert_default();
                maintenance.step(table, &self.shared, work).await;
            }
        }
        if !self.counts.is_empty() {
            Counts::show(&self.counts, &self.context);
        }
    }
}

impl Counts {
    fn show(all: &BTreeMap<String, Self>, context: &SinkContext) {
        context.progress.set("tables", json!(all));
        let sum = |sum: i64, it: &Self| sum.checked_add(it.table_rows?);
        context.progress.set("table_rows", all.values().try_fold(0, sum));
    }

    /// The table's entry, with the current count of its rows.
    fn of<'a>(all: &'a mut BTreeMap<String, Self>, table: &Table) -> &'a mut Self {
        if all.len() >= TABLES_MAX && !all.contains_key(&*table.name) {
            let oldest = all.iter().min_by_key(|it| it.1.last_commit_ms).map(|it| it.0.clone());
            all.remove(&oldest.unwrap_or_default());
        }
        let (counts, head) = (
            all.entry(table.name.to_string()).or_default(),
            table.metadata.head(&table.scope.branch),
        );
        counts.table_rows =
            head.map_or(Some(0), |it| it.summary.get("total-records")?.parse().ok());
        counts
    }
}

/// Notes the table's positions of these partitions, and which of them belong to today's log.
async fn read_positions(
    table: &mut Table,
    keys: &[TopicPartition],
    cursors: &BTreeMap<TopicPartition, Cursor>,
    context: &SinkContext,
) -> Result<(), Error> {
    let offsets = table.offsets()?;
    let ends = match &context.topics {
        Some(topics) if keys.iter().any(|it| offsets.get(it).is_some()) => {
            topics.ends(keys).await?
        }
        _ => BTreeMap::new(),
    };
    for key in keys {
        table.base.insert(key.clone(), offsets.get(key).cloned());
        table.floors.remove(key);
        let Some(stored) = offsets.get(key) else { continue };
        let topic_id = cursors.get(key).and_then(|it| it.topic_id.as_ref());
        if topic_id.zip(stored.topic_id.as_ref()).is_some_and(|it| it.0 != it.1) {
            continue;
        }
        if let Some(topics) = &context.topics
            && let Some(offset) = topics.divergence(key, &stored.for_worker()).await?
        {
            table.floors.insert(key.clone(), offset);
            continue;
        }
        let is_other = ends.get(key).is_some_and(|end| *end < stored.next);
        let has_diverged = match &context.topics {
            Some(topics) if !is_other => topics.has_diverged(key, &stored.for_worker()).await?,
            _ => false,
        };
        if !is_other && !has_diverged {
            table.floors.insert(key.clone(), stored.next);
        }
    }
    Ok(())
}

/// The positions that lie beyond those of the table.
fn changes(table: &Table, cursors: &BTreeMap<TopicPartition, Cursor>) -> Positions {
    let change = |(key, cursor): (&TopicPartition, &Cursor)| {
        let start = cursor.start.as_ref()?;
        let SinkPosition { next, checkpoint, .. } = cursor.position()?;
        let first = match table.floors.get(key) {
            Some(floor) if next <= *floor => return None,
            Some(floor) => table.base.get(key)?.as_ref()?.first.min(*floor),
            None => start.next,
        };
        Some((
            key.clone(),
            Some(Position { topic_id: cursor.topic_id.clone(), first, next, checkpoint }),
        ))
    };
    cursors.iter().filter_map(change).collect()
}

#[async_trait]
impl SinkTask for Task {
    async fn positions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, SinkPosition>, Error> {
        for of_topic in partitions.chunk_by(|left, right| left.0 == right.0) {
            let topic_id = match self.context.topics.as_ref().zip(of_topic.first()) {
                Some((topics, (topic, _))) => topics.id(topic).await?,
                None => None,
            };
            for key in of_topic {
                self.partitions.insert(
                    key.clone(),
                    Cursor { topic_id: topic_id.clone(), ..Cursor::default() },
                );
            }
        }
        for table in self.tables.values_mut().flatten() {
            table.reload(&self.shared).await?;
            table.check_owner(&self.shared).await?;
            read_positions(table, partitions, &self.partitions, &self.context).await?;
        }
        for name in Vec::from_iter(self.shared.config.tables.iter().map(|it| Arc::clone(&it.0))) {
            if !matches!(self.tables.get(&name), Some(Some(_))) {
                self.load(&name).await?;
            }
            if matches!(self.tables.get(&name), Some(None)) && !self.shared.config.creates {
                let fix = format!("create it, or set {}=true", AUTO_CREATE.name);
                return Err(Error::fatal(format_args!("the table {name} does not exist: {fix}")));
            }
        }
        self.refresh_gaps()?;
        let offers = BTreeMap::from_iter(
            partitions.iter().filter_map(|it| Some((it.clone(), self.offer(it)?))),
        );
        for (key, offer) in &offers {
            self.partitions.entry(key.clone()).or_default().offered = Some(offer.clone());
        }
        Ok(offers)
    }

    async fn resume(&mut self, starts: &BTreeMap<TopicPartition, SinkStart>) -> Result<(), Error> {
        for (key, start) in starts {
            let Some(cursor) = self.partitions.get_mut(key) else { continue };
            cursor.start = Some(start.position.clone());
            for table in self.tables.values_mut().flatten() {
                let stored = table.base.get(key).and_then(Option::as_ref).map(Position::for_worker);
                // A floor below the position is the point of divergence, which holds in the new log.
                let is_rewound =
                    stored.as_ref().zip(table.floors.get(key)).is_some_and(|it| *it.1 < it.0.next);
                if start.reason.reuses_offsets() && stored == cursor.offered && !is_rewound {
                    table.floors.remove(key);
                } else if let Some(floor) =
                    table.floors.get(key).filter(|it| start.position.next < **it)
                {
                    let (table, topic, partition) = (&*table.name, &*key.0, key.1);
                    tracing::info!(
                        table,
                        topic,
                        partition,
                        below = floor,
                        "the task skips the records that the table has"
                    );
                }
            }
            self.note_start(key, start);
        }
        self.refresh_gaps()
    }

    fn notice(&mut self, partition: &TopicPartition, notice: Notice) {
        self.take_notice(partition, notice);
    }

    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let mut written = Written::default();
        // The cursor lags behind by `passed`, so it must advance before each commit.
        let (mut key, mut passed) = (TopicPartition::default(), None);
        for (index, record) in records.iter().enumerate() {
            let origin =
                record.origin.as_ref().ok_or_else(|| Error::fatal("a record has no origin"))?;
            if key.1 != origin.partition || key.0 != origin.topic {
                self.advance(&key, passed.take())?;
                key = (origin.topic.clone(), origin.partition);
            }
            if let Err(reason) = self
                .write(record, &key, origin.offset, records.get(index + 1..).unwrap_or_default())
                .await?
            {
                written.reject(index, reason);
                if !self.context.tolerates_errors {
                    self.advance(&key, passed)?;
                    // The records before it become visible, so a person may set the offset past this one alone.
                    self.flush().await?;
                    return Ok(written);
                }
                if let Some(cursor) = self.partitions.get_mut(&key) {
                    let offsets = origin.offset..origin.offset.saturating_add(1);
                    cursor.gaps.miss(key.1, offsets, Reason::DeadLetter);
                }
            }
            passed = Some((passed.map_or(origin.offset, |(first, _)| first), origin));
            if self.is_crowded() {
                self.advance(&key, passed.take())?;
                Box::pin(self.make_room(&mut written)).await?;
            }
        }
        self.advance(&key, passed)?;
        Ok(written)
    }

    async fn flush(&mut self) -> Result<(), Error> {
        match self.partitions.values().any(|it| it.first_uncommitted.is_some()) {
            true => self.commit().await,
            false => Ok(()),
        }
    }

    async fn pre_commit(&mut self) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let firsts =
            self.partitions.iter().map(|(key, it)| Some((key.clone(), it.first_uncommitted?)));
        Ok(firsts.flatten().collect())
    }

    async fn tick(&mut self) -> Result<(), Error> {
        if self.is_due() {
            if self.maintains() {
                self.load_missing().await?;
            }
            self.commit().await?;
        }
        self.make_room(&mut Written::default()).await?;
        if self.shared.catalog.is_built_in() {
            Box::pin(self.renew_owner()).await?;
            Box::pin(self.maintain()).await;
        }
        crate::maintenance::report(
            &self.tables,
            &self.maintenance,
            &self.shared.config,
            &self.context.progress,
        );
        Box::pin(self.refresh_gaps_if_due()).await?;
        self.show_columns();
        self.context.progress.set("buffered_bytes", self.share.bytes());
        Ok(())
    }

    async fn replay(&mut self, replay: &Replay) -> Result<Vec<Replayed>, Error> {
        self.replay_letters(replay).await
    }

    async fn verify_table(&mut self, options: Verify) -> Result<Json, Error> {
        Box::pin(self.run_verification(options)).await
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        // The files mix all partitions. The commit fails if another task has already written the same records.
        if partitions
            .iter()
            .any(|it| self.partitions.get(it).is_some_and(|it| it.first_uncommitted.is_some()))
        {
            self.commit().await?;
        }
        for key in partitions {
            self.partitions.remove(key);
            for table in self.tables.values_mut().flatten() {
                table.base.remove(key);
                table.floors.remove(key);
            }
        }
        Ok(())
    }
}
