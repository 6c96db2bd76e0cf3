//! The rules of Confluent's data contracts. The client runs none of them.
//!
//! No record may bypass a rule, so each writer and reader gets its schema through this module. For a writer, the
//! subject's latest version counts too, because a copy of its schema without the tags would bypass its rules.
//!
//! Migration rules need no check. They apply only to a reader that asks for another version than its record's.

use crate::calls::{encoded, scoped};
use crate::client::RegistryClient;
use crate::error::{RegistryError, offered};
use crate::model::{Definition, Deleted, Registered, Version, name_of};
use crate::resolve::Resolved;
use headwater_client::internal::BoxFuture;
use headwater_formats::framing::SchemaId;
use headwater_schemas::ParsedSchema;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

type Outcome<T> = Result<T, RegistryError>;

/// The rules that work on a record's fields.
const DOMAIN: &str = "domainRules";
/// The rules that work on a record's bytes.
const ENCODING: &str = "encodingRules";

/// The types of rules that work only on the fields with their tags.
const FIELD_TYPES: [&str; 2] = ["ENCRYPT", "CEL_FIELD"];

impl RegistryClient {
    /// The schema with this id, for a writer of `subject`.
    pub async fn writable_id(&self, subject: &str, id: i32) -> Outcome<ParsedSchema> {
        let resolved = self.resolve(subject, SchemaId::Id(id)).await?;
        self.check_writable(&resolved.subject, &resolved.definition).await?;
        Ok(resolved.schema.clone())
    }

    /// The id and the schema of the subject's latest version, for a writer.
    pub async fn writable_latest(&self, subject: &str) -> Outcome<(i32, ParsedSchema)> {
        let latest = self.version(subject, Version::Latest, Deleted::Hidden).await?;
        Ok((latest.id, self.writable_version(&latest).await?))
    }

    pub(crate) async fn writable_version(&self, version: &Registered) -> Outcome<ParsedSchema> {
        self.check_writable(&version.subject, &version.definition).await?;
        self.parse(&version.subject, &version.definition).await
    }

    /// As [`register`](Self::register), for a writer.
    pub async fn register_writable(&self, subject: &str, schema: &Definition) -> Outcome<i32> {
        /// The registry adds the rules of the config and of the latest version, and then answers with them.
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Answer {
            id: i32,
            metadata: Option<Value>,
            rule_set: Option<Value>,
        }
        self.check_registrable(subject, schema).await?;
        let Answer { id, metadata, rule_set } = self.post_version(subject, schema).await?;
        let mut stored = schema.clone();
        stored.metadata = metadata.or(stored.metadata);
        stored.rule_set = rule_set.or(stored.rule_set);
        self.check_writable(subject, &stored).await.map(|()| id)
    }

    /// The id that [`lookup`](Self::lookup) finds, for a writer.
    pub async fn lookup_writable(&self, subject: &str, schema: &Definition) -> Outcome<i32> {
        let found = self.lookup(subject, schema).await?;
        self.check_writable(&found.subject, &found.definition).await.map(|()| found.id)
    }

    /// Fails if the schema, the subject's latest version or its config has a rule for writes.
    pub async fn check_writable(&self, subject: &str, schema: &Definition) -> Outcome<()> {
        let (config, _) = self.checked_subject(subject).await?;
        self.check_rules(subject, schema, &config).await
    }

    /// As [`check_writable`](Self::check_writable), for a schema that a writer is about to register.
    pub async fn check_registrable(&self, subject: &str, schema: &Definition) -> Outcome<()> {
        let (config, latest) = self.checked_subject(subject).await?;
        let mut next = schema.clone();
        if let Some(latest) = latest {
            next.metadata = next.metadata.or(latest.metadata);
            next.rule_set = next.rule_set.or(latest.rule_set);
        }
        self.check_rules(subject, &next, &config).await
    }

    /// Fails if the subject's latest version has a rule for writes. A subject without versions passes.
    pub async fn check_latest(&self, subject: &str) -> Outcome<()> {
        self.checked_subject(subject).await.map(drop)
    }

