//! Expires old snapshots and schemas. With a REST catalog it also deletes the sink's metadata files that only they used.

use crate::catalog::Answer;
use crate::manifest::OURS;
use crate::metadata::{Metadata, Snapshot};
use crate::now_ms;
use crate::retention::{Retention, is_from_sink, schemas};
use crate::table::{Shared, Table};
use headwater_connector::{Error, Json, json};
use std::collections::{BTreeMap, BTreeSet};

impl Table {
    pub async fn expire(&mut self, shared: &Shared) -> Result<(), Error> {
        let is_built_in = shared.catalog.is_built_in();
        let min_age_ms = shared.config.min_age.as_millis().try_into().unwrap_or(i64::MAX);
        let retention = Retention {
            table: &self.metadata,
            scope: &self.scope,
            properties: &self.properties,
            min_age_ms: is_built_in.then_some(min_age_ms),
            now_ms: now_ms(),
        };
        let due = retention.due();
        if due.is_empty() || self.is_off("gc.enabled") {
            return Ok(());
        }
        // Some catalogs take only one id in an update.
        let updates = due
            .iter()
            .map(|it| json!({"action": "remove-snapshots", "snapshot-ids": [it.snapshot_id]}));
        let body = json!({
            "requirements": Json::from_iter(unchanged(&self.metadata)),
            "updates": Json::from_iter(updates),
        });
        let table = match shared.catalog.update(&self.name, &body).await? {
            Answer::Applied(table) => table,
            Answer::Conflict => return Ok(()),
            Answer::Invalid(error) => return Err(error),
        };
        if is_built_in {
            // Scans may still read the files, so the cleanup removes them later.
            self.metadata = *table;
            return Ok(());
        }
        let is_gone = |id: &i64| table.snapshot(*id).is_none();
        let ours = due.iter().filter(|it| is_gone(&it.snapshot_id) && is_from_sink(it));
        let mut garbage = Vec::from_iter(ours.map(|it| it.manifest_list.clone()));
        let mut unused = BTreeMap::new();
        for list in &garbage {
            let all = self.read_list(list).await?.into_iter();
            let ours = all.filter(|it| it.name().starts_with(OURS) && is_gone(&it.snapshot_id));
            unused.extend(ours.map(|it| (it.path, it.sequence)));
        }
        // A snapshot has its manifests from its parent or from itself. So only the snapshots without a parent must be
        // read, and only those that are younger than a manifest.
        let ids = BTreeSet::from_iter(table.snapshots.iter().map(|it| it.snapshot_id));
        let is_root = |it: &&Snapshot| it.parent_snapshot_id.is_none_or(|it| !ids.contains(&it));
        let mut roots = Vec::from_iter(table.snapshots.iter().filter(is_root));
        roots.sort_by_key(|it| it.sequence_number);
        while let Some(root) = roots.pop()
            && unused.values().any(|it| *it <= root.sequence_number)
        {
            for used in self.read_list(&root.manifest_list).await? {
                unused.remove(&used.path);
            }
        }
        garbage.extend(unused.into_keys());
        self.store.delete(garbage).await;
        if shared.config.topic_id.is_some() {
            self.expire_schemas(shared, &table).await;
        }
        Ok(())
    }

    /// It is a commit of its own, and a failure is no error, because older catalogs lack this update.
    async fn expire_schemas(&self, shared: &Shared, table: &Metadata) {
        let ids = schemas::unused(table);
        if ids.is_empty() {
            return;
        }
        let same_schema = json!({"type": "assert-current-schema-id", "current-schema-id": table.current_schema_id});
        let body = json!({
            "requirements": Json::from_iter(unchanged(table).chain([same_schema])),
            "updates": [{"action": "remove-schemas", "schema-ids": ids}],
        });
        if let Ok(Answer::Invalid(error)) | Err(error) =
            shared.catalog.update(&self.name, &body).await
        {
            tracing::debug!(table = &*self.name, %error, "the catalog keeps unused schemas");
        }
    }
}

/// The requirements that it is the same table, and that no branch or tag has moved.
fn unchanged(table: &Metadata) -> impl Iterator<Item = Json> {
    let references = table.refs.iter().map(|(name, it)| {
        json!({"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": it.snapshot_id})
    });
    references.chain([json!({"type": "assert-table-uuid", "uuid": table.table_uuid})])
}
