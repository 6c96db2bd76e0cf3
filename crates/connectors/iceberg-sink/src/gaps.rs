//! The offsets that a topic's table lacks, and the generations of its rows. It has no I/O and no clock.
//!
//! A commit stores both in one property, together with the rows and the offsets. A generation is one log of a
//! partition: a recreated topic starts a new one, and so does a log that has lost records that the sink had passed.

mod list;
#[cfg(test)]
mod tests;

pub(crate) use list::{Gap, GapList, NO_END, Reason};

use crate::item::GENERATIONS_PER_TOPIC;
use crate::metadata::Metadata;
use crate::offsets::{Offsets, Position, Scope};
use headwater_connector::{Json, StartReason, json};
use serde::{Deserialize, Serialize};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) const PROPERTY: &str = "headwater.gaps";
const VERSION: u32 = 1;
/// A partition remembers so many generations.
const GENERATIONS_MAX: usize = 16;
/// The status shows so many gaps.
const SHOWN_MAX: usize = 5;

/// The offsets that the sink has passed in one log of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Generation {
    pub generation: i64,
    pub topic_id: String,
    pub start: i64,
    pub end: i64,
    /// An earlier release has written the offsets from here to `unchecked_end`, and has noted no gaps.
    #[serde(skip_serializing_if = "is_zero")]
    pub unchecked_start: i64,
    #[serde(skip_serializing_if = "is_zero")]
    pub unchecked_end: i64,
    /// The log had this end when the table began. Records that compaction removes below it need no attention.
    #[serde(skip_serializing_if = "is_zero")]
    backfill_end: i64,
    /// The generation that it continues, if a restore has brought back a deleted topic. Those between are hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    continues: Option<i64>,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

/// The table's property.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Coverage {
    version: u32,
    /// The number of partitions that the topic had when the table began.
    first_partitions: i32,
    /// The oldest comes first. A later one hides the offsets of the earlier ones from its start on.
    pub generations: BTreeMap<i32, Vec<Generation>>,
    pub gaps: GapList,
}

/// The start of a task in a partition.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub topic_id: String,
    pub next: i64,
    pub reason: StartReason,
    pub log: Range<i64>,
    /// The offsets that the log has lost since the consumer group's last commit.
    pub expired: Range<i64>,
    /// The topic's number of partitions.
    pub partitions: i32,
    /// The table has rows from this offset on whose records the log has lost.
    pub lost_from: Option<i64>,
    /// The consumer group has read a record before `next`.
    pub has_read: bool,
}

impl Start {
    /// A start in a log that has nothing before `next`, and whose end is unknown.
    pub fn at(topic_id: &str, next: i64, reason: StartReason) -> Self {
        let (topic_id, log, expired) = (topic_id.to_owned(), next..NO_END, next..next);
        Self {
            topic_id,
            next,
            reason,
            log,
            expired,
            partitions: 1,
            lost_from: None,
            has_read: false,
        }
    }
}

/// A part of a commit.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// A task has started. If that needs a new generation, its rows have this one.
    Start {
        partition: i32,
        start: Start,
        generation: i64,
    },
    /// A take-over has found that the table has this log up to `next`.
    TakeOver {
        partition: i32,
        topic_id: String,
        next: i64,
    },
    /// A take-over has found a topic that has none of the table's records. Its log starts at `next`.
    NewTopic {
        partition: i32,
        topic_id: String,
        next: i64,
    },
    /// A task has read these offsets, and has rows for all but `missed`, whose generation does not count.
    Read {
        partition: i32,
        offsets: Range<i64>,
        missed: Vec<Gap>,
    },
    /// The topic was deleted while a task had all records that it knew of.
    Deleted {
        partition: i32,
    },
    /// These are all gaps within the offsets.
    Replace {
        partition: i32,
        generation: i64,
        offsets: Range<i64>,
        gaps: Vec<Gap>,
    },
    /// All rows were compared with the topic.
    Checked,
    Accept,
}

