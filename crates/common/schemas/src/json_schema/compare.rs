//! Applies the rules to one pair of nodes. The solver supplies the verdicts on their children.
//!
//! The solver relies on one property of the rules: when a pair of children turns incompatible,
//! the parents never turn compatible.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use super::matching;
use super::model::{Array, Combinator, Combined, Kind, Link, Model, Node, Object, Rest};
use super::rules::*;
use super::solve::{Pair, Solver};

/// A place, relative to the pair.
#[derive(Clone, Copy)]
pub(super) enum At<'a> {
    Here,
    Keyword(&'static str),
    Position(&'static str, usize),
    Property(&'static str, &'a str),
}

pub(super) enum Step {
    Found(Rule),
    /// The differences of this pair of children are differences of their parents.
    Descend(Pair),
}

/// Returns `None` when the solver has no steps left, as does each method below.
pub(super) fn compare<'a>(solver: &mut Solver<'a>, pair: Pair) -> Option<Vec<(At<'a>, Step)>> {
    let (writers, readers) = solver.models(pair);
    let (writer, reader) = (writers.node(pair.writer), readers.node(pair.reader));
    solver.spend(writer.weight + reader.weight)?;
    let mut comparison = Comparison { solver, pair, writers, readers, steps: Vec::new() };
    comparison.nodes(writer, reader)?;
    Some(comparison.steps)
}

struct Comparison<'a, 's> {
    solver: &'s mut Solver<'a>,
    pair: Pair,
    writers: &'a Model,
    readers: &'a Model,
    steps: Vec<(At<'a>, Step)>,
}

impl<'a> Comparison<'a, '_> {
    fn nodes(&mut self, writer: &'a Node, reader: &'a Node) -> Option<()> {
        let (old, new) = (writer.notes, reader.notes);
        if discriminant(&writer.kind) != discriminant(&reader.kind) {
            let passes = self.one_branch_suffices(writer, reader)?
                || matches!(writer.kind, Kind::Nothing)
                || matches!(reader.kind, Kind::Anything)
                // Connect's converter has written decimals both as strings and as numbers.
                || old.connect_bytes && new.connect_bytes;
            self.found_if(!passes, At::Here, TYPE_CHANGED);
            return Some(());
        }
        self.found_if(old.id != new.id, At::Here, ID_CHANGED);
        self.found_if(old.title != new.title, At::Here, TITLE_CHANGED);
        self.found_if(old.description != new.description, At::Here, DESCRIPTION_CHANGED);
        self.found_if(old.default != new.default, At::Here, DEFAULT_CHANGED);
        self.bounds(writer, reader);
        match (&writer.kind, &reader.kind) {
            (Kind::String { pattern: old }, Kind::String { pattern: new }) => {
                let rule = match (old, new) {
                    (None, _) => PATTERN_ADDED,
                    (_, None) => PATTERN_REMOVED,
                    _ => PATTERN_CHANGED,
                };
                self.found_if(old != new, At::Keyword("pattern"), rule);
            }
            (Kind::Number { integer: old }, Kind::Number { integer: new }) => {
                self.multiple_of(writer.number("multipleOf"), reader.number("multipleOf"));
                let rule = if *old { TYPE_EXTENDED } else { TYPE_NARROWED };
                self.found_if(old != new, At::Here, rule);
            }
            (Kind::Const(old), Kind::Const(new)) => {
                self.found_if(old != new, At::Keyword("const"), ENUM_ARRAY_CHANGED);
            }
            (Kind::Enum(old), Kind::Enum(new)) => {
                let rules = [ENUM_ARRAY_EXTENDED, ENUM_ARRAY_NARROWED, ENUM_ARRAY_CHANGED];
                self.sets(At::Keyword("enum"), old, new, rules);
            }
            (Kind::Not(old), Kind::Not(new)) => {
                let Pair { writer, reader, swapped } = self.children(*old, *new);
                let reversed = Pair { writer: reader, reader: writer, swapped: !swapped };
                let rule =
                    if self.holds(reversed)? { NOT_TYPE_NARROWED } else { NOT_TYPE_EXTENDED };
                self.found(At::Keyword("not"), rule);
            }
            (Kind::Combined(old), Kind::Combined(new)) => self.combined(old, new)?,
            (Kind::Array(old), Kind::Array(new)) => self.arrays(old, new)?,
            (Kind::Object(old), Kind::Object(new)) => self.objects(old, new)?,
            _ => {}
        }
        Some(())
    }

