//! Decides whether a caller may use a schema.
//!
//! The caller needs `DESCRIBE` on one subject that holds the schema. As in the registry, that covers its references.
//! The proxy caches subjects for all callers, but never a decision.

use crate::caller::Caller;
use crate::limits::{CACHED_SUBJECT_BYTES_MAX, SCHEMAS_MAX};
use crate::refusal::{Outcome, Refusal, code};
use headwater_http::internal::{AUTHORIZATION_ENABLED, Operation, Resource, topic_of_subject};
use headwater_registry_client::Deleted;
use headwater_registry_client::formats::framing::SchemaId;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The subjects of recent schemas. An entry does not expire, so that reading goes on while the registry is down.
///
/// The key has the subject of the lookup, because each context has its own ids.
#[derive(Default)]
pub(crate) struct SubjectCache(Mutex<BTreeMap<(SchemaId, String), Arc<Subjects>>>);

/// The subjects that hold one schema. Soft-deleted versions count, because their records stay readable.
type Subjects = BTreeSet<String>;

impl Caller {
    pub fn may_describe_subject(&self, subject: &str) -> bool {
        self.allows(Operation::Describe, Resource::Subject(subject))
    }

    /// The registry follows a subject's alias, so the caller needs `WRITE` on its target too.
    pub async fn need_to_register(&self, subject: &str) -> Outcome<()> {
        self.need(Operation::Write, Resource::Subject(subject))?;
        if !self.is_enforced() {
            return Ok(());
        }
        if let Some(config) = self.shared.registry()?.config(Some(subject)).await?
            && let Some(Value::String(alias)) = config.others.get("alias")
            && !alias.is_empty()
        {
            self.need(Operation::Write, Resource::Subject(alias))?;
        }
        Ok(())
    }

    /// The schema belongs to a record of `topic`. The id counts in the context of `subject`.
    pub async fn need_schema(&self, id: SchemaId, subject: &str, topic: &str) -> Outcome<()> {
        if !self.is_enforced() {
            return Ok(());
        }
        if let Some(decision) = self.schemas.lock().get(&id).and_then(|it| it.get(subject)) {
            return decision.clone();
        }
        let key = (id, subject.to_owned());
        let cached = self.shared.subjects.0.lock().get(&key).cloned();
        let subjects = match cached {
            Some(cached) if self.has_subject_in(&cached) => cached,
            // A further subject may hold the schema by now.
            cached => {
                let mut found = self.find_subjects(id, subject, topic).await?;
                found.extend(cached.iter().flat_map(|subjects| subjects.iter().cloned()));
                let (found, mut cache) = (Arc::new(found), self.shared.subjects.0.lock());
                if cache.len() >= SCHEMAS_MAX {
                    cache.clear();
                }
                if subject.len() <= CACHED_SUBJECT_BYTES_MAX {
                    cache.insert(key, Arc::clone(&found));
                }
                found
            }
        };
        let decision = self.decide(id, &subjects);
        self.schemas.lock().entry(id).or_default().insert(subject.to_owned(), decision.clone());
        decision
    }

    fn has_subject_in(&self, subjects: &Subjects) -> bool {
        subjects.iter().any(|subject| self.may_describe_subject(subject))
    }

    fn decide(&self, id: SchemaId, subjects: &Subjects) -> Outcome<()> {
        if !self.has_subject_in(subjects) {
            // The denial names no subject, because that would reveal the name of a topic.
            self.audit_denial("use a schema", &format!("schema {id}"), "lacks DESCRIBE");
            let message = format!(
                "{} lacks the permission DESCRIBE on a subject that holds the schema {id}. Add that ACL for \
                 the subject's topic, or set {AUTHORIZATION_ENABLED}=false",
                self.principal()
            );
            return Err(Refusal::new(code::UNAUTHORIZED, message));
        }
        Ok(())
    }

    async fn find_subjects(&self, id: SchemaId, subject: &str, topic: &str) -> Outcome<Subjects> {
        let registry = self.shared.registry()?;
        if let SchemaId::Id(id) = id {
            let holders = registry.subjects_of(subject, id, Deleted::Included).await?;
            return Ok(holders.into_iter().collect());
        }
        // The search begins with the topic's own subjects.
        let mut subjects = registry.subjects("", Deleted::Included).await?;
        subjects.retain(|subject| self.may_describe_subject(subject));
        subjects.sort_by_key(|subject| topic_of_subject(subject) != topic);
        Ok(registry.subject_with_guid(&id.to_string(), subjects).await?.into_iter().collect())
    }
}
