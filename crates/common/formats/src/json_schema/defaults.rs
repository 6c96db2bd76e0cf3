//! Rewrites a record as Confluent's validator for drafts 4 to 7 leaves it: with the defaults of missing properties,
//! and with the members of each object in the order of Java's `HashMap`. The order decides the partition of a key.
//!
//! Defaults come from `properties`, also below `$ref`, `allOf`, `items` and `additionalProperties`. A branch of
//! `anyOf` or `oneOf` counts if types, constants and required names rule out all other branches.
//! As in Confluent's validator, a property gets no default if it is required or is itself a `$ref`.

use crate::FormatError;
use crate::json::raw::Raw;
use crate::json::scan::Token;
use crate::json::{normalize, print};
use crate::limits::{JSON_SCHEMA_DEFAULTS_BYTES_MAX, JSON_SCHEMA_WALK_DEPTH_MAX};
use headwater_schemas::json::Json;
use headwater_schemas::json_schema::JsonSchema;
use headwater_types::java::sort_as_hash_map;
use std::collections::{BTreeMap, BTreeSet};

/// The further charge for filling an empty object. Its first member costs the validator most memory.
const FIRST_MEMBER_BYTES: usize = 64;

/// The subschemas of a schema. The first is the root, and the numbers in a node are positions in this list.
pub(super) struct Defaults(Vec<Node>);

#[derive(Default)]
pub(super) struct Node {
    /// The bits of the tokens that `type` rules out.
    excluded: u8,
    /// The strings of `enum` or `const`, if the schema has one of these keywords.
    constants: Option<BTreeSet<String>>,
    /// Normalized JSON.
    default: Option<Vec<u8>>,
    all: Vec<usize>,
    unions: Vec<Vec<usize>>,
    pub properties: BTreeMap<String, usize>,
    /// The properties that get a default.
    pub defaulted: Vec<(String, usize)>,
    pub required: BTreeSet<String>,
    pub is_closed: bool,
    /// Whether the author has written a rule for the members that `properties` does not list.
    pub expects_others: bool,
    other_properties: Option<usize>,
    tuple: Vec<usize>,
    other_items: Option<usize>,
}

impl Defaults {
    pub fn new(schema: &JsonSchema) -> Self {
        let mut loader = Loader { schema, queue: Vec::new(), positions: BTreeMap::new() };
        loader.position(schema.root());
        let mut nodes = Vec::new();
        while let Some(json) = loader.queue.get(nodes.len()).copied() {
            nodes.push(loader.node(json));
        }
        Self(nodes)
    }

    /// Appends normalized JSON with its defaults, and tells whether it has added any.
    pub fn fill(&self, json: Raw<'_>, out: &mut Vec<u8>) -> Result<bool, FormatError> {
        let mut writer = Writer { defaults: self, filled_bytes: 0, out };
        writer.value(json, vec![0]).map(|()| writer.filled_bytes > 0)
    }

    /// The nodes of `pending`, and those that they apply to the same value.
    pub fn applicable(
        &self,
        mut pending: Vec<usize>,
        json: Raw<'_>,
        members: &BTreeMap<&str, Raw<'_>>,
    ) -> Vec<&Node> {
        let (all, mut seen, mut found) = (&self.0, BTreeSet::new(), Vec::new());
        let member_fits = |node: &Node, name: &str, value: Raw<'_>| {
            let property = node.properties.get(name).and_then(|position| all.get(*position));
            property.map_or(!node.is_closed, |property| property.allows(value))
        };
        let may_match = |node: &Node| {
            let has_required = || node.required.iter().all(|it| members.contains_key(it.as_str()));
            node.allows(json)
                && (json.token() != Token::Object || has_required())
                && members.iter().all(|(name, value)| member_fits(node, name, *value))
        };
        while let Some(position) = pending.pop() {
            let Some(node) = all.get(position).filter(|_| seen.insert(position)) else { continue };
            pending.extend(&node.all);
            for branches in &node.unions {
                let only = |fits: &dyn Fn(&Node) -> bool| {
                    let mut fitting = branches.iter().filter(|it| all.get(**it).is_some_and(fits));
                    fitting.next().filter(|_| fitting.next().is_none()).copied()
                };
                // An invalid value still means the only branch of its type.
                pending.extend(only(&may_match).or_else(|| only(&|node| node.allows(json))));
            }
            found.push(node);
        }
        found
    }
}

