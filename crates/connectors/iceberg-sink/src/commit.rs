//! Decides each step of one commit. It has no I/O and no clock.
//!
//! A task may append only while the table has the offsets that the task started from. The request asserts the branch's
//! snapshot, and each change of offsets moves the branch. So of two tasks with the same records only one succeeds, and
//! so does only one attempt of the same task.

#[cfg(test)]
mod tests;

use crate::gaps::{self, Change, Coverage};
use crate::metadata::{Metadata, Snapshot};
use crate::offsets::{Offsets, Position, Scope};
use headwater_connector::{Json, Properties, TopicPartition, json};
use std::collections::BTreeMap;

pub(crate) type Positions = BTreeMap<TopicPartition, Option<Position>>;

pub(crate) struct Commit {
    pub scope: Scope,
    table_uuid: String,
    /// The positions that the table must still have. A person's change has none.
    base: Option<Positions>,
    changes: Positions,
    /// The changes of the gaps, in a topic's table.
    pub gaps: Vec<Change>,
    /// A person resets all offsets.
    clears: bool,
    /// The snapshots that were sent, and whether the catalog has refused them.
    attempts: BTreeMap<i64, bool>,
}

pub(crate) enum Step {
    /// Send a snapshot with these offsets.
    Append(Offsets),
    Done,
    /// The task must start again from the table's offsets, for this reason.
    Restart(&'static str),
}

/// The counts of the files that a snapshot adds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Added {
    pub files: i64,
    pub rows: i64,
    pub bytes: i64,
}

impl Commit {
    pub fn new(scope: Scope, table_uuid: &str, base: Positions, changes: Positions) -> Self {
        let (table_uuid, base) = (table_uuid.to_owned(), Some(base));
        Self {
            scope,
            table_uuid,
            base,
            changes,
            gaps: Vec::new(),
            clears: false,
            attempts: BTreeMap::new(),
        }
    }

    /// Sets these offsets whatever the table has. Without any it removes all.
    pub fn forced(scope: Scope, table_uuid: &str, changes: Option<Positions>) -> Self {
        let clears = changes.is_none();
        let commit = Self::new(scope, table_uuid, Positions::new(), changes.unwrap_or_default());
        Self { base: None, clears, ..commit }
    }

    /// `table` must be loaded after the last attempt.
    pub fn next(&self, table: &Metadata) -> Result<Step, String> {
        if table.table_uuid != self.table_uuid {
            return Ok(Step::Restart("it was created again"));
        } else if table
            .ancestors(&self.scope.branch)
            .any(|it| self.attempts.contains_key(&it.snapshot_id))
        {
            return Ok(Step::Done);
        }
        let mut offsets = match (&self.base, Offsets::of(table, &self.scope)) {
            (Some(base), offsets) => {
                let offsets = offsets?;
                let place = |it: Option<&Position>| it.map(|it| (it.topic_id.clone(), it.next));
                if base.iter().any(|(key, it)| place(offsets.get(key)) != place(it.as_ref())) {
                    return Ok(Step::Restart(
                        "its offsets have changed, through another task or a rollback",
                    ));
                }
                offsets
            }
            (None, offsets) => offsets.ok().filter(|_| !self.clears).unwrap_or_default(),
        };
        self.changes.iter().for_each(|(key, it)| offsets.set(key, it.clone()));
        Ok(Step::Append(offsets))
    }

