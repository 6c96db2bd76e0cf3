//! Appends the dead letters that a table lacks, while the connector's tasks go on.
//!
//! The rows themselves tell whether a record is in the table. Two rules keep that answer true until the commit:
//! - A replay writes only below the table's offsets, and the tasks write only from there on.
//! - It first commits a random token beside the offsets, and appends only while the table has that token. Another
//!   replay, a rollback and a reset of the offsets each take it away.

use super::Task;
use crate::commit::Positions;
use crate::gaps::{Change, Gap, Reason};
use crate::item::Item;
use crate::lookup::{self, RowId, find_rows};
use crate::offsets::{Position, TOKEN_TOPIC};
use crate::random;
use crate::table::Table;
use headwater_connector::internal::{DeadLetter, Replay, Replayed};
use headwater_connector::{Error, Record, SinkContext, SinkTask, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NOT_REACHED: &str =
    "the sink has not committed this offset yet; try again after its next commit";
const OTHER_ROW: &str = "the table has another record with this offset";
const ROLLED_BACK: &str = "a rollback has undone a replay, so the table may lack rows; replay again if you kept \
     the dead letters, or else rebuild the table";

impl Task {
    pub(super) async fn replay_letters(&mut self, replay: &Replay) -> Result<Vec<Replayed>, Error> {
        let config = &self.shared.config;
        let name = match config.tables.as_slice() {
            [(name, _)] if config.rules.has_envelope && !config.is_routed() => Arc::clone(name),
            _ => return Err(Error::fatal("a replay needs one table with the layout envelope")),
        };
        let keys = BTreeSet::from_iter(replay.letters.iter().map(|it| it.partition.clone()));
        let keys = Vec::from_iter(keys);
        self.positions(&keys).await?;
        if let Some(failures) = self.create_from(&name, replay).await? {
            return Ok(failures);
        }
        let mut token = Positions::new();
        if replay.letters.iter().any(|it| it.record.is_ok()) {
            token = self.claim(&name, replay).await?;
        }
        let mut floors = loaded(&mut self.tables, &name)?.floors.clone();
        self.positions(&keys).await?;
        let table = loaded(&mut self.tables, &name)?;
        // The token shows neither a rollback before its commit, nor one that undoes only later commits.
        for (key, floor) in &mut floors {
            *floor = table.floors.get(key).copied().unwrap_or(0).min(*floor);
        }
        table.base = token;
        let wanted = replay.letters.iter().map(|it| (it.offset, it.partition.1)).collect();
        let mut rows = find_rows(table, &wanted).await?;
        let (mut outcomes, mut filled) = (Vec::new(), Vec::new());
        for letter in &replay.letters {
            let (partition, offset) = (letter.partition.1, letter.offset);
            let generation = match letter.is_verified {
                true => self.coverage.generation_at(partition, offset),
                false => self.coverage.generation_of_letter(partition, offset),
            };
            self.replayed_generation = Some(generation);
            outcomes.push(match missing_record(letter, &rows, &floors) {
                Err(outcome) => outcome,
                Ok(record) => match self.add_row(&name, record, &[]).await? {
                    Err(reason) => Replayed::Failed(reason),
                    Ok(()) => {
                        rows.insert(row_id(letter));
                        Replayed::Written
                    }
                },
            });
            let offsets = offset..offset.saturating_add(1);
            // Anybody may have written a dead letter that the topic does not confirm.
            let has_row = outcomes.last() == Some(&Replayed::Written)
                || (outcomes.last() == Some(&Replayed::Present) && letter.is_verified);
            if has_row && self.coverage.gaps.covers(partition, generation, offsets.clone()) {
                filled.push(Change::Replace { partition, generation, offsets, gaps: Vec::new() });
            }
        }
        let table = loaded(&mut self.tables, &name)?;
        if table.has_rows() || !filled.is_empty() {
            table.commit(&self.shared, new_token()?, filled, &mut 0).await?;
        }
        Ok(outcomes)
    }

    /// Creates a missing table from the first record that allows it. Returns the outcomes if none does.
    async fn create_from(
        &mut self,
        name: &Arc<str>,
        replay: &Replay,
    ) -> Result<Option<Vec<Replayed>>, Error> {
        if matches!(self.tables.get(name), Some(Some(_))) {
            return Ok(None);
        }
        let mut failures = Vec::new();
        for letter in &replay.letters {
            let created = match &letter.record {
                Err(reason) => Err(reason.clone()),
                Ok(_) if !is_only_skipped(replay, letter, 0) => Err(NOT_REACHED.to_owned()),
                Ok(record) => {
                    self.provide(name, Item::row(record, self.shared.config.rules)).await?
                }
            };
            let Err(reason) = created else { return Ok(None) };
            failures.push(Replayed::Failed(reason));
        }
        Ok(Some(failures))
    }

    /// Commits a new token, and returns it.
    ///
    /// The sink never sees a record that a converter rejects. If a partition ends with such records, this commit also
    /// moves the table's offset past them.
    async fn claim(&mut self, name: &str, replay: &Replay) -> Result<Positions, Error> {
        let (table, token) = (loaded(&mut self.tables, name)?, new_token()?);
        let (mut changes, mut gaps) = (token.clone(), Vec::new());
        for letter in replay.letters.iter().filter(|it| it.record.is_ok()) {
            let key = &letter.partition;
            let stored = table.base.get(key).and_then(Option::as_ref);
            let is_same_log = stored.map(|it| it.next) == table.floors.get(key).copied();
            let (first, next) = stored.map_or((0, 0), |it| (it.first, it.next));
            if is_same_log
                && is_only_skipped(replay, letter, next)
                && let Some((_, end)) = replay.skipped.get(key)
            {
                let topic_id = self.partitions.get(key).and_then(|it| it.topic_id.clone());
                let checkpoint = end.checkpoint.clone();
                let position = Position { topic_id, first, next: end.next, checkpoint };
                if changes.insert(key.clone(), Some(position)).is_none()
                    && let Some(topic_id) = self.shared.config.topic_id.clone()
                {
                    let (partition, offsets) = (key.1, next..end.next);
                    let missed = vec![Gap::new(partition, 0, offsets.clone(), Reason::DeadLetter)];
                    gaps.push(Change::TakeOver { partition, topic_id, next });
                    gaps.push(Change::Read { partition, offsets, missed });
                }
            }
        }
        table.base.retain(|key, _| changes.contains_key(key));
        table.commit(&self.shared, changes, gaps, &mut 0).await?;
        Ok(token)
    }
}

/// Replayed rows lie below the table's offsets, so a task may not write them again after a rollback.
pub(super) fn report_rollback(table: &mut Table, context: &SinkContext) {
    if std::mem::take(&mut table.has_lost_replay) && !shows_rollback(context) {
        tracing::warn!(table = &*table.name, "{ROLLED_BACK}");
        context.progress.set("warning", ROLLED_BACK);
    }
}

/// Whether the task's warning is about such a rollback. A less serious one must not replace it.
pub(super) fn shows_rollback(context: &SinkContext) -> bool {
    context.progress.all().get("warning").is_some_and(|it| it == ROLLED_BACK)
}

pub(super) fn loaded<'a>(
    tables: &'a mut BTreeMap<Arc<str>, Option<Table>>,
    name: &str,
) -> Result<&'a mut Table, Error> {
    let table = tables.get_mut(name).and_then(Option::as_mut);
    table.ok_or_else(|| Error::transient(format_args!("the table {name} is missing")))
}