    /// If only one side is combined, one of its branches may stand for it.
    fn one_branch_suffices(&mut self, writer: &Node, reader: &Node) -> Option<bool> {
        let pair = self.pair;
        let (combined, rule, candidates): (_, _, Vec<_>) = match (&writer.kind, &reader.kind) {
            (_, Kind::Combined(new)) if new.single || new.combinator != Combinator::All => {
                let with = |branch: &Link| Pair { reader: self.readers.follow(*branch), ..pair };
                (new, SUM_TYPE_EXTENDED, new.branches.iter().map(with).collect())
            }
            (Kind::Combined(old), _) if old.single || old.combinator == Combinator::All => {
                let with = |branch: &Link| Pair { writer: self.writers.follow(*branch), ..pair };
                (old, PRODUCT_TYPE_NARROWED, old.branches.iter().map(with).collect())
            }
            _ => return Some(false),
        };
        let mut first = None;
        for candidate in candidates {
            first = first.or(self.holds(candidate)?.then_some(candidate));
        }
        if let Some(chosen) = first {
            self.steps.push((At::Here, Step::Descend(chosen)));
            self.found_if(!combined.single, At::Here, rule);
        }
        Some(first.is_some())
    }

    fn combined(&mut self, old: &Combined, new: &Combined) -> Option<()> {
        if old.combinator != new.combinator {
            let widens = new.combinator == Combinator::Any
                || old.single && (new.single || new.combinator == Combinator::One)
                || new.single && old.combinator == Combinator::All;
            self.found(
                At::Here,
                if widens { COMBINED_TYPE_EXTENDED } else { COMBINED_TYPE_CHANGED },
            );
            if !widens {
                return Some(());
            }
        }
        let (writers, readers) = (&old.branches, &new.branches);
        let rule = match (writers.len() < readers.len(), old.combinator, new.combinator) {
            (true, _, Combinator::All) => PRODUCT_TYPE_EXTENDED,
            (true, ..) => SUM_TYPE_EXTENDED,
            (false, Combinator::All, _) => PRODUCT_TYPE_NARROWED,
            (false, ..) => SUM_TYPE_NARROWED,
        };
        self.found_if(writers.len() != readers.len(), At::Here, rule);
        let matches = matching::maximum(writers, readers, |w, r| self.holds(self.children(w, r)))?;
        for (w, r) in &matches {
            let at = At::Position(old.combinator.keyword(), *w);
            self.descend(at, *writers.get(*w)?, *readers.get(*r)?);
        }
        let unmatched = matches.len() < writers.len().min(readers.len());
        self.found_if(unmatched, At::Here, COMBINED_TYPE_SUBSCHEMAS_CHANGED);
        Some(())
    }

    fn arrays(&mut self, old: &Array, new: &Array) -> Option<()> {
        match (old.items, new.items) {
            (Some(old), Some(new)) => self.descend(At::Keyword("items"), old, new),
            (None, Some(_)) => self.found(At::Keyword("items"), SCHEMA_ADDED),
            (Some(_), None) => self.found(At::Keyword("items"), SCHEMA_REMOVED),
            (None, None) => {}
        }
        for position in 0..old.tuple.len().max(new.tuple.len()) {
            let at = At::Position("items", position);
            match (old.tuple.get(position), new.tuple.get(position)) {
                (Some(old), Some(new)) => self.descend(at, *old, *new),
                (Some(item), None) => {
                    self.removed(at, *item, new.additional.or(new.unevaluated), &ITEM)?;
                }
                (None, Some(item)) => match old.additional.or(old.unevaluated) {
                    Rest::Open if self.takes_anything(*item) => {
                        self.found(at, ITEM.empty_added_to_open);
                    }
                    Rest::Open => self.found(at, ITEM_ADDED_TO_OPEN_CONTENT_MODEL),
                    Rest::Closed => self.found(at, ITEM_ADDED_TO_CLOSED_CONTENT_MODEL),
                    Rest::Partial(rest) => {
                        self.covered(
                            at,
                            rest,
                            *item,
                            [ITEM.added_covered, ITEM.added_not_covered],
                        )?;
                    }
                },
                (None, None) => {}
            }
        }
        self.rests(old.additional, new.additional, &ADDITIONAL_ITEMS);
        self.rests(old.unevaluated, new.unevaluated, &UNEVALUATED_ITEMS);
        let rule = if old.unique { UNIQUE_ITEMS_REMOVED } else { UNIQUE_ITEMS_ADDED };
        self.found_if(old.unique != new.unique, At::Keyword("uniqueItems"), rule);
        Some(())
    }