/// Appends normalized JSON in Java's order, without defaults.
pub(super) fn reorder(json: Raw<'_>, out: &mut Vec<u8>) -> Result<(), FormatError> {
    Writer { defaults: &Defaults(Vec::new()), filled_bytes: 0, out }.value(json, Vec::new())
}

struct Loader<'a> {
    schema: &'a JsonSchema,
    queue: Vec<&'a Json>,
    /// By the address of the subschema.
    positions: BTreeMap<*const Json, usize>,
}

impl<'a> Loader<'a> {
    /// The end of a chain of references.
    fn resolved(&self, json: &'a Json) -> &'a Json {
        let schema = self.schema;
        let chain = std::iter::successors(Some(json), |json| schema.resolve(json));
        chain.take(JSON_SCHEMA_WALK_DEPTH_MAX).last().unwrap_or(json)
    }

    fn position(&mut self, json: &'a Json) -> usize {
        let json = self.resolved(json);
        *self.positions.entry(std::ptr::from_ref(json)).or_insert_with(|| {
            self.queue.push(json);
            self.queue.len() - 1
        })
    }

    fn list(&mut self, json: Option<&'a Json>) -> Vec<usize> {
        let items = json.and_then(Json::as_array).unwrap_or_default();
        items.iter().map(|item| self.position(item)).collect()
    }

    fn node(&mut self, json: &'a Json) -> Node {
        let tuple = if self.schema.is_modern() { "prefixItems" } else { "items" };
        let of_others = ["additionalProperties", "patternProperties", "unevaluatedProperties"];
        let mut node = Node {
            expects_others: of_others.iter().any(|keyword| json.get(keyword).is_some()),
            excluded: json.get("type").map_or(0, |names| !tokens(names)),
            constants: json.get("enum").or(json.get("const")).map(|it| strings(it).collect()),
            all: self.list(json.get("allOf")),
            unions: ["anyOf", "oneOf"].map(|keyword| self.list(json.get(keyword))).into(),
            required: json.get("required").into_iter().flat_map(strings).collect(),
            tuple: self.list(json.get(tuple)),
            ..Node::default()
        };
        // Many schemas give a string the default null. That would make the record invalid.
        node.default = json.get("default").and_then(|default| {
            let mut text = Vec::new();
            normalize(default.to_string().as_bytes(), &mut text).ok()?;
            let is_allowed = node.allows(Raw::parse(&text).ok()?);
            is_allowed.then_some(text)
        });
        for (name, property) in json.get("properties").and_then(Json::as_object).unwrap_or_default()
        {
            let position = self.position(property);
            node.properties.insert(name.clone(), position);
            let has_default = property.get("default").is_some() && property.get("$ref").is_none();
            if has_default && !node.required.contains(name) {
                node.defaulted.push((name.clone(), position));
            }
        }
        if json.get("patternProperties").is_none() {
            let rest = json.get("additionalProperties");
            node.is_closed = rest == Some(&Json::Bool(false));
            node.other_properties = rest.map(|rest| self.position(rest));
        }
        let is_tuple = json.get("items").and_then(Json::as_array).is_some();
        let rest = json.get(if is_tuple { "additionalItems" } else { "items" });
        node.other_items = rest.map(|rest| self.position(rest));
        node
    }
}

/// A string, or the strings in an array.
fn strings(json: &Json) -> impl Iterator<Item = String> {
    let items = json.as_array().unwrap_or(std::slice::from_ref(json));
    items.iter().filter_map(Json::as_str).map(str::to_owned)
}

fn tokens(names: &Json) -> u8 {
    let bit = |name: String| match name.as_str() {
        "null" => Token::Null.bit(),
        "boolean" => Token::Boolean.bit(),
        "number" | "integer" => Token::Number.bit(),
        "string" => Token::String.bit(),
        "array" => Token::Array.bit(),
        "object" => Token::Object.bit(),
        _ => u8::MAX,
    };
    strings(names).map(bit).fold(0, |all, bit| all | bit)
}

impl Node {
    /// The node of an array's item.
    pub fn item(&self, index: usize) -> Option<usize> {
        self.tuple.get(index).copied().or(self.other_items)
    }

