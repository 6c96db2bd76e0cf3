//! Reads the JSON of a schema into the arena.
//!
//! The parser refuses a schema whose structure is unclear. It tolerates bad names and bad
//! defaults, because older registries stored such schemas. `validate` refuses those.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use super::model::{Field, Kind, Name, Named, Node, NodeId, Properties, Types};
use crate::InvalidSchema;
use crate::json::{Floats, Json};
use crate::limits::AVRO_NAME_BYTES_MAX;
use headwater_types::java::double_text;

const TYPE_KEYS: &[&str] = &[
    "doc",
    "fields",
    "items",
    "name",
    "namespace",
    "size",
    "symbols",
    "values",
    "type",
    "aliases",
];
const FIELD_KEYS: &[&str] = &["default", "doc", "name", "order", "type", "aliases"];

/// Java refuses a fixed type that no Java array can hold.
const FIXED_BYTES_MAX: i64 = i32::MAX as i64 - 8;

/// Parses the imports and then the schema into one arena.
#[derive(Default)]
pub(super) struct Parser {
    pub(super) types: Types,
    pub(super) has_forward_references: bool,
    by_name: BTreeMap<String, NodeId>,
    /// The placeholder of each name that was not yet defined, with that name.
    pending: BTreeMap<NodeId, String>,
    /// The record and the field that the parser is in.
    place: String,
}

impl Parser {
    /// Parses one text and resolves all names in it.
    pub(super) fn document(&mut self, text: &str) -> Result<NodeId, InvalidSchema> {
        let json = Json::parse_with_comments(text)?;
        let first = self.types.0.len();
        let root = self.node(&json, "").map_err(|reason| match self.place.as_str() {
            "" => InvalidSchema::new(reason),
            place => InvalidSchema::new(format!("field {place}: {reason}")),
        })?;
        self.resolve_names(first)?;
        for node in self.types.0.iter().skip(first) {
            if let Kind::Union(branches) = &node.kind {
                self.check_union(branches).map_err(InvalidSchema::new)?;
            }
        }
        Ok(root)
    }

