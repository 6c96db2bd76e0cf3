//! Confluent's rules of compatibility for Protobuf.
//!
//! Types are matched by name, and fields by number. A message from an import is compared once,
//! however many fields use it, and from a queue, so no chain of types can exhaust the stack.

use std::collections::{BTreeMap, BTreeSet};

use super::symbols::{Declared, Symbol, Symbols};
use super::tree::{Enum, Field, File, Kind, Message, is_scalar, join};
use crate::Difference;

/// The rules under which the reader still reads the writer's records.
const COMPATIBLE: [&str; 15] = [
    "MESSAGE_ADDED",
    "MESSAGE_MOVED",
    "ENUM_ADDED",
    "ENUM_REMOVED",
    "ENUM_CONST_ADDED",
    "ENUM_CONST_CHANGED",
    "ENUM_CONST_REMOVED",
    "FIELD_ADDED",
    "FIELD_REMOVED",
    "FIELD_NAME_CHANGED",
    "FIELD_STRING_OR_BYTES_LABEL_CHANGED",
    "ONEOF_ADDED",
    "ONEOF_REMOVED",
    "ONEOF_FIELD_ADDED",
    "ONEOF_FIELD_MOVED_TO_TOP_LEVEL",
];

/// One thing of each schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Both<T> {
    pub writer: T,
    pub reader: T,
}

impl<T> Both<T> {
    fn map<U>(self, mut convert: impl FnMut(T) -> U) -> Both<U> {
        Both { writer: convert(self.writer), reader: convert(self.reader) }
    }

    fn zip<U>(self, other: Both<U>) -> Both<(T, U)> {
        Both { writer: (self.writer, other.writer), reader: (self.reader, other.reader) }
    }

    fn as_ref(&self) -> Both<&T> {
        Both { writer: &self.writer, reader: &self.reader }
    }

    /// Pairs the items of both sides by their keys.
    fn pairs<K: Ord, V>(self) -> BTreeMap<K, (Option<V>, Option<V>)>
    where
        T: Iterator<Item = (K, V)>,
    {
        let mut pairs: BTreeMap<K, (Option<V>, Option<V>)> = BTreeMap::new();
        self.writer.for_each(|(key, value)| pairs.entry(key).or_default().0 = Some(value));
        self.reader.for_each(|(key, value)| pairs.entry(key).or_default().1 = Some(value));
        pairs
    }
}

pub(super) fn compare<'a>(
    files: Both<&'a File>,
    symbols: Both<&'a Symbols<'a>>,
) -> Vec<Difference> {
    let own = Job {
        place: Place { packages: files.map(|file| &*file.package), name: String::new() },
        messages: files.map(|file| &file.top),
    };
    let mut it = Comparison {
        symbols,
        jobs: vec![own],
        job_indexes: BTreeMap::new(),
        current: 0,
        users: BTreeMap::new(),
        broken: Vec::new(),
        found: Vec::new(),
    };
    if files.writer.package != files.reader.package {
        let Both { writer, reader } = files.map(|file| &file.package);
        let text = format!("the package is '{reader}' in the reader and '{writer}' in the writer");
        it.report("PACKAGE_CHANGED", "#/".to_owned(), text);
    }
    while let Some(job) = it.jobs.get(it.current).cloned() {
        it.message(&job.place, job.messages);
        it.current += 1;
    }
    // An incompatible message makes every field of its type incompatible.
    while let Some(job) = it.broken.pop() {
        for (user, path, text) in it.users.remove(&job).unwrap_or_default() {
            it.current = user;
            it.report("FIELD_NAMED_TYPE_CHANGED", path, text);
        }
    }
    let mut seen = BTreeSet::new();
    it.found.retain(|found| seen.insert((found.rule, found.path.clone(), found.compatible)));
    it.found
}

struct Comparison<'a> {
    symbols: Both<&'a Symbols<'a>>,
    /// The files themselves, and then the imported messages that their fields use.
    jobs: Vec<Job<'a>>,
    job_indexes: BTreeMap<Both<String>, usize>,
    current: usize,
    /// For a job, the fields that have its type: their job, path and complaint.
    users: BTreeMap<usize, Vec<(usize, String, String)>>,
    /// Jobs with an incompatible difference.
    broken: Vec<usize>,
    found: Vec<Difference>,
}

#[derive(Clone)]
struct Job<'a> {
    place: Place<'a>,
    messages: Both<&'a Message>,
}

