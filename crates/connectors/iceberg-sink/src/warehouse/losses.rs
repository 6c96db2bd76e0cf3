//! Remembers that a cluster's log lacks records that its table has.
//!
//! While the table waits for a take-over, the log may grow past the table's position, and retention may remove the
//! records that differ. Then only a note in the warehouse shows the loss, and where it begins.

use super::life::digest;
use super::notes::{ByPartition, Look, Note, Notes};
use super::owner::{Owner, Standing};
use super::{BuiltIn, Claim, Objects};
use crate::align;
use crate::offsets::{Offsets, Position};
use crate::table::Table;
use headwater_connector::{Error, json};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::Range;

const PREFIX: &str = "lost-";
const VERSION: u32 = 1;

/// The file's content.
#[derive(Deserialize)]
struct File {
    version: u32,
    losses: Vec<Note>,
}

#[derive(Default)]
pub(super) struct Noted {
    /// The offsets from which the cluster's logs lack the table's records.
    pub offsets: ByPartition,
    /// The warehouse has not stored them.
    is_outdated: bool,
}

impl Claim<'_> {
    /// Updates the notes for a stopped connector. Returns true if one of them keeps the cluster from its own table,
    /// or could not be stored.
    pub async fn check(&self, table: &Table) -> Result<bool, Error> {
        let Some(owner) = Owner::of(&table.metadata).map_err(Error::fatal)? else {
            return Ok(false);
        };
        let missing = self.catalog.missing_records(&owner, &table.metadata, true).await?;
        let lost = missing.map(|it| it.1).unwrap_or_default();
        let Noted { offsets, is_outdated } = self.update_notes(table, &owner, lost).await?;
        let is_foreign = self.catalog.writer.standing(&owner) == Standing::Foreign;
        Ok(is_outdated || !(offsets.is_empty() || is_foreign))
    }

    /// Notes the losses, and ends the notes of partitions that have the table's records after all.
    pub(super) async fn update_notes(
        &self,
        table: &Table,
        owner: &Owner,
        mut lost: ByPartition,
    ) -> Result<Noted, Error> {
        let (catalog, writer) = (self.catalog, &self.catalog.writer);
        // Until a take-over is complete, the positions belong to the former owner's log, and may have its name.
        let all = Offsets::latest(&table.metadata, &table.scope.branch).into_positions();
        let standing = if owner.token == 0 { writer.standing(owner) } else { Standing::Foreign };
        let positions = BTreeMap::from_iter(
            all.into_iter().filter(|it| it.1.next > 0).map(|(key, it)| (key.1, it)),
        );
        let (is_foreign, is_same_log) =
            (standing == Standing::Foreign, owner.source == writer.source);
        let applies = (is_foreign || is_same_log) && !positions.is_empty();
        let Some(source) = self.source().filter(|_| applies) else { return Ok(Noted::default()) };
        let mut notes = catalog.read_notes(table).await?;
        if !is_foreign && lost.is_empty() && !notes.concern(writer) {
            return Ok(Noted::default());
        }
        let logs = source.logs().await?;
        let mut unread = ByPartition::new();
        if is_foreign {
            lost = self.foreign_losses(owner, &positions, &logs).await?;
        } else {
            let (noted, mut new) = (notes.offsets(writer), lost.clone());
            new.retain(|partition, from| noted.get(partition).is_none_or(|it| *from < *it));
            unread = self.unread(table, &new, &logs).await?;
        }
        let (positions, lost, unread) = (&positions, &lost, &unread);
        let look = Look { writer, standing, positions, logs: &logs, lost, unread };
        let (mut own, mut is_outdated) = (look.notes(&notes, owner), false);
        let mut save = async |own: &[Note]| {
            if notes.replace(writer, own) && !self.asked.is_some_and(|it| it.is_plan) {
                is_outdated = !catalog.change_notes(table, |it| it.replace(writer, own)).await;
            }
        };
        // The search may fail, or wait for a transaction.
        save(&own).await;
        if !own.is_empty() {
            let (limits, mut searched) = (look.in_doubt(&own), logs.clone());
            searched.retain(|it, _| limits.contains_key(it));
            let found =
                align::find(table, self.shared, self.context, searched, &owner.ends, &limits, true)
                    .await?;
            look.settle(&mut own, &found);
            save(&own).await;
        }
        Ok(Noted { offsets: notes.offsets(writer), is_outdated })
    }

    /// The group's offsets that retention has passed. The removed records may have been written after the restore.
    async fn unread(
        &self,
        table: &Table,
        lost: &ByPartition,
        logs: &BTreeMap<i32, Range<i64>>,
    ) -> Result<ByPartition, Error> {
        let coverage = table.coverage(self.shared).unwrap_or_default();
        let mut unread = ByPartition::new();
        for (&partition, log) in logs.iter().filter(|it| it.1.start > 0 && lost.contains_key(it.0))
        {
            let committed = align::source(self.context)?.committed(partition).await?;
            // The table already reports the records that had gone before the backup.
            let is_reported = |next| {
                let generation = coverage.generation_at(partition, next);
                coverage.gaps.covers(partition, generation, next..log.start)
            };
            unread.extend(committed.filter(|it| !is_reported(*it)).map(|it| (partition, it)));
        }
        Ok(unread)
    }

    /// The losses of a cluster that has got the topic through a mirror or from tiered storage.
    async fn foreign_losses(
        &self,
        owner: &Owner,
        positions: &BTreeMap<i32, Position>,
        logs: &BTreeMap<i32, Range<i64>>,
    ) -> Result<ByPartition, Error> {
        let (writer, mut lost) = (&self.catalog.writer, ByPartition::new());
        let open = writer.open_requests(owner);
        for (partition, position) in positions {
            let Some(log) = logs.get(partition) else { continue };
            let requests = writer.requests.iter().filter(|it| open.contains(&it.id));
            let mut end =
                requests.filter_map(|it| it.ends.get(partition).copied()).fold(log.end, i64::min);
            if let Some(topics) = &self.context.topics {
                let key = align::key_of(self.shared, *partition);
                end =
                    topics.divergence(&key, &position.for_worker()).await?.unwrap_or(end).min(end);
            }
            lost.extend((end < position.next).then_some((*partition, end)));
        }
        Ok(lost)
    }
}

