//! JSON Schema, from draft 4 to 2020-12, with the verdicts of Confluent's registry.
//!
//! `references` resolves each `$ref` among the schema and its imports, and never reads the network
//! or a file. `load` turns the keywords into the `model`. `compare` applies the `rules` to one pair
//! of nodes, and `solve` extends that to two whole schemas. `check` validates a record.

mod check;
mod compare;
mod format;
mod load;
mod matching;
mod model;
mod pattern;
mod references;
mod rules;
mod solve;

use std::fmt;
use std::sync::OnceLock;

pub use check::InvalidInstance;

use crate::json::{Floats, Json};
use crate::{Difference, Import, InvalidSchema};
use references::Documents;
use rules::Policy;

/// A JSON Schema with its imports. A schema without a known `$schema` is of draft 7.
pub struct JsonSchema {
    documents: Documents,
    model: model::Model,
    canonical: String,
    checker: OnceLock<Result<check::Checker, InvalidInstance>>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<Self, InvalidSchema> {
        let documents = Documents::parse(text, imports)?;
        let model = load::load(&documents)?;
        let canonical = documents.root().to_text(Floats::Decimal);
        Ok(Self { documents, model, canonical, checker: OnceLock::new() })
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidSchema> {
        self.model.patterns().into_iter().try_for_each(pattern::validate)
    }

    pub(crate) fn patterns_bytes(&self) -> usize {
        pattern::compiled_bytes(&self.model.patterns())
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(crate) fn normalized(&self) -> String {
        let mut sorted = self.root().clone();
        sorted.sort_keys();
        sorted.to_text(Floats::Decimal)
    }

    pub(crate) fn formatted(&self, _format: &str) -> Option<String> {
        None
    }

    pub(crate) fn name(&self) -> Option<String> {
        self.root().get("title")?.as_str().map(str::to_owned)
    }

    pub(crate) fn field_names(&self) -> Vec<String> {
        let properties = self.root().get("properties").and_then(Json::as_object);
        properties.unwrap_or_default().iter().map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn differences(&self, writer: &Self) -> Vec<Difference> {
        solve::differences(&writer.model, &self.model, Policy::Strict)
    }

    pub(crate) fn lenient_differences(&self, writer: &Self) -> Vec<Difference> {
        solve::differences(&writer.model, &self.model, Policy::Lenient)
    }

    /// Checks a record against the schema. The first call compiles the schema.
    ///
    /// Only drafts up to 7 check `format`, each the formats that it defines. `$dynamicRef` and `$recursiveRef` act like `$ref`.
    ///
    /// # Errors
    /// The record does not match, or the schema cannot check it within the
    /// [`limits`](crate::limits). The error names the place in the record, but no value.
    pub fn check(&self, instance: &serde_json::Value) -> Result<(), InvalidInstance> {
        let checker =
            self.checker.get_or_init(|| check::Checker::new(&self.documents, &self.model));
        checker.as_ref().map_err(Clone::clone)?.check(instance)
    }

    /// Whether the schema is of draft 2019-09 or later.
    pub fn is_modern(&self) -> bool {
        self.documents.start().1.is_modern()
    }

    /// The schema's tree. The address of a node identifies it for as long as the schema lives.
    pub fn root(&self) -> &Json {
        self.documents.root()
    }

    /// The target of the `$ref` in `node`, which may lie in an import and may have a `$ref` itself.
    /// `node` must be an object borrowed from [`root`](Self::root) or from an earlier answer, not a
    /// clone. References may form a cycle.
    pub fn resolve(&self, node: &Json) -> Option<&Json> {
        self.documents.target(node).map(|(target, _)| target)
    }
}

impl fmt::Debug for JsonSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JsonSchema").field(&self.canonical).finish()
    }
}