    fn objects(&mut self, old: &'a Object, new: &'a Object) -> Option<()> {
        // A name in `required` counts only if both sides declare the property.
        for name in old.required.symmetric_difference(&new.required) {
            let Some(property) = new.properties.get(name) else { continue };
            let rule = match (old.required.contains(name), self.has_default(*property)) {
                (true, _) => REQUIRED_ATTRIBUTE_REMOVED,
                (false, true) => REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED,
                (false, false) => REQUIRED_ATTRIBUTE_ADDED,
            };
            self.found_if(old.properties.contains_key(name), At::Property("required", name), rule);
        }
        for (name, sides) in by_name(&old.properties, &new.properties) {
            let at = At::Property("properties", name);
            match sides {
                Sides::Both(old, new) => self.descend(at, *old, *new),
                Sides::Writer(property) => {
                    let rest = self.rest_for(new, name)?;
                    self.removed(at, *property, rest, &PROPERTY)?;
                }
                Sides::Reader(property) => {
                    self.added_property(name, *property, old, new)?;
                }
            }
        }
        for (name, sides) in by_name(&old.dependent_names, &new.dependent_names) {
            let at = At::Property("dependencies", name);
            let rules =
                [DEPENDENCY_ARRAY_EXTENDED, DEPENDENCY_ARRAY_NARROWED, DEPENDENCY_ARRAY_CHANGED];
            match sides {
                Sides::Both(old, new) => self.sets(at, old, new, rules),
                Sides::Writer(_) => self.found(at, DEPENDENCY_ARRAY_REMOVED),
                Sides::Reader(_) => self.found(at, DEPENDENCY_ARRAY_ADDED),
            }
        }
        for (name, sides) in by_name(&old.dependent_schemas, &new.dependent_schemas) {
            let at = At::Property("dependencies", name);
            match sides {
                Sides::Both(old, new) => self.descend(at, *old, *new),
                Sides::Writer(_) => self.found(at, DEPENDENCY_SCHEMA_REMOVED),
                Sides::Reader(_) => self.found(at, DEPENDENCY_SCHEMA_ADDED),
            }
        }
        self.rests(old.additional, new.additional, &ADDITIONAL_PROPERTIES);
        self.rests(old.unevaluated, new.unevaluated, &UNEVALUATED_PROPERTIES);
        Some(())
    }

    fn added_property(
        &mut self,
        name: &'a str,
        property: Link,
        old: &'a Object,
        new: &Object,
    ) -> Option<()> {
        let at = At::Property("properties", name);
        let rest = self.rest_for(old, name)?;
        if let Rest::Partial(rest) = rest {
            self.covered(at, rest, property, [PROPERTY.added_covered, PROPERTY.added_not_covered])?;
        }
        let rule = match (rest, new.required.contains(name), self.has_default(property)) {
            (Rest::Open, ..) if self.takes_anything(property) => PROPERTY.empty_added_to_open,
            (Rest::Open, false, _) => OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL,
            (Rest::Open, true, true) => REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL,
            (Rest::Open, true, false) => REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL,
            (_, false, _) => OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL,
            (_, true, true) => REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CONTENT_MODEL,
            (_, true, false) => REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL,
        };
        self.found(at, rule);
        Some(())
    }

    /// The content model of `object` for a property that it does not list.
    fn rest_for(&mut self, object: &'a Object, name: &'a str) -> Option<Rest> {
        for (pattern, schema) in &object.patterns {
            match self.solver.pattern(pattern, name)?.finds(name) {
                Some(true) => return Some(Rest::Partial(*schema)),
                Some(false) => {}
                None => self.found(At::Property("properties", name), PATTERN_UNSUPPORTED),
            }
        }
        // Confluent's registry never counts an object with patterns as open.
        let otherwise = if object.patterns.is_empty() { Rest::Open } else { Rest::Closed };
        Some(object.additional.or(object.unevaluated).or(otherwise))
    }

    /// Only the writer lists `member`, and the reader has the content model `rest` for it.
    fn removed(&mut self, at: At<'a>, member: Link, rest: Rest, rules: &MemberRules) -> Option<()> {
        let never_written = matches!(self.writers.node(member.position).kind, Kind::Nothing);
        match rest {
            Rest::Open => self.found(at, rules.removed_from_open),
            Rest::Closed if never_written => self.found(at, rules.false_removed_from_closed),
            Rest::Closed => self.found(at, rules.removed_from_closed),
            Rest::Partial(rest) => {
                self.covered(at, member, rest, [rules.removed_covered, rules.removed_not_covered])?;
            }
        }
        Some(())
    }

    fn covered(&mut self, at: At<'a>, old: Link, new: Link, [yes, no]: [Rule; 2]) -> Option<()> {
        self.descend(at, old, new);
        let rule = if self.holds(self.children(old, new))? { yes } else { no };
        self.found(at, rule);
        Some(())
    }

    fn rests(&mut self, old: Rest, new: Rest, rules: &RestRules) {
        let at = At::Keyword(rules.keyword);
        match (old, new) {
            (Rest::Open, Rest::Open) | (Rest::Closed, Rest::Closed) => {}
            (Rest::Closed, _) => self.found(at, rules.added),
            (_, Rest::Closed) => self.found(at, rules.removed),
            (Rest::Open, _) => self.found(at, rules.narrowed),
            (_, Rest::Open) => self.found(at, rules.extended),
            (Rest::Partial(old), Rest::Partial(new)) => self.descend(at, old, new),
        }
    }