    /// The subject's config and its latest schema, unless that has a rule for writes.
    #[inline(never)]
    fn checked_subject<'a>(
        &'a self,
        subject: &'a str,
    ) -> BoxFuture<'a, Outcome<(Arc<Value>, Option<Definition>)>> {
        Box::pin(async move {
            // A registry that is down then delays the writer only once.
            let (config, latest) =
                tokio::join!(self.config_for_writer(subject), self.latest_for_writer(subject));
            let (config, latest) = (config?, latest?);
            if let Some(latest) = &latest {
                self.check_rules(&latest.subject, &latest.definition, &config).await?;
            }
            Ok((config, latest.map(|it| it.definition)))
        })
    }

    #[inline(never)]
    fn check_rules<'a>(
        &'a self,
        subject: &'a str,
        schema: &'a Definition,
        config: &'a Value,
    ) -> BoxFuture<'a, Outcome<()>> {
        Box::pin(async move {
            let sets = [
                config.get("defaultRuleSet"),
                schema.rule_set.as_ref(),
                config.get("overrideRuleSet"),
            ];
            // An override changes only new versions, so it cannot disable a rule that this schema has.
            let mut rules = merged([None, schema.rule_set.as_ref(), None]);
            rules.extend(merged(sets));
            for rule in rules.into_iter().filter(|it| it.has_effect(Mode::Write)) {
                if rule.list == ENCODING
                    || self.has_field_for(rule, subject, schema, config).await?
                {
                    let owner = if subject.is_empty() { "the schema" } else { subject };
                    let fact = match rule.is_encryption() {
                        true => "requires encryption, and Headwater would write plain text",
                        false => "applies to writes, and Headwater runs no rules",
                    };
                    return Err(RegistryError::Rule(format!(
                        "the rule {rule} of {owner} {fact}: write with a serializer that runs the rule, or disable \
                         the rule in a new version"
                    )));
                }
            }
            Ok(())
        })
    }

    /// Fails if a reader would have to run a rule of the record's schema.
    pub(crate) async fn check_readable(&self, id: SchemaId, resolved: &Resolved) -> Outcome<()> {
        if resolved.definition.rule_set.is_some()
            && self.0.readable.get(&resolved.subject, &id).is_none()
        {
            self.check_read_rules(id, resolved).await?;
            self.0.readable.keep(&resolved.subject, id, ());
        }
        Ok(())
    }

    #[inline(never)]
    fn check_read_rules<'a>(
        &'a self,
        id: SchemaId,
        resolved: &'a Resolved,
    ) -> BoxFuture<'a, Outcome<()>> {
        Box::pin(async move {
            let Resolved { subject, definition, .. } = resolved;
            for rule in merged([None, definition.rule_set.as_ref(), None]) {
                // Such bytes can decode to wrong values.
                if rule.list == ENCODING && rule.has_effect(Mode::Write) {
                    return Err(RegistryError::Rule(format!(
                        "the rule {rule} of schema {id} encodes whole records, and Headwater cannot decode them: read \
                         them as bytes, or with a deserializer that runs the rule"
                    )));
                }
                // An encrypted field keeps its type, so readers give its cipher text. A record has already passed a
                // condition that also applies to writes.
                let is_met =
                    rule.is_encryption() || (rule.is_condition() && rule.has_effect(Mode::Write));
                if rule.has_effect(Mode::Read)
                    && !is_met
                    && self.has_field_for(rule, subject, definition, &Value::Null).await?
                    && !self.is_disabled_since(rule, subject).await?
                {
                    return Err(RegistryError::Rule(format!(
                        "the rule {rule} of schema {id} applies to reads, and Headwater runs no rules: read with a \
                         deserializer that runs the rule, or disable the rule in a new version of the topic's subject"
                    )));
                }
            }
            Ok(())
        })
    }

    /// A record's schema never changes, so only the subject's latest version can make the record readable.
    async fn is_disabled_since(&self, rule: Rule<'_>, subject: &str) -> Outcome<bool> {
        let Some(latest) = self.latest_for_writer(subject).await? else { return Ok(false) };
        let rules = merged([None, latest.definition.rule_set.as_ref(), None]);
        Ok(rules.iter().any(|it| it.text("name") == rule.text("name") && it.is_disabled()))
    }

    /// A rule for a whole registry names tags that most schemas lack. In doubt the answer is yes.
    async fn has_field_for(
        &self,
        rule: Rule<'_>,
        subject: &str,
        schema: &Definition,
        config: &Value,
    ) -> Outcome<bool> {
        let tags: Vec<_> = items(rule.json.get("tags")).filter_map(Value::as_str).collect();
        let metadata = [
            config.get("defaultMetadata"),
            schema.metadata.as_ref(),
            config.get("overrideMetadata"),
        ];
        if tags.is_empty()
            || !FIELD_TYPES.iter().any(|it| rule.text("type").eq_ignore_ascii_case(it))
            || metadata.into_iter().flatten().any(|it| has_tag_in_metadata(it, &tags))
            || has_tag_in_text(&schema.schema, &tags)
        {
            return Ok(true);
        }
        let key = format!("{tags:?} {:?}", schema.references);
        if let Some(has_tag) = self.0.tagged_imports.get(subject, &key) {
            return Ok(has_tag);
        }
        let imports = self.imports(subject, schema).await?;
        let has_tag = imports.iter().any(|import| has_tag_in_text(import.text(), &tags));
        Ok(self.0.tagged_imports.keep(subject, key, has_tag))
    }

    /// The config that applies to the subject, or null. While the registry is down, its last answer counts.
    async fn config_for_writer(&self, subject: &str) -> Outcome<Arc<Value>> {
        let path = scoped("config", Some(subject).filter(|it| !it.is_empty()));
        let config = self.get_or_last(&format!("{path}?defaultToGlobal=true")).await;
        offered(config).map(Option::unwrap_or_default)
    }

    /// The latest version, if the caller may read it. While the registry is down, its last answer counts.
    async fn latest_for_writer(&self, subject: &str) -> Outcome<Option<Registered>> {
        if name_of(subject).is_empty() {
            return Ok(None);
        }
        let path = format!("/subjects/{}/versions/latest", encoded(subject));
        let Some(answer) = offered(self.get_or_last(&path).await)? else { return Ok(None) };
        Registered::deserialize(&*answer).map(Some).map_err(|error| self.unexpected(&error))
    }
}

