//! The map of the flow: connectors, topics, queries, streams applications and groups as one graph.
//!
//! Connect and SQL tell what they read and write. Kafka tells only what a group reads, so an application has no
//! arrow to its output topics.

use super::connectors::{self, ConnectorLinks};
use super::sql::{self, QueryLinks};
use crate::calls::Calls;
use crate::failure::Outcome;
use crate::history::{self, Lag, Sample, is_own_topic};
use crate::session::Session;
use headwater_operations::PROBE_TIMEOUT;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use ts_rs::TS;

/// Nobody can read a larger map, and its layout would hold up the page.
const NODES_MAX: usize = 120;
const EDGES_MAX: usize = 300;

#[derive(Deserialize, TS)]
struct FlowQuery {
    /// The map begins at the nodes that have this text in their names.
    search: String,
}

#[derive(Serialize, TS)]
struct Flow {
    nodes: Vec<FlowNode>,
    edges: Vec<FlowEdge>,
    /// Whether the map has reached a limit.
    is_cut: bool,
    /// A sentence for each broker or service that the map lacks.
    gaps: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, TS)]
#[serde(rename_all = "lowercase")]
enum FlowKind {
    Source,
    Topic,
    Query,
    Application,
    Group,
    Sink,
}

#[derive(Serialize, TS)]
struct FlowNode {
    kind: FlowKind,
    name: String,
    state: Option<String>,
    /// Records a second.
    rate: Option<f64>,
    lag: Lag,
    /// The SQL table that a topic holds.
    table: Option<String>,
}

/// Its ends are places in `nodes`.
#[derive(Serialize, TS)]
struct FlowEdge {
    from: usize,
    to: usize,
    is_active: bool,
}

type Key<'a> = (FlowKind, &'a str);

struct Graph<'a> {
    sample: &'a Sample,
    nodes: BTreeMap<Key<'a>, FlowNode>,
    /// Whether records move along each edge.
    edges: BTreeMap<(Key<'a>, Key<'a>), bool>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("flow", flow);
}

async fn flow(session: Arc<Session>, FlowQuery { search }: FlowQuery) -> Outcome<Flow> {
    let config = &session.config;
    let (sample, connectors, queries) = tokio::join!(
        history::latest(&session),
        ask("connectors", config.connect.is_some(), connectors::links(&session)),
        ask("SQL queries", config.sql.is_some(), sql::links(&session)),
    );
    let sample = sample?;
    let of_services = [connectors.as_ref().err(), queries.as_ref().err()].into_iter().flatten();
    let gaps = sample.gaps.iter().chain(of_services).cloned().collect();
    let (connectors, queries) = (connectors.unwrap_or_default(), queries.unwrap_or_default());
    Ok(Flow { gaps, ..Graph::new(&sample, &connectors, &queries).around(&search) })
}

async fn ask<T>(
    things: &str,
    is_set_up: bool,
    links: impl Future<Output = Outcome<Vec<T>>>,
) -> Result<Vec<T>, String> {
    if !is_set_up {
        return Ok(Vec::new());
    }
    match tokio::time::timeout(PROBE_TIMEOUT, links).await {
        Ok(links) => links
            .map_err(|failure| format!("The map cannot show the {things}. {}.", failure.message)),
        Err(_) => {
            Err(format!("The map cannot show the {things}, because their service does not answer."))
        }
    }
}

impl<'a> Graph<'a> {
    fn new(
        sample: &'a Sample,
        connectors: &'a [ConnectorLinks],
        queries: &'a [QueryLinks],
    ) -> Self {
        let mut graph = Graph { sample, nodes: BTreeMap::new(), edges: BTreeMap::new() };
        let mut shown = BTreeSet::new();
        for ConnectorLinks { name, is_source, state, topics, group } in connectors {
            shown.extend(group);
            let key = (if *is_source { FlowKind::Source } else { FlowKind::Sink }, name.as_str());
            graph.add_worker(key, state, group.as_deref());
            for topic in topics {
                match is_source {
                    true => graph.writes(key, topic),
                    false => graph.reads(key, topic, group.as_deref()),
                }
            }
        }
        for query in queries {
            let group = group_of(sample, query);
            shown.insert(group);
            let key = (FlowKind::Query, query.id.as_str());
            graph.add_worker(key, &query.state, Some(group));
            query.source_topics.iter().for_each(|topic| graph.reads(key, topic, Some(group)));
            for topic in &query.sink_topics {
                graph.writes(key, topic);
                if let Some(node) = graph.nodes.get_mut(&(FlowKind::Topic, topic.as_str())) {
                    node.table = query.sink.clone().filter(|_| query.is_table);
                }
            }
        }
        let has_own_topics = |id: &str| {
            let prefix = format!("{id}-");
            let behind = sample.topics.range(prefix.clone()..).map(|(name, _)| name);
            behind.take_while(|name| name.starts_with(&prefix)).any(|name| is_own_topic(id, name))
        };
        // The groups of services begin with `_`.
        for (id, group) in
            sample.groups.iter().filter(|it| !shown.contains(it.0) && !it.0.starts_with('_'))
        {
            let is_application = group.kind == "streams" || has_own_topics(id);
            let key =
                (if is_application { FlowKind::Application } else { FlowKind::Group }, id.as_str());
            for topic in group.topics.keys().filter(|topic| !is_own_topic(id, topic)) {
                graph.add_worker(key, &group.state, Some(id));
                graph.reads(key, topic, Some(id));
            }
        }
        graph
    }

