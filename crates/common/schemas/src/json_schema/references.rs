//! Finds the target of each `$ref` in a schema and its imports. Nothing else can be a target.

use std::borrow::Cow;
use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;

use crate::json::Json;
use crate::limits::JSON_SCHEMA_URI_BYTES_MAX;
use crate::{Import, InvalidSchema};

/// The base of a schema without `$id`.
const DEFAULT_BASE: &str = "schema://registry/";

/// The members of these keywords have names that the author chose, and each is a schema.
const NAMED_SCHEMAS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];

/// The version of the specification that a document follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Six,
    Seven,
    Of2019,
    Of2020,
}

impl Draft {
    fn from_url(url: &str) -> Option<Self> {
        let url = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
        Some(match url.trim_end_matches('#').strip_prefix("json-schema.org/")? {
            "schema" | "draft-04/schema" => Self::Four,
            "draft-06/schema" => Self::Six,
            "draft-07/schema" => Self::Seven,
            "draft/2019-09/schema" => Self::Of2019,
            "draft/2020-12/schema" => Self::Of2020,
            _ => return None,
        })
    }

    /// Since 2019-09 the keywords beside a `$ref` count, and several keywords have new names.
    pub(super) fn is_modern(self) -> bool {
        self >= Self::Of2019
    }

    pub(super) fn id_keyword(self) -> &'static str {
        if self == Self::Four { "id" } else { "$id" }
    }

    /// The reference in this schema object.
    pub(super) fn reference(self, schema: &Json) -> Option<&Json> {
        let dynamic = || schema.get("$dynamicRef").or_else(|| schema.get("$recursiveRef"));
        schema.get("$ref").or_else(|| dynamic().filter(|_| self.is_modern()))
    }
}

/// Identifies a node. The trees lie on the heap and never change, so an address stays valid.
pub(super) fn address(json: &Json) -> usize {
    std::ptr::from_ref(json).addr()
}

struct Document {
    /// Empty for the schema itself.
    name: String,
    json: Json,
    draft: Draft,
}

/// The schema, then its imports, then a `true` that stands for the meta-schemas.
pub(super) struct Documents {
    all: Vec<Document>,
    /// From the address of an object with a reference to the address of its target.
    targets: BTreeMap<usize, usize>,
    /// The way to each target: the document's position, then one position for each level.
    routes: BTreeMap<usize, Vec<usize>>,
}

impl Documents {
    pub(super) fn parse(text: &str, imports: &[Import]) -> Result<Self, InvalidSchema> {
        let declared = |json: &Json| Draft::from_url(json.get("$schema")?.as_str()?);
        let json = Json::parse(text)?;
        let draft = declared(&json).unwrap_or(Draft::Seven);
        let mut all = vec![Document { name: String::new(), json, draft }];
        for import in imports {
            let name = import.name().to_owned();
            let json = Json::parse(import.text())
                .map_err(|error| InvalidSchema::new(format!("import {name:?}: {error}")))?;
            all.push(Document { name, draft: declared(&json).unwrap_or(draft), json });
        }
        all.push(Document { name: String::new(), json: Json::Bool(true), draft });
        let targets = Index::targets(&all)?;
        let mut documents = Self { all, targets, routes: BTreeMap::new() };
        documents.routes = documents.routes_to(documents.targets.values().copied());
        Ok(documents)
    }

    pub(super) fn root(&self) -> &Json {
        self.start().0
    }

    pub(super) fn start(&self) -> (&Json, Draft) {
        self.all.first().map_or((&Json::Null, Draft::Seven), |root| (&root.json, root.draft))
    }

    /// The target of the reference in `schema`, and the draft of the target's document.
    pub(super) fn target(&self, schema: &Json) -> Option<(&Json, Draft)> {
        let (first, rest) = self.routes.get(self.targets.get(&address(schema))?)?.split_first()?;
        let document = self.all.get(*first)?;
        let target = rest.iter().try_fold(&document.json, |json, at| child(json, *at))?;
        Some((target, document.draft))
    }

    /// The place of a node for an error message, such as `address.json#/properties/zip`.
    pub(super) fn place(&self, node: &Json) -> Option<String> {
        let (_, route) = self.routes_to([address(node)].into_iter()).pop_first()?;
        let (first, rest) = route.split_first()?;
        let document = self.all.get(*first)?;
        let (mut json, mut place) = (&document.json, format!("{}#", document.name));
        for position in rest {
            let key = json.as_object().and_then(|members| members.get(*position));
            place.push('/');
            place.push_str(&key.map_or_else(|| position.to_string(), |(key, _)| key.clone()));
            json = child(json, *position)?;
        }
        Some(place)
    }

