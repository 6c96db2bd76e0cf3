//! Checks a graph, names its internal topics, and cuts it into subtopologies.

use super::{Graph, Node, Role};
use crate::error::{OnError, OnRejected, TopologyError};
use crate::store::{StoreKind, StoreSpec};
use std::collections::BTreeSet;

/// Java's `windowstore.changelog.additional.retention.ms`.
const ADDITIONAL_RETENTION_MS: i64 = 86_400_000;
const NAME_BYTES_MAX: usize = 249;

/// A checked topology. A topic or a store is named by its index here.
pub struct Plan {
    /// The group's id, and the prefix of the internal topics.
    pub application_id: String,
    /// All topics that the application reads or writes.
    pub topics: Vec<TopicSpec>,
    /// All stores.
    pub stores: Vec<StoreSpec>,
    /// The parts that have tasks.
    pub subtopologies: Vec<Subtopology>,
    /// Java's text.
    pub description: String,
    pub(crate) nodes: Vec<Node>,
    /// The source node of each topic that a task reads.
    pub(crate) readers: Vec<Option<usize>>,
    pub(crate) skips_errors: bool,
    pub(crate) on_rejected: Option<OnRejected>,
    pub(crate) dead_letters: Option<usize>,
}

/// The purpose of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicKind {
    /// The user creates it.
    External,
    /// It moves records between subtopologies.
    Repartition,
    /// It restores a store.
    Changelog,
}

/// A topic of a topology.
#[derive(Clone, Debug)]
pub struct TopicSpec {
    /// The full name.
    pub name: String,
    /// The purpose.
    pub kind: TopicKind,
    /// The count that the topology asks for.
    pub partitions: Option<i32>,
    /// The settings of an internal topic.
    pub configs: Vec<(String, String)>,
}

impl TopicSpec {
    pub(crate) fn new(name: &str, kind: TopicKind) -> Self {
        Self { name: name.to_owned(), kind, partitions: None, configs: Vec::new() }
    }

    fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.configs.push((name.to_owned(), value.to_string()));
        self
    }

    pub(crate) fn repartition(name: &str) -> Self {
        Self::new(name, TopicKind::Repartition)
            .with("cleanup.policy", "delete")
            .with("message.timestamp.type", "CreateTime")
            .with("retention.ms", -1)
            .with("segment.bytes", 50 << 20)
    }

    fn changelog(store: &StoreSpec) -> Self {
        let topic = |policy| {
            Self::new(&format!("{}-changelog", store.name), TopicKind::Changelog)
                .with("cleanup.policy", policy)
                .with("message.timestamp.type", "CreateTime")
        };
        let kept = store.kind.retention().saturating_add(ADDITIONAL_RETENTION_MS);
        match store.kind {
            StoreKind::KeyValue | StoreKind::Buffer => topic("compact"),
            StoreKind::Versioned { .. } => topic("compact").with("min.compaction.lag.ms", kept),
            StoreKind::Window { .. } | StoreKind::Session { .. } => {
                topic("compact,delete").with("retention.ms", kept)
            }
        }
    }
}

/// Operators that records or stores connect. It has one task for each partition.
#[derive(Clone, Debug)]
pub struct Subtopology {
    /// Java's number. Global tables use up numbers, too.
    pub id: u32,
    /// The topics that it reads.
    pub sources: Vec<usize>,
    /// The topics that it writes, without changelogs and dead letters.
    pub sinks: Vec<usize>,
    /// Its stores, without the global ones.
    pub stores: Vec<usize>,
    /// Groups of topics that need the same count of partitions.
    pub copartitioned: Vec<Vec<usize>>,
    pub(crate) nodes: Vec<usize>,
}

impl Graph {
    pub fn plan(mut self) -> Result<Plan, TopologyError> {
        self.rename();
        let description = self.describe();
        for store in &mut self.stores {
            store.in_memory |= self.in_memory;
            if !store.global {
                store.changelog = Some(self.topics.len());
                self.topics.push(TopicSpec::changelog(store));
            }
        }
        for topic in self.topics.iter_mut().filter(|topic| topic.kind != TopicKind::External) {
            topic.name = format!("{}-{}", self.application_id, topic.name);
        }
        let dead_letters = match self.on_error.clone() {
            OnError::DeadLetter(topic) => Some(self.external_topic(&topic)),
            OnError::Fail | OnError::Skip => None,
        };
        self.check(dead_letters);
        if !self.problems.is_empty() {
            return Err(TopologyError(self.problems));
        }
        let mut subtopologies = self.parts();
        subtopologies.retain(|part| !self.is_global(part));
        let mut readers = vec![None; self.topics.len()];
        for &node in subtopologies.iter().flat_map(|part| &part.nodes) {
            if let Role::Source(topic) = self.nodes[node].role {
                readers[topic] = Some(node);
            }
        }
        let Self { application_id, topics, stores, nodes, on_error, on_rejected, .. } = self;
        let skips_errors = on_error != OnError::Fail;
        Ok(Plan {
            application_id,
            topics,
            stores,
            subtopologies,
            description,
            nodes,
            readers,
            skips_errors,
            on_rejected,
            dead_letters,
        })
    }