#[derive(Clone, Copy)]
enum Mode {
    Write,
    Read,
}

#[derive(Clone, Copy)]
struct Rule<'a> {
    list: &'static str,
    json: &'a Value,
}

impl<'a> Rule<'a> {
    fn text(self, member: &str) -> &'a str {
        self.json.get(member).and_then(Value::as_str).unwrap_or_default()
    }

    fn is_disabled(self) -> bool {
        self.json.get("disabled") == Some(&Value::Bool(true))
    }

    fn is_condition(self) -> bool {
        self.text("kind").eq_ignore_ascii_case("CONDITION")
    }

    fn is_encryption(self) -> bool {
        self.text("type").to_ascii_uppercase().contains("ENCRYPT")
    }

    /// Whether a client that runs the rule could change a record, refuse it, or act on it.
    fn has_effect(self, mode: Mode) -> bool {
        // With the mode WRITEREAD, an action may have the form `FOR_WRITES,FOR_READS`.
        let action = |member| match (self.text(member).split_once(','), mode) {
            (Some((action, _)), Mode::Write) | (Some((_, action)), Mode::Read) => action.trim(),
            (None, _) => self.text(member),
        };
        let is_idle = self.is_condition()
            && action("onFailure") == "NONE"
            && matches!(action("onSuccess"), "" | "NONE");
        let own = self.text("mode").to_ascii_uppercase();
        let wanted = match mode {
            Mode::Write => "WRITE",
            Mode::Read => "READ",
        };
        (own.is_empty() || own.contains(wanted)) && !self.is_disabled() && !is_idle
    }
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.text("name"), self.text("type"))
    }
}

/// The rules for records. A rule replaces those of the same name in earlier sets, as at a registration.
fn merged<'a>(sets: [Option<&'a Value>; 3]) -> Vec<Rule<'a>> {
    let mut named = BTreeMap::new();
    for set in sets.into_iter().flatten() {
        if set.get("enableAt").is_some_and(|place| place == "NONE") {
            continue;
        }
        let mut own: BTreeMap<_, Vec<Rule<'a>>> = BTreeMap::new();
        for list in [DOMAIN, ENCODING] {
            for rule in items(set.get(list)).map(|json| Rule { list, json }) {
                own.entry((list, rule.text("name"))).or_default().push(rule);
            }
        }
        named.extend(own);
    }
    named.into_values().flatten().collect()
}

fn items(list: Option<&Value>) -> impl Iterator<Item = &Value> {
    list.and_then(Value::as_array).into_iter().flatten()
}

fn has_tag_in_metadata(metadata: &Value, tags: &[&str]) -> bool {
    let paths = metadata.get("tags").and_then(Value::as_object).into_iter().flatten();
    let mut given = paths.flat_map(|(_, given)| items(Some(given))).filter_map(Value::as_str);
    given.any(|tag| tags.contains(&tag))
}

/// All three formats list tags in quotes after the word `tags`. A tag that may be written with escapes counts as found.
fn has_tag_in_text(text: &str, tags: &[&str]) -> bool {
    let Some((_, rest)) = text.split_once("tags") else { return false };
    tags.iter().any(|tag| {
        !tag.chars().all(|it| it.is_ascii_alphanumeric() || "_-.: ".contains(it))
            || ['"', '\''].iter().any(|quote| rest.contains(&format!("{quote}{tag}{quote}")))
    })
}
