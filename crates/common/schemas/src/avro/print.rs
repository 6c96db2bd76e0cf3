//! Prints a schema as Java's `Schema.toString` does.
//!
//! The printer defines each named type at its first use. It keeps its own stack, because a chain
//! of named types can be far deeper than any one text.

use std::collections::BTreeSet;

use super::model::{Field, Kind, Name, Named, Node, NodeId, Properties, Types};
use crate::json::{Floats, Json, write_string};
use headwater_types::java::double_text;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Canonical,
    /// Confluent's normal form. It sorts properties and aliases, and types the defaults.
    Normalized,
}

/// Prints only the name of each named type in `known`.
pub(super) fn print(types: &Types, root: NodeId, known: &BTreeSet<NodeId>, style: Style) -> String {
    let tasks = vec![Task::Type(root, "")];
    let mut printer = Printer { types, style, known: known.clone(), tasks, out: String::new() };
    while let Some(task) = printer.tasks.pop() {
        match task {
            Task::Text(text) => printer.out.push_str(text),
            Task::Type(id, namespace) => printer.start_type(id, namespace),
            Task::EndType(node) => printer.end_type(node),
            Task::Field(field, namespace) => {
                printer.member("{\"name\":", Some(&field.name));
                printer.out.push_str(",\"type\":");
                printer.tasks.extend([Task::EndField(field), Task::Type(field.node, namespace)]);
            }
            Task::EndField(field) => printer.end_field(field),
        }
    }
    printer.out
}

