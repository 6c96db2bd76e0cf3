//! Compares two whole schemas, without recursion and within a bound on the work.
//!
//! The verdict on a pair of nodes depends on the verdicts on pairs of their children, and
//! references make that relation cyclic. The solver assumes that each pair is compatible. When a
//! pair turns out not to be, the solver compares the pairs that relied on it again. A verdict
//! changes at most once, so this ends. A second pass then lists the differences with their paths.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;

use super::compare::{At, Step, compare};
use super::model::{Kind, Model, Node};
use super::pattern::{Pattern, may_backtrack};
use super::rules::{COMPARISON_TOO_LARGE, Policy, Rule};
use crate::Difference;
use crate::limits::{JSON_SCHEMA_DIFFERENCES_MAX, JSON_SCHEMA_PAIRS_MAX, JSON_SCHEMA_STEPS_MAX};

/// The solver does not store the verdict on two nodes without children up to this weight.
const UNSTORED_WEIGHT_MAX: usize = 16;

/// The cost of compiling a pattern, and of a search that may backtrack.
const PATTERN_STEPS: usize = 10_000;

/// The report lists a shared definition at each use, until it has taken this many steps.
const REPEAT_STEPS_MAX: usize = 20_000;

/// A longer path loses its beginning.
const PATH_BYTES_MAX: usize = 2_000;

/// Two nodes by their positions. Neither is a reference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub(super) writer: usize,
    pub(super) reader: usize,
    /// Below a `not` the two schemas change their roles.
    pub(super) swapped: bool,
}

struct Verdict {
    compatible: bool,
    /// The pairs that relied on this one being compatible.
    dependents: Vec<Pair>,
    queued: bool,
}

pub(super) struct Solver<'a> {
    writer: &'a Model,
    reader: &'a Model,
    pub(super) policy: Policy,
    verdicts: BTreeMap<Pair, Verdict>,
    /// New pairs go to the front, so that a pair is seldom compared more than twice.
    queue: VecDeque<Pair>,
    patterns: BTreeMap<&'a str, Pattern>,
    /// The patterns in both schemas, compiled or not.
    patterns_count: usize,
    steps: usize,
}

pub(super) fn differences(writer: &Model, reader: &Model, policy: Policy) -> Vec<Difference> {
    let (verdicts, queue, patterns) = Default::default();
    let patterns_count = writer.patterns().union(&reader.patterns()).count();
    let mut solver =
        Solver { writer, reader, policy, verdicts, queue, patterns, patterns_count, steps: 0 };
    let (writer, reader) = (writer.follow(writer.root), reader.follow(reader.root));
    let root = Pair { writer, reader, swapped: false };
    let report = solver.solve(root).and_then(|()| solver.report(root));
    report.unwrap_or_else(|| vec![difference(COMPARISON_TOO_LARGE, "", None)])
}

// Each method returns `None` when the work exceeds its bound.
impl<'a> Solver<'a> {
    fn solve(&mut self, root: Pair) -> Option<()> {
        self.is_compatible(root, root)?;
        while let Some(pair) = self.queue.pop_front() {
            self.verdicts.get_mut(&pair)?.queued = false;
            if self.holds(pair)? {
                continue;
            }
            let verdict = self.verdicts.get_mut(&pair)?;
            verdict.compatible = false;
            for dependent in std::mem::take(&mut verdict.dependents) {
                if !std::mem::replace(&mut self.verdicts.get_mut(&dependent)?.queued, true) {
                    self.queue.push_back(dependent);
                }
            }
        }
        Some(())
    }

    /// Compares one pair with the present verdicts on its children.
    fn holds(&mut self, pair: Pair) -> Option<bool> {
        let mut holds = true;
        for (_, step) in compare(self, pair)? {
            holds &= match step {
                Step::Found(rule) => rule.compatible,
                Step::Descend(child) => self.is_compatible(child, pair)?,
            };
        }
        Some(holds)
    }

