//! Commits a snapshot that replaces or removes data files, and repeats the offsets of its parent.
//!
//! Each attempt finds all inputs in the branch's head, and requires that head. So of two merges with a common input only
//! one succeeds. It deletes nothing: a cleanup removes the files of failed attempts.

use super::entries::{self, List};
use super::old_rows::Cutoff;
use super::{REMOVED_BEFORE, removal};
use crate::catalog::Answer;
use crate::commit::{Added, Positions, Step, next_snapshot};
use crate::data_file::DataFile;
use crate::layout::Layout;
use crate::manifest::{self, DELETED, EXISTING, Entry};
use crate::manifest_list::{self, Manifest};
use crate::metadata::Snapshot;
use crate::table::{Shared, Table};
use crate::{now_ms, random};
use headwater_connector::{Error, Json, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The rest of a manifest with more bytes stays apart from those of others. So the entries of cold partitions do not
/// join the ones that the next merge rewrites.
const APART_BYTES: i64 = 32 << 10;

/// Uploaded files, and the files whose rows they hold.
#[derive(Default)]
pub(super) struct Replacement {
    pub outputs: Vec<DataFile>,
    pub inputs: BTreeSet<String>,
    /// The manifests that had the inputs at the sequence number `planned`.
    pub manifests: BTreeSet<Arc<str>>,
    /// Without a plan, the inputs may be in any writer's manifests, and some may have left the table.
    planned: Option<i64>,
    /// The outputs lack the rows of the inputs before this time, which are `removed_rows`.
    pub cutoff: Option<Cutoff>,
    pub removed_rows: i64,
    /// The snapshots that were sent.
    sent: Vec<i64>,
}

pub(super) enum Attempt {
    Committed,
    Conflict,
    /// Another task has merged an input, moved the fence or taken over the partitions.
    Outdated,
}

impl Replacement {
    pub fn after(planned: i64, cutoff: Option<Cutoff>) -> Self {
        Self { planned: Some(planned), cutoff, ..Self::default() }
    }

    pub fn without(inputs: BTreeSet<String>) -> Self {
        Self { inputs, ..Self::default() }
    }

    pub fn written_bytes(&self) -> i64 {
        self.outputs.iter().map(|it| it.bytes).sum()
    }

    /// After an error the outcome is unknown, and the next attempt finds it out.
    pub async fn attempt(&mut self, table: &mut Table, shared: &Shared) -> Result<Attempt, Error> {
        table.reload(shared).await?;
        if self.sent.iter().any(|it| table.metadata.snapshot(*it).is_some()) {
            return Ok(Attempt::Committed);
        }
        let mut commit = table.start_commit(Positions::new());
        let offsets = match commit.next(&table.metadata).map_err(|it| table.unusable(it))? {
            Step::Append(it) if !self.outputs.iter().any(|it| table.is_fenced(&it.location)) => it,
            _ => return Ok(Attempt::Outdated),
        };
        table.check_owner(shared).await?;
        let id = (random()? as i64 & i64::MAX).max(1);
        let mut snapshot = next_snapshot(&table.metadata, &table.scope.branch, id, now_ms());
        let uploaded = match self.planned {
            Some(planned) => self.upload_manifests(table, &snapshot, planned).await?,
            None => Some(removal::upload_manifests(table, &snapshot, &self.inputs).await?),
        };
        let Some((manifests, deleted)) = uploaded else { return Ok(Attempt::Outdated) };
        if deleted.files == 0 {
            return Ok(Attempt::Committed);
        }
        let mut added = Added::default();
        self.outputs.iter().for_each(|it| count(&mut added, it));
        if self.planned.is_some() && added.rows + self.removed_rows != deleted.rows {
            return Err(table.unusable("a merge would change its row count"));
        }
        let list = format!("{}/snap-{id}-{}.avro", table.folder("metadata"), table.file_id(id)?);
        table
            .store
            .put(&list, manifest_list::of_snapshot(&snapshot, &manifests, random()?))
            .await?;
        snapshot.manifest_list = list;
        let change = Added {
            files: added.files - deleted.files,
            rows: added.rows - deleted.rows,
            bytes: added.bytes - deleted.bytes,
        };
        let mut body = commit.request(&table.metadata, offsets, snapshot, change);
        let stored = table.metadata.properties.get(REMOVED_BEFORE).and_then(|it| it.parse().ok());
        let before_ms = self.cutoff.map(|it| it.before_ms).filter(|it| Some(*it) > stored);
        mark_as_replace(&mut body, added, deleted, before_ms)
            .ok_or_else(|| table.unusable("a commit has no snapshot"))?;
        // The manifests and the list got their names after the reload, so they are not behind the fence.
        table.check_fence(self.outputs.iter().map(|it| it.location.as_str()), &mut body)?;
        self.sent.push(id);
        match shared.catalog.update(&table.name, &body).await? {
            Answer::Applied(metadata) => table.metadata = *metadata,
            Answer::Conflict => return Ok(Attempt::Conflict),
            Answer::Invalid(error) => return Err(error),
        }
        Ok(Attempt::Committed)
    }

    /// Gives all manifests of the new snapshot and the counts of the inputs, unless the head lacks an input.
    async fn upload_manifests(
        &self,
        table: &Table,
        snapshot: &Snapshot,
        planned: i64,
    ) -> Result<Option<(Vec<Manifest>, Added)>, Error> {
        let Some(head) = table.metadata.head(&table.scope.branch) else { return Ok(None) };
        let mut new = Uploads { table, snapshot, layout: table.current_layout()?, all: Vec::new() };
        let (mut deleted, mut existing, mut untouched) = (Vec::new(), Vec::new(), Vec::new());
        let mut counts = Added::default();
        for source in List::of(head).read(&table.store).await? {
            // A later commit may have moved an input to another manifest.
            let is_rewritten = source.sequence > planned && source.existing_files > 0;
            let entries = match is_rewritten || self.manifests.contains(source.path.as_str()) {
                true => entries::read(&table.store, &source, &new.layout).await?,
                false => Vec::new(),
            };
            let (inputs, mut others): (Vec<_>, Vec<_>) =
                entries.into_iter().partition(|it| self.inputs.contains(&it.file.location));
            if inputs.is_empty() {
                untouched.extend(Some(source).filter(|it| it.live_files() > 0));
                continue;
            }
            inputs.iter().for_each(|it| count(&mut counts, &it.file));
            deleted.extend(inputs);
            new.drain(EXISTING, &mut others, APART_BYTES).await?;
            existing.extend(others);
            new.drain(DELETED, &mut deleted, manifest::FULL_BYTES).await?;
            new.drain(EXISTING, &mut existing, manifest::FULL_BYTES).await?;
        }
        if counts.files != self.inputs.len() as i64 {
            return Ok(None);
        }
        new.drain(DELETED, &mut deleted, 0).await?;
        new.drain(EXISTING, &mut existing, 0).await?;
        if let Some(DataFile { layout, .. }) = self.outputs.first() {
            let empty = table.new_manifest(layout, snapshot.snapshot_id)?;
            new.put(manifest::of_files(layout, &self.outputs, empty, random()?)).await?;
        }
        Ok(Some((new.all.into_iter().rev().chain(untouched).collect(), counts)))
    }
}

/// The new manifests of a snapshot.
struct Uploads<'a> {
    table: &'a Table,
    snapshot: &'a Snapshot,
    layout: Arc<Layout>,
    all: Vec<Manifest>,
}

