//! A task's side of the built-in catalog: it loads, creates and changes tables.

use super::Warehouse;
use super::document::{self, Change};
use super::owner::Writer;
use super::versions::Version;
use crate::append::ATTEMPTS_MAX;
use crate::catalog::{Answer, Catalog, NewTable};
use crate::metadata::Metadata;
use crate::store::READ_BYTES_MAX;
use crate::table::{Shared, Table};
use crate::{now_ms, random};
use headwater_connector::{Error, Json, Properties, Topics};
use serde::Deserialize;
use std::sync::Arc;
use tokio::sync::Mutex;

pub(crate) struct BuiltIn {
    warehouse: Warehouse,
    writer: Writer,
    topics: Option<Arc<dyn Topics>>,
    /// The version that the task has last seen. A topic's connector has one table.
    cached: Mutex<Option<Arc<Loaded>>>,
}

struct Loaded {
    version: Version,
    metadata: Metadata,
}

impl BuiltIn {
    pub fn new(warehouse: Warehouse, writer: Writer, topics: Option<Arc<dyn Topics>>) -> Self {
        Self { warehouse, writer, topics, cached: Mutex::default() }
    }

    pub async fn load(&self, table: &str) -> Result<Option<(Metadata, Properties)>, Error> {
        let loaded = self.current(table).await?;
        Ok(loaded.map(|it| (it.metadata.clone(), self.warehouse.store.properties.clone())))
    }

    async fn current(&self, table: &str) -> Result<Option<Arc<Loaded>>, Error> {
        let (location, versions) = (self.warehouse.location(table), self.warehouse.versions(table));
        let cached = self.cached.lock().await.clone().filter(|it| it.metadata.location == location);
        let known = cached.as_ref().map(|it| &it.version);
        let Some(current) = self.warehouse.current(table, known).await? else { return Ok(None) };
        let (number, version) = (current.version.number, current.version);
        let loaded = match current.bytes {
            Some(bytes) => {
                let metadata = self.warehouse.decode(table, number, &bytes)?;
                Some(Arc::new(Loaded { version, metadata }))
            }
            None => cached,
        };
        self.cached.lock().await.clone_from(&loaded);
        if !current.is_hinted {
            versions.update_hint(number).await;
        }
        Ok(loaded)
    }

    /// It is no error if another task was faster.
    pub async fn create(&self, table: &str, new: NewTable) -> Result<(), Error> {
        if self.current(table).await?.is_some() {
            return Ok(());
        }
        let location = self.warehouse.location(table);
        let mut first = document::new_table(location, new, random()?, now_ms());
        self.writer.sign(&Metadata::default(), &mut first).map_err(Error::fatal)?;
        self.commit(table, None, &first).await.map(drop)
    }

    pub async fn update(&self, table: &str, body: &Json) -> Result<Answer, Error> {
        let invalid = |reason: String| {
            Error::fatal(format_args!("the built-in catalog does not change {table}: {reason}"))
        };
        let change = Change::deserialize(body).map_err(|it| invalid(it.to_string()))?;
        for _ in 0..ATTEMPTS_MAX {
            let base = self.current(table).await?.filter(|it| change.is_possible(&it.metadata));
            let Some(base) = base else { break };
            let base_file = self.warehouse.versions(table).location(base.version.number);
            let mut next = match change.apply(&base.metadata, base_file, now_ms()) {
                Ok(next) => next,
                Err(reason) => return Ok(Answer::Invalid(invalid(reason))),
            };
            if let Err(reason) = self.writer.sign(&base.metadata, &mut next) {
                return Err(not_ours(&next, &reason));
            }
            if self.commit(table, Some(&base.version), &next).await? {
                return Ok(Answer::Applied(Box::new(next)));
            }
        }
        Ok(Answer::Conflict)
    }

    /// Returns false if another writer was faster.
    async fn commit(
        &self,
        table: &str,
        base: Option<&Version>,
        next: &Metadata,
    ) -> Result<bool, Error> {
        let bytes = document::encode(next).map_err(Error::fatal)?;
        if bytes.len() as u64 > READ_BYTES_MAX {
            return Err(Error::fatal(format_args!(
                "the metadata of {} would have more than {READ_BYTES_MAX} bytes",
                next.location
            )));
        }
        let committed = self.warehouse.versions(table).commit(base, bytes.into()).await?;
        let Some(version) = committed else { return Ok(false) };
        *self.cached.lock().await = Some(Arc::new(Loaded { version, metadata: next.clone() }));
        Ok(true)
    }
}

impl Table {
    /// The part of [`Table::check_owner`] that needs no request.
    pub fn check_ids(&self, shared: &Shared) -> Result<(), Error> {
        let Catalog::BuiltIn(catalog) = &shared.catalog else { return Ok(()) };
        catalog.writer.admit(&self.metadata).map(drop).map_err(|it| not_ours(&self.metadata, &it))
    }

    /// Fails for a built-in table of another cluster, or of a later state of this one.
    pub async fn check_owner(&self, shared: &Shared) -> Result<(), Error> {
        let Catalog::BuiltIn(catalog) = &shared.catalog else { return Ok(()) };
        let table = &self.metadata;
        let positions = catalog.writer.to_prove(table).map_err(|it| not_ours(table, &it))?;
        let Some(topics) = catalog.topics.as_ref().filter(|_| !positions.is_empty()) else {
            return Ok(());
        };
        let ends = topics.ends(&Vec::from_iter(positions.keys().cloned())).await?;
        for (key, stored) in positions {
            let position = stored.for_worker();
            let end = ends.get(&key).copied().filter(|it| *it < stored.next);
            let lost_from = topics.divergence(&key, &position).await?.or(end);
            if lost_from.is_some() || topics.has_diverged(&key, &position).await? {
                let (topic, partition) = key;
                let to = lost_from.map(|it| format!(" to {it}")).unwrap_or_default();
                let reason = format!(
                    "it has records of {topic}-{partition} that this cluster lacks, so the cluster is a backup or has \
                     lost records. If no other copy of the cluster runs, stop the connector and set this partition's \
                     offset{to}"
                );
                return Err(not_ours(table, &reason));
            }
        }
        Ok(())
    }
}

/// The error is transient, because a deposed leader looks like a backup for a moment.
fn not_ours(table: &Metadata, reason: &str) -> Error {
    Error::transient(format_args!(
        "this cluster may not write the table at {}: {reason}",
        table.location
    ))
}