impl BuiltIn {
    pub(super) async fn read_notes(&self, table: &Table) -> Result<Notes, Error> {
        let (store, file) = (&self.warehouse.store, self.notes_file(table));
        let bytes = match store.find(&file).await {
            // A policy for release 0.1.3 may not cover this directory.
            Err(error) if !error.is_transient() => {
                match store.describe(&self.warehouse.owners_directory(), PREFIX).await {
                    Ok(files) if files.iter().any(|it| file.ends_with(&it.name)) => {
                        return Err(error);
                    }
                    Err(other) if other.is_transient() => return Err(other),
                    _ => {
                        tracing::warn!(%error, "a restore of this cluster may go unnoticed after the topic's retention")
                    }
                }
                None
            }
            bytes => bytes?,
        };
        let sequence = table.metadata.last_sequence_number;
        let Some(bytes) = bytes else { return Ok(Notes { all: Vec::new(), sequence }) };
        let notes = serde_json::from_slice::<File>(&bytes).ok().filter(|it| it.version == VERSION);
        notes.map(|it| Notes { all: it.losses, sequence }).ok_or_else(|| {
            Error::transient(format_args!("{file} is damaged, or from a later release: remove it"))
        })
    }

    /// Reads the notes again, because another cluster may have written them during a search, and stores the change.
    ///
    /// Returns false after a failure. That stops nothing, because a take-over also has the notes in memory, and each
    /// check writes them again.
    pub(super) async fn change_notes(
        &self,
        table: &Table,
        change: impl FnOnce(&mut Notes) -> bool,
    ) -> bool {
        let (store, file) = (&self.warehouse.store, self.notes_file(table));
        let written = async {
            let mut notes = self.read_notes(table).await?;
            if !change(&mut notes) {
                return Ok(());
            } else if notes.all.is_empty() {
                return store.remove(&file).await;
            }
            let text = json!({"version": VERSION, "losses": notes.all}).to_string();
            store.replace(&file, text.into()).await
        };
        let warn = |error: &Error| {
            tracing::warn!(%error, "the note of the records that this cluster lacks is outdated");
        };
        written.await.inspect_err(warn).is_ok()
    }

    fn notes_file(&self, table: &Table) -> String {
        self.warehouse.beside(&format!("{PREFIX}{}.json", digest(&table.metadata.table_uuid)))
    }
}
