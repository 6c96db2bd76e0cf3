//! Reads by id and by GUID.

use super::access::unreadable_schema;
use super::{Call, Decision, Outcome, answer};
use crate::error::{Code, Refusal};
use crate::store::{Guid, Holders, Registered, Schema, Subject, Version};
use serde::Serialize;
use serde_json::json;
use std::borrow::Cow;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SchemaJson<'a> {
    #[serde(flatten)]
    holder: Option<HolderJson<'a>>,
    guid: Guid,
    #[serde(flatten)]
    schema: Cow<'a, Schema>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_id: Option<i32>,
}

/// One of the versions that have a schema.
#[derive(Serialize)]
struct HolderJson<'a> {
    subject: &'a Subject,
    version: i32,
    ts: i64,
    deleted: bool,
}

struct Found<'a> {
    context: String,
    registered: &'a Registered,
    versions: &'a Holders,
}

impl<'a> Found<'a> {
    /// The versions of `subject` that have the schema.
    fn held_by(
        &self,
        subject: &Subject,
    ) -> impl DoubleEndedIterator<Item = &'a (Subject, i32)> + use<'a> {
        let holders: &'a Holders = self.versions;
        holders.range((subject.clone(), i32::MIN)..=(subject.clone(), i32::MAX))
    }
}

fn not_found(name: &str) -> Refusal {
    Code::SchemaNotFound.because(format_args!("Schema {name} not found"))
}

impl<'a> Call<'a> {
    pub(super) fn by_id(self, id: &str) -> Outcome {
        let found = self.with_id(id)?;
        let holder = self.shown_holder(&found).map(|(subject, version)| HolderJson {
            subject,
            version: version.number,
            ts: version.timestamp,
            deleted: version.deleted,
        });
        let Found { context, registered, .. } = found;
        answer(SchemaJson {
            holder,
            guid: registered.guid,
            schema: self.formatted(&context, &registered.schema)?,
            max_id: self.request.flag("fetchMaxId").then(|| self.store.highest_id(&context)),
        })
    }

    pub(super) fn text_by_id(self, id: &str) -> Outcome {
        let Found { context, registered, .. } = self.with_id(id)?;
        let body = self.formatted(&context, &registered.schema)?.text.as_bytes().to_vec();
        Ok(Decision { records: Vec::new(), body, charge: None })
    }

    pub(super) fn subjects_of_id(self, id: &str) -> Outcome {
        let mut subjects: Vec<_> =
            self.users(id)?.into_iter().map(|(subject, _)| subject).collect();
        subjects.dedup();
        answer(self.request.page(subjects)?)
    }

    pub(super) fn versions_of_id(self, id: &str) -> Outcome {
        let each = self.users(id)?.into_iter();
        answer(
            self.request.page(
                each.map(|(subject, version)| json!({"subject": subject, "version": version})),
            )?,
        )
    }

    pub(super) fn by_guid(self, text: &str) -> Outcome {
        let guid = Guid::parse(text).ok_or_else(|| not_found(text))?;
        let all = self.with_guid(guid);
        let (context, first) = all.first().copied().ok_or_else(|| not_found(text))?;
        let readable = all.into_iter().find(|(context, it)| self.reads_id(context, it.id));
        let (context, registered) =
            readable.ok_or_else(|| unreadable_schema(text, self.holder(context, first.id)))?;
        let schema = self.formatted(context, &registered.schema)?;
        answer(SchemaJson { holder: None, guid, schema, max_id: None })
    }

    pub(super) fn ids_of_guid(self, text: &str) -> Outcome {
        let all = Guid::parse(text).into_iter().flat_map(|guid| self.with_guid(guid));
        let readable = all.filter(|(context, it)| self.reads_id(context, it.id));
        let each = readable.map(|(context, it)| json!({"context": context, "id": it.id}));
        answer(self.request.page(each)?)
    }

    /// The version that a read by id names: one that the caller may DESCRIBE. The subject of the request comes first,
    /// and then a version that is not deleted.
    fn shown_holder(self, found: &Found<'a>) -> Option<(&'a Subject, &'a Version)> {
        let named = self.subject(self.request.text("subject").unwrap_or_default());
        let named = Subject::new(&found.context, named.name());
        let all: &'a Holders = found.versions;
        self.first_live(found.held_by(&named).rev()).or_else(|| self.first_live(all.iter()))
    }

    /// If all of the caller's versions are soft-deleted, the first of those counts.
    fn first_live(
        self,
        holders: impl Iterator<Item = &'a (Subject, i32)>,
    ) -> Option<(&'a Subject, &'a Version)> {
        let mut visible = holders
            .filter(|(subject, _)| self.describes(subject))
            .filter_map(|(subject, number)| Some((subject, self.store.version(subject, *number)?)))
            .peekable();
        let first = visible.peek().copied();
        visible.find(|(_, version)| !version.deleted).or(first)
    }

    /// The parameter `subject` names the context. If several contexts have the id, the one counts where that subject has it.
    fn with_id(self, text: &str) -> Result<Found<'a>, Refusal> {
        let id = text
            .parse()
            .map_err(|_| Code::NoSuchPath.because(format_args!("'{text}' is no id.")))?;
        let subject = self.subject(self.request.text("subject").unwrap_or_default());
        let in_context = |subject: &Subject| {
            let (registered, versions) = self.store.by_id(subject.context(), id)?;
            Some(Found { context: subject.context().to_owned(), registered, versions })
        };
        let under = |subject: Subject| {
            in_context(&subject).filter(|found| found.held_by(&subject).next().is_some())
        };
        let named = (!subject.name().is_empty()).then(|| self.namesakes(&subject).find_map(under));
        let named = named.flatten();
        // Thousands of subjects may hold one schema, so the named one comes first.
        let is_own = named.is_some() && self.describes(&subject);
        let found = named.or_else(|| in_context(&subject)).ok_or_else(|| not_found(text))?;
        if !is_own && !self.reads_id(&found.context, id) {
            return Err(unreadable_schema(text, self.holder(&found.context, id)));
        }
        Ok(found)
    }

    fn reads_id(self, context: &str, id: i32) -> bool {
        let versions = self.store.by_id(context, id).into_iter().flat_map(|(_, versions)| versions);
        let mut former = self.store.former_holders(context, id).into_iter().flatten();
        self.reads_any(versions.map(|(subject, number)| (subject, *number)))
            || former.any(|subject| self.reads_all_of(subject))
    }

    fn holder(self, context: &str, id: i32) -> Option<&'a Subject> {
        let present = self.store.by_id(context, id)?.1.first().map(|(subject, _)| subject);
        present.or_else(|| self.store.former_holders(context, id)?.first())
    }

    fn users(self, id: &str) -> Result<Vec<&'a (Subject, i32)>, Refusal> {
        let shown = |(subject, number): &&(Subject, i32)| {
            self.store.version(subject, *number).is_some_and(|it| self.request.deleted().shows(it))
                && self.describes(subject)
        };
        Ok(self.with_id(id)?.versions.iter().filter(shown).collect())
    }

    /// The schemas with this GUID and their contexts. Those that have it only as an alternative come last.
    fn with_guid(self, guid: Guid) -> Vec<(&'a str, &'a Registered)> {
        let store = self.store;
        let each = store
            .contexts()
            .flat_map(|context| store.by_guid(context, guid).map(move |it| (context, it)));
        let mut all: Vec<_> = each.collect();
        all.sort_by_key(|(_, registered)| registered.guid != guid);
        all
    }
}
