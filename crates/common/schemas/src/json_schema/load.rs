//! Turns the keywords of a schema into the model, and refuses a keyword of the wrong type.
//!
//! The shape of the model decides the verdicts, so it follows Confluent's registry, which reads
//! drafts up to 7 with one library and later drafts with another. Unknown keywords are legal.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{
    Array, Combinator, Combined, Kind, Link, Model, Node, Notes, Object, Rest, digest,
};
use super::references::{Documents, Draft, address};
use crate::InvalidSchema;
use crate::json::{Floats, Json};

/// A node weighs one step for each so many bytes of its content.
const BYTES_PER_STEP: usize = 32;

/// The types that have keywords of their own.
const TYPES_WITH_KEYWORDS: [&str; 4] = ["array", "object", "number", "string"];

/// A node that breaks a rule, and the rule.
type Loaded<'a, T> = Result<T, (&'a Json, &'static str)>;

pub(super) fn load(documents: &Documents) -> Result<Model, InvalidSchema> {
    let (root, draft) = documents.start();
    let loader =
        Loader { documents, draft, nodes: Vec::new(), loaded: BTreeMap::new(), open: Vec::new() };
    loader.model(root).map_err(|(json, problem)| {
        let place = documents.place(json).unwrap_or_default();
        let text: String = json.to_string().chars().take(200).collect();
        InvalidSchema::new(format!("{place} {problem}: {text}"))
    })
}

struct Loader<'a> {
    documents: &'a Documents,
    /// The draft of the document that the loader is in.
    draft: Draft,
    nodes: Vec<Node>,
    /// By the address of the JSON.
    loaded: BTreeMap<usize, Link>,
    /// References whose targets wait for their turn. A long chain thus needs no deep stack.
    open: Vec<(usize, &'a Json, Draft)>,
}

