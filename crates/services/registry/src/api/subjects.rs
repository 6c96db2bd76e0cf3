//! Lists, and reads by subject and version.

use super::{Call, Decision, Outcome, VersionJson, Wanted, answer, subject_not_found};
use crate::error::{Code, Refusal};
use crate::store::{DEFAULT_CONTEXT, Deleted, Subject, Version};
use headwater_http::{Operation, Resource};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A prefix that begins with this matches names in every context.
pub(super) const ALL_CONTEXTS: &str = ":*:";

#[derive(Serialize)]
struct ListedJson<'a> {
    #[serde(flatten)]
    version: VersionJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    aliases: Option<Vec<&'a Subject>>,
}

impl<'a> Call<'a> {
    pub(super) fn list_subjects(self) -> Outcome {
        let only_deleted = self.request.flag("deletedOnly");
        let is_listed = self.prefix_filter(ALL_CONTEXTS);
        let subjects = self.store.subjects().filter(|(subject, _)| is_listed(subject));
        let listed = subjects.filter(|(_, versions)| {
            let gone = versions.iter().all(|version| version.deleted);
            if only_deleted { gone } else { !gone || self.request.flag("deleted") }
        });
        answer(self.request.page(listed.map(|(subject, _)| subject))?)
    }

    pub(super) fn list_schemas(self) -> Outcome {
        let is_listed = self.prefix_filter("");
        // An alias with the prefix also lists its target.
        let mut aliases = BTreeMap::<&Subject, Vec<&Subject>>::new();
        if self.request.flag("aliases") {
            for (target, alias) in self.store.all_aliases().filter(|(_, alias)| is_listed(alias)) {
                aliases.entry(target).or_default().push(alias);
            }
        }
        let subjects =
            self.store.subjects().filter(|(it, _)| is_listed(it) || aliases.contains_key(it));
        let each = subjects.flat_map(|(subject, versions)| {
            let mut shown: Vec<_> = versions.iter().filter(|it| self.lists(it)).collect();
            if self.request.flag("latestOnly") {
                shown.drain(..shown.len().saturating_sub(1));
            }
            shown.into_iter().map(move |version| (subject, version))
        });
        let rule_type = self.request.text("ruleType").filter(|name| !name.is_empty());
        let each = each.filter(|(_, version)| {
            let rules = version.registered.schema.rule_set.as_deref();
            rule_type.is_none_or(|name| rules.is_some_and(|rules| rules.has_type(name)))
        });
        let page = self.request.page(each)?.into_iter().map(|(subject, version)| {
            let aliases = aliases.get(&subject).cloned();
            self.shown(subject, version).map(|version| ListedJson { version, aliases })
        });
        answer(page.collect::<Result<Vec<_>, _>>()?)
    }

    pub(super) fn list_versions(self, subject: &Subject) -> Outcome {
        let versions = self.store.versions(subject);
        if !versions.iter().any(|it| !it.deleted || self.lists(it)) {
            return Err(subject_not_found(subject));
        }
        let negates = self.request.flag("deletedAsNegative");
        let number = |it: &Version| {
            if it.deleted && negates { it.number.saturating_neg() } else { it.number }
        };
        answer(self.request.page(versions.iter().filter(|it| self.lists(it)).map(number))?)
    }

    pub(super) fn list_contexts(self) -> Outcome {
        let prefix = self.request.text("contextPrefix").unwrap_or_default().trim_start_matches('.');
        let listed =
            self.store.contexts().filter(|it| it.trim_start_matches('.').starts_with(prefix));
        let sees_all = self.allows(Operation::DescribeConfigs, Resource::Cluster);
        let is_visible = |context: &&str| {
            let scope = Subject::new(context, "");
            let mut subjects = self.store.subjects_in(&scope);
            sees_all
                || *context == DEFAULT_CONTEXT
                || subjects.any(|(subject, _)| self.describes(subject))
        };
        answer(self.request.page(listed.filter(is_visible))?)
    }

    pub(super) fn get_version(self, subject: &Subject, version: &str) -> Outcome {
        let (subject, version) = self.in_any_context(subject, version)?;
        answer(self.shown(&subject, version)?)
    }

    pub(super) fn text_of_version(self, subject: &Subject, version: &str) -> Outcome {
        let (subject, version) = self.in_any_context(subject, version)?;
        let body = self.shown(&subject, version)?.schema.text.as_bytes().to_vec();
        Ok(Decision { records: Vec::new(), body, charge: None })
    }

    pub(super) fn referenced_by(self, subject: &Subject, version: &str) -> Outcome {
        let number = self.find(subject, Wanted::parse(version)?, Deleted::Included)?.number;
        let referrers = self
            .store
            .referrers(subject)
            .filter(|(from, _, to)| *to == number && self.describes(from));
        let ids: BTreeSet<_> = referrers.map(|(_, version, _)| version.registered.id).collect();
        answer(self.request.page(ids)?)
    }

    /// The latest version whose metadata has all the properties that `key` and `value` name.
    pub(super) fn by_metadata(self, subject: &Subject) -> Outcome {
        let deleted = self.request.deleted();
        self.find(subject, Wanted::Latest, deleted)?;
        let matches = |version: &&Version| {
            let mut pairs = self.request.all("key").zip(self.request.all("value"));
            deleted.shows(version)
                && pairs.all(|(key, value)| version.registered.schema.property(key) == Some(value))
        };
        match self.store.versions(subject).iter().rfind(matches) {
            Some(version) => answer(self.shown(subject, version)?),
            None => Err(Code::SchemaNotFound.because("No version has these properties.")),
        }
    }

    fn lists(self, version: &Version) -> bool {
        if self.request.flag("deletedOnly") {
            version.deleted
        } else {
            self.request.deleted().shows(version)
        }
    }

    /// Accepts the subjects that begin with `subjectPrefix` and that the caller may DESCRIBE.
    fn prefix_filter(self, default: &'a str) -> impl Fn(&Subject) -> bool {
        let default = if self.request.names_context { "" } else { default };
        let text = self.request.text("subjectPrefix").unwrap_or(default);
        let prefix = self.request.subject(text);
        move |subject: &Subject| {
            let has_prefix = match text.strip_prefix(ALL_CONTEXTS) {
                Some(name) => subject.name().starts_with(name),
                None => {
                    subject.context() == prefix.context()
                        && subject.name().starts_with(prefix.name())
                }
            };
            has_prefix && self.describes(subject)
        }
    }

    fn in_any_context(
        self,
        subject: &Subject,
        version: &str,
    ) -> Result<(Subject, &'a Version), Refusal> {
        let (wanted, deleted) = (Wanted::parse(version)?, self.request.deleted());
        let found = |subject: Subject| self.find(&subject, wanted, deleted).map(|it| (subject, it));
        let first = self.namesakes(subject).find_map(|it| found(it).ok());
        let first = first.map_or_else(|| found(subject.clone()), Ok);
        self.if_readable(subject, first, |(subject, version)| (subject, version.number))
    }
}