/// A type of both schemas.
#[derive(Clone)]
struct Place<'a> {
    packages: Both<&'a str>,
    /// The name without the package.
    name: String,
}

impl Place<'_> {
    fn child(&self, name: &str) -> Self {
        Self { packages: self.packages, name: join(&self.name, name) }
    }

    fn path(&self) -> String {
        format!("#/{}", self.name.replace('.', "/"))
    }
}

/// A field, and the oneof that holds it.
type Member<'a> = (&'a Field, Option<&'a str>);

/// A field of both schemas.
struct Site {
    scopes: Both<String>,
    path: String,
    /// Its name in messages.
    title: String,
}

/// The type of a field, as far as the rules tell types apart.
enum Shape<'a> {
    /// A scalar or an enum. Types of one family have the same encoding.
    Scalar {
        family: &'a str,
    },
    Map(&'a str, &'a str),
    Message(&'a str, Option<(String, Symbol<'a>)>),
}

impl<'a> Comparison<'a> {
    fn report(&mut self, rule: &'static str, path: String, message: String) {
        let compatible = COMPATIBLE.contains(&rule);
        self.broken.extend((!compatible).then_some(self.current));
        self.found.push(Difference { rule, path, message, compatible });
    }

    fn added(&mut self, rule: &'static str, path: String, thing: &str) {
        self.report(rule, path, format!("the reader has {thing}, and the writer does not"));
    }

    fn removed(&mut self, rule: &'static str, path: String, thing: &str) {
        self.report(rule, path, format!("the writer has {thing}, and the reader does not"));
    }

    fn message(&mut self, place: &Place<'a>, messages: Both<&'a Message>) {
        self.members(place, messages);
        let nested = messages.map(|it| it.messages.iter().enumerate().map(|it| (&it.1.name, it)));
        for (name, pair) in nested.pairs() {
            let place = place.child(name);
            let thing = format!("message {}", place.name);
            match pair {
                (Some((from, writer)), Some((to, reader))) => {
                    self.message(&place, Both { writer, reader });
                    if from != to {
                        let text = format!(
                            "{thing} has index {to} in the reader and {from} in the writer"
                        );
                        self.report("MESSAGE_MOVED", place.path(), text);
                    }
                }
                (Some((_, it)), None) if it.map_entry().is_none() => {
                    self.removed("MESSAGE_REMOVED", place.path(), &thing);
                }
                (None, Some((_, it))) if it.map_entry().is_none() => {
                    self.added("MESSAGE_ADDED", place.path(), &thing);
                }
                _ => {}
            }
        }
        for (name, pair) in messages.map(|it| it.enums.iter().map(|it| (&it.name, it))).pairs() {
            let place = place.child(name);
            let thing = format!("enum {}", place.name);
            match pair {
                (Some(writer), Some(reader)) => self.constants(&place, Both { writer, reader }),
                (Some(_), None) => self.removed("ENUM_REMOVED", place.path(), &thing),
                (None, _) => self.added("ENUM_ADDED", place.path(), &thing),
            }
        }
    }

    fn constants(&mut self, place: &Place, enums: Both<&Enum>) {
        let constants = enums.map(|it| it.constants.iter().map(|it| (it.number, &it.name)));
        for (number, pair) in constants.pairs() {
            let path = format!("{}/{number}", place.path());
            let thing = |name| format!("constant {}.{name} = {number}", place.name);
            match pair {
                (Some(writer), Some(reader)) if writer != reader => {
                    let text = format!("the writer's {} is {reader} in the reader", thing(writer));
                    self.report("ENUM_CONST_CHANGED", path, text);
                }
                (Some(name), None) => self.removed("ENUM_CONST_REMOVED", path, &thing(name)),
                (None, Some(name)) => self.added("ENUM_CONST_ADDED", path, &thing(name)),
                _ => {}
            }
        }
    }