    pub fn rename(&mut self) {
        let topics = self.topics.iter_mut().filter(|topic| topic.kind == TopicKind::Repartition);
        for name in topics
            .map(|topic| &mut topic.name)
            .chain(self.stores.iter_mut().map(|store| &mut store.name))
        {
            if let Some(new) = self.renamed.remove(name) {
                *name = new;
            }
        }
        for name in self.renamed.keys() {
            self.problems.push(format!("no store or repartition topic has the name {name:?}"));
        }
    }

    fn check(&mut self, dead_letters: Option<usize>) {
        let names = [("application id", &self.application_id)].into_iter();
        let names = names.chain(self.stores.iter().map(|store| ("store", &store.name)));
        let mut seen = BTreeSet::new();
        for (what, name) in names.chain(self.topics.iter().map(|topic| ("topic", &topic.name))) {
            let legal =
                name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
            if !legal || name.len() > NAME_BYTES_MAX || ["", ".", ".."].contains(&name.as_str()) {
                self.problems.push(format!("the {what} {name:?} needs 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-'"));
            } else if !seen.insert((what, name)) {
                self.problems.push(format!("two operators use the {what} {name:?}"));
            }
        }
        let mut read = BTreeSet::new();
        for topic in self.nodes.iter().filter_map(|node| node.role.source()) {
            let name = &self.topics[topic].name;
            if !read.insert(topic) {
                self.problems.push(format!(
                    "two sources read the topic {name:?}: read it once, and use the result twice"
                ));
            }
            if dead_letters == Some(topic) {
                self.problems.push(format!("the dead letter topic {name:?} is also an input"));
            }
        }
        if read.is_empty() {
            self.problems.push("it reads no topic".to_owned());
        }
        for (id, store) in self.stores.iter().enumerate() {
            if !self.nodes.iter().any(|node| node.stores.contains(&id)) {
                self.problems.push(format!("no processor uses the store {:?}", store.name));
            }
        }
    }

    pub(super) fn is_global(&self, part: &Subtopology) -> bool {
        part.stores.iter().any(|store| self.stores[*store].global)
    }

    /// The connected parts, in the order of their first nodes.
    pub(super) fn parts(&self) -> Vec<Subtopology> {
        let mut users = vec![Vec::new(); self.stores.len()];
        for (id, node) in self.nodes.iter().enumerate() {
            node.stores.iter().for_each(|store| users[*store].push(id));
        }
        let mut left: BTreeSet<_> = (0..self.nodes.len()).collect();
        let mut parts = Vec::new();
        while let Some(first) = left.pop_first() {
            let (mut nodes, mut open) = (Vec::new(), vec![first]);
            while let Some(id) = open.pop() {
                nodes.push(id);
                let Node { parents, children, stores, .. } = &self.nodes[id];
                let sharing = stores.iter().flat_map(|store| &users[*store]);
                open.extend(
                    parents
                        .iter()
                        .chain(children)
                        .chain(sharing)
                        .filter(|other| left.remove(other)),
                );
            }
            nodes.sort_unstable();
            let members = || nodes.iter().map(|node| &self.nodes[*node]);
            let sources = distinct(members().filter_map(|node| node.role.source()));
            let groups = self.copartitioned.iter().filter(|group| {
                group.len() > 1 && sources.iter().any(|topic| group.contains(topic))
            });
            parts.push(Subtopology {
                id: parts.len() as u32,
                copartitioned: groups.map(|group| group.iter().copied().collect()).collect(),
                sinks: distinct(members().filter_map(|node| node.role.sink())),
                stores: distinct(members().flat_map(|node| node.stores.iter().copied())),
                sources,
                nodes,
            });
        }
        parts
    }
}

fn distinct(indexes: impl Iterator<Item = usize>) -> Vec<usize> {
    indexes.collect::<BTreeSet<_>>().into_iter().collect()
}