impl<'a> Loader<'a> {
    fn model(mut self, root: &'a Json) -> Loaded<'a, Model> {
        let root = self.schema(root)?;
        let mut targets = BTreeMap::new();
        while let Some((reference, target, draft)) = self.open.pop() {
            self.draft = draft;
            targets.insert(reference, self.schema(target)?.position);
        }
        Ok(Model { nodes: self.nodes, root, ends: ends_of_chains(&targets) })
    }

    fn schema(&mut self, json: &'a Json) -> Loaded<'a, Link> {
        if let Some(link) = self.loaded.get(&address(json)) {
            return Ok(*link);
        }
        let parts = match json {
            Json::Bool(true) => Vec::new(),
            Json::Bool(false) => vec![Kind::Nothing],
            Json::Object(_) => self.parts(json)?,
            _ => return Err((json, "must be a schema, which is an object or a boolean")),
        };
        let link = self.join(json, parts)?;
        self.loaded.insert(address(json), link);
        Ok(link)
    }

    /// One node for each kind of keyword in the object, except for a reference.
    fn parts(&mut self, json: &'a Json) -> Loaded<'a, Vec<Kind>> {
        let mut parts = Vec::new();
        if self.draft.is_modern() {
            self.named(json.get("$defs"))?;
        } else if json.get("$ref").is_some() {
            return Ok(parts);
        }
        if let Some(values) = json.get("enum") {
            parts.push(Kind::Enum(array(values)?.iter().map(comparable).collect()));
        }
        for combinator in [Combinator::All, Combinator::Any, Combinator::One] {
            if let Some(branches) = json.get(combinator.keyword()) {
                let branches = self.list(branches)?;
                parts.push(combined(combinator, self.flattened(branches), false));
            }
        }
        if let Some(negated) = self.optional(json.get("not"))? {
            parts.push(Kind::Not(negated));
        }
        if let Some(value) = self.since(Draft::Six, json, "const") {
            parts.push(Kind::Const(comparable(value)));
        }
        self.typed_parts(json, &mut parts)?;
        let mut conditional = Vec::new();
        if !self.draft.is_modern() || json.get("if").is_some() {
            for keyword in ["if", "then", "else"] {
                conditional.extend(self.optional(self.since(Draft::Seven, json, keyword))?);
            }
        }
        if !conditional.is_empty() {
            parts.push(Kind::Conditional(conditional));
        }
        Ok(parts)
    }

    /// The node for `type`, and a node for each other type of which the object has a keyword.
    fn typed_parts(&mut self, json: &'a Json, parts: &mut Vec<Kind>) -> Loaded<'a, ()> {
        let mut names = Vec::new();
        if let Some(declared) = json.get("type") {
            let mut nodes = Vec::new();
            for name in declared.as_array().unwrap_or(std::slice::from_ref(declared)) {
                let text = string(name)?;
                if !names.contains(&text) {
                    names.push(text);
                    nodes.push(self.typed(json, text)?.ok_or((name, "is not a type"))?);
                }
            }
            if declared.as_array().is_some() {
                let branches = self.add_parts(json, std::mem::take(&mut nodes))?;
                nodes.push(combined(Combinator::Any, branches, false));
            }
            parts.append(&mut nodes);
        }
        for name in TYPES_WITH_KEYWORDS {
            let declared = names.contains(&name) || name == "number" && names.contains(&"integer");
            let members = json.as_object().unwrap_or_default();
            if !declared && members.iter().any(|member| self.type_of(member) == Some(name)) {
                parts.extend(self.typed(json, name)?);
            }
        }
        Ok(())
    }

    /// The type that a keyword implies in this draft.
    fn type_of(&self, (keyword, value): &(String, Json)) -> Option<&'static str> {
        let modern = self.draft.is_modern();
        Some(match keyword.as_str() {
            "items" | "minItems" | "maxItems" | "uniqueItems" => "array",
            "additionalItems" if !modern => "array",
            "contains" if self.draft >= Draft::Six => "array",
            "prefixItems" | "unevaluatedItems" if modern => "array",
            "properties" | "patternProperties" if modern && value.as_object() == Some(&[]) => {
                return None;
            }
            "properties" | "patternProperties" | "additionalProperties" => "object",
            "required" | "minProperties" | "maxProperties" => "object",
            "dependencies" if !modern => "object",
            "propertyNames" if self.draft >= Draft::Six => "object",
            "dependentRequired" | "dependentSchemas" | "unevaluatedProperties" if modern => {
                "object"
            }
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => "number",
            "multipleOf" => "number",
            "minLength" | "maxLength" | "pattern" => "string",
            "format" if !modern => "string",
            _ => return None,
        })
    }

    fn typed(&mut self, json: &'a Json, name: &str) -> Loaded<'a, Option<Kind>> {
        let kind = match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "integer" | "number" => Kind::Number { integer: name == "integer" },
            "string" => {
                json.get("format").map(string).transpose()?;
                let pattern = json.get("pattern").map(string).transpose()?;
                Kind::String { pattern: pattern.map(str::to_owned) }
            }
            "array" => Kind::Array(self.array(json)?),
            "object" => Kind::Object(self.object(json)?),
            _ => return Ok(None),
        };
        Ok(Some(kind))
    }

    fn numbers(&self, json: &'a Json, kind: &Kind) -> Loaded<'a, Vec<(&'static str, u64)>> {
        let mut numbers = Vec::new();
        let keywords: &[&'static str] = match kind {
            Kind::String { .. } => &["maxLength", "minLength"],
            Kind::Object(_) => &["maxProperties", "minProperties"],
            Kind::Array(array) => {
                if self.draft.is_modern() && array.contains.is_some() {
                    let absent = json.get("minContains").is_none();
                    numbers.extend(absent.then_some(("minContains", 1f64.to_bits())));
                }
                &["maxItems", "minItems", "maxContains", "minContains"]
            }
            Kind::Number { .. } => {
                &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"]
            }
            _ => &[],
        };
        for keyword in keywords {
            let Some(value) = json.get(keyword) else { continue };
            match value.as_f64() {
                // Confluent's registry does not compare these flags of draft 4.
                _ if self.draft == Draft::Four && keyword.starts_with("exclusive") => {
                    boolean(value)?;
                }
                None if keyword.ends_with("Contains") && !self.draft.is_modern() => {}
                None => return Err((value, "must be a number")),
                Some(0.0) if *keyword == "multipleOf" => return Err((value, "must not be zero")),
                Some(count) if count.fract() != 0.0 && !matches!(kind, Kind::Number { .. }) => {
                    return Err((value, "must be an integer"));
                }
                Some(number) => numbers.push((*keyword, number.to_bits())),
            }
        }
        Ok(numbers)
    }

    fn array(&mut self, json: &'a Json) -> Loaded<'a, Box<Array>> {
        let (items, tuple, additional) = array_keywords(json, self.draft);
        Ok(Box::new(Array {
            items: self.optional(items)?,
            tuple: tuple.map_or(Ok(Vec::new()), |tuple| self.list(tuple))?,
            additional: self.rest(additional)?,
            unevaluated: self.unevaluated(json, "unevaluatedItems")?,
            unique: json.get("uniqueItems").map_or(Ok(false), boolean)?,
            contains: self.optional(self.since(Draft::Six, json, "contains"))?,
        }))
    }

    fn object(&mut self, json: &'a Json) -> Loaded<'a, Box<Object>> {
        let mut object = Box::<Object>::default();
        object.properties.extend(self.named(json.get("properties"))?);
        object.patterns = self.named(json.get("patternProperties"))?;
        object.required = json.get("required").map_or(Ok(BTreeSet::new()), strings)?;
        object.additional = self.rest(json.get("additionalProperties"))?;
        object.unevaluated = self.unevaluated(json, "unevaluatedProperties")?;
        object.names = self.optional(self.since(Draft::Six, json, "propertyNames"))?;
        self.dependencies(json, &mut object)?;
        Ok(object)
    }

    fn dependencies(&mut self, json: &'a Json, object: &mut Object) -> Loaded<'a, ()> {
        let (names, schemas) = dependencies(json, self.draft)?;
        for (property, names) in names {
            let names = strings(names)?;
            if !names.is_empty() {
                object.dependent_names.insert(property.clone(), names);
            }
        }
        for (property, schema) in schemas {
            object.dependent_schemas.insert(property.clone(), self.schema(schema)?);
        }
        Ok(())
    }

    fn rest(&mut self, json: Option<&'a Json>) -> Loaded<'a, Rest> {
        match json {
            None | Some(Json::Bool(true)) => Ok(Rest::Open),
            Some(Json::Bool(false)) => Ok(Rest::Closed),
            Some(schema) => self.schema(schema).map(Rest::Partial),
        }
    }

    fn unevaluated(&mut self, json: &'a Json, keyword: &str) -> Loaded<'a, Rest> {
        Ok(match self.rest(self.since(Draft::Of2019, json, keyword))? {
            Rest::Partial(link) if matches!(self.kind(link), Some(Kind::Anything)) => Rest::Open,
            rest => rest,
        })
    }

    /// Since 2019-09 Confluent's registry counts each part of a branch as a branch of its own.
    fn flattened(&self, branches: Vec<Link>) -> Vec<Link> {
        let parts = |branch| match self.kind(branch) {
            Some(Kind::Combined(all)) if all.implicit && self.draft.is_modern() => {
                all.branches.clone()
            }
            _ => vec![branch],
        };
        branches.into_iter().flat_map(parts).collect()
    }

    /// Makes one node of the parts, the reference and the annotations of a schema object.
    fn join(&mut self, json: &'a Json, mut parts: Vec<Kind>) -> Loaded<'a, Link> {
        let mut target = None;
        if let Some(reference) = self.draft.reference(json) {
            parts.insert(0, Kind::Reference(digest(&string(reference)?).0));
            let problem = "names nothing in the schema or its imports, and a reference to the \
                           network or a file is never followed";
            target = Some(self.documents.target(json).ok_or((reference, problem))?);
        }
        // The reference is the first part, so it becomes the next node.
        self.open.extend(target.map(|(target, draft)| (self.nodes.len(), target, draft)));
        let kind = if parts.len() > 1 {
            combined(Combinator::All, self.add_parts(json, parts)?, true)
        } else {
            parts.pop().unwrap_or(Kind::Anything)
        };
        self.add(json, kind, self.notes(json)?)
    }

    fn notes(&self, json: &'a Json) -> Loaded<'a, Notes> {
        let modern = self.draft.is_modern();
        let text = |keyword| json.get(keyword).map(|text| Ok(digest(&string(text)?).0)).transpose();
        let plain = |(keyword, value): &&(String, Json)| {
            !(matches!(value, Json::Array(_) | Json::Object(_)) || modern && keyword == "format")
        };
        let members = json.as_object().unwrap_or_default().iter();
        let default = json.get("default").filter(|_| modern || json.get("$ref").is_none());
        Ok(Notes {
            id: text(self.draft.id_keyword())?.filter(|_| !modern),
            title: text("title")?,
            description: text("description")?,
            default: default.map(|value| digest(&comparable(value)).0),
            connect_bytes: json.get("connect.type").and_then(Json::as_str) == Some("bytes"),
            others: members.filter(plain).fold(0, |all, member| all ^ digest(member).0),
        })
    }

    fn add(&mut self, json: &'a Json, kind: Kind, notes: Notes) -> Loaded<'a, Link> {
        let node = Node { numbers: self.numbers(json, &kind)?, kind, notes, weight: 0 };
        let (fingerprint, bytes) = digest(&node);
        self.nodes.push(Node { weight: bytes.div_ceil(BYTES_PER_STEP), ..node });
        Ok(Link { position: self.nodes.len() - 1, fingerprint })
    }

    fn add_parts(&mut self, json: &'a Json, parts: Vec<Kind>) -> Loaded<'a, Vec<Link>> {
        parts.into_iter().map(|part| self.add(json, part, Notes::NONE)).collect()
    }

    fn kind(&self, link: Link) -> Option<&Kind> {
        self.nodes.get(link.position).map(|node| &node.kind)
    }

    fn since(&self, draft: Draft, json: &'a Json, keyword: &str) -> Option<&'a Json> {
        json.get(keyword).filter(|_| self.draft >= draft)
    }

    fn optional(&mut self, json: Option<&'a Json>) -> Loaded<'a, Option<Link>> {
        let Some(json) = json else { return Ok(None) };
        self.schema(json).map(Some)
    }

    // Plain loops keep the stack shallow in a debug build.
    fn list(&mut self, json: &'a Json) -> Loaded<'a, Vec<Link>> {
        let mut links = Vec::new();
        for item in array(json)? {
            links.push(self.schema(item)?);
        }
        Ok(links)
    }

    fn named(&mut self, json: Option<&'a Json>) -> Loaded<'a, Vec<(String, Link)>> {
        let mut links = Vec::new();
        for (name, schema) in members(json)? {
            links.push((name.clone(), self.schema(schema)?));
        }
        Ok(links)
    }
}

/// The schema of all items, the list of a tuple's schemas, and the schema of the items after them.
pub(super) fn array_keywords(
    json: &Json,
    draft: Draft,
) -> (Option<&Json>, Option<&Json>, Option<&Json>) {
    let items = json.get("items");
    match (items, json.get("prefixItems")) {
        (Some(Json::Array(_)), _) if draft < Draft::Of2020 => {
            (None, items, json.get("additionalItems"))
        }
        _ if !draft.is_modern() => (items, None, json.get("additionalItems")),
        (Some(Json::Bool(_)), tuple) | (_, tuple @ Some(_)) => (None, tuple, items),
        (_, None) => (items, None, None),
    }
}

type Members<'a> = Vec<&'a (String, Json)>;

/// The dependencies on other properties, and the dependencies on schemas.
pub(super) fn dependencies(json: &Json, draft: Draft) -> Loaded<'_, (Members<'_>, Members<'_>)> {
    let of = |keyword| members(json.get(keyword)).map(<[_]>::iter);
    if draft.is_modern() {
        return Ok((of("dependentRequired")?.collect(), of("dependentSchemas")?.collect()));
    }
    Ok(of("dependencies")?.partition(|(_, value)| value.as_array().is_some()))
}

fn combined(combinator: Combinator, mut branches: Vec<Link>, implicit: bool) -> Kind {
    let single = branches.len() == 1;
    let mut seen = BTreeSet::new();
    branches.retain(|branch| seen.insert(branch.fingerprint));
    Kind::Combined(Combined { combinator, branches, single, implicit })
}

/// Follows every chain of references once.
fn ends_of_chains(targets: &BTreeMap<usize, usize>) -> BTreeMap<usize, usize> {
    let mut ends = BTreeMap::new();
    let mut visited = BTreeSet::new();
    for start in targets.keys() {
        let (mut chain, mut at) = (Vec::new(), *start);
        while let Some(next) = targets.get(&at).filter(|_| visited.insert(at)) {
            chain.push(at);
            at = *next;
        }
        let end = if targets.contains_key(&at) { ends.get(&at).copied() } else { Some(at) };
        ends.extend(chain.into_iter().filter_map(|reference| Some((reference, end?))));
    }
    ends
}

/// A text that is equal for equal values.
fn comparable(value: &Json) -> String {
    let mut sorted = value.clone();
    sorted.sort_keys();
    sorted.to_text(Floats::Decimal)
}

fn string(json: &Json) -> Loaded<'_, &str> {
    json.as_str().ok_or((json, "must be a string"))
}

fn boolean(json: &Json) -> Loaded<'_, bool> {
    json.as_bool().ok_or((json, "must be a boolean"))
}

fn array(json: &Json) -> Loaded<'_, &[Json]> {
    json.as_array().ok_or((json, "must be an array"))
}

fn strings(json: &Json) -> Loaded<'_, BTreeSet<String>> {
    array(json)?.iter().map(|item| string(item).map(str::to_owned)).collect()
}

fn members(json: Option<&Json>) -> Loaded<'_, &[(String, Json)]> {
    json.map_or(Ok(&[]), |json| json.as_object().ok_or((json, "must be an object")))
}
