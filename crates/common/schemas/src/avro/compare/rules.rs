//! Avro's rules of schema resolution, for one pair of a reader's and a writer's type.
//!
//! The incompatible rules have Java's names. The compatible ones are ours: Java reports none.

use std::collections::{BTreeMap, BTreeSet};

use super::{Check, Pair, Place};
use crate::avro::model::{Field, Kind, Named, Node, NodeId, Types};
use crate::json::{Floats, Json};
use crate::limits::AVRO_STEPS_MAX;

/// The steps that one check counts for. The bound on steps then also bounds the memory.
const CHECK_STEPS: usize = 4;

/// The branches of a union by their simple names and by their aliases.
type BranchIndex<'a> = BTreeMap<&'a str, Vec<NodeId>>;

pub(super) struct Rules<'a> {
    reader: &'a Types,
    writer: &'a Types,
    unions: BTreeMap<NodeId, BranchIndex<'a>>,
    /// For a writer's type, the reader's types that were compared with it under another name.
    misnamed: BTreeMap<NodeId, Vec<NodeId>>,
    steps: usize,
    checks: Vec<(Place<'a>, Check<'a>)>,
}

impl<'a> Rules<'a> {
    pub(super) fn new(reader: &'a Types, writer: &'a Types) -> Self {
        let (unions, misnamed) = Default::default();
        Self { reader, writer, unions, misnamed, steps: 0, checks: Vec::new() }
    }

    /// The checks for a pair, in Java's order. `None` means that the steps are used up.
    pub(super) fn checks(&mut self, pair: Pair) -> Option<Vec<(Place<'a>, Check<'a>)>> {
        let (reader, writer) = (self.reader.kind(pair.0), self.writer.kind(pair.1));
        if let (Some(ours), Some(theirs)) = (reader.named(), writer.named())
            && reader.word() == writer.word()
        {
            self.names(pair, ours, theirs);
        }
        match (reader, writer) {
            (_, Kind::Union(branches)) => {
                for (index, branch) in branches.iter().enumerate() {
                    self.add(at(format!("/{index}")), Check::Pair((pair.0, *branch)));
                }
                if let Kind::Union(ours) = reader {
                    self.added_branches(ours, branches);
                }
            }
            (Kind::Union(branches), _) => {
                let branches = self.candidates(pair, branches);
                self.add(at(""), Check::Branches { branches, writer: writer.full_name() });
            }
            (Kind::Array(ours), Kind::Array(theirs)) => {
                self.part(at("/items"), (*ours, *theirs));
            }
            (Kind::Map(ours), Kind::Map(theirs)) => self.part(at("/values"), (*ours, *theirs)),
            (Kind::Record { fields, .. }, Kind::Record { .. }) => self.fields(fields, pair.1),
            (Kind::Enum { symbols, default, .. }, Kind::Enum { symbols: theirs, .. }) => {
                self.symbols(symbols, default.as_deref(), theirs);
            }
            (Kind::Fixed { size, .. }, Kind::Fixed { size: theirs, .. }) if size != theirs => {
                let text =
                    format!("the reader's fixed has {size} bytes, and the writer's {theirs}");
                self.refuse(at("/size"), "FIXED_SIZE_MISMATCH", text);
            }
            _ if reader.word() == writer.word() => self.logical_types(pair),
            _ if reader.promotes(writer) => {
                let (ours, theirs) = (reader.word(), writer.word());
                let text = format!("the reader converts the writer's {theirs} to {ours}");
                self.note(at(""), "TYPE_PROMOTED", text);
            }
            _ => {
                let (ours, theirs) = (describe(reader), describe(writer));
                let text = format!("the reader's {ours} cannot read the writer's {theirs}");
                self.refuse(at(""), "TYPE_MISMATCH", text);
            }
        }
        (self.steps <= AVRO_STEPS_MAX).then(|| std::mem::take(&mut self.checks))
    }

    /// Checks the type of a field, an item or a value.
    fn part(&mut self, place: Place<'a>, pair: Pair) {
        if let (Kind::Union(ours), theirs) = (self.reader.kind(pair.0), self.writer.kind(pair.1))
            && !matches!(theirs, Kind::Union(_))
        {
            let text = format!(
                "the reader has a union of {} types, and the writer has {}",
                ours.len(),
                describe(theirs)
            );
            self.note(Place { pointer: place.pointer.clone(), ..place }, "TYPE_MADE_UNION", text);
        }
        self.add(place, Check::Pair(pair));
    }

