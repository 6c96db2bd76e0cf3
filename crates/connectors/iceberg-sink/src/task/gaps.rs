//! Collects the offsets that a task passes without a row, until a commit stores them.

use super::{Cursor, Task};
use crate::align::key_of;
use crate::commit::Positions;
use crate::gaps::{Change, Coverage, Gap, GapList, Reason, Start};
use crate::offsets::Position;
use crate::table::{Shared, Table};
use headwater_connector::internal::{Loss, Notice};
use headwater_connector::{Error, Json, SinkStart, StartReason, TopicPartition};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// A task that reports gaps looks so often whether somebody has filled or accepted them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The facts about a partition that the table has not stored yet.
#[derive(Default)]
pub(super) struct Pending {
    /// The worker's part of the start.
    announced: Option<Start>,
    start: Option<Change>,
    missed: GapList,
    is_deleted: bool,
}

impl Pending {
    pub fn miss(&mut self, partition: i32, offsets: Range<i64>, reason: Reason) {
        self.missed.add(Gap::new(partition, 0, offsets, reason));
    }

    /// The changes of a commit that passes these offsets.
    fn changes(
        &self,
        partition: i32,
        offsets: Option<Range<i64>>,
        stored: &Coverage,
    ) -> Vec<Change> {
        let read = offsets.map(|offsets| {
            let missed = self.missed.within(partition, 0, offsets.clone());
            Change::Read { partition, offsets, missed }
        });
        let deleted = self.is_deleted.then_some(Change::Deleted { partition });
        // A new generation needs the position of its log in the same commit. A gap alone does not.
        let adds_gap = |change: &Change| {
            let end = stored.generations.get(&partition).and_then(|it| Some(it.last()?.end));
            matches!(change, Change::Start { start, .. } if start.lost_from.is_none() && end.is_some_and(|it| it < start.next))
        };
        let start =
            self.start.clone().filter(|it| read.is_some() || self.is_deleted || adds_gap(it));
        [start, read, deleted].into_iter().flatten().collect()
    }
}

impl Task {
    /// The value of `_kafka.generation` for the record at this offset. Only a topic's table has that column.
    pub(super) fn generation(&self, partition: i32, offset: i64) -> Option<i64> {
        self.shared.config.topic_id.as_ref()?;
        Some(
            self.replayed_generation
                .unwrap_or_else(|| self.coverage.generation_at(partition, offset)),
        )
    }

    pub(super) fn take_notice(&mut self, key: &TopicPartition, notice: Notice) {
        let Some(cursor) = self.partitions.get_mut(key) else { return };
        match notice {
            Notice::Starting { log, expired, partitions, has_read } => {
                let start = Start::at("", 0, StartReason::Continued);
                cursor.gaps.announced = Some(Start { log, expired, partitions, has_read, ..start });
            }
            Notice::Missed(offsets, Loss::Compaction) => {
                cursor.gaps.miss(key.1, offsets, Reason::Compaction)
            }
            Notice::Missed(offsets, Loss::DeadLetter) => {
                cursor.gaps.miss(key.1, offsets, Reason::DeadLetter)
            }
            Notice::Passed { first, position } => {
                cursor.first_uncommitted.get_or_insert(first);
                cursor.passed = Some(position);
            }
            Notice::Deleted => {
                let next = cursor.position().map_or(0, |it| it.next);
                cursor.first_uncommitted.get_or_insert(next);
                cursor.gaps.is_deleted = true;
            }
        }
    }

    /// Prepares the change that a partition's start makes. The table's floors must be final.
    pub(super) fn note_start(&mut self, key: &TopicPartition, start: &SinkStart) {
        let table = self.tables.values().flatten().next();
        let (Some(topic_id), Some(cursor)) =
            (&self.shared.config.topic_id, self.partitions.get_mut(key))
        else {
            return;
        };
        let next = start.position.next;
        let announced = cursor.gaps.announced.take().unwrap_or(Start::at("", 0, start.reason));
        let stored = table.and_then(|it| it.base.get(key)?.as_ref());
        let floor = table.and_then(|it| it.floors.get(key).copied());
        let lost_from =
            stored.and_then(|it| floor.map_or(Some(next), |at| (at < it.next).then_some(at)));
        let reason = if stored.is_some_and(Position::is_reset) && !start.reason.reuses_offsets() {
            StartReason::Reset
        } else {
            start.reason
        };
        let topic_id = topic_id.clone();
        let start = Start { topic_id, next, reason, lost_from, ..announced };
        cursor.gaps.start = Some(Change::Start { partition: key.1, start, generation: 0 });
        self.undecided.insert(key.clone());
    }

