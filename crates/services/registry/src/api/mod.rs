//! Confluent's REST API as one function without I/O: a store and a request give an answer and the records to write.
//!
//! The caller sends the answer only after the records are in the topic.

mod access;
pub(crate) mod body;
mod candidate;
mod compatibility;
mod delete;
mod ids;
mod memory;
mod register;
mod request;
mod routes;
mod settings;
mod subjects;
#[cfg(test)]
mod tests;

pub(crate) use memory::{estimate, store_budget};
pub(crate) use request::{Request, canonical_path};
pub use routes::ROUTES;

use crate::error::{Code, Refusal};
use crate::store::{Config, Deleted, Guid, Mode, Record, RuleSet, Schema, Store, Subject, Version};
use headwater_http::StoredState;
use headwater_settings::Charge;
use serde::Serialize;
use std::borrow::Cow;

/// The parts of the registry's settings that bear on its answers.
#[derive(Clone, Debug)]
pub(crate) struct Policy {
    pub defaults: Config,
    pub mode_is_mutable: bool,
    /// The Kafka cluster's id.
    pub cluster_id: String,
    pub group_id: String,
    pub budget: StoredState,
}

#[derive(Debug)]
pub(crate) struct Decision {
    pub records: Vec<Record>,
    pub body: Vec<u8>,
    /// The memory of a long body.
    pub charge: Option<Charge>,
}

type Outcome = Result<Decision, Refusal>;

/// One request with all that its answer depends on.
#[derive(Clone, Copy)]
struct Call<'a> {
    store: &'a Store,
    policy: &'a Policy,
    request: &'a Request,
}

pub(crate) fn decide(store: &Store, policy: &Policy, request: &Request) -> Outcome {
    let call = Call { store, policy, request };
    let decision = routes::dispatch(call)?;
    call.admit_records(&decision.records)?;
    Ok(decision)
}

fn answer(body: impl Serialize) -> Outcome {
    write(Vec::new(), body)
}

fn write(records: Vec<Record>, body: impl Serialize) -> Outcome {
    let (body, charge) = body::to_json(&body)?;
    Ok(Decision { records, body, charge })
}

/// A version as answers show it.
#[derive(Serialize)]
struct VersionJson<'a> {
    subject: &'a Subject,
    version: i32,
    id: i32,
    guid: Guid,
    #[serde(flatten)]
    schema: Cow<'a, Schema>,
    ts: i64,
    deleted: bool,
}

/// A version in a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Latest,
    Number(i32),
}

impl Wanted {
    fn parse(text: &str) -> Result<Self, Refusal> {
        match text.trim().parse() {
            Ok(-1) => Ok(Self::Latest),
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err(Code::InvalidVersion.because(format_args!(
                "'{text}' is no version. A version is 'latest' or a number from 1 to {}.",
                i32::MAX
            ))),
        }
    }
}

impl Deleted {
    fn shows(self, version: &Version) -> bool {
        self == Self::Included || !version.deleted
    }
}

fn subject_not_found(subject: &Subject) -> Refusal {
    Code::SubjectNotFound.because(format_args!("Subject '{subject}' not found."))
}

impl<'a> Call<'a> {
    /// The subject that a path names, or the one whose alias that is.
    fn subject(self, text: &str) -> Subject {
        let subject = self.request.subject(text);
        let config = self.store.own_config(&subject);
        config.and_then(|config| config.alias_target(&subject)).unwrap_or(subject)
    }

    fn config(self, scope: &Subject) -> Config {
        self.store.config(scope, &self.policy.defaults)
    }

    /// A read that misses a subject in the default context tries its name in the others.
    fn namesakes(self, subject: &'a Subject) -> impl Iterator<Item = Subject> {
        let mut contexts = self.store.contexts();
        let widens = contexts.next() == Some(subject.context());
        let others = contexts.filter(move |_| widens).map(|it| Subject::new(it, subject.name()));
        std::iter::once(subject.clone()).chain(others)
    }

    fn find(
        self,
        subject: &Subject,
        wanted: Wanted,
        deleted: Deleted,
    ) -> Result<&'a Version, Refusal> {
        let versions = self.store.versions(subject);
        let found = match wanted {
            Wanted::Latest => self.store.live(subject).next_back().or(versions.last()),
            Wanted::Number(number) => self.store.version(subject, number),
        };
        match (found.filter(|version| deleted.shows(version)), wanted) {
            (Some(version), _) => Ok(version),
            (None, Wanted::Number(number)) if versions.iter().any(|it| deleted.shows(it)) => {
                Err(Code::VersionNotFound.because(format_args!("Version {number} not found.")))
            }
            (None, _) => Err(subject_not_found(subject)),
        }
    }

    /// The schema in the form that `format` asks for.
    fn formatted(self, context: &str, schema: &'a Schema) -> Result<Cow<'a, Schema>, Refusal> {
        let Some(format) = self.request.text("format").filter(|format| !format.is_empty()) else {
            return Ok(Cow::Borrowed(schema));
        };
        self.reserve_for(context, schema)?;
        let parsed = self.store.parse(context, schema, Deleted::Included);
        Ok(match parsed.map_err(candidate::invalid)?.formatted(&format.to_ascii_lowercase()) {
            Some(text) => Cow::Owned(Schema { text: text.into(), ..schema.clone() }),
            None => Cow::Borrowed(schema),
        })
    }

    fn shown(self, subject: &'a Subject, version: &'a Version) -> Result<VersionJson<'a>, Refusal> {
        let Version { number, deleted, timestamp, registered } = version;
        Ok(VersionJson {
            subject,
            version: *number,
            id: registered.id,
            guid: registered.guid,
            schema: self.formatted(subject.context(), &registered.schema)?,
            ts: *timestamp,
            deleted: *deleted,
        })
    }

    /// The mode of `scope`, unless it is read-only.
    fn writable(self, scope: &Subject) -> Result<Mode, Refusal> {
        match self.store.mode(scope) {
            Mode::ReadOnly | Mode::ReadOnlyOverride => Err(Code::NotPermitted
                .because(format_args!("{} is in read-only mode.", described(scope)))),
            mode => Ok(mode),
        }
    }
}

fn described(scope: &Subject) -> String {
    match scope.name() {
        "" => format!("Context '{}'", scope.context()),
        _ => format!("Subject '{scope}'"),
    }
}

fn check_rules(rules: Option<&RuleSet>) -> Result<(), Refusal> {
    rules
        .map_or(Ok(()), RuleSet::validate)
        .map_err(|reason| Code::InvalidRuleSet.because(format_args!("Invalid rule set: {reason}.")))
}

/// Refuses a name that may not be stored.
fn check_name(scope: &Subject) -> Result<(), Refusal> {
    if scope.as_str().chars().any(char::is_control)
        || matches!(scope.name(), "__GLOBAL" | "__EMPTY")
        || scope.as_str().starts_with(subjects::ALL_CONTEXTS)
        // A name like this would be read back as one in another context.
        || Subject::from(scope.to_string()) != *scope
    {
        let name = scope.as_str().escape_debug();
        return Err(
            Code::InvalidSubject.because(format_args!("'{name}' cannot be a subject's name."))
        );
    }
    Ok(())
}
