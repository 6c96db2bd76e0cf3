//! Writes Connect's schema as a JSON Schema, in the words and the order of Confluent's converter.
//!
//! A registry finds a known schema by its text. With the same text, a connector that moves from
//! Java's worker to ours keeps its schema ids.

use super::{ENUM, json_codec};
use crate::json::plan::{Dialect, ONE_OF, is_inline, is_object};
use crate::limits::{JSON_SCHEMA_WALK_DEPTH_MAX, SCHEMA_TEXT_BYTES_MAX};
use crate::{FormatError, Schema, ShapeId, Type};
use headwater_schemas::Import;
use headwater_schemas::json::Json;
use headwater_types::java::sort_as_hash_map;

/// Confluent's converter keeps the parameters with this prefix to itself.
const OWN_PARAMETERS: &str = "io.confluent.connect.json";

type Members = Vec<(String, Json)>;

pub(crate) fn schema_text(schema: &Schema) -> Result<(String, Vec<Import>), FormatError> {
    let mut writer = Writer { open: Vec::new(), anchors: 0, bytes: 0 };
    Ok((writer.schema(schema, None, schema.is_optional())?.to_string(), Vec::new()))
}

struct Writer {
    /// The enclosing types. One that a part refers back to has an anchor.
    open: Vec<(ShapeId, Option<String>)>,
    anchors: usize,
    /// An estimate of the text's length so far.
    bytes: usize,
}

impl Writer {
    fn part(&mut self, schema: &Schema, index: Option<usize>) -> Result<Json, FormatError> {
        self.schema(schema, index, schema.is_optional())
    }

    fn schema(
        &mut self,
        schema: &Schema,
        index: Option<usize>,
        optional: bool,
    ) -> Result<Json, FormatError> {
        self.bytes += 64 + schema.own_bytes();
        if self.bytes > SCHEMA_TEXT_BYTES_MAX || self.open.len() >= JSON_SCHEMA_WALK_DEPTH_MAX {
            return Err(FormatError::schema("the schema is too large or too deep for JSON Schema"));
        }
        let position = Vec::from_iter(index.map(|it| member("connect.index", number(it))));
        if is_inline(schema) {
            return Ok(Json::Object(position));
        }
        let enclosing = self.open.iter().position(|(id, _)| *id == schema.shape_id());
        let union = schema.kind() == Type::Struct && schema.name() == Some(ONE_OF);
        if optional && (!union || enclosing.is_some()) {
            let branches = Json::Array(vec![null(), self.schema(schema, None, false)?]);
            return Ok(Json::Object([position, vec![member("oneOf", branches)]].concat()));
        }
        if let Some((_, anchor)) = enclosing.and_then(|at| self.open.get_mut(at)) {
            self.anchors += usize::from(anchor.is_none());
            let anchor = string(anchor.get_or_insert_with(|| format!("#id{}", self.anchors)));
            return Ok(Json::Object([position, vec![member("$ref", anchor)]].concat()));
        }
        self.open.push((schema.shape_id(), None));
        let content = if union { self.branches(schema, optional)? } else { self.content(schema)? };
        let anchor = self.open.pop().and_then(|(_, anchor)| anchor);
        let anchor = anchor.map(|anchor| member("$id", Json::String(anchor)));
        let mut members = match union {
            true => anchor.into_iter().chain(position).collect(),
            false => self.head(schema, anchor, position)?,
        };
        members.extend(content);
        Ok(Json::Object(members))
    }

    fn branches(
        &mut self,
        union: &Schema,
        optional: bool,
    ) -> Result<Option<(String, Json)>, FormatError> {
        let mut branches = Vec::from_iter(optional.then(null));
        for field in union.fields() {
            branches.push(self.schema(&field.schema(), Some(field.index()), false)?);
        }
        Ok(Some(member("oneOf", Json::Array(branches))))
    }

