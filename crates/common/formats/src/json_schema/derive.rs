//! Finds Connect's schema for a JSON Schema, by the rules of Confluent's converter.
//!
//! We differ where that converter fails or drops a whole value:
//! - A part without a Connect type, such as `{}` or an object without properties, is a string that
//!   holds the JSON text.
//! - An object with only `additionalProperties` is a map.
//! - A property that is not `required` is optional, unless its `connect.index` shows that Connect
//!   wrote the schema. Connect never writes `required`.

use super::{ENUM, json_codec};
use crate::json::plan::{JSON_INLINE, JSON_TEXT, ONE_OF, is_inline};
use crate::limits::{JSON_SCHEMA_WALK_DEPTH_MAX, JSON_SCHEMA_WALK_STEPS_MAX};
use crate::{FormatError, Schema, SchemaBuilder, Type};
use headwater_schemas::json::Json;
use headwater_schemas::json_schema::JsonSchema;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn schema(source: &JsonSchema) -> Result<Schema, FormatError> {
    let text = SchemaBuilder::new(Type::String).name(JSON_TEXT).version(1);
    let mut walk = Walk {
        source,
        inline: text.parameter(JSON_INLINE, "true").optional().build()?,
        visits: BTreeMap::new(),
        definitions: Vec::new(),
        steps_left: JSON_SCHEMA_WALK_STEPS_MAX,
        depth: 0,
    };
    walk.visit(source.root()).with_definitions(walk.definitions)
}

struct Walk<'a> {
    source: &'a JsonSchema,
    /// The schema of a part without a Connect type.
    inline: Schema,
    /// By the address of the node.
    visits: BTreeMap<usize, Visit>,
    definitions: Vec<Schema>,
    steps_left: usize,
    depth: usize,
}

enum Visit {
    /// The walk is inside the node. If it met the node again, this is its definition's position.
    Open(Option<usize>),
    Done(Schema),
}

struct Property<'a> {
    name: &'a str,
    node: &'a Json,
    required: bool,
}

// A function that returns `None` found no Connect type.
impl<'a> Walk<'a> {
    fn visit(&mut self, node: &'a Json) -> Schema {
        let address = std::ptr::from_ref(node).addr();
        match self.visits.get_mut(&address) {
            Some(Visit::Done(schema)) => return schema.clone(),
            Some(Visit::Open(position)) => {
                let position = *position.get_or_insert_with(|| {
                    self.definitions.push(self.inline.clone());
                    self.definitions.len() - 1
                });
                let reference = SchemaBuilder::reference(position).build();
                return reference.unwrap_or_else(|_| self.inline.clone());
            }
            None if self.depth >= JSON_SCHEMA_WALK_DEPTH_MAX => return self.inline.clone(),
            None => {}
        }
        self.visits.insert(address, Visit::Open(None));
        self.depth += 1;
        let schema = self.convert(node).unwrap_or_else(|| self.inline.clone());
        self.depth -= 1;
        // A cycle of bare references describes no type, so its definition stays `inline`.
        if let Some(Visit::Open(Some(position))) =
            self.visits.insert(address, Visit::Done(schema.clone()))
            && let Some(definition) = self.definitions.get_mut(position)
            && !schema.is_reference()
        {
            *definition = schema.clone();
        }
        schema
    }

    fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps_left = self.steps_left.saturating_sub(steps);
        (self.steps_left > 0).then_some(())
    }

    fn convert(&mut self, node: &'a Json) -> Option<Schema> {
        self.spend(node.as_object()?.len())?;
        let has_properties = node.get("properties").is_some();
        if !has_properties && let Some(target) = self.source.resolve(node) {
            return Some(self.visit(target));
        }
        let mut types: Vec<&str> = match node.get("type") {
            Some(Json::Array(names)) => names.iter().filter_map(Json::as_str).collect(),
            name => name.and_then(Json::as_str).into_iter().collect(),
        };
        let branches = node.get("oneOf").or(node.get("anyOf")).and_then(Json::as_array);
        if let Some(branches) = branches
            && !has_properties
            && matches!(types[..], [] | ["object"])
        {
            let others = branches.iter().filter(|branch| text(branch, "type") != Some("null"));
            let others: Vec<Schema> = others.map(|branch| self.visit(branch)).collect();
            return self.union(node, others.len() < branches.len(), others);
        }
        if types.is_empty() {
            match implied_type(node) {
                Some(name) => types.push(name),
                None => return self.all_of(node),
            }
        }
        let nullable = types.contains(&"null") || list(node, "enum").contains(&Json::Null);
        let mut seen = BTreeSet::from(["null"]);
        types.retain(|name| seen.insert(name));
        if let [name] = types[..] {
            let builder = self.typed(node, name)?;
            return self.annotated(builder.set_optional(nullable), node, text(node, "title"));
        }
        let branch = |name: &&str| self.typed(node, name)?.build().ok();
        let branches = types.iter().map(branch).collect::<Option<_>>()?;
        self.union(node, nullable, branches)
    }

    fn all_of(&mut self, node: &'a Json) -> Option<Schema> {
        let members = node.get("allOf")?.as_array()?;
        if members.len() > 1 && !self.properties(node)?.is_empty() {
            let builder = self.object(node)?;
            return self.annotated(builder, node, text(node, "title"));
        }
        members.iter().map(|member| self.visit(member)).find(|schema| !is_inline(schema))
    }

    fn union(&mut self, node: &Json, nullable: bool, branches: Vec<Schema>) -> Option<Schema> {
        match &branches[..] {
            [] => return None,
            [only] if nullable => return self.changed(only, SchemaBuilder::optional),
            _ => {}
        }
        let mut builder = SchemaBuilder::new(Type::Struct).name(ONE_OF).set_optional(nullable);
        for (index, branch) in branches.iter().enumerate() {
            let branch = self.changed(branch, SchemaBuilder::optional)?;
            builder = builder.field(format!("{ONE_OF}.field.{index}"), branch);
        }
        self.annotated(builder, node, None)
    }

    /// A changed copy. Each use of a large enum or default copies it, so the copy costs steps.
    fn changed(
        &mut self,
        schema: &Schema,
        change: fn(SchemaBuilder) -> SchemaBuilder,
    ) -> Option<Schema> {
        self.spend(schema.own_bytes() / 64)?;
        change(schema.to_builder()).build().ok()
    }

    fn typed(&mut self, node: &'a Json, name: &str) -> Option<SchemaBuilder> {
        match name {
            "array" => self.array(node),
            "object" => self.object(node),
            _ => scalar(node, name),
        }
    }

    fn array(&mut self, node: &'a Json) -> Option<SchemaBuilder> {
        // The items of a tuple differ, so they have no common type.
        let items = node.get("items").filter(|_| node.get("prefixItems").is_none());
        if text(node, "connect.type") == Some("map") {
            let entry = items?.get("properties")?;
            let (keys, values) = (self.visit(entry.get("key")?), self.visit(entry.get("value")?));
            return Some(SchemaBuilder::map(keys, values));
        }
        let items = items.map(|items| self.visit(items));
        Some(SchemaBuilder::array(items.unwrap_or_else(|| self.inline.clone())))
    }

    fn object(&mut self, node: &'a Json) -> Option<SchemaBuilder> {
        let mut properties = self.properties(node)?;
        if properties.is_empty() {
            return self.object_without_properties(node);
        }
        let index = |node: &Json| node.get("connect.index").and_then(Json::as_i64);
        properties.sort_by_cached_key(|property| index(property.node).unwrap_or(i64::MAX));
        let mut fields = Vec::new();
        for Property { name, node, required } in properties {
            let mut schema = self.visit(node);
            if !required && index(node).is_none() && (!schema.is_optional() || is_inline(&schema)) {
                schema = self.changed(&schema, SchemaBuilder::absent_if_null)?;
            }
            fields.push((name, schema));
        }
        let add = |builder: SchemaBuilder, (name, schema)| builder.field(name, schema);
        Some(fields.into_iter().fold(SchemaBuilder::new(Type::Struct), add))
    }

    fn object_without_properties(&mut self, node: &'a Json) -> Option<SchemaBuilder> {
        match node.get("additionalProperties") {
            _ if node.get("patternProperties").is_some() => None,
            Some(values @ Json::Object(_)) => {
                let values = self.visit(values);
                Some(SchemaBuilder::map(SchemaBuilder::new(Type::String).build().ok()?, values))
            }
            Some(Json::Bool(false)) => Some(SchemaBuilder::new(Type::Struct)),
            _ => None,
        }
    }

    /// The properties of `node` and of all that it combines or refers to.
    fn properties(&mut self, node: &'a Json) -> Option<Vec<Property<'a>>> {
        let (mut found, mut names, mut required) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        let (mut waiting, mut seen) = (vec![(node, true)], BTreeSet::new());
        // `binding` is false below a `oneOf` or an `anyOf`, whose `required` may not apply.
        while let Some((node, binding)) = waiting.pop() {
            if !seen.insert(std::ptr::from_ref(node).addr()) {
                continue;
            }
            let own = node.get("properties").and_then(Json::as_object).unwrap_or_default();
            let needed = list(node, "required").iter().filter_map(Json::as_str);
            let waited = waiting.len();
            let choices = list(node, "oneOf").iter().chain(list(node, "anyOf"));
            waiting.extend(choices.rev().map(|choice| (choice, false)));
            let members = self.source.resolve(node).into_iter().chain(list(node, "allOf"));
            waiting.extend(members.rev().map(|member| (member, binding)));
            let size = |(name, node): &(String, Json)| 1 + name.len() / 64 + keys(node) / 16;
            let own_steps: usize = own.iter().map(size).sum();
            self.spend(
                1 + keys(node) + own_steps + needed.clone().count() + waiting.len() - waited,
            )?;
            found.extend(own.iter().filter(|(name, _)| names.insert(name)));
            required.extend(needed.filter(|_| binding));
        }
        let property = |(name, node): &'a (String, Json)| Property {
            name,
            node,
            required: required.contains(name.as_str()),
        };
        Some(found.into_iter().map(property).collect())
    }

    /// Adds the name, version, doc, parameters and default. It ignores a default that does not fit,
    /// because JSON Schema allows one.
    fn annotated(
        &mut self,
        mut builder: SchemaBuilder,
        node: &Json,
        title: Option<&str>,
    ) -> Option<Schema> {
        if let Some(title) = title.filter(|title| *title != ONE_OF) {
            builder = builder.name(title);
        }
        if let Some(version) =
            node.get("connect.version").and_then(|it| it.as_i64()?.try_into().ok())
        {
            builder = builder.version(version);
        }
        if let Some(doc) = text(node, "description") {
            builder = builder.doc(doc);
        }
        for (name, value) in
            node.get("connect.parameters").and_then(Json::as_object).unwrap_or_default()
        {
            builder = builder
                .parameter(name, value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
        let schema = builder.build().ok()?;
        let Some(default) = node.get("default").filter(|_| schema.definitions_needed() == 0) else {
            return Some(schema);
        };
        let codec = json_codec(&schema);
        self.spend(codec.cost())?;
        let default = codec.decode_default(default.to_string()).unwrap_or_default();
        let schema = schema.to_builder().default_value(default).build().unwrap_or(schema);
        self.spend(schema.own_bytes() / 64).map(|()| schema)
    }
}

fn scalar(node: &Json, name: &str) -> Option<SchemaBuilder> {
    let kind = match (name, text(node, "connect.type")) {
        ("boolean", _) => Type::Boolean,
        ("string" | "number" | "integer", Some("bytes")) => Type::Bytes,
        ("string", _) => Type::String,
        ("integer" | "number", Some("int8")) => Type::Int8,
        ("integer" | "number", Some("int16")) => Type::Int16,
        ("integer" | "number", Some("int32")) => Type::Int32,
        ("integer" | "number", Some("float32")) => Type::Float32,
        ("integer", Some("float64")) => Type::Float64,
        ("integer", _) | ("number", Some("int64")) => Type::Int64,
        ("number", _) => Type::Float64,
        _ => return None,
    };
    let mut builder = SchemaBuilder::new(kind);
    if kind == Type::String && node.get("enum").is_some() {
        builder = builder.parameter(ENUM, "");
        for symbol in list(node, "enum").iter().filter_map(Json::as_str) {
            builder = builder.parameter(format!("{ENUM}.{symbol}"), symbol);
        }
    }
    Some(builder)
}

/// The type of a node without `type`, if its other keywords show one.
fn implied_type(node: &Json) -> Option<&'static str> {
    let values = || list(node, "enum").iter().chain(node.get("const")).filter(|it| !it.is_null());
    let name = |value: &Json| match value {
        Json::String(_) => Some("string"),
        Json::Bool(_) => Some("boolean"),
        _ => value.as_i64().map(|_| "integer"),
    };
    match values().next() {
        Some(first) => name(first).filter(|first| values().all(|value| name(value) == Some(first))),
        None if node.get("properties").is_some() => Some("object"),
        None => node.get("items").map(|_| "array"),
    }
}

fn keys(node: &Json) -> usize {
    node.as_object().map_or(0, <[_]>::len)
}

fn text<'a>(node: &'a Json, key: &str) -> Option<&'a str> {
    node.get(key)?.as_str()
}

fn list<'a>(node: &'a Json, key: &str) -> &'a [Json] {
    node.get(key).and_then(Json::as_array).unwrap_or_default()
}
