//! Remembers that a cluster's log lacks records that its table has.
//!
//! While the table waits for a take-over, the log may grow past the table's position, and retention may remove the
//! records that differ. Then only a note in the warehouse shows that the cluster is a backup.

use super::life::digest;
use super::owner::{Owner, Standing};
use super::{Addresses, BuiltIn, Claim, Objects};
use crate::align;
use crate::offsets::Position;
use crate::table::Table;
use headwater_connector::{Error, json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PREFIX: &str = "lost-";
const VERSION: u32 = 1;

/// The partitions whose logs lack the table's position. Each differs from the given offset on, or from an earlier one.
pub(super) type Lost = BTreeMap<i32, i64>;

/// The file's content. A later release may only add fields.
#[derive(Deserialize)]
struct Notes {
    losses: Vec<Note>,
}

/// A cluster has one for each partition at most.
#[derive(Clone, PartialEq, Deserialize, Serialize)]
pub(super) struct Note {
    /// A copy at other addresses must not stop the original.
    addresses: Addresses,
    #[serde(default)]
    partition: i32,
    /// It names the table's position that the log has lacked.
    checkpoint: String,
    /// The first offset of the log that the table lacks. Until a search has found that, it is the log's start.
    offset: i64,
    #[serde(default)]
    is_exact: bool,
}

impl Claim<'_> {
    /// Notes the losses, and ends the notes of partitions that have the table's records after all. Gives the first
    /// partition that still has a note, with its offset.
    pub(super) async fn update_notes(
        &self,
        table: &Table,
        owner: &Owner,
        lost: &Lost,
    ) -> Result<Option<(i32, i64)>, Error> {
        let (catalog, positions) = (self.catalog, positions(table));
        // Any task may complete a take-over that has begun.
        let applies =
            owner.source == catalog.writer.source && owner.token == 0 && !positions.is_empty();
        let Some(source) = self.source().filter(|_| applies) else { return Ok(None) };
        let mut stored = catalog.read_notes(table).await?;
        let (mut own, others): (Vec<_>, Vec<_>) =
            stored.iter().cloned().partition(|it| catalog.is_own(it));
        if own.is_empty() && lost.is_empty() {
            return Ok(None);
        }
        let mut logs = source.logs().await?;
        let is_copy = catalog.writer.standing(owner) != Standing::Owner;
        for (&partition, position) in positions.iter().filter(|it| lost.contains_key(it.0)) {
            let Some(checkpoint) = position.checkpoint.clone() else { continue };
            // The original of a copy may still commit.
            let is_known = |it: &&mut Note| {
                it.partition == partition && (is_copy || it.checkpoint == checkpoint)
            };
            if let Some(note) = own.iter_mut().find(is_known) {
                note.checkpoint = checkpoint;
                continue;
            }
            let offset = logs.get(&partition).map_or(0, |it| it.start).min(position.next - 1);
            let addresses = catalog.writer.addresses.clone();
            own.push(Note { addresses, partition, checkpoint, offset, is_exact: false });
        }
        own.retain(|it| it.is_of(&positions) && logs.contains_key(&it.partition));
        let mut save = async |own: &[Note]| {
            let all = [&others, own].concat();
            match std::mem::replace(&mut stored, all) == stored {
                true => Ok(()),
                false => catalog.write_notes(table, &stored).await,
            }
        };
        // The search may fail, or wait for a transaction.
        save(&own).await?;
        let is_open = |it: &&Note| !it.is_exact || !lost.contains_key(&it.partition);
        let limits =
            BTreeMap::from_iter(own.iter().filter(is_open).map(|it| (it.partition, it.offset)));
        logs.retain(|it, _| limits.contains_key(it));
        let found =
            align::find(table, self.shared, self.context, logs, &owner.ends, &limits, true).await?;
        own.retain_mut(|note| {
            let (partition, lost_from) = (&note.partition, lost.get(&note.partition));
            let Some((&next, position)) = found.get(partition).zip(positions.get(partition)) else {
                return true;
            };
            if !std::mem::replace(&mut note.is_exact, true) {
                note.offset = next.min(position.next - 1).min(*lost_from.unwrap_or(&next));
            }
            // A deposed leader looks like a backup for a moment.
            lost_from.is_some() || next < position.next
        });
        save(&own).await?;
        Ok(own.first().map(|it| (it.partition, it.offset)))
    }
}

fn positions(table: &Table) -> BTreeMap<i32, Position> {
    let all = table.offsets().unwrap_or_default().into_positions();
    all.into_iter().filter(|it| it.1.next > 0).map(|(key, it)| (key.1, it)).collect()
}

impl Note {
    fn is_of(&self, positions: &BTreeMap<i32, Position>) -> bool {
        positions.get(&self.partition).and_then(|it| it.checkpoint.as_ref())
            == Some(&self.checkpoint)
    }
}

impl BuiltIn {
    /// The noted offset of each partition whose log has lacked the table's position.
    pub(super) async fn noted_offsets(&self, table: &Table) -> Result<Lost, Error> {
        let (notes, positions) = (self.read_notes(table).await?, positions(table));
        let own = notes.iter().filter(|it| self.is_own(it) && it.is_of(&positions));
        Ok(own.map(|it| (it.partition, it.offset)).collect())
    }

    fn is_own(&self, note: &Note) -> bool {
        note.addresses.matches(&self.writer.addresses)
    }

    async fn read_notes(&self, table: &Table) -> Result<Vec<Note>, Error> {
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
        self.warehouse.beside(&format!("{PREFIX}{}.json", digest(&table.metadata.table_uuid)))
    }
}