    fn bounds(&mut self, writer: &Node, reader: &Node) {
        if writer.numbers == reader.numbers {
            return;
        }
        for bound in BOUNDS {
            let rule = match (writer.number(bound.keyword), reader.number(bound.keyword)) {
                (None, Some(_)) => bound.added,
                (Some(_), None) => bound.removed,
                (Some(old), Some(new)) if old < new => bound.increased,
                (Some(old), Some(new)) if old > new => bound.decreased,
                _ => continue,
            };
            self.found(At::Keyword(bound.keyword), rule);
        }
    }

    fn multiple_of(&mut self, old: Option<f64>, new: Option<f64>) {
        let rule = match (old, new) {
            _ if old == new => return,
            (None, _) => MULTIPLE_OF_ADDED,
            (_, None) => MULTIPLE_OF_REMOVED,
            (Some(old), Some(new)) if divides(old, new) == Some(true) => MULTIPLE_OF_EXPANDED,
            (Some(old), Some(new)) if divides(new, old) == Some(true) => MULTIPLE_OF_REDUCED,
            _ => MULTIPLE_OF_CHANGED,
        };
        self.found(At::Keyword("multipleOf"), rule);
    }

    fn sets(
        &mut self,
        at: At<'a>,
        old: &BTreeSet<String>,
        new: &BTreeSet<String>,
        [extended, narrowed, changed]: [Rule; 3],
    ) {
        match (old.is_subset(new), new.is_subset(old)) {
            (true, true) => {}
            (true, false) => self.found(at, extended),
            (false, true) => self.found(at, narrowed),
            (false, false) => self.found(at, changed),
        }
    }

    fn has_default(&self, reader: Link) -> bool {
        self.readers.node(reader.position).notes.default.is_some()
    }

    fn takes_anything(&self, reader: Link) -> bool {
        matches!(self.readers.node(reader.position).kind, Kind::Anything)
    }

    fn children(&self, writer: Link, reader: Link) -> Pair {
        let (writer, reader) = (self.writers.follow(writer), self.readers.follow(reader));
        Pair { writer, reader, swapped: self.pair.swapped }
    }

    fn holds(&mut self, children: Pair) -> Option<bool> {
        self.solver.is_compatible(children, self.pair)
    }

    fn descend(&mut self, at: At<'a>, writer: Link, reader: Link) {
        self.steps.push((at, Step::Descend(self.children(writer, reader))));
    }

    fn found(&mut self, at: At<'a>, rule: Rule) {
        self.steps.push((at, Step::Found(self.solver.policy.apply(rule))));
    }

    fn found_if(&mut self, condition: bool, at: At<'a>, rule: Rule) {
        if condition {
            self.found(at, rule);
        }
    }
}

enum Sides<T> {
    Writer(T),
    Reader(T),
    Both(T, T),
}

/// Every name of either map, in order.
fn by_name<'a, T>(
    old: &'a BTreeMap<String, T>,
    new: &'a BTreeMap<String, T>,
) -> impl Iterator<Item = (&'a str, Sides<&'a T>)> {
    let (mut old, mut new) = (old.iter().peekable(), new.iter().peekable());
    std::iter::from_fn(move || {
        let name = *old.peek().into_iter().chain(new.peek()).map(|(name, _)| name).min()?;
        let sides = match (old.next_if(|next| next.0 == name), new.next_if(|next| next.0 == name)) {
            (Some((_, old)), Some((_, new))) => Sides::Both(old, new),
            (Some((_, old)), None) => Sides::Writer(old),
            (None, new) => Sides::Reader(new?.1),
        };
        Some((name.as_str(), sides))
    })
}

/// Divides in decimal digits, because 0.1 does not divide 0.3 in binary. `None` means infinity.
fn divides(divisor: f64, number: f64) -> Option<bool> {
    /// The digits, which do not end with a zero, and the power of ten.
    fn decimal(value: f64) -> Option<(u128, i32)> {
        let text = format!("{:e}", value.abs());
        let (mantissa, exponent) = text.split_once('e')?;
        let digits = mantissa.replace('.', "");
        let shift = i32::try_from(digits.len()).ok()? - 1;
        Some((digits.parse().ok()?, exponent.parse::<i32>().ok()? - shift))
    }
    let ((divisor, low), (number, high)) = (decimal(divisor)?, decimal(number)?);
    let remainder = (low..high).fold(number.checked_rem(divisor)?, |rest, _| rest * 10 % divisor);
    Some(low <= high && remainder == 0)
}