    /// Reads the table's gaps, adds the starts that it has not stored, and shows the result.
    pub(super) fn refresh_gaps(&mut self) -> Result<(), Error> {
        if self.shared.config.topic_id.is_none() {
            return Ok(());
        }
        let table = self.tables.values().flatten().next();
        let mut coverage = table.map_or(Ok(Coverage::default()), |it| it.coverage(&self.shared))?;
        for (key, cursor) in &mut self.partitions {
            let Some(change) = &mut cursor.gaps.start else { continue };
            // Rows may have the generation already, so it is chosen only once.
            if let (true, Change::Start { start, generation, .. }) =
                (self.undecided.remove(key), &mut *change)
            {
                *generation = coverage.next_generation(key.1, &start.topic_id);
            }
            coverage.apply(change);
        }
        // A table that does not exist yet can store nothing.
        for (key, cursor) in self.partitions.iter().filter(|_| table.is_none()) {
            let missed = Vec::from_iter(cursor.gaps.missed.iter().copied());
            let offsets =
                cursor.start.as_ref().zip(cursor.position()).map(|it| it.0.next..it.1.next);
            offsets.into_iter().for_each(|offsets| {
                coverage.apply(&Change::Read { partition: key.1, offsets, missed: missed.clone() });
            });
        }
        let summary = coverage.summary();
        if summary != self.coverage.summary() && !summary.is_null() {
            let (topic, offsets) =
                (&self.shared.config.topic, summary.get("offsets").map(Json::to_string));
            tracing::warn!(
                topic,
                offsets,
                "the table lacks records; see `headwater iceberg verify`"
            );
        }
        self.context.progress.set("gaps", summary);
        (self.coverage, self.refreshed) = (coverage, Instant::now());
        Ok(())
    }

    pub(super) async fn refresh_gaps_if_due(&mut self) -> Result<(), Error> {
        if self.refreshed.elapsed() < REFRESH_INTERVAL
            || self.coverage.gaps.iter().all(|it| it.is_accepted)
        {
            return Ok(());
        }
        for table in self.tables.values_mut().flatten() {
            match table.reload(&self.shared).await {
                // The next commit reports an outage, and until then the task keeps its rows.
                Err(error) if error.is_transient() && !table.is_gone => {}
                outcome => outcome?,
            }
        }
        self.refresh_gaps()
    }
}

/// The changes of the gaps in a commit of these positions.
pub(super) fn changes(
    table: &Table,
    shared: &Shared,
    cursors: &BTreeMap<TopicPartition, Cursor>,
    positions: &Positions,
) -> Result<Vec<Change>, Error> {
    let has_start = cursors.values().any(|it| it.gaps.start.is_some());
    let stored = if has_start { table.coverage(shared)? } else { Coverage::default() };
    let of = |(key, cursor): (&TopicPartition, &Cursor)| {
        let first = cursor.start.as_ref().map(|it| it.next).max(table.floors.get(key).copied());
        let next = positions.get(key).and_then(|it| Some(it.as_ref()?.next));
        cursor.gaps.changes(key.1, first.zip(next).map(|it| it.0..it.1), &stored)
    };
    Ok(cursors.iter().filter(|_| shared.config.topic_id.is_some()).flat_map(of).collect())
}

/// The table has stored these changes.
pub(super) fn forget(
    shared: &Shared,
    cursors: &mut BTreeMap<TopicPartition, Cursor>,
    changes: &[Change],
) {
    for change in changes {
        let (Change::Start { partition, .. } | Change::Read { partition, .. }) = *change else {
            continue;
        };
        let Some(Cursor { gaps, .. }) = cursors.get_mut(&key_of(shared, partition)) else {
            continue;
        };
        gaps.start = None;
        if let Change::Read { offsets, .. } = change {
            gaps.missed.replace(partition, 0, 0..offsets.end, Vec::new());
        }
    }
}