pub(super) fn new_token() -> Result<Positions, Error> {
    let next = (random()? as i64 & i64::MAX).max(1);
    let position = Position { topic_id: None, first: 0, next, checkpoint: None };
    Ok([((TOKEN_TOPIC.into(), 0), Some(position))].into())
}

/// Whether the worker has skipped all records from `next` up to this one.
fn is_only_skipped(replay: &Replay, letter: &DeadLetter, next: i64) -> bool {
    let skipped = replay.skipped.get(&letter.partition);
    skipped.is_some_and(|(start, end)| *start <= next && (next..end.next).contains(&letter.offset))
}

fn row_id(letter: &DeadLetter) -> RowId {
    lookup::row_id((letter.offset, letter.partition.1), letter.timestamp)
}

/// The record to append, or else the dead letter's outcome.
fn missing_record<'a>(
    letter: &'a DeadLetter,
    rows: &BTreeSet<RowId>,
    floors: &BTreeMap<TopicPartition, i64>,
) -> Result<&'a Record, Replayed> {
    let id = row_id(letter);
    if rows.contains(&id) {
        return Err(Replayed::Present);
    }
    let record = letter.record.as_ref().map_err(|reason| Replayed::Failed(reason.clone()))?;
    if floors.get(&letter.partition).is_none_or(|floor| *floor <= letter.offset) {
        return Err(Replayed::Failed(NOT_REACHED.to_owned()));
    }
    // Only the topic can prove that the other row comes from an earlier log.
    if !letter.is_verified && rows.range((id.0, None)..).next().is_some_and(|it| it.0 == id.0) {
        return Err(Replayed::Failed(OTHER_ROW.to_owned()));
    }
    Ok(record)
}
