//! Checks a record against a schema with the `jsonschema` crate.
//!
//! The crate gets one document of draft 2020-12 that holds only assertions, with each target of a
//! reference under `$defs`. It thus resolves references exactly as the comparison does, and it
//! cannot refuse an id or an annotation that the registry accepted.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::error::ValidationErrorKind;
use serde_json::{Map, Value, json};

use super::format;
use super::load::{array_keywords, dependencies};
use super::model::Model;
use super::pattern::bounded_options;
use super::references::{Documents, Draft, address};
use crate::json::Json;
use crate::limits::{JSON_SCHEMA_CHECK_DEPTH_MAX, JSON_SCHEMA_CHECK_NESTING_MAX};

/// The keywords of unions, each with the reason for a refusal.
const UNIONS: [(&str, &str); 2] = [
    ("anyOf", "the value matches no branch of anyOf"),
    ("oneOf", "the value does not match exactly one branch of oneOf"),
];

/// A record does not match its JSON Schema, or the schema cannot check it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("#{path}: {reason}")]
pub struct InvalidInstance {
    /// A JSON pointer into the record. It is empty for the whole record.
    pub path: String,
    /// The rule that the record breaks.
    pub reason: String,
}

impl InvalidInstance {
    fn whole(reason: String) -> Self {
        Self { path: String::new(), reason }
    }
}

pub(super) struct Checker {
    validator: jsonschema::Validator,
    /// The deepest record that the validator checks within its share of the stack.
    record_depth_max: usize,
}

impl Checker {
    pub(super) fn new(documents: &Documents, model: &Model) -> Result<Self, InvalidInstance> {
        let unable = |reason| InvalidInstance::whole(format!("the schema cannot check: {reason}"));
        let bundle = Bundle::of(documents);
        let nesting = Chains { bundle: &bundle, known: BTreeMap::new() }.longest_in(&bundle);
        let nesting = nesting.ok_or_else(|| {
            unable(format!(
                "it nests over {JSON_SCHEMA_CHECK_NESTING_MAX} combinators and references"
            ))
        })?;
        let validator = format::with_java_uris(bounded_options(model.patterns().len()))
            .should_validate_formats(true)
            .should_ignore_unknown_formats(true)
            .build(&bundle)
            .map_err(|error| unable(error.to_string()))?;
        Ok(Self { validator, record_depth_max: JSON_SCHEMA_CHECK_DEPTH_MAX / nesting })
    }

    pub(super) fn check(&self, instance: &Value) -> Result<(), InvalidInstance> {
        let limit = self.record_depth_max;
        if is_deeper(instance, limit) {
            let reason = format!("the record is nested deeper than {limit} levels");
            return Err(InvalidInstance::whole(reason));
        }
        if self.validator.is_valid(instance) {
            return Ok(());
        }
        self.validator.validate(instance).map_err(|error| {
            let reason = match error.kind() {
                // Only the stand-in for a union has a title.
                ValidationErrorKind::Not { schema } => {
                    let title = schema.get("title").and_then(Value::as_str);
                    title.unwrap_or("the value matches a schema below not").to_owned()
                }
                _ => error.masked_with("the value").to_string(),
            };
            InvalidInstance { path: error.instance_path().to_string(), reason }
        })
    }
}

fn is_deeper(value: &Value, limit: usize) -> bool {
    match value {
        Value::Array(items) => limit == 0 || items.iter().any(|item| is_deeper(item, limit - 1)),
        Value::Object(map) => limit == 0 || map.values().any(|item| is_deeper(item, limit - 1)),
        _ => false,
    }
}

/// Measures the chains of schemas that apply to one value. The validator recurses along them.
/// `None` means that a chain is too long or is a cycle.
struct Chains<'a> {
    bundle: &'a Value,
    /// By the address of the first schema.
    known: BTreeMap<*const Value, usize>,
}

impl Chains<'_> {
    fn longest_in(&mut self, value: &Value) -> Option<usize> {
        let mut longest = self.length(value, JSON_SCHEMA_CHECK_NESTING_MAX)?;
        for inner in children(value) {
            longest = longest.max(self.longest_in(inner)?);
        }
        Some(longest)
    }

    fn length(&mut self, schema: &Value, limit: usize) -> Option<usize> {
        let inner_limit = limit.checked_sub(1)?;
        let Some(keywords) = schema.as_object() else { return Some(1) };
        if let Some(length) = self.known.get(&std::ptr::from_ref(schema)) {
            return (*length <= limit).then_some(*length);
        }
        let mut longest = 0;
        for (keyword, value) in keywords {
            let target = || self.bundle.pointer(value.as_str()?.strip_prefix('#')?);
            let applied = match keyword.as_str() {
                "$ref" => target().into_iter().collect(),
                "not" | "if" | "then" | "else" => vec![value],
                "allOf" | "anyOf" | "oneOf" | "dependentSchemas" => children(value).collect(),
                _ => continue,
            };
            for next in applied {
                longest = longest.max(self.length(next, inner_limit)?);
            }
        }
        self.known.insert(schema, longest + 1);
        Some(longest + 1)
    }
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    value
        .as_array()
        .into_iter()
        .flatten()
        .chain(value.as_object().into_iter().flat_map(Map::values))
}

struct Bundle<'a> {
    documents: &'a Documents,
    /// The targets of references. The position is the name under `$defs`.
    targets: Vec<(&'a Json, Draft)>,
    /// By the address of the target.
    positions: BTreeMap<usize, usize>,
    /// The depth of `schema` on the stack.
    depth: usize,
}

impl<'a> Bundle<'a> {
    /// Deeper schemas move to `$defs`, which keeps the crate's compiler off a deep stack.
    const INLINE_DEPTH_MAX: usize = 4;