    fn members(&mut self, place: &Place<'a>, messages: Both<&'a Message>) {
        let members = messages.map(members).pairs();
        self.merged_oneofs(place, messages.reader, &members);
        // The reader may drop a whole oneof, but not a part of one.
        let mut surviving: BTreeSet<_> =
            members.values().filter_map(|(writer, reader)| reader.and(*writer)?.1).collect();
        for (name, pair) in messages.map(|it| it.oneofs.iter().map(|it| (&*it.name, ()))).pairs() {
            let oneof = place.child(name);
            let thing = format!("oneof {}", oneof.name);
            match pair {
                (Some(()), Some(())) => _ = surviving.insert(name),
                (Some(()), None) => self.removed("ONEOF_REMOVED", oneof.path(), &thing),
                (None, _) => self.added("ONEOF_ADDED", oneof.path(), &thing),
            }
        }
        for (number, (writer, reader)) in members {
            let Some((field, oneof)) = reader.or(writer) else { continue };
            let holder = oneof.map_or_else(|| place.path(), |oneof| place.child(oneof).path());
            let path = format!("{holder}/{number}");
            let title = format!("field {}.{} (number {number})", place.name, field.name);
            let required = field.label == Some("required");
            match (writer, reader, oneof) {
                (Some(writer), Some(reader), _) => {
                    let scopes = place.packages.map(|package| join(package, &place.name));
                    self.field(&Site { scopes, path, title }, Both { writer, reader });
                }
                (None, _, Some(_)) => self.added("ONEOF_FIELD_ADDED", path, &title),
                (None, ..) if required => {
                    self.added("REQUIRED_FIELD_ADDED", path, &format!("the required {title}"));
                }
                (None, ..) => self.added("FIELD_ADDED", path, &title),
                (.., Some(oneof)) if surviving.contains(oneof) => {
                    self.removed("ONEOF_FIELD_REMOVED", path, &format!("{title} in oneof {oneof}"));
                }
                (.., Some(_)) => {}
                _ if required => {
                    self.removed("REQUIRED_FIELD_REMOVED", path, &format!("the required {title}"));
                }
                _ => self.removed("FIELD_REMOVED", path, &title),
            }
        }
    }

    /// Finds the oneofs of the reader that join fields which the writer can set together.
    fn merged_oneofs(
        &mut self,
        place: &Place,
        reader: &Message,
        members: &BTreeMap<i32, (Option<Member>, Option<Member>)>,
    ) {
        for oneof in &reader.oneofs {
            let known: Vec<_> =
                oneof.fields.iter().filter_map(|it| members.get(&it.number)?.0).collect();
            let plain_count = known.iter().filter(|(_, oneof)| oneof.is_none()).count();
            let origins: BTreeSet<_> = known.iter().filter_map(|(_, oneof)| *oneof).collect();
            let rule = match plain_count {
                2.. => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                _ if plain_count + origins.len() > 1 => "FIELD_MOVED_TO_EXISTING_ONEOF",
                _ => continue,
            };
            let oneof = place.child(&oneof.name);
            let names: Vec<_> = known.iter().map(|(field, _)| field.name.as_str()).collect();
            let text = format!(
                "the reader's oneof {} keeps only one of the fields {}, and the writer can set several",
                oneof.name,
                names.join(", ")
            );
            self.report(rule, oneof.path(), text);
        }
    }

    fn field(&mut self, site: &Site, members: Both<Member<'a>>) {
        let (fields, title) = (members.map(|(field, _)| field), &site.title);
        if let (Some(oneof), None) = (members.writer.1, members.reader.1) {
            let text =
                format!("{title} is in oneof {oneof} in the writer and in none in the reader");
            self.report("ONEOF_FIELD_MOVED_TO_TOP_LEVEL", site.path.clone(), text);
        }
        if fields.writer.name != fields.reader.name {
            let text =
                format!("the reader's {title} is named {} in the writer", fields.writer.name);
            self.report("FIELD_NAME_CHANGED", site.path.clone(), text);
        }
        let shapes =
            self.symbols.zip(site.scopes.as_ref()).zip(fields).map(|((symbols, scope), field)| {
                match &field.kind {
                    Kind::Map(key, value) => Shape::Map(key, value),
                    Kind::Named(name) => shape(symbols, scope, name),
                    Kind::Group(body) => shape(symbols, scope, &body.name),
                }
            });
        let rules: Vec<_> = match (shapes.writer, shapes.reader) {
            (Shape::Map(from_key, from_value), Shape::Map(to_key, to_value)) => {
                let parts = [(from_key, to_key), (from_value, to_value)].map(|(writer, reader)| {
                    let scopes = self.symbols.zip(site.scopes.as_ref());
                    let names = scopes.zip(Both { writer, reader });
                    self.types(site, names.map(|((symbols, scope), it)| shape(symbols, scope, it)))
                });
                parts.into_iter().flatten().collect()
            }
            (Shape::Scalar { family }, Shape::Scalar { family: other }) if family == other => {
                let labels = fields.writer.label.zip(fields.reader.label);
                let rule = match family {
                    "string" => "FIELD_STRING_OR_BYTES_LABEL_CHANGED",
                    _ => "FIELD_NUMERIC_LABEL_CHANGED",
                };
                Vec::from_iter(labels.filter(|(from, to)| from != to).map(|_| rule))
            }
            (writer, reader) => Vec::from_iter(self.types(site, Both { writer, reader })),
        };
        for rule in rules {
            let Both { writer, reader } = fields.map(declaration);
            let text = format!("{title} is '{reader}' in the reader and '{writer}' in the writer");
            self.report(rule, site.path.clone(), text);
        }
    }