    fn names(&mut self, pair: Pair, reader: &Named, writer: &Named) {
        let (ours, theirs) = (reader.name.full(), writer.name.full());
        if ours == theirs {
            return;
        }
        self.steps += reader.aliases.len();
        let text = format!("the reader's type is named {ours}, and the writer's {theirs}");
        if has_name(reader, writer) {
            self.note(at("/name"), "TYPE_RENAMED", text);
        } else {
            self.misnamed.entry(pair.1).or_default().push(pair.0);
            self.refuse(at("/name"), "NAME_MISMATCH", format!("{text}; an alias can join them"));
        }
    }

    fn fields(&mut self, fields: &'a [Field], writer: NodeId) {
        let written = self.writer.kind(writer).fields();
        let by_name: BTreeMap<_, _> = written.iter().map(|field| (&field.name, field)).collect();
        let mut read = BTreeSet::new();
        for (index, field) in fields.iter().enumerate() {
            let place = |rest: &str| Place {
                pointer: format!("/fields/{index}{rest}"),
                field: Some(&field.name),
            };
            self.steps += field.aliases.len();
            let names = std::iter::once(&field.name).chain(&field.aliases);
            let found: Vec<_> = names.filter_map(|name| by_name.get(name)).collect();
            read.extend(found.iter().map(|theirs| &theirs.name));
            match (found.as_slice(), self.reader.kind(field.node)) {
                ([], _) if field.default.is_some() => {
                    let text = "the writer lacks the field, so the reader takes its default";
                    self.note(place(""), "FIELD_ADDED", text.into());
                }
                ([], kind) => {
                    let text = "the writer lacks the field, and the reader has no default for it";
                    // Java reports a mismatch of types for an enum that has a default symbol.
                    let (rest, rule) = match kind {
                        Kind::Enum { default: Some(_), .. } => ("/type", "TYPE_MISMATCH"),
                        _ => ("", "READER_FIELD_MISSING_DEFAULT_VALUE"),
                    };
                    self.refuse(place(rest), rule, text.into());
                }
                ([theirs], _) => {
                    if theirs.name != field.name {
                        let text = format!("the writer names the field '{}'", theirs.name);
                        self.note(place("/name"), "FIELD_RENAMED", text);
                    }
                    let (ours, old) = (self.default_text(field), self.default_text(theirs));
                    if ours != old {
                        let text = format!(
                            "the reader's default is {ours:.80}, and the writer's {old:.80}"
                        );
                        self.note(place("/default"), "DEFAULT_CHANGED", text);
                    }
                    self.part(place("/type"), (field.node, theirs.node));
                }
                // Java throws here, and Confluent's registry then refuses the schema.
                _ => {
                    let text = "the reader's name and aliases match the writer's fields twice";
                    self.refuse(place("/aliases"), "AMBIGUOUS_FIELD_ALIAS", text.into());
                }
            }
        }
        for field in written.iter().filter(|field| !read.contains(&field.name)) {
            let place = Place { pointer: "/fields".into(), field: Some(&field.name) };
            self.note(place, "FIELD_REMOVED", "the reader skips this field of the writer".into());
        }
    }

    fn default_text(&mut self, field: &Field) -> String {
        let text = |default: &Json| default.to_text(Floats::Double);
        let text = field.default.as_ref().map_or_else(|| "absent".into(), text);
        self.steps += text.len() / 16;
        text
    }

    fn symbols(&mut self, reader: &[String], default: Option<&str>, writer: &[String]) {
        self.steps += reader.len() + writer.len();
        if let Some(missing) = only_in(writer, reader) {
            let text = format!("the reader's enum lacks the writer's symbols {missing}");
            match default {
                None => self.refuse(at("/symbols"), "MISSING_ENUM_SYMBOLS", text),
                Some(default) => {
                    let text = format!("{text}, and reads them as {default}");
                    self.note(at("/symbols"), "ENUM_SYMBOLS_REMOVED", text);
                }
            }
        }
        if let Some(added) = only_in(reader, writer) {
            let text = format!("only the reader's enum has the symbols {added}");
            self.note(at("/symbols"), "ENUM_SYMBOLS_ADDED", text);
        }
    }

