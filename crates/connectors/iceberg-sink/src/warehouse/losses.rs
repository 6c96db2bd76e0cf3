//! Remembers that a cluster's log lacks records that its table has.
//!
//! While the table waits for a take-over, the log may grow past the table's position, and retention may remove the
//! records that differ. Then only this file shows that the cluster is a backup.

use super::life::digest;
use super::{BuiltIn, Objects};
use crate::metadata::Metadata;
use crate::offsets::Position;
use headwater_connector::internal::TableSource;
use headwater_connector::{Error, TopicPartition, json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSION: u32 = 1;

/// The file's content. A later release may only add fields.
#[derive(Default, Deserialize, Serialize)]
struct Losses {
    version: u32,
    /// By the checkpoint of each position that the log has lacked: the log's end when that was first seen.
    ends: BTreeMap<String, i64>,
}

impl BuiltIn {
    /// Takes the positions that the log lacks, each with the log's end.
    pub(super) async fn note_losses(
        &self,
        table: &Metadata,
        lost: &[(Position, i64)],
    ) -> Result<(), Error> {
        let (file, mut ends) = (self.losses_file(table), BTreeMap::new());
        let before = self.read_losses(&file).await?;
        for (position, end) in lost {
            let Some(checkpoint) = &position.checkpoint else { continue };
            ends.insert(checkpoint.clone(), *end);
        }
        if ends.keys().all(|it| before.contains_key(it)) {
            return Ok(());
        }
        ends.extend(before);
        let content = json!(Losses { version: VERSION, ends }).to_string();
        self.warehouse.store.replace(&file, content.into()).await
    }

    /// The noted end for each position that the log has lacked, and still cannot prove.
    pub(super) async fn noted_losses(
        &self,
        table: &Metadata,
        positions: BTreeMap<TopicPartition, Position>,
        source: Option<&dyn TableSource>,
    ) -> Result<BTreeMap<i32, i64>, Error> {
        let (file, mut lost) = (self.losses_file(table), BTreeMap::new());
        let Some(source) = source.filter(|_| !positions.is_empty()) else { return Ok(lost) };
        let ends = self.read_losses(&file).await?;
        if ends.is_empty() {
            return Ok(lost);
        }
        let logs = source.logs().await?;
        for ((_, partition), position) in positions {
            let end = position.checkpoint.as_ref().and_then(|it| ends.get(it));
            let Some((end, log)) = end.zip(logs.get(&partition)) else { continue };
            // A deposed leader looks like a backup for a moment, so a proof counts more than the file.
            let is_proven = position.next <= log.end
                && source.has_position(partition, &position.for_worker()).await?;
            lost.extend((!is_proven).then_some((partition, *end)));
        }
        Ok(lost)
    }

    pub(super) async fn forget_losses(&self, table: &Metadata) {
        self.warehouse.store.delete(vec![self.losses_file(table)]).await;
    }

    async fn read_losses(&self, file: &str) -> Result<BTreeMap<String, i64>, Error> {
        let Some(bytes) = self.warehouse.store.find(file).await? else {
            return Ok(BTreeMap::new());
        };
        let damaged = |_| Error::transient(format_args!("{file} is damaged: remove it"));
        Ok(serde_json::from_slice::<Losses>(&bytes).map_err(damaged)?.ends)
    }

    /// A copy at other addresses has its own file, so it cannot stop the original.
    fn losses_file(&self, table: &Metadata) -> String {
        let name = digest(&json!([table.table_uuid, self.writer.addresses]).to_string());
        self.warehouse.beside(&format!("lost-{name}.json"))
    }
}