impl Coverage {
    /// The state of the rows that the branch has now. `topic_id` stands in where a person has set an offset.
    pub fn of(table: &Metadata, scope: &Scope, topic_id: &str) -> Result<Self, String> {
        let mut all = match table.properties.get(PROPERTY) {
            None => Self { version: VERSION, ..Self::default() },
            Some(text) => serde_json::from_str(text)
                .ok()
                .filter(|it: &Self| it.version == VERSION)
                .ok_or_else(|| format!("{PROPERTY} is damaged, or from a later release"))?,
        };
        let offsets = Offsets::of(table, scope)?;
        if all.generations.is_empty() {
            let mut own = offsets.into_positions();
            if own.is_empty() {
                let readers = Offsets::of_all_readers(table, &scope.branch).into_values();
                own.extend(readers.flat_map(Offsets::into_positions));
            }
            all.adopt(table, scope, own.iter().map(|(key, it)| (key.1, it)), topic_id);
            return Ok(all);
        }
        let has_lost_replay = offsets.is_rolled_back && Offsets::has_lost_replay(table, scope);
        let is_former =
            LazyCell::new(|| Offsets::latest(table, &scope.branch).is_later_than(&offsets));
        for (partition, position) in offsets.positions() {
            if offsets.is_rolled_back {
                all.roll_back(partition, position, has_lost_replay);
            }
            // A worker of an earlier release moves only the offsets. Those from before a failover belong to another log.
            if let Some(last) = all.last_mut(partition)
                && position.topic_id.as_ref() == Some(&last.topic_id)
                && last.end < position.next
                && !*is_former
            {
                last.end = position.next;
            }
        }
        Ok(all)
    }

    /// Takes over the rows of an earlier release, which count as generation 0.
    fn adopt<'a>(
        &mut self,
        table: &Metadata,
        scope: &Scope,
        positions: impl Iterator<Item = (i32, &'a Position)> + Clone,
        topic_id: &str,
    ) {
        let lengths = positions.clone().map(|(_, it)| it.next.saturating_sub(it.first));
        let rows = table.head(&scope.branch).and_then(|it| it.summary.get("total-records"));
        let rows: i64 = rows.and_then(|it| it.parse().ok()).unwrap_or(0);
        // Those rows may come from several logs, so new rows must sort after all of them.
        let had_other_log = rows > lengths.fold(0, i64::saturating_add) || had_other_source(table);
        for (partition, it) in positions {
            let topic_id = it.topic_id.as_deref().unwrap_or(topic_id).to_owned();
            // The table also has rows before `first` if somebody has set its offsets.
            let passed = Generation { topic_id, end: it.next, ..Default::default() };
            let new = Generation { generation: 1, start: it.next, ..passed.clone() };
            let old = Generation { unchecked_start: it.first, unchecked_end: it.next, ..passed };
            let both = [Some(old), had_other_log.then_some(new)];
            self.generations.insert(partition, both.into_iter().flatten().collect());
        }
    }

    /// Follows a rollback in an external catalog, which leaves the properties as they are.
    fn roll_back(&mut self, partition: i32, position: &Position, has_lost_replay: bool) {
        let Some(all) = self.generations.get_mut(&partition) else { return };
        let is_later = |it: &Generation| {
            it.start > position.next || position.topic_id.iter().any(|id| *id != it.topic_id)
        };
        while all.len() > 1
            && let Some(later) = all.pop_if(|it| is_later(it))
        {
            self.gaps.replace(partition, later.generation, 0..NO_END, Vec::new());
        }
        let Some(last) = all.last_mut() else { return };
        last.end = last.end.min(position.next);
        let (generation, offsets) = (last.generation, last.start..last.end);
        self.gaps.replace(partition, generation, offsets.end..NO_END, Vec::new());
        if has_lost_replay {
            // Nobody knows which rows the replay had added.
            let known = self.gaps.within(partition, generation, offsets.clone());
            let doubt = Gap::new(partition, generation, offsets, Reason::Unknown);
            self.gaps.add(Gap { is_merged: true, ..doubt });
            known.into_iter().for_each(|it| self.gaps.add(it));
        }
    }

    pub fn encode(&self) -> String {
        json!(self).to_string()
    }

