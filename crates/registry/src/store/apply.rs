//! How a record changes the store. It accepts all that compaction leaves, and what other registries have written.

use super::{Config, Context, Key, Record, Registered, Schema, Store, Subject, Uses, Version};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

impl Store {
    /// Applies a record of the topic.
    ///
    /// # Errors
    /// The record was skipped, for the reason given.
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        self.applied += 1;
        let outcome = self.decode(key, value).map_err(|error| error.to_string());
        let outcome = outcome.and_then(|record| record.map_or(Ok(()), |record| self.take(record)));
        self.skipped += u64::from(outcome.is_err());
        outcome
    }

    fn decode(&mut self, bytes: &[u8], value: Option<&[u8]>) -> serde_json::Result<Option<Record>> {
        let Some(key) = Key::decode(bytes)? else { return Ok(None) };
        if value.is_some() && key.encode().as_bytes() != bytes {
            self.spellings.entry(key.clone()).or_default().insert(Bytes::copy_from_slice(bytes));
        }
        let record = Record::decode(key.clone(), value);
        // Records may have been written with the id of a schema that this registry cannot read.
        if let (Err(_), Key::Schema(subject, _)) = (&record, key)
            && let Some(id) = value.and_then(Record::id_in)
        {
            self.context(subject.context()).saw(id);
        }
        record.map(Some)
    }

    fn take(&mut self, record: Record) -> Result<(), String> {
        match record {
            Record::Schema { subject, version, id, schema, deleted } => {
                return self.put(subject, version, id, schema, deleted);
            }
            Record::Config(scope, config) => self.configure(scope, Some(*config)),
            Record::Mode(scope, mode) => drop(self.modes.insert(scope, mode)),
            Record::DeleteSubject(subject, up_to) => {
                let versions = self.subjects.get_mut(&subject).into_iter().flatten();
                versions.for_each(|version| version.deleted |= version.number <= up_to);
            }
            Record::ClearSubject(scope) => {
                for (subject, number) in self.soft_deleted(&scope) {
                    self.remove(&subject, number);
                }
            }
            Record::Context(name) => self.context(&name).listed = true,
            Record::HighestId(name, id) => {
                let context = self.context(&name);
                context.noted_id = id;
                context.saw(id);
            }
            Record::Tombstone(Key::Schema(subject, number)) => self.remove(&subject, number),
            Record::Tombstone(Key::Config(scope)) => self.configure(scope, None),
            Record::Tombstone(Key::Mode(scope)) => drop(self.modes.remove(&scope)),
            Record::Tombstone(Key::Context(name)) => self.context(&name).listed = false,
            Record::Tombstone(Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId(_)) => {
            }
        }
        Ok(())
    }

    pub(crate) fn soft_deleted(&self, scope: &Subject) -> Vec<(Subject, i32)> {
        let covered = self.subjects().filter(|(subject, _)| scope.covers(subject));
        let each = covered.flat_map(|(subject, versions)| {
            versions.iter().filter(|it| it.deleted).map(|it| (subject.clone(), it.number))
        });
        each.collect()
    }

    fn configure(&mut self, scope: Subject, config: Option<Config>) {
        if let Some(target) = self.configs.remove(&scope).and_then(|old| old.alias_target(&scope)) {
            self.aliases.remove(&(target, scope.clone()));
        }
        let Some(config) = config else { return };
        if let Some(target) = config.alias_target(&scope).filter(|_| !scope.name().is_empty()) {
            self.aliases.insert((target, scope.clone()));
        }
        self.configs.insert(scope, config);
    }

    fn context(&mut self, name: &str) -> &mut Context {
        self.contexts.entry(name.to_owned()).or_default()
    }

    fn put(
        &mut self,
        subject: Subject,
        number: i32,
        id: i32,
        schema: Arc<Schema>,
        deleted: bool,
    ) -> Result<(), String> {
        // Two writers without fencing can give one id to two schemas. The first one counts, as in Confluent's registry.
        if let Some((first, _)) = self.by_id(subject.context(), id)
            && !self.mean_the_same(subject.context(), &first.schema, &schema)
        {
            return Err(format!(
                "version {number} of '{subject}' has the id {id} of another schema"
            ));
        }
        // Records may have been written with the id of a version that is replaced, so its schema stays.
        let replaced = self.unlink(&subject, number).filter(|old| old.id != id);
        let context = self.context(subject.context());
        if let Some(old) = replaced.and_then(|old| context.by_id.get_mut(&old.id)) {
            old.former_holders.insert(subject.clone());
        }
        context.saw(id);
        context.listed = true;
        let uses = context.by_id.entry(id).or_insert_with(|| {
            let guid = schema.guid();
            context.by_guid.insert((guid, id));
            let registered = Registered { id, guid, schema, fingerprints: OnceLock::new() };
            Uses {
                registered: Arc::new(registered),
                versions: Vec::with_capacity(1),
                former_holders: BTreeSet::new(),
            }
        });
        uses.versions.push((subject.clone(), number));
        let version = Version { number, deleted, registered: uses.registered.clone() };
        for reference in &version.registered.schema.references {
            let target = Subject::within(subject.context(), &reference.subject);
            let referrers = self.referrers.entry(target).or_default();
            referrers.insert((subject.clone(), number, reference.version));
        }
        let versions = self.subjects.entry(subject).or_insert_with(|| Vec::with_capacity(1));
        versions.insert(versions.partition_point(|it| it.number < number), version);
        Ok(())
    }

    /// Removes a version, and its schema if no other version has it.
    fn remove(&mut self, subject: &Subject, number: i32) {
        let Some(registered) = self.unlink(subject, number) else { return };
        let context = self.context(subject.context());
        if context.by_id.get(&registered.id).is_some_and(|uses| uses.versions.is_empty()) {
            context.by_id.remove(&registered.id);
            context.by_guid.remove(&(registered.guid, registered.id));
        }
    }

    fn unlink(&mut self, subject: &Subject, number: i32) -> Option<Arc<Registered>> {
        let versions = self.subjects.get_mut(subject)?;
        let place = versions.binary_search_by_key(&number, |version| version.number).ok()?;
        let Version { registered, .. } = versions.remove(place);
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        for reference in &registered.schema.references {
            let target = Subject::within(subject.context(), &reference.subject);
            let Some(referrers) = self.referrers.get_mut(&target) else { continue };
            referrers.remove(&(subject.clone(), number, reference.version));
            if referrers.is_empty() {
                self.referrers.remove(&target);
            }
        }
        let uses = self.context(subject.context()).by_id.get_mut(&registered.id)?;
        uses.versions.retain(|(user, its)| (user, *its) != (subject, number));
        Some(registered)
    }
}

impl Context {
    fn saw(&mut self, id: i32) {
        self.highest_id = self.highest_id.max(id);
    }
}
