//! Remembers that a cluster's log lacks records that its table has.
//!
//! While the table waits for a take-over, the log may grow past the table's position, and retention may remove the
//! records that differ. Then only a note in the warehouse shows that the cluster is a backup.

use super::life::digest;
use super::owner::Owner;
use super::{Addresses, BuiltIn, Claim, Objects};
use crate::align;
use crate::offsets::Position;
use crate::table::Table;
use headwater_connector::{Error, TopicPartition, json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSION: u32 = 1;

/// A position of the table that the log lacks.
pub(super) struct Lost {
    pub partition: i32,
    pub position: Position,
    /// The logs differ from here on, or from an earlier offset.
    pub offset: i64,
}

/// The file's content. A later release may only add fields.
#[derive(Deserialize)]
struct Notes {
    losses: Vec<Note>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Note {
    /// A copy at other addresses must not stop the original.
    addresses: Addresses,
    /// It names the table's position that the log has lacked.
    checkpoint: String,
    /// The first offset of the log that the table lacks, as far as that is known.
    offset: i64,
}

impl Claim<'_> {
    /// Notes the losses that are new, while the log still has the records that show where they begin.
    pub(super) async fn note_losses(
        &self,
        table: &Table,
        owner: &Owner,
        mut lost: Vec<Lost>,
    ) -> Result<(), Error> {
        let (catalog, mut notes) = (self.catalog, self.catalog.read_notes(table).await?);
        lost.retain(|it| {
            it.position.checkpoint.is_some()
                && !notes.iter().any(|note| catalog.is_of(note, &it.position))
        });
        if lost.is_empty() {
            return Ok(());
        }
        let count = notes.len();
        notes.extend(lost.iter().map(|it| Note {
            addresses: catalog.writer.addresses.clone(),
            checkpoint: it.position.checkpoint.clone().unwrap_or_default(),
            offset: it.offset,
        }));
        // The search may fail, or wait for a transaction.
        catalog.write_notes(table, &notes).await?;
        let found = self.search(table, owner, &BTreeMap::new()).await?;
        for (note, it) in notes.iter_mut().skip(count).zip(&lost) {
            note.offset = found.get(&it.partition).map_or(it.offset, |next| it.offset.min(*next));
        }
        catalog.write_notes(table, &notes).await
    }

    /// Names a partition whose log has lacked the table's records, and still cannot show that it has them.
    pub(super) async fn noted_loss(
        &self,
        table: &Table,
        owner: &Owner,
    ) -> Result<Option<String>, Error> {
        let catalog = self.catalog;
        let positions = catalog.writer.to_prove(owner, &table.metadata).unwrap_or_default();
        if positions.is_empty() || self.source().is_none() {
            return Ok(None);
        }
        let mut notes = catalog.read_notes(table).await?;
        let limits = catalog.noted_offsets(&notes, &positions);
        if limits.is_empty() {
            return Ok(None);
        }
        let (found, count) = (self.search(table, owner, &limits).await?, notes.len());
        let mut reason = None;
        for (key, position) in positions.iter().filter(|(key, _)| limits.contains_key(&key.1)) {
            match found.get(&key.1).copied() {
                // A deposed leader looks like a backup for a moment.
                Some(next) if next >= position.next => {
                    notes.retain(|it| !catalog.is_of(it, position))
                }
                next => reason = reason.or_else(|| Some(BuiltIn::lacks_records(key, next))),
            }
        }
        if notes.len() < count {
            catalog.write_notes(table, &notes).await?;
        }
        Ok(reason)
    }

    /// The offsets at which a forced take-over would continue.
    async fn search(
        &self,
        table: &Table,
        owner: &Owner,
        limits: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        align::find(table, self.shared, self.context, &owner.ends, limits, true).await
    }
}

impl BuiltIn {
    /// The noted offset for each of these positions that the log has lacked, by partition.
    pub(super) fn noted_offsets(
        &self,
        notes: &[Note],
        positions: &BTreeMap<TopicPartition, Position>,
    ) -> BTreeMap<i32, i64> {
        let noted = |(key, position): (&TopicPartition, &Position)| {
            Some((key.1, notes.iter().find(|it| self.is_of(it, position))?.offset))
        };
        positions.iter().filter_map(noted).collect()
    }

    fn is_of(&self, note: &Note, position: &Position) -> bool {
        position.checkpoint.as_ref() == Some(&note.checkpoint)
            && note.addresses.matches(&self.writer.addresses)
    }

    pub(super) async fn read_notes(&self, table: &Table) -> Result<Vec<Note>, Error> {
        let file = self.notes_file(table);
        let bytes = match self.warehouse.store.find(&file).await {
            // A policy for release 0.1.3 may not cover this directory. Then the worker has written no note either.
            Err(error) if !error.is_transient() => {
                tracing::warn!(%error, "a restore of this cluster may go unnoticed after the topic's retention");
                None
            }
            bytes => bytes?,
        };
        let Some(bytes) = bytes else { return Ok(Vec::new()) };
        let damaged = |_| Error::transient(format_args!("{file} is damaged: remove it"));
        Ok(serde_json::from_slice::<Notes>(&bytes).map_err(damaged)?.losses)
    }

    pub(super) async fn write_notes(&self, table: &Table, notes: &[Note]) -> Result<(), Error> {
        let (store, file) = (&self.warehouse.store, self.notes_file(table));
        if notes.is_empty() {
            store.delete(vec![file]).await;
            return Ok(());
        }
        store.replace(&file, json!({"version": VERSION, "losses": notes}).to_string().into()).await
    }

    fn notes_file(&self, table: &Table) -> String {
        self.warehouse.beside(&format!("lost-{}.json", digest(&table.metadata.table_uuid)))
    }
}
