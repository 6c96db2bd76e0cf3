//! A task's side of the built-in catalog: it loads, creates and changes tables.

use super::Warehouse;
use super::document::{self, Change};
use super::notes::ByPartition;
use super::owner::{Owner, PROPERTY, Writer};
use super::versions::Version;
use crate::append::ATTEMPTS_MAX;
use crate::catalog::{Answer, Catalog, NewTable};
use crate::metadata::Metadata;
use crate::store::READ_BYTES_MAX;
use crate::table::{Shared, Table};
use crate::{now_ms, random};
use headwater_connector::{Error, Json, Properties, TopicPartition, Topics, json};
use serde::Deserialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

pub(crate) struct BuiltIn {
    pub(super) warehouse: Warehouse,
    pub(super) writer: Writer,
    /// The token of the take-over that the task is completing, or 0.
    pub(super) token: AtomicU64,
    pub(super) topic: String,
    topics: Option<Arc<dyn Topics>>,
    /// The version that the task has last seen. A topic's connector has one table.
    cached: Mutex<Option<Arc<Loaded>>>,
}

struct Loaded {
    version: Version,
    metadata: Metadata,
}

impl BuiltIn {
    pub fn new(
        warehouse: Warehouse,
        writer: Writer,
        topic: String,
        topics: Option<Arc<dyn Topics>>,
    ) -> Self {
        let (token, cached) = Default::default();
        Self { warehouse, writer, token, topic, topics, cached }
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
        let version = current.version.clone();
        let loaded = match current.bytes {
            Some(bytes) => {
                let metadata = self.warehouse.decode(table, version.number, &bytes)?;
                Some(Arc::new(Loaded { version, metadata }))
            }
            None => cached,
        };
        self.cached.lock().await.clone_from(&loaded);
        if !current.is_hinted {
            versions.update_hint(current.version).await;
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
        self.writer.sign(&Metadata::default(), &mut first, 0).map_err(Error::fatal)?;
        self.commit(table, None, &first).await.map(drop)
    }

    pub async fn update(&self, table: &str, body: &Json) -> Result<Answer, Error> {
        self.change(table, body, Some(&self.writer)).await
    }

    /// Replaces the owner. Returns false if the table has another one by now, or another snapshot and is not forced.
    pub(super) async fn set_owner(
        &self,
        table: &mut Table,
        owner: &Owner,
        is_forced: bool,
    ) -> Result<bool, Error> {
        let (base, text) = (&table.metadata, owner.encode());
        if base.properties.get(PROPERTY) == Some(&text) {
            return Ok(true);
        }
        let mut requirements = vec![
            json!({"type": "assert-table-uuid", "uuid": base.table_uuid}),
            json!({"type": "assert-property", "name": PROPERTY, "value": base.properties.get(PROPERTY)}),
        ];
        requirements.extend((!is_forced).then(
            || json!({"type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": base.tip("main")}),
        ));
        let updates = json!([{"action": "set-properties", "updates": {PROPERTY: text}}]);
        let body = json!({"requirements": requirements, "updates": updates});
        match self.change(&table.name, &body, None).await? {
            Answer::Applied(metadata) => table.metadata = *metadata,
            Answer::Conflict => return Ok(false),
            Answer::Invalid(error) => return Err(error),
        }
        Ok(true)
    }

    async fn change(
        &self,
        table: &str,
        body: &Json,
        signer: Option<&Writer>,
    ) -> Result<Answer, Error> {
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
            if let Some(Err(reason)) =
                signer.map(|it| it.sign(&base.metadata, &mut next, self.token()))
            {
                return Err(self.not_ours(&next, &reason));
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

    fn token(&self) -> u64 {
        self.token.load(Ordering::Relaxed)
    }

    fn admit(&self, table: &Metadata) -> Result<Owner, Error> {
        self.writer.admit(table, self.token()).map_err(|it| self.not_ours(table, &it))
    }

    /// Names a partition whose log lacks records that the owner has committed, and gives each such loss.
    pub(super) async fn missing_records(
        &self,
        owner: &Owner,
        table: &Metadata,
        is_stopped: bool,
    ) -> Result<Option<(String, ByPartition)>, Error> {
        let positions = match is_stopped && owner.source == self.writer.source {
            // No task has watched the log, whichever process has committed.
            true => owner.positions(table),
            false => self.writer.to_prove(owner, table),
        };
        // Damaged offsets prove nothing. The task fails when it reads them.
        let mut positions = positions.unwrap_or_default();
        // A recreated topic becomes the owner before its first commit.
        let own = self.writer.source.as_ref().map(|it| &it.topic_id);
        positions
            .retain(|_, it| !is_stopped || it.topic_id.is_none() || it.topic_id.as_ref() == own);
        let Some(topics) = self.topics.as_ref().filter(|_| !positions.is_empty()) else {
            return Ok(None);
        };
        let (mut reason, mut lost) = (None, ByPartition::new());
        if let Some(count) = topics.partitions(&self.topic).await? {
            let exists = |partition: i32| usize::try_from(partition).is_ok_and(|it| it < count);
            if let Some(((topic, partition), _)) =
                positions.iter().find(|(key, it)| !exists(key.1) && it.next > 0)
            {
                reason = Some(format!(
                    "it has records of {topic}-{partition}, which this cluster lacks, so the cluster is a backup"
                ));
            }
            positions.retain(|key, _| exists(key.1));
        }
        let ends = topics.ends(&Vec::from_iter(positions.keys().cloned())).await?;
        for (key, stored) in positions {
            let (position, end) = (stored.for_worker(), ends.get(&key).copied());
            let lost_from = topics.divergence(&key, &position).await?;
            let lost_from = lost_from.or(end.filter(|it| *it < stored.next));
            if lost_from.is_some() || topics.has_diverged(&key, &position).await? {
                reason.get_or_insert_with(|| Self::lacks_records(&key, lost_from));
                lost.insert(key.1, lost_from.or(end).unwrap_or(stored.next));
            }
        }
        Ok(reason.map(|it| (it, lost)))
    }

    pub(super) fn lacks_records((topic, partition): &TopicPartition, from: Option<i64>) -> String {
        let from = from.map(|it| format!(" from offset {it} on")).unwrap_or_default();
        format!(
            "it has records of {topic}-{partition}{from} that this cluster lacks, so the cluster is a backup or has lost \
             records"
        )
    }

    /// The error is transient, because a deposed leader looks like a backup for a moment, and a request may follow.
    pub(super) fn not_ours(&self, table: &Metadata, reason: &str) -> Error {
        Error::transient(format_args!(
            "this cluster may not write the table at {}: {reason}. If it should, run `headwater iceberg take-over {}`",
            table.location, self.topic
        ))
    }
}

impl Table {
    /// The part of [`Table::check_owner`] that needs no request.
    pub fn check_ids(&self, shared: &Shared) -> Result<(), Error> {
        let Catalog::BuiltIn(catalog) = &shared.catalog else { return Ok(()) };
        catalog.admit(&self.metadata).map(drop)
    }

    /// Fails for a built-in table of another cluster, or of a later state of this one.
    pub async fn check_owner(&self, shared: &Shared) -> Result<(), Error> {
        let Catalog::BuiltIn(catalog) = &shared.catalog else { return Ok(()) };
        let table = &self.metadata;
        let missing = catalog.missing_records(&catalog.admit(table)?, table, false).await?;
        missing.map_or(Ok(()), |(reason, _)| Err(catalog.not_ours(table, &reason)))
    }
}
