//! Decides whether a reader's schema reads a writer's data, as Java's `SchemaCompatibility` does.
//!
//! The search visits each pair of a reader's and a writer's type once, and keeps its own stack.
//! A pair that is still open counts as compatible, which ends the recursion of recursive types.
//! `rules` says what to check for one pair. This file runs the checks and reports the findings.

mod rules;

use std::collections::{BTreeMap, BTreeSet};

use self::rules::Rules;
use super::AvroSchema;
use super::model::NodeId;
use crate::Difference;
use crate::limits::{AVRO_REPORT_BYTES_MAX, AVRO_STEPS_MAX};

/// A reader's type and a writer's type.
type Pair = (NodeId, NodeId);

/// A step from a type to a part of it.
#[derive(Default)]
struct Place<'a> {
    /// The step in Java's notation, such as `/fields/0/type`.
    pointer: String,
    /// The field that the step enters.
    field: Option<&'a str>,
}

enum Check<'a> {
    Finding {
        rule: &'static str,
        text: String,
        is_compatible: bool,
    },
    /// The pair must be compatible.
    Pair(Pair),
    /// One of the reader's `branches` must read the writer's type.
    Branches {
        branches: Vec<NodeId>,
        writer: &'a str,
    },
}

/// The result for one pair.
#[derive(Default)]
struct Outcome<'a> {
    is_incompatible: bool,
    entries: Vec<(Place<'a>, Entry)>,
}

enum Entry {
    /// `cause` is the pair that explains why a branch with the right name did not fit.
    Finding {
        rule: &'static str,
        text: String,
        is_compatible: bool,
        cause: Option<Pair>,
    },
    Pair(Pair),
}

/// A pair whose checks are not all done.
struct Open<'a> {
    pair: Pair,
    /// The checks that remain, the next one last.
    checks: Vec<(Place<'a>, Check<'a>)>,
    outcome: Outcome<'a>,
}

/// The outcome of each pair. It is `None` while the pair is open.
type Outcomes<'a> = BTreeMap<Pair, Option<Outcome<'a>>>;

pub(super) fn differences(reader: &AvroSchema, writer: &AvroSchema) -> Vec<Difference> {
    let root = (reader.root, writer.root);
    let Some(outcomes) = search(Rules::new(&reader.types, &writer.types), root) else {
        return vec![Difference {
            rule: "SCHEMA_TOO_COMPLEX",
            path: "/".into(),
            message: format!("the comparison needs more than {AVRO_STEPS_MAX} steps"),
            compatible: false,
        }];
    };
    // The incompatible findings come first, so that the bound on the report cannot hide them.
    [false, true].into_iter().flat_map(|compatible| report(&outcomes, root, compatible)).collect()
}

fn search(mut rules: Rules<'_>, root: Pair) -> Option<Outcomes<'_>> {
    let (mut outcomes, mut stack) = (Outcomes::new(), Vec::new());
    let mut next = Some(root);
    loop {
        if let Some(pair) = next.take() {
            let mut checks = rules.checks(pair)?;
            checks.reverse();
            outcomes.insert(pair, None);
            stack.push(Open { pair, checks, outcome: Outcome::default() });
        }
        let Some(mut open) = stack.pop() else { return Some(outcomes) };
        next = advance(&mut open, &outcomes);
        match next {
            Some(_) => stack.push(open),
            None => _ = outcomes.insert(open.pair, Some(open.outcome)),
        }
    }
}

/// Runs the checks of a pair until one needs a new pair, and returns that pair.
fn advance<'a>(open: &mut Open<'a>, outcomes: &Outcomes<'a>) -> Option<Pair> {
    let is_incompatible = |pair: &Pair| {
        outcomes.get(pair).and_then(Option::as_ref).is_some_and(|done| done.is_incompatible)
    };
    while let Some((place, check)) = open.checks.pop() {
        let entry = match check {
            Check::Finding { rule, text, is_compatible } => {
                Entry::Finding { rule, text, is_compatible, cause: None }
            }
            Check::Pair(pair) => Entry::Pair(pair),
            Check::Branches { mut branches, writer } => {
                // The next candidate is last. A failed one leaves, unless no other remains.
                let pair = |branches: &[NodeId]| branches.last().map(|last| (*last, open.pair.1));
                while branches.len() > 1 && pair(&branches).is_some_and(|p| is_incompatible(&p)) {
                    branches.pop();
                }
                match pair(&branches) {
                    Some(pair) if !outcomes.contains_key(&pair) => {
                        open.checks.push((place, Check::Branches { branches, writer }));
                        return Some(pair);
                    }
                    Some(pair) if !is_incompatible(&pair) => Entry::Pair(pair),
                    cause => Entry::Finding {
                        rule: "MISSING_UNION_BRANCH",
                        text: format!(
                            "no branch of the reader's union reads the writer's {writer}"
                        ),
                        is_compatible: false,
                        cause,
                    },
                }
            }
        };
        open.outcome.is_incompatible |= match &entry {
            Entry::Finding { is_compatible, .. } => !is_compatible,
            Entry::Pair(pair) => match outcomes.get(pair) {
                None => {
                    open.checks.push((place, Check::Pair(*pair)));
                    return Some(*pair);
                }
                Some(None) => continue,
                Some(Some(done)) => done.is_incompatible,
            },
        };
        open.outcome.entries.push((place, entry));
    }
    None
}

