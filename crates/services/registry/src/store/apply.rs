//! How a record changes the store. It accepts all that compaction leaves, and what other registries have written.

use super::{
    Config, Context, Holders, Key, Map, Record, Registered, Schema, Store, Subject, Uses, Version,
    weight,
};
use bytes::Bytes;
use headwater_client::internal::schema_ids::{HISTORY_KEY, History};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

/// The names that `Store::unsupported` keeps.
const UNSUPPORTED_MAX: usize = 100;

impl Store {
    /// Applies a record of the topic.
    ///
    /// # Errors
    /// The record was skipped, for the reason given.
    pub(crate) fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<(), String> {
        self.applied += 1;
        if key == HISTORY_KEY.as_bytes() {
            let fields: serde_json::Value =
                serde_json::from_slice(value.unwrap_or_default()).unwrap_or_default();
            self.history = History::parse(|name| fields.get(name)?.as_i64());
            return Ok(());
        }
        let outcome = self.decode(key, value).map_err(|error| error.to_string());
        let outcome =
            outcome.and_then(|record| record.map_or(Ok(()), |record| self.take(record, timestamp)));
        self.skipped += u64::from(outcome.is_err());
        outcome
    }

    fn decode(&mut self, bytes: &[u8], value: Option<&[u8]>) -> serde_json::Result<Option<Record>> {
        let Some(key) = Key::decode(bytes)? else { return Ok(None) };
        if value.is_some() && key.encode().as_bytes() != bytes {
            update(&mut self.spellings, key.clone(), |known| {
                known.insert(Bytes::copy_from_slice(bytes));
            });
        }
        let record = Record::decode(key.clone(), value, &self.keys);
        // Records may have been written with the id of a schema that this registry cannot read.
        if let (Err(_), Key::Schema(subject, _)) = (&record, key)
            && let Some(id) = value.and_then(Record::id_in)
        {
            self.update_context(subject.context(), |context| context.saw(id));
        }
        let record = record?;
        for name in record.unsupported(value.unwrap_or_default()) {
            if self.unsupported.len() < UNSUPPORTED_MAX && !self.unsupported.contains(&name) {
                Arc::make_mut(&mut self.unsupported).push(name);
            }
        }
        Ok(Some(record))
    }

    fn take(&mut self, record: Record, timestamp: i64) -> Result<(), String> {
        match record {
            Record::Schema { subject, version, id, schema, deleted } => {
                self.undecrypted += u64::from(schema.is_incomplete());
                return self.put(subject, version, id, schema, deleted, timestamp);
            }
            Record::Config(scope, config) => self.configure(scope, Some(*config)),
            Record::Mode(scope, mode) => {
                if !self.modes.contains_key(&scope) {
                    self.bytes += weight::of_name(scope.as_str());
                }
                self.modes.insert_mut(scope, mode);
            }
            Record::DeleteSubject(subject, up_to) => {
                let versions = self.subjects.get_mut(&subject).into_iter().flatten();
                versions.for_each(|version| version.deleted |= version.number <= up_to);
            }
            Record::ClearSubject(scope) => {
                for (subject, number) in self.soft_deleted(&scope) {
                    self.remove(&subject, number);
                }
            }
            Record::Context(name) => self.update_context(&name, |context| context.listed = true),
            Record::HighestId(name, id) => self.update_context(&name, |context| {
                context.noted_id = id;
                context.saw(id);
            }),
            Record::Tombstone(Key::Schema(subject, number)) => self.remove(&subject, number),
            Record::Tombstone(Key::Config(scope)) => self.configure(scope, None),
            Record::Tombstone(Key::Mode(scope)) => {
                if self.modes.remove_mut(&scope) {
                    self.bytes -= weight::of_name(scope.as_str());
                }
            }
            Record::Tombstone(Key::Context(name)) => {
                self.update_context(&name, |context| context.listed = false);
            }
            Record::Tombstone(Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId(_)) => {
            }
        }
        Ok(())
    }

    pub(crate) fn soft_deleted(&self, scope: &Subject) -> Vec<(Subject, i32)> {
        let each = self.subjects_in(scope).flat_map(|(subject, versions)| {
            versions.iter().filter(|it| it.deleted).map(|it| (subject.clone(), it.number))
        });
        each.collect()
    }