    /// The keyword that describes the fields, the items or the entries.
    fn content(&mut self, schema: &Schema) -> Result<Option<(String, Json)>, FormatError> {
        if let Some(values) = schema.value_schema() {
            if schema.kind() == Type::Array {
                return Ok(Some(member("items", self.part(&values, None)?)));
            }
            if is_object(schema, Dialect::JsonSchema) {
                return Ok(Some(member("additionalProperties", self.part(&values, None)?)));
            }
        }
        let mut properties = Vec::new();
        for part in schema.parts() {
            let name = match (schema.kind(), part.index()) {
                (Type::Map, 0) => "key",
                (Type::Map, _) => "value",
                _ => part.name(),
            };
            self.bytes += name.len();
            properties.push(member(name, self.part(&part.schema(), Some(part.index()))?));
        }
        if properties.is_empty() {
            return Ok(None);
        }
        let properties = member("properties", Json::Object(in_hash_order(properties)));
        Ok(Some(match schema.kind() {
            Type::Map => {
                member("items", Json::Object(vec![member("type", string("object")), properties]))
            }
            _ => properties,
        }))
    }

    /// All keywords before the content.
    fn head(
        &mut self,
        schema: &Schema,
        anchor: Option<(String, Json)>,
        mut extras: Members,
    ) -> Result<Members, FormatError> {
        let (json_type, has_connect_type) = match schema.kind() {
            Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => ("integer", true),
            Type::Float32 | Type::Float64 => ("number", true),
            Type::Boolean => ("boolean", false),
            Type::String => ("string", false),
            Type::Bytes => (if schema.logical().is_some() { "number" } else { "string" }, true),
            Type::Array => ("array", false),
            Type::Map => {
                (if is_object(schema, Dialect::JsonSchema) { "object" } else { "array" }, true)
            }
            Type::Struct => ("object", false),
        };
        let parameters = schema.parameters().iter();
        let mut members = if schema.kind() == Type::String && schema.parameter(ENUM).is_some() {
            let symbols =
                parameters.clone().filter(|(name, _)| name.starts_with(ENUM) && name != ENUM);
            vec![member("enum", Json::Array(symbols.map(|(_, symbol)| string(symbol)).collect()))]
        } else {
            vec![member("type", string(json_type))]
        };
        members.extend(schema.name().map(|name| member("title", string(name))));
        members.extend(schema.doc().map(|doc| member("description", string(doc))));
        members.extend(anchor);
        if let Some(default) = schema.default_value() {
            let (codec, mut text) = (json_codec(schema), Vec::new());
            codec.encode(default, &mut text)?;
            self.bytes += text.len() + codec.cost();
            members.push(member("default", Json::parse(&String::from_utf8_lossy(&text))?));
        }
        let shared = parameters.filter(|(name, _)| !name.starts_with(OWN_PARAMETERS));
        let shared =
            in_hash_order(shared.map(|(name, value)| member(name, string(value))).collect());
        let position = extras.pop();
        extras.extend(
            has_connect_type.then(|| member("connect.type", string(schema.kind().as_str()))),
        );
        extras.extend(schema.version().map(|version| member("connect.version", number(version))));
        extras.extend(
            (!shared.is_empty()).then(|| member("connect.parameters", Json::Object(shared))),
        );
        extras.extend(position);
        members.extend(in_hash_order(extras));
        Ok(members)
    }
}

/// Sorts members into the order in which Java's `HashMap` returns them.
fn in_hash_order(mut members: Members) -> Members {
    sort_as_hash_map(&mut members);
    members
}

fn member(name: &str, value: Json) -> (String, Json) {
    (name.to_owned(), value)
}

fn string(text: &str) -> Json {
    Json::String(text.to_owned())
}

fn number(number: impl ToString) -> Json {
    Json::Number(number.to_string())
}

fn null() -> Json {
    Json::Object(vec![member("type", string("null"))])
}