fn entries<'o, 'a>(outcomes: &'o Outcomes<'a>, pair: Pair) -> &'o [(Place<'a>, Entry)] {
    outcomes.get(&pair).and_then(Option::as_ref).map_or(&[], |outcome| &outcome.entries)
}

/// Lists the compatible or the incompatible findings, each at the first place that reaches it.
fn report(outcomes: &Outcomes<'_>, root: Pair, compatible: bool) -> Vec<Difference> {
    let mut seen = BTreeSet::from([root]);
    let top = Place::default();
    let mut stack = vec![(&top, entries(outcomes, root).iter())];
    let (mut differences, mut bytes) = (Vec::new(), 0);
    while bytes < AVRO_REPORT_BYTES_MAX {
        let Some((_, rest)) = stack.last_mut() else { break };
        match rest.next() {
            None => _ = stack.pop(),
            Some((place, Entry::Pair(pair))) if seen.insert(*pair) => {
                stack.push((place, entries(outcomes, *pair).iter()));
            }
            Some((place, Entry::Finding { rule, text, is_compatible, cause }))
                if *is_compatible == compatible =>
            {
                let mut places: Vec<_> = stack.iter().map(|(place, _)| *place).collect();
                places.push(place);
                let path: String = places.iter().map(|place| place.pointer.as_str()).collect();
                let mut message = sentence(&places, text);
                if let Some(text) = cause.and_then(|cause| explain(outcomes, cause, &mut places)) {
                    message = format!("{message}; {}", sentence(&places, text));
                }
                bytes += places.len() + path.len() + message.len();
                let path = if path.is_empty() { "/".into() } else { path };
                differences.push(Difference { rule, path, message, compatible });
            }
            Some(_) => {}
        }
    }
    differences
}

/// Follows an incompatible pair to its first finding. Each entry names a pair that closed earlier,
/// so the walk ends.
fn explain<'o, 'a>(
    outcomes: &'o Outcomes<'a>,
    mut pair: Pair,
    places: &mut Vec<&'o Place<'a>>,
) -> Option<&'o str> {
    loop {
        let (place, entry) = entries(outcomes, pair).iter().find(|(_, entry)| match entry {
            Entry::Finding { is_compatible, .. } => !is_compatible,
            Entry::Pair(pair) => {
                matches!(outcomes.get(pair), Some(Some(Outcome { is_incompatible: true, .. })))
            }
        })?;
        places.push(place);
        match entry {
            Entry::Pair(next) | Entry::Finding { cause: Some(next), .. } => pair = *next,
            Entry::Finding { text, .. } => return Some(text),
        }
    }
}

fn sentence(places: &[&Place<'_>], text: &str) -> String {
    let fields: Vec<_> = places.iter().filter_map(|place| place.field).collect();
    if fields.is_empty() {
        text.to_owned()
    } else {
        format!("field '{}': {text}", fields.join("."))
    }
}