    /// The body of the next attempt. Its outcome counts as unknown until [`Commit::note_refusal`].
    pub fn request(
        &mut self,
        table: &Metadata,
        offsets: Offsets,
        mut snapshot: Snapshot,
        added: Added,
    ) -> Json {
        let Scope { branch, key } = &self.scope;
        let (property, short) = offsets.encode(&snapshot);
        let mut summary = summary(table.head(branch), added);
        summary.insert(key.clone(), short);
        snapshot.summary = summary.into();
        self.attempts.insert(snapshot.snapshot_id, false);
        let mut reference = table.refs.get(branch).map(|it| it.rest.clone()).unwrap_or_default();
        let own = [
            ("action", json!("set-snapshot-ref")),
            ("ref-name", json!(branch)),
            ("type", json!("branch")),
            ("snapshot-id", json!(snapshot.snapshot_id)),
        ];
        reference.extend(own.map(|(name, value)| (name.to_owned(), value)));
        json!({
            "requirements": [
                {"type": "assert-table-uuid", "uuid": self.table_uuid},
                {"type": "assert-ref-snapshot-id", "ref": branch, "snapshot-id": table.tip(branch)},
            ],
            "updates": [
                {"action": "add-snapshot", "snapshot": snapshot},
                reference,
                {"action": "set-properties", "updates": {key: property}},
            ],
        })
    }

    /// Adds the gaps of a topic's table to the body of an attempt.
    pub fn add_gaps(
        &self,
        table: &Metadata,
        topic_id: &str,
        body: &mut Json,
    ) -> Result<(), String> {
        let mut coverage = match Coverage::of(table, &self.scope, topic_id) {
            // A person repairs damaged offsets.
            Err(_) if self.base.is_none() => return Ok(()),
            coverage => coverage?,
        };
        self.gaps.iter().for_each(|it| coverage.apply(it));
        coverage.gaps.shrink();
        let update =
            json!({"action": "set-properties", "updates": {gaps::PROPERTY: coverage.encode()}});
        body.get_mut("updates")
            .and_then(Json::as_array_mut)
            .ok_or("a commit has no updates")?
            .push(update);
        Ok(())
    }

    pub fn note_refusal(&mut self, snapshot_id: i64) {
        self.attempts.insert(snapshot_id, true);
    }

    /// Whether the table can never have this attempt's snapshot.
    ///
    /// A refusal alone is no proof, because a proxy may have sent the request twice.
    pub fn has_failed(&self, snapshot_id: i64, table: &Metadata) -> bool {
        let is_refused = self.attempts.get(&snapshot_id) != Some(&false);
        let mut known = table.snapshots.iter().chain(&table.expired);
        is_refused
            && table.table_uuid == self.table_uuid
            && known.all(|it| it.snapshot_id != snapshot_id)
    }

    /// Whether the data files may be deleted after [`Step::Restart`].
    pub fn have_all_failed(&self, table: &Metadata) -> bool {
        self.attempts.keys().all(|it| self.has_failed(*it, table))
    }
}

/// A snapshot after the branch's head, still without its list and its summary.
pub(crate) fn next_snapshot(
    table: &Metadata,
    branch: &str,
    snapshot_id: i64,
    now_ms: i64,
) -> Snapshot {
    Snapshot {
        snapshot_id,
        parent_snapshot_id: table.head(branch).map(|it| it.snapshot_id),
        sequence_number: table.last_sequence_number.saturating_add(1),
        // Java refuses metadata whose times go back.
        timestamp_ms: now_ms.max(table.last_updated_ms),
        schema_id: Some(table.current_schema_id),
        ..Snapshot::default()
    }
}

fn summary(parent: Option<&Snapshot>, added: Added) -> Properties {
    let mut summary = Properties::from([("operation".to_owned(), "append".to_owned())]);
    let counts =
        [("data-files", added.files), ("records", added.rows), ("files-size", added.bytes)];
    summary.extend(counts.map(|(name, count)| (format!("added-{name}"), count.to_string())));
    let deletes = ["delete-files", "position-deletes", "equality-deletes"].map(|it| (it, 0));
    for (name, count) in counts.into_iter().chain(deletes) {
        let name = format!("total-{name}");
        let before = parent.map_or(Some(0), |it| it.summary.get(&name)?.parse::<i64>().ok());
        summary.extend(before.map(|it| (name, it.saturating_add(count).to_string())));
    }
    summary
}