    fn of(documents: &'a Documents) -> Value {
        let mut bundle =
            Self { documents, targets: Vec::new(), positions: BTreeMap::new(), depth: 0 };
        let root = bundle.reference(documents.start());
        let mut definitions = Map::new();
        while let Some((json, draft)) = bundle.targets.get(definitions.len()).copied() {
            definitions.insert(definitions.len().to_string(), bundle.schema(json, draft));
        }
        json!({ "$ref": root, "$defs": definitions })
    }

    fn reference(&mut self, target: (&'a Json, Draft)) -> Value {
        let position = self.positions.entry(address(target.0)).or_insert_with(|| {
            self.targets.push(target);
            self.targets.len() - 1
        });
        format!("#/$defs/{position}").into()
    }

    fn schema(&mut self, json: &'a Json, draft: Draft) -> Value {
        if json.as_object().is_none() {
            return json.to_serde();
        }
        if self.depth == Self::INLINE_DEPTH_MAX {
            return json!({ "$ref": self.reference((json, draft)) });
        }
        let mut out = Map::new();
        if let Some(target) = self.documents.target(json) {
            out.insert("$ref".to_owned(), self.reference(target));
        }
        if out.is_empty() || draft.is_modern() {
            self.depth += 1;
            self.plain_keywords(json, draft, &mut out);
            self.renamed_keywords(json, draft, &mut out);
            self.combinators(json, draft, &mut out);
            self.depth -= 1;
        }
        out.into()
    }

    fn plain_keywords(&mut self, json: &'a Json, draft: Draft, out: &mut Map<String, Value>) {
        for (keyword, value) in json.as_object().unwrap_or_default() {
            let since = match keyword.as_str() {
                "const" | "contains" | "propertyNames" => Draft::Six,
                "exclusiveMinimum" | "exclusiveMaximum" => Draft::Six,
                "if" | "then" | "else" => Draft::Seven,
                "minContains" | "maxContains" => Draft::Of2019,
                "unevaluatedItems" | "unevaluatedProperties" => Draft::Of2019,
                _ => Draft::Four,
            };
            let converted = match keyword.as_str() {
                _ if draft < since => continue,
                "format" => match value.as_str().and_then(|name| format::checked(name, draft)) {
                    Some(name) => name.into(),
                    None => continue,
                },
                "type" | "required" => without_repeats(value),
                "enum" | "const" | "pattern" | "uniqueItems" | "multipleOf" | "minimum"
                | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "minLength"
                | "maxLength" | "minItems" | "maxItems" | "minContains" | "maxContains"
                | "minProperties" | "maxProperties" => value.to_serde(),
                "not"
                | "if"
                | "then"
                | "else"
                | "contains"
                | "propertyNames"
                | "additionalProperties"
                | "unevaluatedItems"
                | "unevaluatedProperties" => self.schema(value, draft),
                "properties" | "patternProperties" => {
                    self.named(value.as_object().unwrap_or_default().iter(), draft)
                }
                _ => continue,
            };
            out.insert(keyword.clone(), converted);
        }
    }

    /// The keywords whose name or meaning depends on the draft.
    fn renamed_keywords(&mut self, json: &'a Json, draft: Draft, out: &mut Map<String, Value>) {
        for (flag, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
            if json.get(flag) == Some(&Json::Bool(true)) {
                let value = out.remove(bound);
                out.extend(value.map(|value| (flag.to_owned(), value)));
            }
        }
        let (items, tuple, additional) = array_keywords(json, draft);
        if let Some(tuple) = tuple.filter(|tuple| tuple.as_array() != Some(&[])) {
            out.insert("prefixItems".to_owned(), self.list(tuple, draft).into());
        }
        if let Some(items) = items.or(additional.filter(|_| tuple.is_some() || draft.is_modern())) {
            out.insert("items".to_owned(), self.schema(items, draft));
        }
        let (names, schemas) = dependencies(json, draft).unwrap_or_default();
        if !names.is_empty() {
            let names = names.into_iter().map(|(key, names)| (key, without_repeats(names)));
            out.insert("dependentRequired".to_owned(), names.collect());
        }
        if !schemas.is_empty() {
            out.insert("dependentSchemas".to_owned(), self.named(schemas.into_iter(), draft));
        }
    }

    /// The crate's error for a union holds the errors of all branches, which takes exponential
    /// time in nested unions. Below an `if` the crate collects no errors.
    fn combinators(&mut self, json: &'a Json, draft: Draft, out: &mut Map<String, Value>) {
        let mut all = json.get("allOf").map(|all| self.list(all, draft)).unwrap_or_default();
        for (keyword, reason) in UNIONS {
            if let Some(branches) = json.get(keyword) {
                let branches = self.list(branches, draft);
                all.push(
                    json!({ "if": { keyword: branches }, "else": { "not": { "title": reason } } }),
                );
            }
        }
        if !all.is_empty() {
            out.insert("allOf".to_owned(), all.into());
        }
    }

    fn list(&mut self, json: &'a Json, draft: Draft) -> Vec<Value> {
        json.as_array().unwrap_or_default().iter().map(|item| self.schema(item, draft)).collect()
    }

    fn named(&mut self, members: impl Iterator<Item = &'a (String, Json)>, draft: Draft) -> Value {
        members.map(|(name, schema)| (name, self.schema(schema, draft))).collect()
    }
}

fn without_repeats(json: &Json) -> Value {
    match json {
        Json::Array(items) => BTreeSet::from_iter(items).into_iter().map(Json::to_serde).collect(),
        _ => json.to_serde(),
    }
}
