//! A schema that a request brings: parsed, in its stored spelling, and looked for among a subject's versions.

use super::access::unreadable;
use super::{Call, Outcome, Wanted, answer};
use crate::error::{Code, Refusal};
use crate::store::{
    Config, Deleted, Fingerprint, Layer, Metadata, Reference, RuleSet, Schema, Subject,
    VERSION_PROPERTY, Version, or_default, unquoted,
};
use headwater_schemas::limits::{IMPORTS_MAX, TEXT_BYTES_MAX};
use headwater_schemas::{InvalidSchema, ParsedSchema, SchemaType};
use serde::Deserialize;

/// The body of a registration, a lookup or a test of compatibility.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Body {
    schema: Option<String>,
    schema_type: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    references: Vec<Reference>,
    metadata: Option<Box<Metadata>>,
    rule_set: Option<Box<RuleSet>>,
    #[serde(default, deserialize_with = "unquoted")]
    pub id: Option<i32>,
    #[serde(default, deserialize_with = "unquoted")]
    pub version: Option<i32>,
    #[serde(default, deserialize_with = "or_default")]
    schema_tags_to_add: Vec<serde::de::IgnoredAny>,
    #[serde(default, deserialize_with = "or_default")]
    schema_tags_to_remove: Vec<serde::de::IgnoredAny>,
}

#[derive(Clone)]
pub(super) struct Candidate {
    pub schema: Schema,
    pub parsed: ParsedSchema,
}

/// How well the metadata and the rules of a request match those of a stored version. The best comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    Exact,
    /// Only the stored version has its number as a property, or has empty metadata or rules.
    Implied,
    /// Only the request has empty metadata or rules. A registration clears the inherited ones in this way.
    IgnoringEmpty,
}

pub(super) fn invalid(error: InvalidSchema) -> Refusal {
    Code::InvalidSchema.because(format_args!("Invalid schema: {error}"))
}

impl Body {
    pub(super) fn has_text(&self) -> bool {
        self.schema.as_deref().is_some_and(|text| !text.trim().is_empty())
    }

    /// A request without a text keeps that of the latest version, and changes its metadata or rules.
    pub(super) fn take_text_of(&mut self, latest: &Schema) {
        self.schema = Some(latest.text.to_string());
        self.schema_type = Some(latest.schema_type.to_string());
        self.references.clone_from(&latest.references);
    }
}

impl Candidate {
    fn normalize(&mut self) {
        self.schema.text = self.parsed.normalized().into();
        self.schema.references.sort_by(|one, other| one.name.cmp(&other.name));
        self.schema.references.dedup();
    }

    /// Metadata and rules that a request leaves out come from the latest version. The config adds its own.
    pub(super) fn inherit(&mut self, latest: Option<&Version>, config: &Config) {
        let (own, latest) = (&mut self.schema, latest.map(|version| &version.registered.schema));
        let metadata = own.metadata.as_deref().or_else(|| latest?.metadata.as_deref());
        let layers =
            [config.default_metadata.as_ref(), metadata, config.override_metadata.as_ref()];
        own.metadata = Metadata::stack(layers).map(Box::new);
        let rules = own.rule_set.as_deref().or_else(|| latest?.rule_set.as_deref());
        let layers = [config.default_rule_set.as_ref(), rules, config.override_rule_set.as_ref()];
        own.rule_set = RuleSet::stack(layers).map(Box::new);
    }

    /// Makes the checks that only a new schema must pass.
    pub(super) fn validate(&self, config: &Config) -> Result<(), Refusal> {
        // The other types would be unusable without their checks.
        if config.validate_new_schemas != Some(false) || self.schema.schema_type != SchemaType::Avro
        {
            self.parsed.validate().map_err(invalid)?;
        }
        match self.parsed.as_protobuf() {
            Some(file) if config.validate_fields == Some(true) => {
                file.check_imports().map_err(invalid)
            }
            _ => Ok(()),
        }
    }

    /// Compares the metadata and the rules with those of `stored`. The request need not know the version's number.
    fn contract_match(&self, stored: &Schema) -> Option<Match> {
        let numbered = self.schema.property(VERSION_PROPERTY).is_some();
        let metadata = |schema: &Schema| {
            let mut metadata = schema.metadata.as_deref().cloned().unwrap_or_default();
            metadata.properties.retain(|key, _| numbered || key != VERSION_PROPERTY);
            metadata
        };
        let own = &self.schema;
        if own.rules() != stored.rules() || metadata(own) != metadata(stored) {
            None
        } else if own.metadata == stored.metadata
            && own.rule_set.is_some() == stored.rule_set.is_some()
        {
            Some(Match::Exact)
        } else if (own.metadata.is_some() && stored.metadata.is_none())
            || (own.rule_set.is_some() && stored.rule_set.is_none())
        {
            Some(Match::IgnoringEmpty)
        } else {
            Some(Match::Implied)
        }
    }
}

