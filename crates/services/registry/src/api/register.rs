//! `POST /subjects/NAME/versions`: gives a schema its id and its version.

use super::candidate::{Body, Candidate, Match};
use super::{Call, Outcome, check_name, check_rules, described, write};
use crate::error::{Code, Refusal};
use crate::store::{
    Deleted, GLOBAL_CONTEXT, Guid, Key, Mode, Record, Schema, Subject, VERSION_PROPERTY, Version,
};
use serde::Serialize;
use std::sync::Arc;

#[derive(Serialize)]
struct Answer<'a> {
    id: i32,
    version: i32,
    guid: Guid,
    #[serde(flatten)]
    schema: &'a Schema,
}

impl Call<'_> {
    pub(super) fn register(self, subject: &Subject) -> Outcome {
        check_name(subject)?;
        if subject.name().is_empty() || subject.context() == GLOBAL_CONTEXT {
            return Err(
                Code::InvalidSubject.because(format_args!("'{subject}' cannot hold schemas."))
            );
        }
        let mut body: Body = self.request.json()?;
        // Clients send -1 and 0 for "not set". A version of -1 asks for a new version.
        let id = body.id.filter(|id| *id >= 0);
        let version = body.version.filter(|version| *version != 0);
        let latest = self.store.live(subject).next_back();
        let has_text = body.has_text();
        if let Some(latest) = latest.filter(|_| !has_text) {
            body.take_text_of(&latest.registered.schema);
        }
        let imports = self.store.mode(subject) == Mode::Import;
        let deleted = if imports { Deleted::Included } else { Deleted::Hidden };
        let sent = self.candidate(subject, body, deleted)?;
        let config = self.config(subject);
        let mut candidate = sent.clone();
        if !imports {
            candidate.inherit(latest, &config);
            self.reserve_for_contract(&candidate.schema)?;
        }
        let answer = |records, id, version, schema: &Schema| {
            write(records, Answer { id, version, guid: schema.guid(), schema })
        };

        // A producer registers its schema at each start, so a repeat succeeds in every mode.
        let unchanged = config.default_metadata.is_none()
            && config.override_metadata.is_none()
            && config.default_rule_set.is_none()
            && config.override_rule_set.is_none();
        let is_writable = self.store.mode(subject) == Mode::ReadWrite;
        let is_asked = |found: &Version, quality: Match| {
            !found.deleted
                && (quality != Match::IgnoringEmpty || !is_writable)
                && id.is_none_or(|id| id == found.registered.id)
                && match version {
                    None => true,
                    Some(-1) => latest.is_some_and(|latest| latest.number == found.number),
                    Some(number) => number == found.number,
                }
        };
        let known = |candidate: &Candidate| self.version_with(subject, candidate, is_asked);
        let found = known(&sent).filter(|_| unchanged && has_text).or_else(|| known(&candidate));
        if let Some(Version { number, registered, .. }) = found {
            return answer(Vec::new(), registered.id, *number, &registered.schema);
        }

        self.check_mode(subject, id)?;
        if id.is_some() {
            self.need_to_alter_the_registry("An imported id affects all subjects of its context")?;
        }
        let number = self.next_version(subject, version.filter(|it| *it > 0), imports)?;
        // The next start would take such metadata for that of Confluent's registry, and fail to decrypt it.
        if candidate.schema.metadata.as_ref().is_some_and(|it| it.is_encrypted()) {
            return Err(Code::InvalidSchema.because(
                "The property __enc__ marks encrypted metadata. Send the plain values without it.",
            ));
        }
        if !imports {
            if sent.schema.metadata.is_none()
                && latest.is_some_and(|it| it.registered.schema.is_incomplete())
            {
                return Err(Code::NotPermitted.because(format_args!(
                    "The registry cannot decrypt the metadata that a new version of '{subject}' would inherit. \
                     Send the metadata with the schema."
                )));
            }
            check_rules(sent.schema.rule_set.as_deref())?;
            candidate.validate(&config)?;
            self.check_history(subject, &candidate)?;
            if version.is_some() || candidate.schema.property(VERSION_PROPERTY).is_some() {
                let properties = &mut candidate.schema.metadata.get_or_insert_default().properties;
                properties.insert(VERSION_PROPERTY.to_owned(), number.to_string());
            }
        }
        let (id, schema) = self.with_an_id(subject, candidate.schema, id)?;
        match self.store.version(subject, number) {
            Some(taken) if taken.registered.id != id => {
                return Err(Code::NotPermitted.because(format_args!(
                    "Version {number} of '{subject}' exists with the id {}.",
                    taken.registered.id
                )));
            }
            Some(taken) if !taken.deleted => return answer(Vec::new(), id, number, &schema),
            _ => {}
        }
        answer(self.records(subject, number, id, &schema, imports), id, number, &schema)
    }

    fn check_mode(self, subject: &Subject, id: Option<i32>) -> Result<(), Refusal> {
        let reason = match (self.writable(subject)?, id) {
            (Mode::Import, None) => "is in import mode, so the request must name an id",
            (Mode::ReadWrite, Some(_)) => {
                "is not in import mode, so the request must not name an id"
            }
            _ => return Ok(()),
        };
        Err(Code::NotPermitted.because(format_args!("{} {reason}.", described(subject))))
    }

    fn next_version(
        self,
        subject: &Subject,
        asked: Option<i32>,
        imports: bool,
    ) -> Result<i32, Refusal> {
        let last = self.store.versions(subject).last().map_or(0, |version| version.number);
        match (asked, last.checked_add(1)) {
            (Some(asked), _) if imports => Ok(asked),
            (Some(asked), Some(next)) if asked != next => Err(Code::InvalidSchema
                .because(format_args!("The next version of '{subject}' is {next}, not {asked}."))),
            (_, Some(next)) => Ok(next),
            (_, None) => {
                Err(Code::NotPermitted
                    .because(format_args!("'{subject}' has used up its versions.")))
            }
        }
    }

    fn check_history(self, subject: &Subject, candidate: &Candidate) -> Result<(), Refusal> {
        let history: Vec<_> = self.store.live(subject).collect();
        let objections = self.objections(subject, candidate, &history)?;
        if objections.is_empty() {
            return Ok(());
        }
        Err(Code::Incompatible.because(format_args!(
            "The schema is incompatible with an earlier version of '{subject}'. {}",
            objections.join(" ")
        )))
    }

    /// A schema that the context knows keeps its id.
    fn with_an_id(
        self,
        subject: &Subject,
        schema: Schema,
        asked: Option<i32>,
    ) -> Result<(i32, Arc<Schema>), Refusal> {
        let context = subject.context();
        if let Some(id) = asked {
            return match self.store.by_id(context, id) {
                None => Ok((id, Arc::new(schema))),
                Some((known, _))
                    if Schema { text: known.schema.text.clone(), ..schema.clone() }
                        == *known.schema
                        && self.store.mean_the_same(context, &known.schema, &schema) =>
                {
                    Ok((id, known.schema.clone()))
                }
                Some(_) => Err(Code::NotPermitted
                    .because(format_args!("The id {id} belongs to another schema."))),
            };
        }
        let digest = schema.digest();
        let mut alike = self.store.by_guid(context, digest);
        if let Some(known) = alike.find(|it| {
            *it.schema == schema && it.schema.digest() == digest && !it.schema.is_incomplete()
        }) {
            return Ok((known.id, known.schema.clone()));
        }
        match self.store.next_id(context) {
            Some(id) => Ok((id, Arc::new(schema))),
            None => {
                Err(Code::Store.because(format_args!("Context '{context}' has used up its ids.")))
            }
        }
    }

    fn records(
        self,
        subject: &Subject,
        version: i32,
        id: i32,
        schema: &Arc<Schema>,
        imports: bool,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        let context = subject.context();
        if !self.store.has_context(context) {
            records.push(Record::Context(context.to_owned()));
        }
        records.push(Record::Schema {
            subject: subject.clone(),
            version,
            id,
            schema: schema.clone(),
            deleted: false,
        });
        // The new version replaces a soft-deleted one with the same id, unless a schema refers to that one.
        let replaced = self.store.versions(subject).iter().filter(|old| {
            !imports
                && old.deleted
                && old.registered.id == id
                && !self.store.referrers(subject).any(|(.., number)| number == old.number)
        });
        records.extend(
            replaced.map(|old| Record::Tombstone(Key::Schema(subject.clone(), old.number))),
        );
        records
    }
}