    fn routes_to(&self, wanted: impl Iterator<Item = usize>) -> BTreeMap<usize, Vec<usize>> {
        fn visit(json: &Json, route: &mut Vec<usize>, routes: &mut BTreeMap<usize, Vec<usize>>) {
            if let Some(found) = routes.get_mut(&address(json)) {
                found.clone_from(route);
            }
            for (position, inner) in (0..).map_while(|at| child(json, at)).enumerate() {
                route.push(position);
                visit(inner, route, routes);
                route.pop();
            }
        }
        let mut routes: BTreeMap<_, _> = wanted.map(|address| (address, Vec::new())).collect();
        if !routes.is_empty() {
            for (position, document) in self.all.iter().enumerate() {
                visit(&document.json, &mut vec![position], &mut routes);
            }
        }
        routes
    }
}

fn child(json: &Json, position: usize) -> Option<&Json> {
    match json {
        Json::Array(items) => items.get(position),
        Json::Object(members) => members.get(position).map(|(_, value)| value),
        _ => None,
    }
}

/// The surroundings of a schema object.
#[derive(Clone, Copy)]
struct Scope<'a> {
    document: &'a Document,
    /// The nearest enclosing object with an id, or the document's root.
    resource: &'a Json,
    /// A position in `Index::bases`.
    base: usize,
}