impl Uploads<'_> {
    /// Moves the entries into a manifest, if they have more than `bytes`.
    async fn drain(
        &mut self,
        status: i64,
        entries: &mut Vec<Entry>,
        bytes: i64,
    ) -> Result<(), Error> {
        if entries.iter().map(|it| it.file.entry.len() as i64).sum::<i64>() <= bytes {
            return Ok(());
        }
        let empty = self.table.new_manifest(&self.layout, self.snapshot.snapshot_id)?;
        let new = manifest::of_entries(&self.layout, status, entries, empty, random()?);
        entries.clear();
        self.put(new).await
    }

    async fn put(&mut self, (mut new, bytes): (Manifest, Vec<u8>)) -> Result<(), Error> {
        new.sequence = self.snapshot.sequence_number;
        new.min_sequence = new.min_sequence.min(new.sequence);
        self.table.store.put(&new.path, bytes).await?;
        self.all.push(new);
        Ok(())
    }
}

fn count(counts: &mut Added, file: &DataFile) {
    counts.files += 1;
    counts.rows = counts.rows.saturating_add(file.rows);
    counts.bytes = counts.bytes.saturating_add(file.bytes);
}

/// Corrects the summary of an append, whose totals are already right, and stores a higher cutoff.
fn mark_as_replace(
    body: &mut Json,
    added: Added,
    deleted: Added,
    before_ms: Option<i64>,
) -> Option<()> {
    let updates = body.get_mut("updates")?.as_array_mut()?;
    updates.extend(before_ms.map(
        |it| json!({"action": "set-properties", "updates": {REMOVED_BEFORE: it.to_string()}}),
    ));
    let mut updates = updates.iter_mut();
    let summary = updates.find_map(|it| it.pointer_mut("/snapshot/summary"))?.as_object_mut()?;
    let counts = [
        ("added-data-files", added.files),
        ("added-records", added.rows),
        ("added-files-size", added.bytes),
        ("deleted-data-files", deleted.files),
        ("deleted-records", deleted.rows),
        ("removed-files-size", deleted.bytes),
    ];
    summary.extend(counts.map(|(name, count)| (name.to_owned(), json!(count.to_string()))));
    let operation = match added.files {
        0 => "delete",
        _ if added.rows < deleted.rows => "overwrite",
        _ => "replace",
    };
    summary.insert("operation".to_owned(), json!(operation));
    Some(())
}