/// A part of the text that is still to print. The string beside a type is the namespace around it.
enum Task<'a> {
    Text(&'static str),
    Type(NodeId, &'a str),
    EndType(&'a Node),
    Field(&'a Field, &'a str),
    EndField(&'a Field),
}

struct Printer<'a> {
    types: &'a Types,
    style: Style,
    known: BTreeSet<NodeId>,
    tasks: Vec<Task<'a>>,
    out: String,
}

impl<'a> Printer<'a> {
    fn start_type(&mut self, id: NodeId, namespace: &'a str) {
        let node = self.types.node(id);
        match (&node.kind, node.kind.named()) {
            (_, Some(named)) if !self.known.insert(id) => {
                return write_string(qualified(&named.name, namespace), &mut self.out);
            }
            (Kind::Union(branches), _) => {
                return self.list(branches.iter().map(|branch| Task::Type(*branch, namespace)));
            }
            (Kind::Array(_) | Kind::Map(_), _) => {}
            (kind, None) if node.properties.is_empty() => {
                return write_string(kind.word(), &mut self.out);
            }
            _ => {}
        }
        let is_error = matches!(node.kind, Kind::Record { is_error: true, .. });
        let word =
            if is_error && self.style == Style::Canonical { "error" } else { node.kind.word() };
        self.member("{\"type\":", Some(word));
        if let Some(named) = node.kind.named() {
            self.name_and_doc(named, namespace);
        }
        self.tasks.push(Task::EndType(node));
        match &node.kind {
            Kind::Array(id) => {
                self.tasks.extend([Task::Type(*id, namespace), Task::Text(",\"items\":")]);
            }
            Kind::Map(id) => {
                self.tasks.extend([Task::Type(*id, namespace), Task::Text(",\"values\":")]);
            }
            Kind::Record { named, fields, .. } => {
                self.out.push_str(",\"fields\":");
                let namespace = named.name.namespace();
                self.list(fields.iter().map(|field| Task::Field(field, namespace)));
            }
            Kind::Enum { symbols, default, .. } => {
                self.strings(",\"symbols\":", symbols.iter().map(String::as_str));
                self.member(",\"default\":", default.as_deref());
            }
            Kind::Fixed { size, .. } => self.out.extend([",\"size\":", &size.to_string()]),
            _ => {}
        }
    }

    fn name_and_doc(&mut self, named: &Named, outer_namespace: &str) {
        let namespace = named.name.namespace();
        self.member(",\"name\":", Some(named.name.simple()));
        self.member(",\"namespace\":", (namespace != outer_namespace).then_some(namespace));
        let doc = named.doc.as_deref();
        self.member(
            ",\"doc\":",
            doc.filter(|doc| self.style == Style::Canonical || !doc.is_empty()),
        );
    }

    fn end_type(&mut self, node: &Node) {
        // The normal form starts with the properties of a valid logical type.
        let first: &[&str] = match node.logical_type() {
            Some("decimal") if node.int("scale") != Some(0) => {
                &["logicalType", "precision", "scale"]
            }
            Some("decimal") => &["logicalType", "precision"],
            Some(_) => &["logicalType"],
            None => &[],
        };
        self.properties(&node.properties, first);
        if let Some(Named { name, aliases, .. }) = node.kind.named() {
            let mut aliases: Vec<_> = aliases.iter().collect();
            if self.style == Style::Normalized {
                // Java sorts an alias without a namespace as if it began with a dot.
                aliases.sort_by_key(|alias| (!alias.namespace().is_empty(), alias.full()));
            }
            self.aliases(aliases.iter().map(|alias| qualified(alias, name.namespace())).collect());
        }
        self.out.push('}');
    }

    fn end_field(&mut self, field: &Field) {
        self.member(",\"doc\":", field.doc.as_deref());
        if let Some(default) = &field.default {
            self.out.push_str(",\"default\":");
            match self.style {
                Style::Canonical => default.write(Floats::Double, &mut self.out),
                Style::Normalized => {
                    let mut default = default.clone();
                    self.type_numbers(field.node, &mut default);
                    default.sort_keys();
                    default.write(Floats::Double, &mut self.out);
                }
            }
        }
        self.member(",\"order\":", field.order);
        let mut aliases: Vec<_> = field.aliases.iter().map(String::as_str).collect();
        if self.style == Style::Normalized {
            aliases.sort_unstable();
        }
        self.aliases(aliases);
        self.properties(&field.properties, &[]);
        self.out.push('}');
    }

    /// Gives each number of a default the precision of its type, so that `1` becomes `1.0`.
    fn type_numbers(&self, id: NodeId, value: &mut Json) {
        let float = |number: Option<f64>| number.filter(|number| number.is_finite());
        let number = match (self.types.kind(id), &mut *value) {
            (Kind::Union(branches), _) => {
                return branches.iter().take(1).for_each(|first| self.type_numbers(*first, value));
            }
            (Kind::Array(inner), Json::Array(items)) => {
                return items.iter_mut().for_each(|item| self.type_numbers(*inner, item));
            }
            (Kind::Map(inner), Json::Object(members)) => {
                return members.iter_mut().for_each(|(_, item)| self.type_numbers(*inner, item));
            }
            (Kind::Record { fields, .. }, Json::Object(members)) => {
                return members.iter_mut().for_each(|(key, item)| {
                    if let Some(field) = fields.iter().find(|field| field.name == *key) {
                        self.type_numbers(field.node, item);
                    }
                });
            }
            (Kind::Double, _) => float(value.as_f64()),
            (Kind::Float, _) => {
                float(value.as_f64().and_then(|wide| (wide as f32).to_string().parse().ok()))
            }
            _ => None,
        };
        if let Some(number) = number {
            *value = Json::Number(double_text(number));
        }
    }

    fn properties(&mut self, properties: &Properties, first: &[&str]) {
        let mut sorted = Json::Null;
        if self.style == Style::Normalized {
            sorted = Json::Object(properties.clone());
            sorted.sort_keys();
            if let Json::Object(members) = &mut sorted {
                members.sort_by_key(|(key, _)| !first.contains(&key.as_str()));
            }
        }
        for (key, value) in sorted.as_object().unwrap_or(properties) {
            self.member(",", Some(key));
            self.out.push(':');
            value.write(Floats::Double, &mut self.out);
        }
    }

    fn list(&mut self, items: impl DoubleEndedIterator<Item = Task<'a>>) {
        self.out.push('[');
        self.tasks.push(Task::Text("]"));
        for (index, item) in items.rev().enumerate() {
            self.tasks.extend((index > 0).then_some(Task::Text(",")));
            self.tasks.push(item);
        }
    }

    fn aliases(&mut self, aliases: Vec<&str>) {
        if !aliases.is_empty() {
            self.strings(",\"aliases\":", aliases.into_iter());
        }
    }

    fn strings<'s>(&mut self, prefix: &str, strings: impl Iterator<Item = &'s str>) {
        self.out.extend([prefix, "["]);
        for (index, text) in strings.enumerate() {
            self.member(if index == 0 { "" } else { "," }, Some(text));
        }
        self.out.push(']');
    }

    fn member(&mut self, prefix: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.out.push_str(prefix);
            write_string(text, &mut self.out);
        }
    }
}

/// The shortest spelling of a name inside a namespace that no reader takes for a kind of type.
fn qualified<'a>(name: &'a Name, namespace: &str) -> &'a str {
    let simple = name.simple();
    let is_word = Kind::primitive(simple).is_some()
        || matches!(simple, "record" | "enum" | "array" | "map" | "union" | "fixed");
    if name.namespace() == namespace && !is_word { simple } else { name.full() }
}
