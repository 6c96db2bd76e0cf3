//! The registry's state: what the records of `_schemas` add up to. Only `apply` changes it.
//!
//! The indexes are persistent trees. A clone shares them, and a change copies only one path of each.

mod apply;
mod config;
mod contract;
mod encryption;
mod parse;
mod record;
mod rules;
mod schema;
mod subject;
mod weight;

pub(crate) use config::{Config, Mode, POLICIES};
pub(crate) use contract::{Layer, Metadata, VERSION_PROPERTY, or_default, unquoted};
pub(crate) use encryption::Keys;
pub(crate) use parse::{Deleted, Fingerprint};
pub(crate) use record::{Key, NOOP_KEY, Record};
pub(crate) use rules::RuleSet;
pub(crate) use schema::{Guid, Reference, Schema};
pub(crate) use subject::{DEFAULT_CONTEXT, GLOBAL_CONTEXT, Subject};
pub(crate) use weight::contract_cost;

use bytes::Bytes;
use headwater_client::internal::schema_ids::History;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

#[derive(Clone, Debug, Default)]
pub(crate) struct Store {
    /// The versions of each subject, in ascending order and never none.
    subjects: Map<Subject, Vec<Version>>,
    /// For each subject the versions that refer to it: their subject, their number, and the number that they name.
    referrers: Map<Subject, Set<(Subject, i32, i32)>>,
    contexts: Map<String, Context>,
    configs: Map<Subject, Config>,
    /// The target of each alias, with the subject that stands for it.
    aliases: Set<(Subject, Subject)>,
    modes: Map<Subject, Mode>,
    /// Keys that the topic also holds in other bytes than ours, as Karapace has written them.
    spellings: Map<Key, BTreeSet<Bytes>>,
    /// The estimated memory of the versions, configs, modes and contexts.
    pub bytes: usize,
    /// The number of records so far. A decision holds while this stays the same.
    pub applied: u64,
    /// The number of records that could not be read, or that contradict an earlier one.
    pub skipped: u64,
    /// The members of records that have no effect here. Each is listed once, in the order of arrival.
    pub unsupported: Arc<Vec<String>>,
    /// The number of records with a sensitive property that no key decrypts.
    pub undecrypted: u64,
    /// The last reservation of ids, and the last stop of a mirror.
    pub history: History,
    keys: Arc<Keys>,
}

/// Each context counts its ids by itself.
#[derive(Clone, Debug, Default)]
struct Context {
    by_id: Map<i32, Uses>,
    /// A schema may have several GUIDs.
    by_guid: Set<(Guid, i32)>,
    highest_id: i32,
    /// The id in its `HighestId` record.
    noted_id: i32,
    /// A `CONTEXT` record or a schema has named it, and no tombstone has followed.
    listed: bool,
}

#[derive(Clone, Debug)]
struct Uses {
    registered: Arc<Registered>,
    versions: Holders,
    /// The subjects whose version another registry has replaced.
    former_holders: BTreeSet<Subject>,
}

/// The versions that have one schema, each as its subject and its number.
pub(crate) type Holders = Set<(Subject, i32)>;

/// A schema with its id.
#[derive(Debug)]
pub(crate) struct Registered {
    pub id: i32,
    pub guid: Guid,
    pub schema: Arc<Schema>,
    /// Filled when a lookup first needs them, because a start parses no schema.
    fingerprints: OnceLock<Box<[Fingerprint]>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub number: i32,
    pub deleted: bool,
    /// The timestamp of its record, in milliseconds since 1970.
    pub timestamp: i64,
    pub registered: Arc<Registered>,
}

impl Store {
    /// An empty store that decrypts sensitive metadata with `keys`.
    pub(crate) fn with_keys(keys: Keys) -> Self {
        Self { keys: Arc::new(keys), ..Self::default() }
    }

    /// The subjects with a version that lacks a sensitive property, because no key decrypts it.
    pub(crate) fn incomplete_subjects(&self) -> Vec<&Subject> {
        let incomplete = self.subjects().filter(|(_, versions)| {
            versions.iter().any(|version| version.registered.schema.is_incomplete())
        });
        incomplete.map(|(subject, _)| subject).collect()
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&Subject, &[Version])> {
        self.subjects.iter().map(|(subject, versions)| (subject, versions.as_slice()))
    }

    pub(crate) fn subjects_count(&self) -> usize {
        self.subjects.size()
    }