    fn configure(&mut self, scope: Subject, config: Option<Config>) {
        self.bytes -= self.configs.get(&scope).map_or(0, |old| weight::of_config(&scope, old));
        self.bytes += config.as_ref().map_or(0, |new| weight::of_config(&scope, new));
        if let Some(target) = self.configs.get(&scope).and_then(|old| old.alias_target(&scope)) {
            self.aliases.remove_mut(&(target, scope.clone()));
        }
        let Some(config) = config else {
            self.configs.remove_mut(&scope);
            return;
        };
        if let Some(target) = config.alias_target(&scope).filter(|_| !scope.name().is_empty()) {
            self.aliases.insert_mut((target, scope.clone()));
        }
        self.configs.insert_mut(scope, config);
    }

    fn update_context<R>(&mut self, name: &str, change: impl FnOnce(&mut Context) -> R) -> R {
        if !self.contexts.contains_key(name) {
            self.bytes += weight::of_name(name);
        }
        update(&mut self.contexts, name.to_owned(), change)
    }

    fn put(
        &mut self,
        subject: Subject,
        number: i32,
        id: i32,
        schema: Arc<Schema>,
        deleted: bool,
        timestamp: i64,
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
        let registered = self.update_context(subject.context(), |context| {
            if let Some(old) = replaced.and_then(|old| context.by_id.get_mut(&old.id)) {
                old.former_holders.insert(subject.clone());
            }
            context.link(id, schema, (subject.clone(), number))
        });
        self.bytes += weight::of_version(&subject, &registered.schema);
        for reference in &registered.schema.references {
            let target = Subject::within(subject.context(), &reference.subject);
            update(&mut self.referrers, target, |referrers| {
                referrers.insert_mut((subject.clone(), number, reference.version));
            });
        }
        update(&mut self.subjects, subject, |versions| {
            // Most subjects have one version.
            versions.reserve_exact(usize::from(versions.is_empty()));
            let place = versions.partition_point(|it| it.number < number);
            versions.insert(place, Version { number, deleted, timestamp, registered });
        });
        Ok(())
    }

    /// Removes a version, and its schema if no other version has it.
    fn remove(&mut self, subject: &Subject, number: i32) {
        let Some(registered) = self.unlink(subject, number) else { return };
        self.update_context(subject.context(), |context| {
            if context.by_id.get(&registered.id).is_some_and(|uses| uses.versions.is_empty()) {
                context.by_id.remove_mut(&registered.id);
                for guid in registered.schema.guids() {
                    context.by_guid.remove_mut(&(guid, registered.id));
                }
            }
        });
    }

    fn unlink(&mut self, subject: &Subject, number: i32) -> Option<Arc<Registered>> {
        let place = self.versions(subject).binary_search_by_key(&number, |it| it.number).ok()?;
        let versions = self.subjects.get_mut(subject)?;
        let Version { registered, .. } = versions.remove(place);
        if versions.is_empty() {
            self.subjects.remove_mut(subject);
        }
        self.bytes -= weight::of_version(subject, &registered.schema);
        for reference in &registered.schema.references {
            let target = Subject::within(subject.context(), &reference.subject);
            let Some(referrers) = self.referrers.get_mut(&target) else { continue };
            referrers.remove_mut(&(subject.clone(), number, reference.version));
            if referrers.is_empty() {
                self.referrers.remove_mut(&target);
            }
        }
        let uses = self.contexts.get_mut(subject.context())?.by_id.get_mut(&registered.id)?;
        uses.versions.remove_mut(&(subject.clone(), number));
        Some(registered)
    }
}

impl Context {
    fn saw(&mut self, id: i32) {
        self.highest_id = self.highest_id.max(id);
    }

    /// Adds a version to the holders of `id`. A known id keeps its schema.
    fn link(&mut self, id: i32, schema: Arc<Schema>, holder: (Subject, i32)) -> Arc<Registered> {
        self.saw(id);
        self.listed = true;
        if let Some(uses) = self.by_id.get_mut(&id) {
            uses.versions.insert_mut(holder);
            return uses.registered.clone();
        }
        let guids @ [guid, ..] = schema.guids();
        for guid in BTreeSet::from(guids) {
            self.by_guid.insert_mut((guid, id));
        }
        let registered = Arc::new(Registered { id, guid, schema, fingerprints: OnceLock::new() });
        let uses = Uses {
            registered: registered.clone(),
            versions: Holders::from_iter([holder]),
            former_holders: BTreeSet::new(),
        };
        self.by_id.insert_mut(id, uses);
        registered
    }
}

/// Changes the value of `key`. A missing value begins as the default.
fn update<K: Ord + Clone, V: Clone + Default, R>(
    map: &mut Map<K, V>,
    key: K,
    change: impl FnOnce(&mut V) -> R,
) -> R {
    if let Some(value) = map.get_mut(&key) {
        return change(value);
    }
    let mut value = V::default();
    let outcome = change(&mut value);
    map.insert_mut(key, value);
    outcome
}
