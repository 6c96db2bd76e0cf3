//! Remembers that a cluster's log lacks records that its table has.
//!
//! While the table waits for a take-over, the log may grow past the table's position, and retention may remove the
//! records that differ. Then only this file shows that the cluster is a backup.

use super::life::digest;
use super::{Addresses, BuiltIn, Objects};
use crate::metadata::Metadata;
use crate::offsets::Position;
use headwater_connector::internal::TableSource;
use headwater_connector::{Error, TopicPartition, json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSION: u32 = 1;

/// The file's content. A later release may only add fields.
#[derive(Deserialize, Serialize)]
struct Losses {
    version: u32,
    losses: Vec<Loss>,
}

#[derive(Deserialize, Serialize)]
struct Loss {
    /// A copy at other addresses must not stop the original.
    addresses: Addresses,
    /// It names the table's position that the log has lacked.
    checkpoint: String,
    /// The point of divergence, or else the log's end when the loss was first seen.
    offset: i64,
}

impl BuiltIn {
    /// Takes the positions that the log lacks, each with its [`Loss::offset`].
    pub(super) async fn note_losses(
        &self,
        table: &Metadata,
        lost: Vec<(Position, i64)>,
    ) -> Result<(), Error> {
        let mut losses = self.read_losses(table).await?;
        let count = losses.len();
        for (position, offset) in lost {
            let is_new = !losses.iter().any(|it| self.is_of(it, &position));
            let Some(checkpoint) = position.checkpoint.filter(|_| is_new) else { continue };
            losses.push(Loss { addresses: self.writer.addresses.clone(), checkpoint, offset });
        }
        if losses.len() == count { Ok(()) } else { self.write_losses(table, losses).await }
    }

    /// The noted offset for each position that the log has lacked, and still cannot prove.
    pub(super) async fn noted_losses(
        &self,
        table: &Metadata,
        positions: BTreeMap<TopicPartition, Position>,
        source: Option<&dyn TableSource>,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        let mut lost = BTreeMap::new();
        let Some(source) = source.filter(|_| !positions.is_empty()) else { return Ok(lost) };
        let mut losses = self.read_losses(table).await?;
        let count = losses.len();
        let logs = if losses.is_empty() { BTreeMap::new() } else { source.logs().await? };
        for ((_, partition), position) in positions {
            let loss = losses.iter().find(|it| self.is_of(it, &position));
            let Some((loss, log)) = loss.zip(logs.get(&partition)) else { continue };
            // A deposed leader looks like a backup for a moment, so a proof ends the note.
            if position.next <= log.end
                && source.has_position(partition, &position.for_worker()).await?
            {
                losses.retain(|it| !self.is_of(it, &position));
            } else {
                lost.insert(partition, loss.offset);
            }
        }
        if losses.len() < count {
            self.write_losses(table, losses).await?;
        }
        Ok(lost)
    }

    pub(super) async fn forget_losses(&self, table: &Metadata) {
        self.warehouse.store.delete(vec![self.losses_file(table)]).await;
    }

    fn is_of(&self, loss: &Loss, position: &Position) -> bool {
        position.checkpoint.as_ref() == Some(&loss.checkpoint)
            && loss.addresses.matches(&self.writer.addresses)
    }

    async fn read_losses(&self, table: &Metadata) -> Result<Vec<Loss>, Error> {
        let file = self.losses_file(table);
        let Some(bytes) = self.warehouse.store.find(&file).await? else { return Ok(Vec::new()) };
        let damaged = |_| Error::transient(format_args!("{file} is damaged: remove it"));
        Ok(serde_json::from_slice::<Losses>(&bytes).map_err(damaged)?.losses)
    }

    async fn write_losses(&self, table: &Metadata, losses: Vec<Loss>) -> Result<(), Error> {
        let content = json!(Losses { version: VERSION, losses }).to_string();
        self.warehouse.store.replace(&self.losses_file(table), content.into()).await
    }

    fn losses_file(&self, table: &Metadata) -> String {
        self.warehouse.beside(&format!("lost-{}.json", digest(&table.table_uuid)))
    }
}