impl<'a> Call<'a> {
    pub(super) fn candidate(
        self,
        subject: &Subject,
        body: Body,
        deleted: Deleted,
    ) -> Result<Candidate, Refusal> {
        let refused = |reason: &str| invalid(InvalidSchema::new(reason));
        if !body.has_text() {
            return Err(refused("the member `schema` is missing or empty"));
        }
        if !body.schema_tags_to_add.is_empty() || !body.schema_tags_to_remove.is_empty() {
            return Err(refused("this registry does not edit tags; write them into the schema"));
        }
        let Body { schema: text, schema_type, mut references, metadata, rule_set, .. } = body;
        self.admit_contract(&(&metadata, &rule_set))?;
        let text = text.unwrap_or_default();
        if text.len() > TEXT_BYTES_MAX || references.len() > IMPORTS_MAX {
            return Err(Code::SchemaTooLarge.because(format_args!(
                "The schema is too large. The limits are {TEXT_BYTES_MAX} bytes and {IMPORTS_MAX} references."
            )));
        }
        let schema_type = match schema_type.as_deref() {
            None | Some("") => SchemaType::Avro,
            Some(name) => {
                name.parse::<SchemaType>().map_err(|error| refused(&error.to_string()))?
            }
        };
        for reference in &mut references {
            let target = Subject::within(subject.context(), &reference.subject);
            if reference.version == -1 {
                reference.version = self.store.live(&target).next_back().map_or(-1, |it| it.number);
            }
            if !self.reads_any([(&target, reference.version)]) {
                let reason = format!("The schema refers to '{target}'");
                return Err(unreadable(&target).explained(reason));
            }
        }
        let mut schema = Schema {
            schema_type,
            references,
            metadata,
            rule_set,
            text: text.into(),
            foreign: None,
        };
        self.reserve_for(subject.context(), &schema)?;
        let parsed = self.store.parse(subject.context(), &schema, deleted).map_err(invalid)?;
        schema.text = parsed.canonical().into();
        // Nobody could register or import the stored text again.
        if schema.text.trim().is_empty() {
            return Err(refused("the text has only comments"));
        }
        let mut candidate = Candidate { schema, parsed };
        if self.request.flag("normalize") || self.config(subject).normalize == Some(true) {
            candidate.normalize();
        }
        Ok(candidate)
    }

    /// The version of `subject` that is this schema, however it is spelled. Of equal matches the latest counts.
    pub(super) fn version_with(
        self,
        subject: &Subject,
        candidate: &Candidate,
        accepts: impl Fn(&Version, Match) -> bool,
    ) -> Option<&'a Version> {
        let new = &candidate.schema;
        let alike = self.store.versions(subject).iter().rev().filter_map(|version| {
            let stored = &version.registered.schema;
            let is_alike = stored.schema_type == new.schema_type
                && (stored.references == new.references || new.references.is_empty());
            let quality = is_alike.then(|| candidate.contract_match(stored))??;
            accepts(version, quality).then_some((quality, version))
        });
        let mut alike: Vec<_> = alike.collect();
        alike.sort_by_key(|(quality, _)| *quality);
        let alike = alike.iter().map(|(_, version)| *version);
        alike.clone().find(|version| version.registered.schema.text == new.text).or_else(|| {
            let own = Fingerprint::of(&new.text);
            let sorted = Fingerprint::sorted(&new.text);
            alike.clone().find(|Version { registered, .. }| {
                self.store
                    .fingerprints(subject.context(), registered)
                    .iter()
                    .any(|it| *it == own || Some(*it) == sorted)
            })
        })
    }

    /// `POST /subjects/NAME`.
    pub(super) fn look_up(self, subject: &Subject) -> Outcome {
        let found = self.look_up_in_any_context(subject);
        let (subject, version) =
            self.if_readable(subject, found, |(subject, version)| (subject, version.number))?;
        answer(self.shown(&subject, version)?)
    }

    fn look_up_in_any_context(self, subject: &Subject) -> Result<(Subject, &'a Version), Refusal> {
        let deleted = self.request.deleted();
        let mut refusal = None;
        for subject in self.namesakes(subject) {
            match self.look_up_in(&subject, deleted) {
                Ok(version) => return Ok((subject, version)),
                Err(error) => drop(refusal.get_or_insert(error)),
            }
        }
        Err(refusal.unwrap_or_else(|| super::subject_not_found(subject)))
    }

    fn look_up_in(self, subject: &Subject, deleted: Deleted) -> Result<&'a Version, Refusal> {
        let latest = self.find(subject, Wanted::Latest, deleted)?;
        // A caller without any permission must not keep the parsers busy.
        if !self.reads_any(self.store.versions(subject).iter().map(|it| (subject, it.number))) {
            return Err(unreadable(subject));
        }
        let mut sent = self.candidate(subject, self.request.json()?, Deleted::Included)?;
        let accepts = |version: &Version, _: Match| deleted.shows(version);
        let find = |sent: &Candidate| {
            self.version_with(subject, sent, accepts).or_else(|| {
                let mut heir = sent.clone();
                heir.inherit(Some(latest), &self.config(subject));
                self.version_with(subject, &heir, accepts)
            })
        };
        // A build may have registered the schema with `normalize`, and a serializer looks for it without.
        let found = find(&sent).or_else(|| {
            sent.normalize();
            find(&sent)
        });
        found.ok_or_else(|| Code::SchemaNotFound.because("Schema not found"))
    }
}
