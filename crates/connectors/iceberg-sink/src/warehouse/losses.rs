//! Remembers that a cluster's log lacks records that its table has.
//!
//! While the table waits for a take-over, the log may grow past the table's position, and retention may remove the
//! records that differ. Then only a note in the warehouse shows the loss, and where it begins.

use super::life::digest;
use super::notes::{ByPartition, Look, Note};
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
struct Notes {
    version: u32,
    losses: Vec<Note>,
}

impl Claim<'_> {
    /// Updates the notes for a stopped connector. Returns true if one of them keeps the cluster from its own table.
    pub async fn check(&self, table: &Table) -> Result<bool, Error> {
        let Some(owner) = Owner::of(&table.metadata).map_err(Error::fatal)? else {
            return Ok(false);
        };
        let missing = self.catalog.missing_records(&owner, &table.metadata, true).await?;
        let lost = missing.map(|it| it.1).unwrap_or_default();
        let noted = self.update_notes(table, &owner, lost).await?;
        Ok(!noted.is_empty() && self.catalog.writer.standing(&owner) != Standing::Foreign)
    }

    /// Notes the losses, and ends the notes of partitions that have the table's records after all. Gives the offsets of
    /// the remaining notes.
    pub(super) async fn update_notes(
        &self,
        table: &Table,
        owner: &Owner,
        mut lost: ByPartition,
    ) -> Result<ByPartition, Error> {
        let (catalog, writer) = (self.catalog, &self.catalog.writer);
        let (standing, all) =
            (writer.standing(owner), owner.positions(&table.metadata).unwrap_or_default());
        let positions = BTreeMap::from_iter(
            all.into_iter().filter(|it| it.1.next > 0).map(|(key, it)| (key.1, it)),
        );
        let (is_foreign, is_same_log) =
            (standing == Standing::Foreign, owner.source == writer.source);
        // Any task may complete a take-over that has begun.
        let applies = (is_foreign || is_same_log) && owner.token == 0 && !positions.is_empty();
        let Some(source) = self.source().filter(|_| applies) else { return Ok(ByPartition::new()) };
        let is_current =
            |it: &Note| positions.values().any(|at| at.checkpoint.as_ref() == Some(&it.checkpoint));
        let all = catalog.read_notes(table).await?.into_iter();
        let (mut stored, used): (Vec<_>, Vec<_>) =
            all.partition(|it| !it.is_used || is_current(it));
        if !is_foreign && lost.is_empty() && stored.iter().all(|it| it.source != writer.source) {
            return Ok(ByPartition::new());
        }
        let logs = source.logs().await?;
        if is_foreign {
            lost = self.foreign_losses(owner, &positions, &logs).await?;
        }
        let look = Look { writer, standing, positions: &positions, logs: &logs, lost: &lost };
        let mut own = look.notes(&stored, owner);
        let mut save = async |own: &[Note]| {
            let others = stored.iter().filter(|it| !it.is_from(writer));
            let all = Vec::from_iter(others.chain(own).cloned());
            let is_same = all.len() == stored.len() && own.iter().all(|it| stored.contains(it));
            if !is_same && !self.asked.is_some_and(|it| it.is_plan) {
                catalog.write_notes(table, &[&all[..], &used].concat()).await;
            }
            stored = all;
        };
        if own.is_empty() {
            save(&own).await;
            return Ok(ByPartition::new());
        }
        // The search may fail, or wait for a transaction.
        save(&own).await;
        let (limits, mut searched) = (look.in_doubt(&own), logs.clone());
        searched.retain(|it, _| limits.contains_key(it));
        let found =
            align::find(table, self.shared, self.context, searched, &owner.ends, &limits, true)
                .await?;
        look.settle(&mut own, &found);
        save(&own).await;
        Ok(own.iter().map(|it| (it.partition, it.offset)).collect())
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
    /// The note of each partition whose log has lacked a position of the table.
    pub(super) async fn own_notes(&self, table: &Table) -> Result<Vec<Note>, Error> {
        let readers = Offsets::of_all_readers(&table.metadata, &table.scope.branch);
        let is_in = |offsets: &Offsets, note: &Note| {
            let key = (self.topic.as_str().into(), note.partition);
            offsets.get(&key).is_some_and(|it| it.checkpoint.as_ref() == Some(&note.checkpoint))
        };
        // A former reader's positions stay in the table after a take-over.
        let is_current = |note: &Note| match readers.get(&table.scope.key).filter(|_| note.is_used)
        {
            Some(own) => is_in(own, note),
            None => readers.values().any(|it| is_in(it, note)),
        };
        let mut notes = self.read_notes(table).await?;
        notes.retain(|it| it.is_from(&self.writer) && it.is_of_log(&self.writer) && is_current(it));
        Ok(notes)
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
        let notes = serde_json::from_slice::<Notes>(&bytes).ok().filter(|it| it.version == VERSION);
        notes.map(|it| it.losses).ok_or_else(|| {
            Error::transient(format_args!("{file} is damaged, or from a later release: remove it"))
        })
    }

    /// A failure stops nothing, because a take-over also has the notes in memory, and each check writes them again.
    pub(super) async fn write_notes(&self, table: &Table, notes: &[Note]) {
        let (store, file) = (&self.warehouse.store, self.notes_file(table));
        let text = json!({"version": VERSION, "losses": notes}).to_string();
        let written = match notes.is_empty() {
            true => store.remove(&file).await,
            false => store.replace(&file, text.into()).await,
        };
        if let Err(error) = written {
            tracing::warn!(%error, "the note of the records that this cluster lacks is outdated");
        }
    }

    fn notes_file(&self, table: &Table) -> String {
        self.warehouse.beside(&format!("{PREFIX}{}.json", digest(&table.metadata.table_uuid)))
    }
}
