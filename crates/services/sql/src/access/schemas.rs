//! Decides whether a caller may see a record through the schema that it names. The result shows the schema's fields.

use super::Caller;
use crate::limits::{SCHEMA_DECISIONS_MAX, SERVICE_TIME_MAX};
use crate::shared::Shared;
use headwater_http::{Operation, Resource};
use headwater_registry_client::{Deleted, RegistryClient, RegistryError};
use headwater_sql_formats::SchemaId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::timeout;

/// The decisions of one request.
pub(crate) struct SchemaAccess {
    caller: Caller,
    /// By the subject of the lookup, and the id.
    decided: BTreeMap<(Arc<str>, SchemaId), bool>,
}

impl SchemaAccess {
    pub fn new(caller: Caller) -> Self {
        Self { caller, decided: BTreeMap::new() }
    }

    /// Whether the caller may `DESCRIBE` a subject that has the schema. It is false if the registry does not tell.
    pub async fn allows(&mut self, shared: &Shared, subject: &Arc<str>, id: SchemaId) -> bool {
        let key = (Arc::clone(subject), id);
        if let Some(decision) = self.decided.get(&key) {
            return *decision;
        }
        if self.caller.refresh(shared).await.is_err() {
            return false;
        }
        let Some(registry) =
            shared.config.registry.as_ref().filter(|_| !self.caller.is_administrator())
        else {
            return true;
        };
        let Ok(Ok(decision)) = timeout(SERVICE_TIME_MAX, self.ask(registry, subject, id)).await
        else {
            return false;
        };
        if self.decided.len() >= SCHEMA_DECISIONS_MAX {
            self.decided.clear();
        }
        self.decided.insert(key, decision);
        decision
    }

    async fn ask(
        &self,
        registry: &RegistryClient,
        subject: &str,
        id: SchemaId,
    ) -> Result<bool, RegistryError> {
        let may_describe =
            |subject: &String| self.caller.allows(Operation::Describe, Resource::Subject(subject));
        // Binary data often only looks like an id.
        registry.schema_in(subject, id).await?;
        if let SchemaId::Id(id) = id {
            return Ok(registry.last_subjects_of(subject, id).await?.iter().any(may_describe));
        }
        let mut subjects = registry.subjects("", Deleted::Included).await?;
        subjects.retain(may_describe);
        Ok(registry.subject_with_guid(&id.to_string(), subjects).await?.is_some())
    }
}
