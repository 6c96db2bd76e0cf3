//! Decides whether a caller may use a schema.
//!
//! The caller needs `DESCRIBE` on one subject that holds the schema. As in the registry, that covers its references.
//! The proxy caches subjects for all callers, but never a decision.

use crate::caller::Caller;
use crate::limits::{
    CACHED_SUBJECT_BYTES_MAX, ENCODER_AGE_MAX, RENEWAL_PAUSE, RENEWAL_WAIT, SCHEMAS_MAX,
};
use crate::refusal::{Outcome, Refusal, code};
use headwater_http::{AUTHORIZATION_ENABLED, Operation, Resource, topic_of_subject};
use headwater_registry_client::Deleted;
use headwater_registry_client::formats::framing::SchemaId;
use headwater_settings::full_name;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::{Instant, timeout};

/// The subjects of recent schemas. The entry of an id is renewed, because a permanent deletion can make the id name
/// another context's schema. It stays while the registry is down, so that reading goes on.
///
/// The key has the subject of the lookup, because each context has its own ids.
#[derive(Default)]
pub(crate) struct SubjectCache(Mutex<BTreeMap<Key, Entry>>);

type Key = (SchemaId, String);

struct Entry {
    subjects: Arc<Subjects>,
    /// The time of the next renewal.
    due: Instant,
}

impl SubjectCache {
    /// The cached subjects, and whether the caller must renew them.
    fn get(&self, key: &Key, now: Instant) -> Option<(Arc<Subjects>, bool)> {
        let mut all = self.0.lock();
        let entry = all.get_mut(key)?;
        let is_due = matches!(key.0, SchemaId::Id(_)) && now >= entry.due;
        if is_due {
            // Only one request waits for a registry that is down.
            entry.due = now + RENEWAL_PAUSE;
        }
        Some((Arc::clone(&entry.subjects), is_due))
    }

    fn insert(&self, key: Key, subjects: Subjects, now: Instant) -> Arc<Subjects> {
        let (subjects, mut all) = (Arc::new(subjects), self.0.lock());
        if all.len() >= SCHEMAS_MAX {
            all.clear();
        }
        if key.1.len() <= CACHED_SUBJECT_BYTES_MAX {
            all.insert(key, Entry { subjects: Arc::clone(&subjects), due: now + ENCODER_AGE_MAX });
        }
        subjects
    }
}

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
        let (cache, now) = (&self.shared.subjects, Instant::now());
        let subjects = match cache.get(&key, now) {
            Some((cached, false)) if self.has_subject_in(&cached) => cached,
            Some((cached, true)) if self.has_subject_in(&cached) => {
                match timeout(RENEWAL_WAIT, Box::pin(self.find_subjects(id, subject, topic))).await
                {
                    Ok(Ok(found)) => cache.insert(key, found, now),
                    Ok(Err(Refusal { error_code: code::REGISTRY, .. })) | Err(_) => cached,
                    Ok(Err(refusal)) => {
                        cache.0.lock().remove(&key);
                        return Err(refusal);
                    }
                }
            }
            // A further subject may hold the schema by now.
            cached => {
                let mut found = self.find_subjects(id, subject, topic).await?;
                // The search for a GUID finds only a subject of this caller.
                if let Some((cached, _)) = cached.filter(|_| !matches!(id, SchemaId::Id(_))) {
                    found.extend(cached.iter().cloned());
                }
                cache.insert(key, found, now)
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
                 the subject's topic, or set {}=false",
                self.principal(),
                full_name("rest", AUTHORIZATION_ENABLED)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_renews_an_old_entry_and_the_others_go_on_with_it() {
        let (cache, start) = (SubjectCache::default(), Instant::now());
        let key = (SchemaId::Id(1), "t-value".to_owned());
        cache.insert(key.clone(), Subjects::new(), start);
        let old = start + ENCODER_AGE_MAX;
        let due =
            [start, old, old, old + RENEWAL_PAUSE].map(|now| cache.get(&key, now).map(|it| it.1));
        assert_eq!(due, [false, true, false, true].map(Some));
    }
}
