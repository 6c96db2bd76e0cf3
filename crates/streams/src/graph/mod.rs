//! The graph of operators, without types.
//!
//! A node is a closure that all tasks share. Its state lives in the task. Nodes get Java's names
//! in Java's order, because the numbers of the subtopologies, and so the task ids, follow from it.

#![allow(clippy::indexing_slicing, reason = "the graph itself hands out all indexes")]

mod describe;
mod plan;

pub use plan::{Plan, Subtopology, TopicKind, TopicSpec};

use crate::data::{Change, RawRecord};
use crate::error::{Failure, Flow, OnError, OnRejected, TaskError};
use crate::operators::suppress::Buffer;
use crate::store::{StoreKind, StoreSpec};
use crate::task::{Cx, Slot, Timer};
use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Handles one input. The argument is an `Option` of the input on the caller's stack.
pub(crate) type Step = Arc<dyn Fn(&mut Cx<'_>, &mut dyn Any) -> Flow + Send + Sync>;
/// Decodes an update of a table, and forwards it.
pub(crate) type Emit = Arc<dyn Fn(&mut Cx<'_>, &[u8], Change<&[u8]>) -> Flow + Send + Sync>;
/// Decodes the record with this offset into the slot, and gives its time.
pub(crate) type Extract = Arc<dyn Fn(&mut Slot, i64, RawRecord<'_>) -> Flow<i64> + Send + Sync>;
/// Starts a processor (`None`), or runs one of its timers.
pub(crate) type Wake = Arc<dyn Fn(&mut Cx<'_>, Option<Timer>) -> Flow + Send + Sync>;

pub(crate) fn step<I: 'static>(
    run: impl Fn(&mut Cx<'_>, I) -> Flow + Send + Sync + 'static,
) -> Step {
    Arc::new(move |cx, input| {
        run(cx, input.downcast_mut().and_then(Option::take).ok_or_else(wrong_type)?)
    })
}

/// The typed handles rule this out.
pub(crate) fn wrong_type() -> TaskError {
    TaskError::new(Failure::Store, "the operator got another type than it was built for")
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Role {
    #[default]
    Processor,
    Source(usize),
    Sink(usize),
}

#[derive(Clone, Default)]
pub(crate) struct Node {
    pub name: String,
    pub role: Role,
    pub parents: Vec<usize>,
    pub children: Vec<usize>,
    pub stores: Vec<usize>,
    /// `None` if the node only appears in the description, or only emits.
    pub step: Option<Step>,
    pub emit: Option<Emit>,
    pub extract: Option<Extract>,
    pub wake: Option<Wake>,
    /// Empties the buffer of a processor.
    pub flush: Option<Step>,
    /// The type of a source's records, if other streams may share the source.
    pub shared_as: Option<TypeId>,
    /// The sink that feeds this source through a repartition topic.
    pub fed_by: Option<usize>,
    /// This source's repartition topic carries no watermarks.
    pub is_unordered: bool,
    /// A later operator needs the old value of each update.
    pub sends_old: bool,
    /// A later left or outer join takes records without a key (KIP-962).
    pub keeps_null_keys: bool,
    /// It can give a record another timestamp.
    pub sets_time: bool,
    /// It can emit a record long after it has got it.
    pub holds_back: bool,
    /// The buffer of final results, if the low watermark may close its windows.
    pub closes: Option<Buffer>,
}

impl Node {
    pub fn new(name: impl Into<String>, step: Step) -> Self {
        Self { step: Some(step), ..Self::named(name) }
    }

    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// The parents, or the sink before a repartition topic.
    fn inputs(&self) -> &[usize] {
        if self.parents.is_empty() { self.fed_by.as_slice() } else { &self.parents }
    }

    pub fn with_stores(mut self, stores: &[usize]) -> Self {
        self.stores.extend(stores);
        self
    }
}

#[derive(Clone, Default)]
pub(crate) struct Graph {
    pub application_id: String,
    /// Parents come before their children.
    pub nodes: Vec<Node>,
    /// Internal topics still lack the application id here.
    pub topics: Vec<TopicSpec>,
    pub stores: Vec<StoreSpec>,
    pub on_error: OnError,
    pub on_rejected: Option<OnRejected>,
    pub in_memory: bool,
    pub renamed: BTreeMap<String, String>,
    pub problems: Vec<String>,
    copartitioned: Vec<BTreeSet<usize>>,
    names_count: u32,
}

impl Graph {
    /// Gives the next generated name.
    pub fn name(&mut self, prefix: &str) -> String {
        self.names_count += 1;
        format!("{prefix}-{:010}", self.names_count - 1)
    }

    /// Java also uses up a number for most nodes that have a name of their own.
    pub fn skip_names(&mut self, count: u32) {
        self.names_count += count;
    }

    pub fn add(&mut self, mut node: Node) -> usize {
        let id = self.nodes.len();
        // A store of another topology is already among the problems.
        node.stores.retain(|store| *store < self.stores.len());
        node.stores.sort_unstable();
        node.stores.dedup();
        for parent in &node.parents {
            self.nodes[*parent].children.push(id);
        }
        self.nodes.push(node);
        id
    }

    pub fn external_topic(&mut self, name: &str) -> usize {
        let known = self
            .topics
            .iter()
            .position(|topic| topic.kind == TopicKind::External && topic.name == name);
        known.unwrap_or_else(|| self.add_topic(TopicSpec::new(name, TopicKind::External)))
    }

    pub fn add_topic(&mut self, topic: TopicSpec) -> usize {
        self.topics.push(topic);
        self.topics.len() - 1
    }

    /// The nodes and their ancestors, as far as `back` leads.
    fn upstream(&self, nodes: &[usize], back: fn(&Node) -> &[usize]) -> BTreeSet<usize> {
        let (mut found, mut open) = (BTreeSet::new(), nodes.to_vec());
        while let Some(node) = open.pop() {
            if found.insert(node) {
                open.extend(back(&self.nodes[node]));
            }
        }
        found
    }

    /// Whether the node's windows get their records straight from repartition topics.
    ///
    /// Only then do the times in those topics tell which windows are complete. An operator in between could filter
    /// a record from the future, or hold an old one back.
    pub fn follows_repartition(&self, node: usize) -> bool {
        let has_windows = |store: &usize| {
            let StoreSpec { kind, table, .. } = &self.stores[*store];
            table.is_some() && matches!(kind, StoreKind::Window { .. } | StoreKind::Session { .. })
        };
        self.upstream(&[node], |node| &node.parents).into_iter().all(|id| {
            let node = &self.nodes[id];
            let is_first = node.parents.iter().any(|it| self.nodes[*it].parents.is_empty());
            !node.holds_back
                && !node.sets_time
                && !node.inputs().is_empty()
                && (!is_first || node.stores.iter().any(has_windows))
        })
    }

    /// Asks for old values, back to the stores that have them.
    pub fn send_old(&mut self, node: usize) {
        for node in
            self.upstream(&[node], |node| if node.emit.is_some() { &[] } else { &node.parents })
        {
            self.nodes[node].sends_old = true;
        }
    }

    pub fn keep_null_keys(&mut self, node: usize) {
        for node in self.upstream(&[node], Node::inputs) {
            self.nodes[node].keeps_null_keys = true;
        }
    }

    /// Marks the tables that feed the looked-up stores of a node. A cache in them would hide versions of a row.
    pub fn feed_lookup(&mut self, node: usize, looked_up: &[usize]) {
        let upstream = self.upstream(&[node], Node::inputs);
        for (id, store) in self.stores.iter_mut().enumerate() {
            store.feeds_lookup |=
                !looked_up.contains(&id) && store.table.is_some_and(|it| upstream.contains(&it));
        }
    }

    /// Requires the same count of partitions of all topics that feed the nodes.
    pub fn copartition(&mut self, nodes: &[usize]) {
        let upstream = self.upstream(nodes, |node| &node.parents);
        let mut topics: BTreeSet<_> =
            upstream.into_iter().filter_map(|node| self.nodes[node].role.source()).collect();
        self.copartitioned.retain(|group| {
            let apart = group.is_disjoint(&topics);
            if !apart {
                topics.extend(group);
            }
            apart
        });
        self.copartitioned.push(topics);
    }

    /// Makes the stores forward each update at once.
    ///
    /// A join of tables needs this. If both sides held an update back, each would see a value that
    /// the other has not announced, and the join would lose a deletion or retract a wrong value.
    pub fn uncache(&mut self, stores: &[usize]) {
        for (id, store) in self.stores.iter_mut().enumerate() {
            store.cached &= !stores.contains(&id);
        }
    }
}

impl Role {
    pub fn source(self) -> Option<usize> {
        if let Self::Source(topic) = self { Some(topic) } else { None }
    }

    fn sink(self) -> Option<usize> {
        if let Self::Sink(topic) = self { Some(topic) } else { None }
    }
}