    fn add_worker(&mut self, key: Key<'a>, state: &str, group: Option<&str>) {
        self.nodes.entry(key).or_insert_with(|| {
            let group = group.and_then(|id| self.sample.groups.get(id));
            let (rate, lag) = (None, group.map(|it| it.lag).unwrap_or_default());
            FlowNode {
                kind: key.0,
                name: key.1.to_owned(),
                state: Some(state.to_owned()),
                rate,
                lag,
                table: None,
            }
        });
    }

    /// `None` if the topic does not exist, or the user may not see it.
    fn add_topic(&mut self, name: &'a str) -> Option<(Key<'a>, bool)> {
        let (rate, kind) = (self.sample.topics.get(name)?.rate, FlowKind::Topic);
        let node = || FlowNode {
            kind,
            name: name.to_owned(),
            state: None,
            rate,
            lag: Lag::default(),
            table: None,
        };
        self.nodes.entry((kind, name)).or_insert_with(node);
        Some(((kind, name), rate > Some(0.0)))
    }

    fn writes(&mut self, writer: Key<'a>, topic: &'a str) {
        let runs = self.nodes.get(&writer).is_some_and(|it| it.state.as_deref() == Some("RUNNING"));
        if let Some((topic, grows)) = self.add_topic(topic) {
            self.edges.insert((writer, topic), runs && grows);
        }
    }

    fn reads(&mut self, reader: Key<'a>, topic: &'a str, group: Option<&str>) {
        let rate = group.and_then(|id| self.sample.groups.get(id)?.topics.get(topic)?.rate);
        if let Some((topic, _)) = self.add_topic(topic) {
            self.edges.insert((topic, reader), rate > Some(0.0));
            if let Some((node, rate)) = self.nodes.get_mut(&reader).zip(rate) {
                *node.rate.get_or_insert(0.0) += rate;
            }
        }
    }

    /// The nodes that match, and all that is joined to them. At a limit the nearest stay.
    fn around(mut self, search: &str) -> Flow {
        let search = search.trim().to_lowercase();
        let mut neighbours: BTreeMap<Key<'a>, Vec<Key<'a>>> = BTreeMap::new();
        for (from, to) in self.edges.keys() {
            neighbours.entry(*from).or_default().push(*to);
            neighbours.entry(*to).or_default().push(*from);
        }
        let starts: Vec<_> = self
            .nodes
            .keys()
            .filter(|key| key.1.to_lowercase().contains(&search))
            .copied()
            .collect();
        let (mut nodes, mut places, mut is_cut) = (Vec::new(), BTreeMap::new(), false);
        for start in starts {
            let mut waiting = VecDeque::from([start]);
            while let Some(key) = waiting.pop_front() {
                let Some(node) = self.nodes.remove(&key) else { continue };
                if nodes.len() == NODES_MAX {
                    is_cut = true;
                    break;
                }
                places.insert(key, nodes.len());
                nodes.push(node);
                waiting.extend(neighbours.get(&key).into_iter().flatten());
            }
        }
        let mut edges = self.edges.iter().filter_map(|((from, to), is_active)| {
            Some(FlowEdge { from: *places.get(from)?, to: *places.get(to)?, is_active: *is_active })
        });
        let kept = edges.by_ref().take(EDGES_MAX).collect();
        Flow { nodes, edges: kept, is_cut: is_cut || edges.next().is_some(), gaps: Vec::new() }
    }
}

/// A query's group may have a hexadecimal suffix. Empty groups of earlier runs may still exist.
fn group_of<'a>(sample: &'a Sample, query: &'a QueryLinks) -> &'a String {
    let later = sample.groups.range(query.group.clone()..);
    let ends = later.map_while(|(id, group)| Some((id, group, id.strip_prefix(&query.group)?)));
    let is_suffix =
        |end: &str| end.strip_prefix('_').is_some_and(|it| u64::from_str_radix(it, 16).is_ok());
    let runs = ends.filter(|(_, _, end)| end.is_empty() || is_suffix(end));
    runs.min_by_key(|(_, group, _)| group.members == 0).map_or(&query.group, |(id, ..)| id)
}