    fn last(&self, partition: i32) -> Option<&Generation> {
        self.generations.get(&partition)?.last()
    }

    fn last_mut(&mut self, partition: i32) -> Option<&mut Generation> {
        self.generations.get_mut(&partition)?.last_mut()
    }

    /// The offset up to which the sink has passed the partition, if it last followed this topic or one that replaced it.
    pub fn end_in(&self, partition: i32, topic_id: &str) -> Option<i64> {
        let last = self.last(partition).filter(|it| it.topic_id == topic_id);
        last.or_else(|| self.replaced(partition, topic_id)).map(|it| it.end)
    }

    /// The generations, the newest first. Those of a topic that had replaced today's for a while are marked, because
    /// today's log has none of their records.
    fn newest_first(&self, partition: i32) -> impl Iterator<Item = (&Generation, bool)> {
        let all = self.generations.get(&partition).into_iter().flatten().rev();
        all.scan(i64::MAX, |continued, it| {
            let is_between = it.generation > *continued;
            if !is_between {
                *continued = it.continues.unwrap_or(i64::MAX);
            }
            Some((it, is_between))
        })
    }

    /// The last generation of this topic, if the table has followed an unrelated topic since.
    fn replaced(&self, partition: i32, topic_id: &str) -> Option<&Generation> {
        let mut is_unrelated = false;
        for (it, is_between) in self.newest_first(partition) {
            if it.topic_id == topic_id {
                return (is_between || is_unrelated).then_some(it);
            }
            is_unrelated |= !is_between && it.start == 0;
        }
        None
    }

    /// The generation of the record that today's log has at this offset.
    pub fn generation_at(&self, partition: i32, offset: i64) -> i64 {
        // The task asks for each record, and nearly all are in the last generation.
        if let Some(last) = self.last(partition).filter(|it| it.start <= offset) {
            return last.generation;
        }
        let all = || self.newest_first(partition).filter(|it| !it.1).map(|it| it.0);
        all().find(|it| it.start <= offset).or_else(|| all().last()).map_or(0, |it| it.generation)
    }

    /// The generation of a dead letter whose record has left the topic, and may come from an earlier log.
    pub fn generation_of_letter(&self, partition: i32, offset: i64) -> i64 {
        let has_it = |it: &&Gap| {
            it.partition == partition && it.reason == Reason::DeadLetter && it.contains(offset)
        };
        let newest = self.gaps.iter().filter(has_it).map(|it| it.generation).max();
        newest.unwrap_or_else(|| self.generation_at(partition, offset))
    }

    /// The offsets of today's log that belong to each generation. A generation that is hidden has none.
    pub fn visible(&self, partition: i32) -> Vec<(i64, Range<i64>)> {
        let mut end = NO_END;
        let part = |(it, is_between): (&Generation, bool)| {
            let offsets = if is_between { end..end } else { it.start.min(end)..end };
            end = offsets.start;
            (it.generation, offsets)
        };
        self.newest_first(partition).map(part).collect()
    }

    /// The number for a new generation. The partitions of one topic share it as far as they can, because keys move
    /// between them.
    pub fn next_generation(&self, partition: i32, topic_id: &str) -> i64 {
        let lasts = || self.generations.values().filter_map(|it| it.last());
        let next_topic = |it: &Generation| {
            (it.generation / GENERATIONS_PER_TOPIC + 1).saturating_mul(GENERATIONS_PER_TOPIC)
        };
        let shared = lasts().filter(|it| it.topic_id == topic_id).map(|it| it.generation).max();
        let least = shared.or_else(|| lasts().map(next_topic).max()).unwrap_or(0);
        self.last(partition).map_or(least, |it| least.max(it.generation.saturating_add(1)))
    }