    /// The present verdict on `pair`. If it changes, the solver compares `asker` again.
    pub(super) fn is_compatible(&mut self, pair: Pair, asker: Pair) -> Option<bool> {
        self.spend(1)?;
        let is_small_leaf = |node: &Node| {
            use Kind::{Array, Combined, Not, Object};
            node.weight <= UNSTORED_WEIGHT_MAX
                && !matches!(node.kind, Array(_) | Object(_) | Combined(_) | Not(_))
        };
        let (writer, reader) = self.models(pair);
        if is_small_leaf(writer.node(pair.writer)) && is_small_leaf(reader.node(pair.reader)) {
            return self.holds(pair);
        }
        let verdict = self.verdicts.entry(pair).or_insert_with(|| {
            self.queue.push_front(pair);
            Verdict { compatible: true, dependents: Vec::new(), queued: true }
        });
        if verdict.compatible && verdict.dependents.last() != Some(&asker) {
            verdict.dependents.push(asker);
        }
        let compatible = verdict.compatible;
        (self.verdicts.len() <= JSON_SCHEMA_PAIRS_MAX).then_some(compatible)
    }

    /// The models that have the roles of writer and reader in this pair.
    pub(super) fn models(&self, pair: Pair) -> (&'a Model, &'a Model) {
        if pair.swapped { (self.reader, self.writer) } else { (self.writer, self.reader) }
    }

    pub(super) fn spend(&mut self, steps: usize) -> Option<()> {
        self.steps += steps;
        (self.steps <= JSON_SCHEMA_STEPS_MAX).then_some(())
    }

    /// The compiled pattern, with the cost of one search in `name` paid.
    pub(super) fn pattern(&mut self, text: &'a str, name: &str) -> Option<&Pattern> {
        let costly = may_backtrack(text) || !self.patterns.contains_key(text);
        self.spend(1 + (text.len() + name.len()) / 8 + if costly { PATTERN_STEPS } else { 0 })?;
        Some(self.patterns.entry(text).or_insert_with(|| Pattern::new(text, self.patterns_count)))
    }

    fn report(&mut self, root: Pair) -> Option<Vec<Difference>> {
        self.steps = 0;
        let mut found = Vec::new();
        // Compatible differences must not crowd out an incompatible one, so each has its own room.
        let (mut compatible, mut incompatible) = (0, 0);
        let (mut seen, mut entered) = (BTreeSet::from([root]), BTreeSet::from([root]));
        let mut path = String::new();
        let mut stack = vec![(root, compare(self, root)?.into_iter(), 0, None)];
        while let Some((pair, steps, path_length, property)) = stack.last_mut() {
            let Some((at, step)) = steps.next() else {
                entered.remove(pair);
                stack.pop();
                continue;
            };
            path.truncate(*path_length);
            let mut property = *property;
            // Writing to a String cannot fail.
            _ = match at {
                At::Here => Ok(()),
                At::Keyword(keyword) => write!(path, "/{keyword}"),
                At::Position(keyword, position) => write!(path, "/{keyword}/{position}"),
                At::Property(keyword, name) => {
                    property = Some(name);
                    write!(path, "/{keyword}/{name}")
                }
            };
            match step {
                Step::Found(rule) => {
                    let count = if rule.compatible { &mut compatible } else { &mut incompatible };
                    *count += 1;
                    if *count <= JSON_SCHEMA_DIFFERENCES_MAX {
                        found.push(difference(rule, &path, property));
                    }
                }
                Step::Descend(child) => {
                    let wanted = seen.insert(child) || self.steps < REPEAT_STEPS_MAX;
                    if wanted && entered.insert(child) {
                        let steps = compare(self, child)?.into_iter();
                        stack.push((child, steps, path.len(), property));
                    }
                }
            }
        }
        Some(found)
    }
}

fn difference(rule: Rule, path: &str, property: Option<&str>) -> Difference {
    let shortened = |text: &str| match text.len().checked_sub(PATH_BYTES_MAX) {
        Some(excess @ 1..) => {
            format!("...{}", (excess..).find_map(|start| text.get(start..)).unwrap_or_default())
        }
        _ => text.to_owned(),
    };
    let message = match property {
        Some(name) => format!("property {:?}: {}", shortened(name), rule.sentence),
        None => rule.sentence.to_owned(),
    };
    let path = format!("#/{}", shortened(path.strip_prefix('/').unwrap_or(path)));
    Difference { rule: rule.name, path, message, compatible: rule.compatible }
}
