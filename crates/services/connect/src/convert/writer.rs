//! Writes a connector's values with the schemas of a registry.

use super::ConvertError;
use super::body::Body;
use super::by_schema::BySchema;
use super::mapping::Mapping;
use headwater_formats::{Schema, Value};
use headwater_registry_client::internal::RuleCheck;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The pairs of a schema and a topic that a converter keeps. A full cache starts again.
const WRITERS_MAX: usize = 10_000;

/// Writes the values of one of the connector's schemas with one schema of the registry.
pub(super) struct Plan {
    pub body: Body,
    pub mapping: Mapping,
}

pub(super) struct Writer {
    pub id: i64,
    /// The magic byte, the id and Protobuf's indexes.
    pub prefix: Vec<u8>,
    pub plan: Arc<Plan>,
    /// `None` for a preview, and for Apicurio.
    pub rules: Option<RuleCheck>,
}

impl Writer {
    pub fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<bool, ConvertError> {
        self.rules.as_ref().map_or(Ok(()), RuleCheck::check)?;
        let (value, start) = (self.plan.mapping.apply(value)?, out.len());
        out.extend_from_slice(&self.prefix);
        self.plan.body.encode(&value, out).inspect_err(|_| out.truncate(start))?;
        Ok(true)
    }
}

/// By the schema and the topic.
#[derive(Default)]
pub(super) struct Writers {
    known: BySchema<BTreeMap<String, Writer>>,
    count: usize,
    /// The bytes go to no topic, so the converter neither registers a schema nor looks for its id.
    pub is_preview: bool,
}

impl Writers {
    pub fn get(&mut self, schema: &Schema, topic: &str) -> Option<&Writer> {
        self.known.get(schema)?.get(topic)
    }

    /// The plan of any topic for this schema.
    pub fn plan(&mut self, schema: &Schema) -> Option<Arc<Plan>> {
        Some(self.known.get(schema)?.values().next()?.plan.clone())
    }

    pub fn insert(&mut self, schema: &Schema, topic: &str, writer: Writer) {
        if self.count >= WRITERS_MAX {
            (self.known, self.count) = Default::default();
        }
        self.count += 1;
        match self.known.get(schema) {
            Some(topics) => drop(topics.insert(topic.to_owned(), writer)),
            None => self.known.insert(schema, [(topic.to_owned(), writer)].into()),
        }
    }
}
