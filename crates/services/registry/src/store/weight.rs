//! Estimates the memory of the store.
//!
//! Each version counts its schema, also if it shares it with others, because a listing repeats the schema.

use super::{Config, Record, Schema, Store, Subject, Version};
use headwater_http::Shape;
use headwater_settings::Holders;
use serde::Serialize;

/// An entry of one index.
const ENTRY_BYTES: usize = 160;
/// The indexes that have an entry for a version, with the schema's own fields.
const VERSION_ENTRIES: usize = 6;
/// A context's name is also a part of its subjects' names.
const NAME_COPIES: usize = 2;
/// The list of holders copies so much of each name.
const HOLDER_CHARS_MAX: usize = 200;

/// The memory of metadata and rules.
pub(crate) fn contract_cost(contract: &impl Serialize) -> usize {
    serde_json::to_vec(contract).map_or(usize::MAX, |json| Shape::of(&json).tree())
}

/// A mode, a context or a reference.
pub(super) fn of_name(name: &str) -> usize {
    ENTRY_BYTES + NAME_COPIES * name.len()
}

pub(super) fn of_version(subject: &Subject, schema: &Schema) -> usize {
    let references = schema.references.iter().map(|it| of_name(&it.name) + of_name(&it.subject));
    let fixed = VERSION_ENTRIES * ENTRY_BYTES + NAME_COPIES * subject.as_str().len();
    fixed
        + schema.text.len()
        + references.sum::<usize>()
        + schema.metadata.as_ref().map_or(0, contract_cost)
        + schema.rule_set.as_ref().map_or(0, contract_cost)
}

pub(super) fn of_config(scope: &Subject, config: &Config) -> usize {
    of_name(scope.as_str()) + contract_cost(config)
}

impl Store {
    /// The memory of each subject's versions.
    pub(crate) fn holders(&self) -> Holders {
        let weigh = |(subject, versions): (&Subject, &Vec<Version>)| {
            let bytes = versions.iter().map(|it| of_version(subject, &it.registered.schema));
            (subject.as_str().chars().take(HOLDER_CHARS_MAX).collect(), bytes.sum())
        };
        self.subjects.iter().map(weigh).collect()
    }

    /// The memory of all contexts after these records, if they add one. A context's memory never returns.
    pub(crate) fn grown_contexts_bytes(&self, records: &[Record]) -> Option<usize> {
        let new = records.iter().filter_map(|record| match record {
            Record::Context(name) if !self.contexts.contains_key(name) => Some(of_name(name)),
            _ => None,
        });
        let new = new.reduce(usize::saturating_add)?;
        Some(new + self.contexts.keys().map(|name| of_name(name)).sum::<usize>())
    }

    /// The most that these records add to [`Store::bytes`].
    pub(crate) fn growth(&self, records: &[Record]) -> usize {
        let growth = |record: &Record| match record {
            Record::Schema { subject, version, schema, deleted: false, .. } => {
                let old = self.version(subject, *version);
                let old = old.map_or(0, |it| of_version(subject, &it.registered.schema));
                of_version(subject, schema).saturating_sub(old)
            }
            Record::Config(scope, config) => {
                let old = self.own_config(scope).map_or(0, |old| of_config(scope, old));
                of_config(scope, config).saturating_sub(old)
            }
            // A user may have to set the mode of a subject in order to delete it.
            Record::Mode(scope, _)
                if self.own_mode(scope).is_none() && self.subjects_in(scope).next().is_none() =>
            {
                of_name(scope.as_str())
            }
            Record::Context(name) if !self.contexts.contains_key(name) => of_name(name),
            _ => 0,
        };
        records.iter().map(growth).sum()
    }
}
