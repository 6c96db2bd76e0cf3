//! Decides whether a cluster may change a built-in table. It has no I/O.
//!
//! An unrelated cluster has another reader, and is refused. A restore from the tier or a mirror inherits the reader, so
//! it takes the table over, and the former cluster is refused from then on. A backup has all ids of its original. It
//! differs only in its log, so a task proves that the log has the records that other processes have committed.

use crate::metadata::Metadata;
use crate::offsets::{Offsets, Position, Scope};
use headwater_connector::{TopicPartition, json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PROPERTY: &str = "headwater.owner";
const VERSION: u32 = 1;
/// A table remembers so many former sources.
const FORMER_MAX: usize = 100;

/// The log from which a table gets its records.
#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Source {
    pub cluster_id: String,
    pub topic_id: String,
}

pub(crate) struct Writer {
    pub reader: String,
    /// `None` for a person who sets the offsets. That hands the table to this cluster.
    pub source: Option<Source>,
    /// A random id of the worker's process, which no backup has.
    pub process: u64,
}

/// The table's property.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Owner {
    version: u32,
    reader: String,
    source: Option<Source>,
    former: Vec<Source>,
    /// The process that has last moved each partition's offset, since `source` took the table over.
    processes: BTreeMap<i32, u64>,
}

impl Writer {
    /// The owner after a commit of this writer, or the reason why it may not commit.
    pub(super) fn admit(&self, table: &Metadata) -> Result<Owner, String> {
        let (reader, source) = (self.reader.clone(), self.source.clone());
        let new = Owner { version: VERSION, reader, source, ..Owner::default() };
        let Some((text, source)) = table.properties.get(PROPERTY).zip(self.source.as_ref()) else {
            return Ok(new);
        };
        let owner = serde_json::from_str(text).ok().filter(|it: &Owner| it.version == VERSION);
        let mut owner =
            owner.ok_or_else(|| format!("{PROPERTY} is damaged, or from a later release"))?;
        if owner.reader != self.reader || owner.former.contains(source) {
            let other = owner.source.map_or("another cluster".to_owned(), |it| {
                format!("the topic with the id {} in the cluster {}", it.topic_id, it.cluster_id)
            });
            return Err(format!(
                "it belongs to {other}. Give each cluster its own iceberg.warehouse. If the other cluster is gone, \
                 stop the connector and set its offsets"
            ));
        } else if owner.source == self.source {
            return Ok(owner);
        }
        owner.former.extend(owner.source);
        owner.former.drain(..owner.former.len().saturating_sub(FORMER_MAX));
        Ok(Owner { former: owner.former, ..new })
    }

    /// Records this writer in the version that follows `base`.
    pub(super) fn sign(&self, base: &Metadata, next: &mut Metadata) -> Result<(), String> {
        let mut owner = self.admit(base)?;
        if self.source.is_some() {
            let before = self.positions(base)?;
            let moved =
                self.positions(next)?.into_iter().filter(|(key, it)| before.get(key) != Some(it));
            owner.processes.extend(moved.map(|(key, _)| (key.1, self.process)));
        }
        next.properties.insert(PROPERTY.to_owned(), json!(owner).to_string());
        Ok(())
    }

    /// The positions that this cluster's log must have.
    ///
    /// If the log lacks a position that this process has committed, it has lost its end and is no copy.
    pub(super) fn to_prove(
        &self,
        table: &Metadata,
    ) -> Result<BTreeMap<TopicPartition, Position>, String> {
        let (owner, mut positions) = (self.admit(table)?, self.positions(table)?);
        positions
            .retain(|key, _| owner.processes.get(&key.1).is_some_and(|it| *it != self.process));
        Ok(positions)
    }

    fn positions(&self, table: &Metadata) -> Result<BTreeMap<TopicPartition, Position>, String> {
        Ok(Offsets::stored(table, &Scope::new(&self.reader, "main"))?.into_positions())
    }
}