    /// Avro resolves the underlying types only, although the values then change their meaning.
    fn logical_types(&mut self, pair: Pair) {
        let describe = |node: &Node| match node.logical_type() {
            Some("decimal") => {
                let [precision, scale] =
                    ["precision", "scale"].map(|key| node.int(key).unwrap_or(0));
                format!("decimal({precision}, {scale})")
            }
            other => other.unwrap_or("absent").to_owned(),
        };
        let (ours, theirs) = (self.reader.node(pair.0), self.writer.node(pair.1));
        self.steps += ours.properties.len() + theirs.properties.len();
        let (ours, theirs) = (describe(ours), describe(theirs));
        if ours != theirs {
            let text = format!("the reader's logical type is {ours}, and the writer's {theirs}");
            self.note(at("/logicalType"), "LOGICAL_TYPE_CHANGED", text);
        }
    }

    fn added_branches(&mut self, reader: &[NodeId], writer: &[NodeId]) {
        self.steps += reader.len();
        let written: BTreeSet<_> =
            writer.iter().map(|id| self.writer.kind(*id).full_name()).collect();
        for (index, branch) in reader.iter().enumerate() {
            let name = self.reader.kind(*branch).full_name();
            if !written.contains(name) {
                let text = format!("only the reader's union has the branch {name}");
                self.note(at(format!("/{index}")), "UNION_BRANCH_ADDED", text);
            }
        }
    }

    /// The reader's branches that may read the writer's type, the best one last. Java tries every
    /// branch, which takes quadratic time on a union of many records.
    fn candidates(&mut self, (union, written): Pair, branches: &[NodeId]) -> Vec<NodeId> {
        let (types, writer) = (self.reader, self.writer.kind(written));
        let index = self.unions.entry(union).or_insert_with(|| {
            let mut index = BranchIndex::new();
            for branch in branches {
                let kind = types.kind(*branch);
                let aliases = kind.named().into_iter().flat_map(|named| &named.aliases);
                for name in aliases.map(|alias| alias.full()).chain([kind.simple_name()]) {
                    self.steps += 1;
                    index.entry(name).or_default().push(*branch);
                }
            }
            index
        });
        let names = match writer.named() {
            Some(_) => vec![writer.simple_name(), writer.full_name()],
            None => vec![writer.word(), "long", "float", "double", "bytes", "string"],
        };
        let mut found: Vec<_> =
            names.iter().filter_map(|name| index.get(name)).flatten().copied().collect();
        self.steps += found.len();
        found.retain(|branch| {
            let reader = types.kind(*branch);
            let names = reader.named().zip(writer.named());
            reader.promotes(writer)
                || reader.word() == writer.word()
                    && names.is_none_or(|(ours, theirs)| has_name(ours, theirs))
        });
        // A pair that is still open counts as compatible, even if its names differ.
        for reader in self.misnamed.get(&written).into_iter().flatten() {
            let namesakes = index.get(types.kind(*reader).simple_name());
            self.steps += 1 + namesakes.map_or(0, Vec::len);
            found.extend(namesakes.is_some_and(|all| all.contains(reader)).then_some(*reader));
        }
        found.reverse();
        found.sort_by_key(|branch| types.kind(*branch).full_name() == writer.full_name());
        found
    }

    fn refuse(&mut self, place: Place<'a>, rule: &'static str, text: String) {
        self.add(place, Check::Finding { rule, text, is_compatible: false });
    }

    fn note(&mut self, place: Place<'a>, rule: &'static str, text: String) {
        self.add(place, Check::Finding { rule, text, is_compatible: true });
    }

    fn add(&mut self, place: Place<'a>, check: Check<'a>) {
        let bytes = if let Check::Finding { text, .. } = &check { text.len() } else { 0 };
        self.steps += CHECK_STEPS + bytes / 32;
        self.checks.push((place, check));
    }
}

/// Java ignores the namespace of a name, but not that of an alias. It never matches an alias
/// without a namespace on a type that has one.
fn has_name(reader: &Named, writer: &Named) -> bool {
    let can_match = !writer.name.namespace().is_empty() || reader.name.namespace().is_empty();
    reader.name.simple() == writer.name.simple()
        || can_match && reader.aliases.contains(&writer.name)
}

/// The symbols that `others` lacks, as a list for a message.
fn only_in(symbols: &[String], others: &[String]) -> Option<String> {
    let others: BTreeSet<_> = others.iter().collect();
    let only: Vec<_> =
        symbols.iter().filter(|symbol| !others.contains(symbol)).map(String::as_str).collect();
    (!only.is_empty()).then(|| only.join(", "))
}

fn at<'a>(pointer: impl Into<String>) -> Place<'a> {
    Place { pointer: pointer.into(), field: None }
}

fn describe(kind: &Kind) -> String {
    match kind.named() {
        Some(named) => format!("{} {}", kind.word(), named.name.full()),
        None => kind.word().to_owned(),
    }
}