    /// The rule that two types break. Imported messages join the queue, and are judged later.
    fn types(&mut self, site: &Site, shapes: Both<Shape<'a>>) -> Option<&'static str> {
        let found = match (shapes.writer, shapes.reader) {
            (Shape::Scalar { family }, Shape::Scalar { family: other }) => {
                return (family != other).then_some("FIELD_SCALAR_KIND_CHANGED");
            }
            (Shape::Message(_, Some(writer)), Shape::Message(_, Some(reader))) => {
                Both { writer, reader }
            }
            (Shape::Message(writer, _), Shape::Message(reader, _)) => {
                return (writer != reader).then_some("FIELD_NAMED_TYPE_CHANGED");
            }
            (Shape::Map(..), Shape::Map(..)) => return None,
            _ => return Some("FIELD_KIND_CHANGED"),
        };
        // A message may move to another package or file, if it keeps its name.
        let symbols = found.as_ref().map(|(_, symbol)| *symbol);
        let names = found.as_ref().map(|(name, symbol)| {
            name.get(symbol.package.len()..).unwrap_or_default().trim_start_matches('.').to_owned()
        });
        if names.writer != names.reader {
            return Some("FIELD_NAMED_TYPE_CHANGED");
        }
        if symbols.writer.import.or(symbols.reader.import).is_some()
            && let Declared::Message(writer) = symbols.writer.declared
            && let Declared::Message(reader) = symbols.reader.declared
        {
            let text = format!(
                "{} has the type {}, and the reader's version of it cannot read the writer's",
                site.title, names.reader
            );
            let index = *self.job_indexes.entry(found.map(|it| it.0)).or_insert(self.jobs.len());
            if index == self.jobs.len() {
                let place = Place { packages: symbols.map(|it| it.package), name: names.reader };
                self.jobs.push(Job { place, messages: Both { writer, reader } });
            }
            self.users.entry(index).or_default().push((self.current, site.path.clone(), text));
        }
        None
    }
}

/// The fields by number. Confluent's rules leave groups out.
fn members(message: &Message) -> impl Iterator<Item = (i32, Member<'_>)> {
    let plain = message.fields.iter().map(|field| (field, None));
    let oneofs = message.oneofs.iter();
    let held = oneofs.flat_map(|it| it.fields.iter().map(|field| (field, Some(&*it.name))));
    plain.chain(held).filter(|(field, _)| !field.is_group()).map(|it| (it.0.number, it))
}

fn shape<'a>(symbols: &Symbols<'a>, scope: &str, name: &'a str) -> Shape<'a> {
    let family = match name {
        "int32" | "int64" | "uint32" | "uint64" | "bool" => "varint",
        "sint32" | "sint64" => "zigzag",
        "bytes" => "string",
        "sfixed32" => "fixed32",
        "sfixed64" => "fixed64",
        _ if is_scalar(name) => name,
        _ => match symbols.find_type(scope, name) {
            Some((_, Symbol { declared: Declared::Enum, .. })) => "varint",
            Some((_, Symbol { declared: Declared::MapEntry { key, value }, .. })) => {
                return Shape::Map(key, value);
            }
            found => return Shape::Message(name, found),
        },
    };
    Shape::Scalar { family }
}

fn declaration(field: &Field) -> String {
    let label = field.label.map(|label| format!("{label} ")).unwrap_or_default();
    match &field.kind {
        Kind::Named(name) => format!("{label}{name}"),
        Kind::Map(key, value) => format!("map<{key}, {value}>"),
        Kind::Group(_) => format!("{label}group"),
    }
}