    /// The node of an object's member.
    pub fn member(&self, name: &str) -> Option<usize> {
        self.properties.get(name).copied().or(self.other_properties)
    }

    /// Checks only `type` and the strings of `enum` and `const`.
    fn allows(&self, json: Raw<'_>) -> bool {
        let is_listed = |listed: &BTreeSet<String>| {
            json.token() != Token::String || json.string().is_ok_and(|it| listed.contains(&*it))
        };
        self.excluded & json.token().bit() == 0 && self.constants.as_ref().is_none_or(is_listed)
    }
}

struct Writer<'a> {
    defaults: &'a Defaults,
    filled_bytes: usize,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    /// `schemas` are the nodes that describe the value.
    fn value(&mut self, json: Raw<'_>, schemas: Vec<usize>) -> Result<(), FormatError> {
        match json.token() {
            Token::Object => return self.object(json, schemas),
            Token::Array => {
                let nodes = self.defaults.applicable(schemas, json, &BTreeMap::new());
                self.out.push(b'[');
                for (index, item) in json.items().enumerate() {
                    self.out.extend((index > 0).then_some(b','));
                    let of = |node: &&Node| node.item(index);
                    let schemas = nodes.iter().filter_map(of).collect();
                    self.value(item, schemas).map_err(|error| error.at_index(index))?;
                }
                self.out.push(b']');
            }
            _ => self.out.extend_from_slice(json.text().as_bytes()),
        }
        Ok(())
    }

    fn object(&mut self, json: Raw<'_>, schemas: Vec<usize>) -> Result<(), FormatError> {
        let (all, given) = (&self.defaults.0, json.members()?);
        let mut members: Vec<(&str, _)> = given.iter().map(|(name, it)| (&**name, *it)).collect();
        let by_name: BTreeMap<_, _> = members.iter().copied().collect();
        let nodes = self.defaults.applicable(schemas, json, &by_name);
        let mut filled = BTreeSet::new();
        for (name, position) in nodes.iter().copied().flat_map(|node| &node.defaulted) {
            if let Some(default) = all.get(*position).and_then(|node| node.default.as_ref())
                && !by_name.contains_key(name.as_str())
                && filled.insert(name.as_str())
            {
                self.count_filled(name.len() + default.len() + r#","":"#.len())?;
                members.push((name.as_str(), Raw::parse(default)?));
            }
        }
        if given.is_empty() && !members.is_empty() {
            self.count_filled(FIRST_MEMBER_BYTES)?;
        }
        sort_as_hash_map(&mut members);
        self.out.push(b'{');
        for (index, (name, value)) in members.into_iter().enumerate() {
            self.out.extend((index > 0).then_some(b','));
            print::string(name, self.out);
            self.out.push(b':');
            // A default stays as it is. Otherwise one in a recursive schema would grow without end.
            let of = |node: &&Node| node.member(name);
            let schemas = nodes.iter().filter(|_| !filled.contains(name)).filter_map(of).collect();
            self.value(value, schemas).map_err(|error| error.in_field(name))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn count_filled(&mut self, bytes: usize) -> Result<(), FormatError> {
        self.filled_bytes += bytes;
        if self.filled_bytes <= JSON_SCHEMA_DEFAULTS_BYTES_MAX {
            return Ok(());
        }
        Err(FormatError::data(format_args!(
            "the defaults add more than {JSON_SCHEMA_DEFAULTS_BYTES_MAX} bytes to the record"
        )))
    }
}