    pub fn with(&self, changes: &[Change]) -> Self {
        let mut after = self.clone();
        changes.iter().for_each(|it| after.apply(it));
        after
    }

    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Start { partition, start, generation } => {
                self.start(*partition, start, *generation);
            }
            Change::TakeOver { partition, topic_id, next } => {
                let generation = self.next_generation(*partition, topic_id);
                self.continue_at(*partition, topic_id, *next, generation);
            }
            &Change::NewTopic { partition, ref topic_id, next } => {
                let start = Start::at(topic_id, next, StartReason::Recreated);
                self.start(partition, &start, self.next_generation(partition, topic_id));
            }
            Change::Read { partition, offsets, missed } => self.read(*partition, offsets, missed),
            Change::Deleted { partition } => self.end_topic(*partition, true),
            Change::Replace { partition, generation, offsets, gaps } => {
                self.gaps.replace(*partition, *generation, offsets.clone(), gaps.clone());
            }
            Change::Checked => {
                self.generations
                    .values_mut()
                    .flatten()
                    .for_each(|it| (it.unchecked_start, it.unchecked_end) = (0, 0));
            }
            Change::Accept => self.gaps.accept(),
        }
    }

    fn start(&mut self, partition: i32, start: &Start, generation: i64) {
        let Start { topic_id, next, log, .. } = start;
        let new = Generation { generation, topic_id: topic_id.clone(), ..Generation::default() };
        if self.generations.is_empty() {
            self.first_partitions = start.partitions;
        }
        if start.reason != StartReason::OtherCluster {
            self.end_other_topics(topic_id);
        }
        let mut skipped = (start.reason != StartReason::Continued).then_some(Reason::OffsetReset);
        // A gap below this offset is older than the table.
        let mut first = 0;
        match self.last(partition).cloned() {
            None => {
                let is_first = generation == 0 && partition < self.first_partitions;
                let backfill_end = if is_first { log.end } else { 0 };
                self.push(partition, Generation { backfill_end, ..new });
                first = if is_first { log.start.min(start.expired.start) } else { 0 };
                // A table that does not exist yet can store no gap, so the worker has passed these dead letters.
                skipped = skipped.or(start.has_read.then_some(Reason::DeadLetter));
            }
            Some(last) if last.topic_id != *topic_id => match start.reason {
                StartReason::OtherCluster => {
                    self.continue_at(partition, topic_id, *next, generation)
                }
                _ => self.push(partition, new),
            },
            Some(last) => {
                let lost_from = start.lost_from.or((last.end > log.end).then_some(*next));
                // A start from before the table's first commit knows no generation, and its log's end is out of date.
                if let Some(offset) = lost_from.filter(|_| generation > last.generation) {
                    self.continue_at(partition, topic_id, offset.min(last.end), generation);
                } else if start.reason == StartReason::Continued && last.unchecked_end == last.end {
                    // An earlier release has not stored an offset past a transaction's marker.
                    first = if last.end > 0 {
                        start.expired.start.min(last.end.saturating_add(1))
                    } else {
                        0
                    };
                    self.last_mut(partition).into_iter().for_each(|it| it.end = it.end.max(first));
                }
            }
        }
        let Some(last) = self.last_mut(partition) else { return };
        let (generation, from) = (last.generation, last.end);
        last.end = from.max(*next);
        let kept = log.start.clamp(from, last.end);
        let gap = |offsets, reason| Gap::new(partition, generation, offsets, reason);
        self.gaps.add(Gap { is_accepted: true, ..gap(from..first, Reason::Retention) });
        self.gaps.add(gap(from.max(first)..kept, Reason::Retention));
        if let Some(reason) = skipped {
            self.gaps.add(gap(kept..*next, reason));
        }
    }

    /// Continues in a log that has the table's records before `next`.
    fn continue_at(&mut self, partition: i32, topic_id: &str, next: i64, generation: i64) {
        let is_same =
            |it: &Generation| next == it.end || (next > it.end && it.topic_id == topic_id);
        let (continues, is_same) = (
            self.replaced(partition, topic_id).map(|it| it.generation),
            self.last(partition).is_some_and(is_same),
        );
        let topic_id = topic_id.to_owned();
        if is_same && continues.is_none() {
            let Some(last) = self.last_mut(partition) else { return };
            (last.topic_id, last.end) = (topic_id, next);
        } else {
            let (start, end) = (next, next);
            self.push(
                partition,
                Generation { generation, topic_id, start, end, continues, ..Default::default() },
            );
        }
    }

    fn push(&mut self, partition: i32, new: Generation) {
        let all = self.generations.entry(partition).or_default();
        all.push(new);
        for old in all.drain(..all.len().saturating_sub(GENERATIONS_MAX)) {
            self.gaps.forget_accepted(partition, old.generation);
        }
    }

    /// The table has followed a topic that no longer exists, and may lack its last records.
    fn end_other_topics(&mut self, topic_id: &str) {
        let lasts = || self.generations.iter().filter_map(|(at, it)| Some((*at, it.last()?)));
        // The first partition of the new topic has done it, and somebody may have accepted those gaps.
        if lasts().all(|it| it.1.topic_id != topic_id) {
            Vec::from_iter(lasts().map(|it| it.0))
                .into_iter()
                .for_each(|it| self.end_topic(it, false));
        }
    }

    fn end_topic(&mut self, partition: i32, is_accepted: bool) {
        let Some(&Generation { generation, end, .. }) = self.last(partition) else { return };
        if !self.gaps.covers(partition, generation, end..NO_END) {
            let gap = Gap::new(partition, generation, end..NO_END, Reason::TopicDeleted);
            self.gaps.add(Gap { is_accepted, ..gap });
        }
    }

    fn read(&mut self, partition: i32, offsets: &Range<i64>, missed: &[Gap]) {
        let Some(last) = self.last(partition).cloned() else { return };
        for (generation, part) in self.visible(partition) {
            let part = part.start.max(offsets.start)..part.end.min(offsets.end);
            // After a reset the task reads offsets again. The table has those that were no gap before.
            let again = part.start..part.end.min(last.end);
            let old = self.gaps.within(partition, generation, again);
            let still =
                |it: &Gap| Vec::from_iter(missed.iter().filter_map(|m| it.clip(m.offsets())));
            let mut gaps = Vec::from_iter(old.iter().flat_map(still));
            for gap in missed.iter().filter_map(|it| it.clip(part.start.max(last.end)..part.end)) {
                let is_accepted = gap.reason == Reason::Compaction && gap.end <= last.backfill_end;
                gaps.push(Gap { generation, is_accepted, ..gap });
            }
            self.gaps.replace(partition, generation, part, gaps);
        }
        self.last_mut(partition).into_iter().for_each(|it| it.end = it.end.max(offsets.end));
    }

    /// The change for the offsets that no task will read: the log has lost them, or a person has set the offset past them.
    pub fn overtaken(
        &self,
        partition: i32,
        position: &Position,
        topic_id: &str,
        log_start: i64,
    ) -> Option<Change> {
        let next = position.next.max(log_start);
        self.last(partition).filter(|it| it.topic_id == topic_id && it.end < next)?;
        let reason = if position.is_reset() { StartReason::Reset } else { StartReason::Continued };
        let start = Start { next, ..Start::at(topic_id, log_start, reason) };
        Some(Change::Start { partition, start, generation: 0 })
    }

    /// The task's fact, which is null if all gaps are accepted.
    pub fn summary(&self) -> Json {
        let open = Vec::from_iter(self.gaps.iter().filter(|it| !it.is_accepted));
        let mut offsets = BTreeMap::<Reason, u64>::new();
        for gap in &open {
            let sum = offsets.entry(gap.reason).or_default();
            *sum =
                sum.saturating_add(if gap.end == NO_END { 0 } else { gap.end.abs_diff(gap.start) });
        }
        let first = Vec::from_iter(open.iter().take(SHOWN_MAX));
        match open.len() {
            0 => Json::Null,
            count => json!({"count": count, "offsets": offsets, "first": first}),
        }
    }
}

/// Whether the owner of a built-in table knows of another log.
fn had_other_source(table: &Metadata) -> bool {
    let owner = table.properties.get("headwater.owner");
    let owner: Json = owner.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
    owner.pointer("/former/0").is_some()
        || owner.get("ends").and_then(Json::as_object).is_some_and(|it| !it.is_empty())
}