/// Everything that a reference can name.
#[derive(Default)]
struct Index<'a> {
    bases: Vec<String>,
    /// Documents and objects with an id, by their absolute URI.
    resources: BTreeMap<String, &'a Json>,
    /// Imports by the name that the registration gave them.
    imports: BTreeMap<&'a str, &'a Json>,
    /// By the address of the resource and the anchor's name.
    anchors: BTreeMap<(usize, &'a str), &'a Json>,
    /// The members of each object that a pointer has passed, because `Json::get` is linear.
    members: BTreeMap<usize, BTreeMap<&'a str, &'a Json>>,
    references: Vec<(&'a Json, &'a str, Scope<'a>)>,
    uri_bytes: usize,
}

impl<'a> Index<'a> {
    fn targets(documents: &'a [Document]) -> Result<BTreeMap<usize, usize>, InvalidSchema> {
        let mut index = Self { bases: vec![DEFAULT_BASE.to_owned()], ..Self::default() };
        let mut targets = BTreeMap::new();
        let Some((meta_schema, documents)) = documents.split_last() else { return Ok(targets) };
        // The name of an import is relative to the id of the importing schema.
        let mut root_base = 0;
        for (position, document) in documents.iter().enumerate() {
            let mut scope = Scope { document, resource: &document.json, base: root_base };
            index.add_resource(&document.name, &document.json, &mut scope)?;
            index.imports.insert(document.name.trim_start_matches("./"), &document.json);
            let base = index.visit(&document.json, scope)?;
            root_base = if position == 0 { base } else { root_base };
        }
        for (schema, reference, scope) in std::mem::take(&mut index.references) {
            let (path, fragment) = reference.split_once('#').unwrap_or((reference, ""));
            let target = if path.is_empty() {
                // Generators give each property an id and still point from the document's root.
                let root = &scope.document.json;
                index.find(scope.resource, fragment).or_else(|| index.find(root, fragment))
            } else {
                let uri = index.absolute(scope.base, path)?;
                let by_name = index.imports.get(path.trim_start_matches("./"));
                match index.resources.get(&uri).or(by_name).copied() {
                    Some(resource) => index.find(resource, fragment),
                    None => is_meta_schema(&uri).then_some(&meta_schema.json),
                }
            };
            targets.extend(target.map(|target| (address(schema), address(target))));
        }
        Ok(targets)
    }

    /// Records the ids, anchors and references in `json`. Returns the base inside `json`.
    fn visit(&mut self, json: &'a Json, mut scope: Scope<'a>) -> Result<usize, InvalidSchema> {
        let draft = scope.document.draft;
        let text = |keyword| json.get(keyword).and_then(Json::as_str);
        let id = text(draft.id_keyword()).unwrap_or_default();
        let (path, fragment) = id.split_once('#').unwrap_or((id, ""));
        if !path.is_empty() {
            self.add_resource(path, json, &mut scope)?;
        }
        let anchors = [Some(fragment), text("$anchor"), text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.anchors.entry((address(scope.resource), anchor)).or_insert(json);
        }
        if let Some(reference) = draft.reference(json).and_then(Json::as_str) {
            self.references.push((json, reference, scope));
        }
        for item in json.as_array().unwrap_or_default() {
            self.visit(item, scope)?;
        }
        for (keyword, value) in json.as_object().unwrap_or_default() {
            if NAMED_SCHEMAS.contains(&keyword.as_str()) {
                for (_, schema) in value.as_object().unwrap_or_default() {
                    self.visit(schema, scope)?;
                }
            } else if !matches!(keyword.as_str(), "enum" | "const" | "default" | "examples") {
                self.visit(value, scope)?;
            }
        }
        Ok(scope.base)
    }

    fn add_resource(
        &mut self,
        path: &str,
        json: &'a Json,
        scope: &mut Scope<'a>,
    ) -> Result<(), InvalidSchema> {
        let uri = self.absolute(scope.base, path.trim_end_matches('#'))?;
        self.resources.entry(uri.clone()).or_insert(json);
        (scope.resource, scope.base) = (json, self.bases.len());
        self.bases.push(uri);
        Ok(())
    }

    fn absolute(&mut self, base: usize, path: &str) -> Result<String, InvalidSchema> {
        let base = self.bases.get(base).map_or(DEFAULT_BASE, String::as_str);
        self.uri_bytes += base.len() + path.len();
        if self.uri_bytes > JSON_SCHEMA_URI_BYTES_MAX {
            return Err(InvalidSchema::new(format!(
                "the ids and references expand to over {JSON_SCHEMA_URI_BYTES_MAX} bytes"
            )));
        }
        Ok(join(base, path))
    }

    /// Follows a fragment, which is an anchor or a JSON pointer.
    fn find(&mut self, resource: &'a Json, fragment: &str) -> Option<&'a Json> {
        let decoded = percent_decode_str(fragment).decode_utf8().unwrap_or(Cow::Borrowed(fragment));
        let Some(pointer) = decoded.strip_prefix('/') else {
            let anchor = || self.anchors.get(&(address(resource), fragment)).copied();
            return if fragment.is_empty() { Some(resource) } else { anchor() };
        };
        let found = pointer.split('/').try_fold(resource, |json, segment| match json {
            Json::Object(members) => {
                let by_key = || members.iter().map(|(key, value)| (key.as_str(), value)).collect();
                let key = segment.replace("~1", "/").replace("~0", "~");
                self.members.entry(address(json)).or_insert_with(by_key).get(&*key).copied()
            }
            _ => child(json, segment.parse().ok()?),
        });
        // An id such as "#/items/name" is an anchor that only looks like a pointer.
        found.or_else(|| self.anchors.get(&(address(resource), fragment)).copied())
    }
}

/// Confluent's registry has copies of the meta-schemas and of their vocabularies.
fn is_meta_schema(uri: &str) -> bool {
    let whole = uri.split_once("/meta/").map(|(draft, _)| format!("{draft}/schema"));
    Draft::from_url(whole.as_deref().unwrap_or(uri)).is_some()
}

/// Resolves a reference without fragment against a base, as in RFC 3986, section 5.2. It accepts
/// any character, because the name of an import is often not a valid URI.
fn join(base: &str, reference: &str) -> String {
    fn split(uri: &str) -> (&str, &str, &str) {
        let colon = uri.find([':', '/']).filter(|at| uri.as_bytes().get(*at) == Some(&b':'));
        let (scheme, rest) = uri.split_at(colon.map_or(0, |at| at + 1));
        let host = rest.strip_prefix("//").map(|host| host.find('/').unwrap_or(host.len()));
        let (authority, path) = rest.split_at(host.map_or(0, |length| length + 2));
        (scheme, authority, path)
    }
    let (base_scheme, base_authority, base_path) = split(base);
    let (scheme, authority, path) = match split(reference) {
        ("", "", "") => return base.to_owned(),
        ("", "", path) if path.starts_with('/') => (base_scheme, base_authority, path.to_owned()),
        ("", "", path) => {
            let folder = base_path.rsplit_once('/').map_or("", |(folder, _)| folder);
            (base_scheme, base_authority, format!("{folder}/{path}"))
        }
        ("", authority, path) => (base_scheme, authority, path.to_owned()),
        (scheme, authority, path) => (scheme, authority, path.to_owned()),
    };
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "." => {}
            // A ".." above the root stays, so "../a.json" and "a.json" remain two imports.
            ".." if segments.len() > 1 && segments.last() != Some(&"..") => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    format!("{scheme}{authority}{}", segments.join("/"))
}
