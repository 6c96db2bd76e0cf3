//! Whether a schema may follow the versions of a subject.

use super::candidate::Candidate;
use super::{Call, Outcome, Wanted, answer};
use crate::error::{Code, Refusal};
use crate::store::{Deleted, Metadata, Schema, Subject, Version};
use headwater_schemas::{Compatibility, ParsedSchema};
use serde_json::json;

/// The objections that one answer names.
const OBJECTIONS_MAX: usize = 100;

impl Call<'_> {
    /// `POST /compatibility/subjects/NAME/versions`, with or without a version.
    pub(super) fn test(self, subject: &Subject, version: Option<&str>) -> Outcome {
        let history: Vec<_> = match version.map(Wanted::parse).transpose()? {
            None => self.store.live(subject).collect(),
            Some(Wanted::Latest) => self.store.live(subject).next_back().into_iter().collect(),
            Some(number) => vec![
                self.find(subject, number, Deleted::Hidden)
                    .map_err(|refusal| Refusal { code: Code::VersionNotFound, ..refusal })?,
            ],
        };
        let candidate = self.candidate(subject, self.request.json()?, Deleted::Hidden);
        let objections = candidate.and_then(|mut candidate| {
            let config = self.config(subject);
            candidate.validate(&config)?;
            candidate.inherit(self.store.live(subject).next_back(), &config);
            self.objections(subject, &candidate, &history)
        });
        if !self.request.flag("verbose") {
            return answer(json!({"is_compatible": objections?.is_empty()}));
        }
        let messages = objections.or_else(|refusal| match refusal.code {
            Code::InvalidSchema => Ok(vec![refusal.message]),
            _ => Err(refusal),
        })?;
        answer(json!({"is_compatible": messages.is_empty(), "messages": messages}))
    }

    /// The reasons why `candidate` may not follow `history`, which is in ascending order.
    pub(super) fn objections(
        self,
        subject: &Subject,
        candidate: &Candidate,
        history: &[&Version],
    ) -> Result<Vec<String>, Refusal> {
        let config = self.config(subject);
        let mut objections = Vec::new();
        if config.validate_fields == Some(true) {
            objections = reserved_names(candidate, history.last().map(|it| &*it.registered.schema));
        }
        let level = config.compatibility_level.unwrap_or(Compatibility::Backward);
        let count = match level {
            Compatibility::None => 0,
            level if level.is_transitive() => usize::MAX,
            _ => 1,
        };
        let in_group = |version: &&&Version| {
            config.compatibility_group.as_deref().is_none_or(|group| {
                version.registered.schema.property(group) == candidate.schema.property(group)
            })
        };
        for Version { number, registered, .. } in history.iter().rev().filter(in_group).take(count)
        {
            if !objections.is_empty() {
                break;
            }
            self.reserve_for(subject.context(), &registered.schema)?;
            let old = self.store.parse(subject.context(), &registered.schema, Deleted::Included);
            let old = old.map_err(|error| {
                Code::InvalidSchema.because(format_args!(
                    "Version {number} of '{subject}' cannot be compared, because it is invalid: {error}. \
                     Delete it, or set the subject's compatibility to NONE."
                ))
            })?;
            // A comparison may compile patterns, which can be much larger than their text.
            self.reserve(old.estimated_bytes().max(candidate.parsed.estimated_bytes()))?;
            let mut compare = |reader: &ParsedSchema, writer: &ParsedSchema, roles: String| {
                let differences = match config.is_lenient() {
                    true => reader.lenient_differences(writer),
                    false => reader.differences(writer),
                };
                let broken = differences.into_iter().filter(|it| !it.compatible);
                objections.extend(broken.take(OBJECTIONS_MAX).map(|it| {
                    let message = it.message.trim_end_matches('.');
                    format!("{} at '{}': {message} ({level}: {roles}).", it.rule, it.path)
                }));
            };
            if level.checks_backward() {
                compare(
                    &candidate.parsed,
                    &old,
                    format!("the new schema reads, version {number} has written"),
                );
            }
            if level.checks_forward() {
                compare(
                    &old,
                    &candidate.parsed,
                    format!("version {number} reads, the new schema has written"),
                );
            }
        }
        objections.truncate(OBJECTIONS_MAX);
        Ok(objections)
    }
}

fn reserved_names(candidate: &Candidate, latest: Option<&Schema>) -> Vec<String> {
    let reserved = candidate.schema.metadata.as_deref().map(Metadata::reserved).unwrap_or_default();
    let before =
        latest.and_then(|it| it.metadata.as_deref()).map(Metadata::reserved).unwrap_or_default();
    let freed = before
        .difference(&reserved)
        .map(|name| format!("RESERVED_FIELD_REMOVED: the name '{name}' must stay reserved."));
    let used =
        candidate.parsed.field_names().into_iter().filter(|name| reserved.contains(name.as_str()));
    let used = used
        .map(|name| format!("FIELD_CONFLICTS_WITH_RESERVED_FIELD: the name '{name}' is reserved."));
    freed.chain(used).collect()
}