    /// The subjects of a context, or the one subject that `scope` names.
    pub(crate) fn subjects_in<'a>(
        &'a self,
        scope: &'a Subject,
    ) -> impl Iterator<Item = (&'a Subject, &'a [Version])> {
        covered(&self.subjects, scope).map(|(subject, versions)| (subject, versions.as_slice()))
    }

    /// The soft-deleted versions are among them.
    pub(crate) fn versions(&self, subject: &Subject) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn live(
        &self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        self.versions(subject).iter().filter(|version| !version.deleted)
    }

    pub(crate) fn version(&self, subject: &Subject, number: i32) -> Option<&Version> {
        let versions = self.versions(subject);
        versions.get(versions.binary_search_by_key(&number, |version| version.number).ok()?)
    }

    /// The schema, and the versions that have it.
    pub(crate) fn by_id(&self, context: &str, id: i32) -> Option<(&Registered, &Holders)> {
        let uses = self.contexts.get(context)?.by_id.get(&id)?;
        Some((&uses.registered, &uses.versions))
    }

    pub(crate) fn former_holders(&self, context: &str, id: i32) -> Option<&BTreeSet<Subject>> {
        Some(&self.contexts.get(context)?.by_id.get(&id)?.former_holders)
    }

    pub(crate) fn by_guid(
        &self,
        context: &str,
        guid: Guid,
    ) -> impl Iterator<Item = &Registered> + use<'_> {
        self.contexts.get(context).into_iter().flat_map(move |context| {
            let ids = context.by_guid.range((guid, i32::MIN)..=(guid, i32::MAX));
            ids.filter_map(|(_, id)| Some(&*context.by_id.get(id)?.registered))
        })
    }

    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |context| context.highest_id)
    }

    pub(crate) fn highest_ids(&self) -> impl Iterator<Item = (&str, i32)> {
        self.contexts.iter().map(|(name, context)| (name.as_str(), context.highest_id))
    }

    /// The highest id of the global context is reserved in all contexts.
    pub(crate) fn next_id(&self, context: &str) -> Option<i32> {
        self.highest_id(context).max(self.highest_id(GLOBAL_CONTEXT)).checked_add(1)
    }

    /// Records for the highest ids that compaction would forget, because another registry has removed their schemas.
    pub(crate) fn endangered_ids(&self) -> Vec<Record> {
        let endangered = self.contexts.iter().filter(|(_, context)| {
            let kept =
                context.by_id.get(&context.highest_id).is_some_and(|it| !it.versions.is_empty());
            context.highest_id > context.noted_id && !kept
        });
        endangered
            .map(|(name, context)| Record::HighestId(name.clone(), context.highest_id))
            .collect()
    }

    /// The default context is the first.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let named = self.contexts.iter().filter(|(name, it)| it.listed && *name != DEFAULT_CONTEXT);
        std::iter::once(DEFAULT_CONTEXT).chain(named.map(|(name, _)| name.as_str()))
    }

    pub(crate) fn has_context(&self, name: &str) -> bool {
        name == DEFAULT_CONTEXT || self.contexts.get(name).is_some_and(|context| context.listed)
    }

    pub(crate) fn schemas_count(&self) -> usize {
        self.contexts.values().map(|context| context.by_id.size()).sum()
    }

    /// The versions that refer to a version of `subject`, each with the number that it names.
    pub(crate) fn referrers<'a>(
        &'a self,
        subject: &'a Subject,
    ) -> impl Iterator<Item = (&'a Subject, &'a Version, i32)> {
        let all = self.referrers.get(subject).into_iter().flatten();
        all.filter_map(|(from, number, to)| Some((from, self.version(from, *number)?, *to)))
    }

    /// The subjects that stand for `target`.
    pub(crate) fn aliases<'a>(&'a self, target: &'a Subject) -> impl Iterator<Item = &'a Subject> {
        let from_first = self.aliases.range((target.clone(), Subject::default())..);
        from_first.take_while(move |(its, _)| its == target).map(|(_, alias)| alias)
    }

    /// The target of each alias, with the subject that stands for it.
    pub(crate) fn all_aliases(&self) -> impl Iterator<Item = &(Subject, Subject)> {
        self.aliases.iter()
    }

    pub(crate) fn own_config(&self, scope: &Subject) -> Option<&Config> {
        self.configs.get(scope)
    }

    /// The config that holds for `scope`.
    pub(crate) fn config(&self, scope: &Subject, defaults: &Config) -> Config {
        let scopes = scope.scopes();
        let configs = scopes.iter().filter_map(|scope| self.configs.get(scope));
        let config = configs.chain([defaults]).fold(Config::default(), Config::or);
        Config { alias: self.own_config(scope).and_then(|own| own.alias.clone()), ..config }
    }

    pub(crate) fn own_mode(&self, scope: &Subject) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    /// The subjects of a context that have a mode of their own.
    pub(crate) fn subjects_with_mode<'a>(
        &'a self,
        scope: &'a Subject,
    ) -> impl Iterator<Item = &'a Subject> {
        covered(&self.modes, scope).map(|(subject, _)| subject).filter(move |it| *it != scope)
    }

    /// The mode that holds for `scope`.
    pub(crate) fn mode(&self, scope: &Subject) -> Mode {
        let modes = scope.scopes().map(|scope| self.own_mode(&scope));
        let overrides = Some(Mode::ReadOnlyOverride);
        if modes.contains(&overrides) || self.own_mode(&Subject::default()) == overrides {
            return Mode::ReadOnlyOverride;
        }
        modes.into_iter().flatten().next().unwrap_or(Mode::ReadWrite)
    }

    /// The keys and values to write for `records`.
    pub(crate) fn encode(
        &self,
        records: &[Record],
    ) -> serde_json::Result<Vec<(Bytes, Option<Bytes>)>> {
        let mut encoded = Vec::new();
        for record in records {
            let (key, value) = (record.key(), record.value()?);
            // A record under another spelling would come back when compaction has removed our tombstone.
            let others = self.spellings.get(&key).filter(|_| value.is_none());
            encoded.extend(others.into_iter().flatten().map(|other| (other.clone(), None)));
            encoded.push((key.encode().into(), value.map(Bytes::from)));
        }
        Ok(encoded)
    }
}

/// The entries that `scope` covers. They are adjacent, except those of the default context.
fn covered<'a, V>(
    map: &'a Map<Subject, V>,
    scope: &'a Subject,
) -> impl Iterator<Item = (&'a Subject, &'a V)> {
    let is_default = scope.as_str().is_empty();
    map.range::<Subject, _>(scope.clone()..)
        .take_while(move |(subject, _)| is_default || scope.covers(subject))
        .filter(move |(subject, _)| scope.covers(subject))
}