    fn resolve_names(&mut self, first: NodeId) -> Result<(), InvalidSchema> {
        let mut targets = BTreeMap::new();
        for (placeholder, name) in take(&mut self.pending) {
            let undefined = || InvalidSchema::new(format!("the type {name} is not defined"));
            let target = self.by_name.get(&name).ok_or_else(undefined)?;
            self.has_forward_references = true;
            targets.insert(placeholder, *target);
        }
        let resolve = |id: &mut NodeId| *id = targets.get(id).copied().unwrap_or(*id);
        for node in self.types.0.iter_mut().skip(first) {
            match &mut node.kind {
                Kind::Array(id) | Kind::Map(id) => resolve(id),
                Kind::Union(branches) => branches.iter_mut().for_each(resolve),
                Kind::Record { fields, .. } => {
                    fields.iter_mut().for_each(|field| resolve(&mut field.node));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_union(&self, branches: &[NodeId]) -> Result<(), String> {
        let kinds = || branches.iter().map(|branch| self.types.kind(*branch));
        match repeated(kinds().map(Kind::full_name)) {
            Some(name) => Err(format!("a union has the type {name} twice")),
            None => Ok(()),
        }
    }

    fn node(&mut self, json: &Json, namespace: &str) -> Result<NodeId, String> {
        let word = match json {
            Json::String(name) => return self.reference(name, namespace),
            Json::Array(branches) => return self.union(branches, namespace),
            Json::Object(_) => required_text(json, "type", "a type")?,
            _ => return Err(format!("{json} is not a type")),
        };
        let mut inner = |key| match json.get(key) {
            Some(inner) => self.node(inner, namespace),
            None => Err(format!("the {word} needs \"{key}\"")),
        };
        let kind = match word {
            "array" => Kind::Array(inner("items")?),
            "map" => Kind::Map(inner("values")?),
            "record" | "error" => {
                let named = named(json, namespace)?;
                let fields = self.fields(json, &named.name)?;
                Kind::Record { named, is_error: word == "error", fields }
            }
            "enum" => enumeration(json, named(json, namespace)?)?,
            "fixed" => fixed(json, named(json, namespace)?)?,
            _ => match Kind::primitive(word) {
                Some(kind) => kind,
                None => return self.reference(word, namespace),
            },
        };
        let mut properties = properties(json, TYPE_KEYS);
        properties.retain(|(key, _)| word != "enum" || key != "default");
        self.define(Node { kind, properties })
    }

    fn push(&mut self, kind: Kind) -> NodeId {
        self.types.0.push(Node { kind, properties: Vec::new() });
        self.types.0.len() - 1
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<NodeId, String> {
        if let Some(kind) = Kind::primitive(name) {
            return Ok(self.push(kind));
        }
        let full = match namespace.is_empty() || name.contains('.') {
            true => name.to_owned(),
            false => [namespace, ".", name].concat(),
        };
        check_length(&full)?;
        if let Some(known) = self.by_name.get(&full).or_else(|| self.by_name.get(name)) {
            return Ok(*known);
        }
        let placeholder = self.push(Kind::Null);
        self.pending.insert(placeholder, full);
        Ok(placeholder)
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<NodeId, String> {
        let mut ids = Vec::with_capacity(branches.len());
        for branch in branches {
            if branch.as_array().is_some() {
                return Err("a union must not hold another union".into());
            }
            ids.push(self.node(branch, namespace)?);
        }
        // This early check can name the field. `document` checks the placeholders later.
        if !ids.iter().any(|id| self.pending.contains_key(id)) {
            self.check_union(&ids)?;
        }
        Ok(self.push(Kind::Union(ids)))
    }

    fn fields(&mut self, record: &Json, name: &Name) -> Result<Vec<Field>, String> {
        let list = record.get("fields").and_then(Json::as_array);
        let list = list.ok_or_else(|| format!("the record {} needs \"fields\"", name.full()))?;
        let outer = take(&mut self.place);
        let mut fields = Vec::with_capacity(list.len());
        for (index, json) in list.iter().enumerate() {
            self.place.clear();
            let Some(field_name) = json.get("name").and_then(Json::as_str) else {
                return Err(format!("field {index} of {} needs \"name\"", name.full()));
            };
            check_length(field_name)?;
            self.place.extend([name.full(), ".", field_name]);
            let node = json.get("type").ok_or("the field needs \"type\"")?;
            let node = self.node(node, name.namespace())?;
            fields.push(field(json, field_name, node, self.types.kind(node))?);
        }
        self.place = outer;
        match repeated(fields.iter().map(|field| field.name.as_str())) {
            Some(twice) => Err(format!("the record {} has the field {twice} twice", name.full())),
            None => Ok(fields),
        }
    }

    /// Adds a type. A text may repeat the definition of a named type, but must not change it.
    fn define(&mut self, node: Node) -> Result<NodeId, String> {
        let id = self.types.0.len();
        if let Some(named) = node.kind.named() {
            let name = named.name.full();
            match self.by_name.get(name) {
                Some(known) if self.is_same(self.types.node(*known), &node) => return Ok(*known),
                Some(_) => return Err(format!("the type {name} has two different definitions")),
                None => self.by_name.insert(name.to_owned(), id),
            };
        }
        self.types.0.push(node);
        Ok(id)
    }

    /// Java's `Schema.equals`, which ignores documentation and aliases.
    fn is_same(&self, a: &Node, b: &Node) -> bool {
        let same = |a: &NodeId, b: &NodeId| {
            let is_anonymous =
                |id| !self.pending.contains_key(id) && self.types.kind(*id).named().is_none();
            a == b
                || is_anonymous(a)
                    && is_anonymous(b)
                    && self.is_same(self.types.node(*a), self.types.node(*b))
        };
        let text = |mut json: Json| {
            json.sort_keys();
            json.to_text(Floats::Double)
        };
        let same_properties = |a: &Properties, b: &Properties| {
            a.len() == b.len() && text(Json::Object(a.clone())) == text(Json::Object(b.clone()))
        };
        let same_field = |(a, b): (&Field, &Field)| {
            (&a.name, a.order) == (&b.name, b.order)
                && same(&a.node, &b.node)
                && a.default.clone().map(text) == b.default.clone().map(text)
                && same_properties(&a.properties, &b.properties)
        };
        same_properties(&a.properties, &b.properties)
            && match (&a.kind, &b.kind) {
                (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same(a, b),
                (Kind::Union(a), Kind::Union(b)) => {
                    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
                }
                (Kind::Record { fields: a, .. }, Kind::Record { fields: b, .. }) => {
                    a.len() == b.len() && a.iter().zip(b).all(same_field)
                }
                (Kind::Enum { symbols: a, .. }, Kind::Enum { symbols: b, .. }) => a == b,
                (Kind::Fixed { size: a, .. }, Kind::Fixed { size: b, .. }) => a == b,
                (a, b) => a.word() == b.word(),
            }
    }
}

fn field(json: &Json, name: &str, node: NodeId, kind: &Kind) -> Result<Field, String> {
    let order = json.get("order").map(|order| order.as_str().map(str::to_ascii_lowercase));
    let order = match order.as_ref().map(Option::as_deref) {
        None | Some(Some("ascending")) => None,
        Some(Some("descending")) => Some("descending"),
        Some(Some("ignore")) => Some("ignore"),
        _ => return Err("\"order\" must be ascending, descending or ignore".into()),
    };
    let default = match (json.get("default"), kind) {
        (Some(Json::String(text)), Kind::Float | Kind::Double) => Some(float_default(text)?),
        (default, _) => default.cloned(),
    };
    Ok(Field {
        name: name.to_owned(),
        node,
        doc: optional_text(json, "doc"),
        default,
        aliases: aliases(json)?.into_iter().map(String::from).collect(),
        order,
        properties: properties(json, FIELD_KEYS),
    })
}

/// Reads a number in quotes. Only a number that JSON cannot spell stays a string.
fn float_default(text: &str) -> Result<Json, String> {
    let text = text.trim_matches(|character| character <= ' ');
    let is_word = matches!(text.strip_prefix(['+', '-']).unwrap_or(text), "NaN" | "Infinity");
    let digits =
        if is_word { text } else { text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text) };
    match digits.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok(Json::Number(double_text(number))),
        Ok(number) if number.is_nan() && is_word => Ok(Json::String("NaN".into())),
        Ok(number) if is_word || digits.contains(|character: char| character.is_ascii_digit()) => {
            Ok(Json::String(if number < 0.0 { "-Infinity" } else { "Infinity" }.into()))
        }
        _ => Err(format!("the default {text:.40} is not a number")),
    }
}

fn enumeration(json: &Json, named: Named) -> Result<Kind, String> {
    let name = named.name.full();
    let symbols = json.get("symbols").and_then(Json::as_array);
    let symbols: Vec<String> = symbols
        .and_then(|symbols| symbols.iter().map(|one| one.as_str().map(String::from)).collect())
        .ok_or_else(|| format!("the enum {name} needs \"symbols\", an array of strings"))?;
    if let Some(twice) = repeated(symbols.iter().map(String::as_str)) {
        return Err(format!("the enum {name} has the symbol {twice} twice"));
    }
    match optional_text(json, "default") {
        Some(default) if !symbols.contains(&default) => {
            Err(format!("the default {default} is not a symbol of the enum {name}"))
        }
        default => Ok(Kind::Enum { named, symbols, default }),
    }
}

fn fixed(json: &Json, named: Named) -> Result<Kind, String> {
    let size = json.get("size").and_then(Json::as_i64).filter(|size| *size <= FIXED_BYTES_MAX);
    match size.and_then(|size| size.try_into().ok()) {
        Some(size) => Ok(Kind::Fixed { named, size }),
        None => Err(format!(
            "the fixed {} needs \"size\", an integer from 0 to {FIXED_BYTES_MAX}",
            named.name.full()
        )),
    }
}

fn named(json: &Json, outer_namespace: &str) -> Result<Named, String> {
    let checked = |name: Name| check_length(name.full()).map(|()| name);
    let namespace = json.get("namespace").and_then(Json::as_str).unwrap_or(outer_namespace);
    let name = required_text(json, "name", "a record, enum or fixed")?;
    let name = checked(Name::new(name, namespace))?;
    if Kind::primitive(name.full()).is_some() {
        return Err(format!("a type must not have the name of the primitive {}", name.full()));
    }
    let aliases = aliases(json)?.into_iter();
    let aliases = aliases.map(|alias| checked(Name::new(alias, name.namespace())));
    let aliases = distinct(aliases.collect::<Result<_, _>>()?);
    Ok(Named { name, doc: optional_text(json, "doc"), aliases })
}

fn aliases(json: &Json) -> Result<Vec<&str>, String> {
    let Some(aliases) = json.get("aliases") else { return Ok(Vec::new()) };
    let aliases = aliases.as_array().and_then(|all| all.iter().map(Json::as_str).collect());
    aliases.map(distinct).ok_or_else(|| "\"aliases\" must be an array of strings".into())
}

fn check_length(name: &str) -> Result<(), String> {
    match name.len() > AVRO_NAME_BYTES_MAX {
        true => Err(format!("the name {name:.40}... has more than {AVRO_NAME_BYTES_MAX} bytes")),
        false => Ok(()),
    }
}

fn properties(json: &Json, reserved: &[&str]) -> Properties {
    let members = json.as_object().unwrap_or_default().iter();
    members.filter(|(key, _)| !reserved.contains(&key.as_str())).cloned().collect()
}

fn required_text<'a>(json: &'a Json, key: &str, subject: &str) -> Result<&'a str, String> {
    let text = json.get(key).and_then(Json::as_str);
    text.ok_or_else(|| format!("{subject} needs \"{key}\", a string"))
}

fn optional_text(json: &Json, key: &str) -> Option<String> {
    json.get(key)?.as_str().map(String::from)
}

fn repeated<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(*name))
}

fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
