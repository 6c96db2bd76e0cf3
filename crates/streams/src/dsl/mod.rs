//! The typed handles with which a program builds its topology.
//!
//! A call never fails. It notes each problem in the graph, and the start reports them all.

#![allow(clippy::indexing_slicing, reason = "a handle holds an index that its own graph gave out")]

pub(crate) mod buffered;
mod foreign;
mod grouped;
mod joins;
mod processor;
pub(crate) mod raw;
mod stores;
mod stream;
mod table;
mod topology;
mod windows;

pub use grouped::{Cogrouped, Grouped, GroupedTable, Sessions};
pub use processor::{Context, Processor};
pub use raw::SourceRecord;
pub use stores::{KeyValueStore, SessionStore, Store, StoreId, VersionedStore, WindowStore};
pub use stream::Stream;
pub use table::{GlobalTable, Table};
pub use topology::Topology;
pub use windows::{
    DAY, HOUR, Hopping, JoinWindow, MINUTE, SECOND, Session, Sliding, Suppress, Tumbling, Windows,
};

use crate::data::{Data, Item};
use crate::graph::{Graph, Node, Role, Step, TopicSpec, step};
use crate::typed::FormatError;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A node of a graph under construction.
#[derive(Clone, Default)]
struct Place {
    graph: Arc<Mutex<Graph>>,
    node: usize,
}

impl Place {
    fn graph(&self) -> MutexGuard<'_, Graph> {
        self.graph.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn name(&self, prefix: &str) -> String {
        self.graph().name(prefix)
    }

    fn require(&self, holds: bool, problem: &str) {
        if !holds {
            self.graph().problems.push(problem.to_owned());
        }
    }

    fn at(&self, node: usize) -> Self {
        Self { graph: self.graph.clone(), node }
    }

    fn add(&self, node: Node) -> Self {
        self.at(self.graph().add(node))
    }

    fn child(&self, node: Node) -> Self {
        self.add(Node { parents: vec![self.node], ..node })
    }

    /// Adds a child with a generated name.
    fn then(&self, prefix: &str, step: Step) -> Self {
        self.child(Node::new(self.name(prefix), step))
    }

    /// Gives the other place, if it belongs to this graph. Otherwise neither graph will start.
    fn adopt(&self, other: &Self) -> Self {
        let same = Arc::ptr_eq(&self.graph, &other.graph);
        for place in [self, other] {
            place.require(same, "an operator combines parts of two topologies");
        }
        if same { other.clone() } else { self.clone() }
    }

    fn repartition_topic(&self, name: &str, partitions: Option<i32>) -> usize {
        self.graph().add_topic(TopicSpec { partitions, ..TopicSpec::repartition(name) })
    }

    /// Adds the sink and the source of a repartition topic, and gives the source.
    fn through(&self, topic: usize, mut sink: Node, source: Node) -> Self {
        sink.parents.push(self.node);
        let sink = self.add(Node { role: Role::Sink(topic), ..sink });
        self.add(Node { role: Role::Source(topic), fed_by: Some(sink.node), ..source })
    }
}

fn pass<I: Item>() -> Step {
    step(|cx, item: I| cx.forward(item))
}

/// Facts about keys with a window, which the keys' bytes do not tell.
struct WindowKeys<K> {
    size: i64,
    /// A window closes this long after its end.
    grace: i64,
    /// The end belongs to the window.
    is_inclusive: bool,
    /// The count of bytes behind the records' key.
    suffix_bytes: usize,
    end: fn(&K) -> i64,
    set_size: fn(&mut K, i64),
}

impl<K> Clone for WindowKeys<K> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K> Copy for WindowKeys<K> {}

type Keys<K> = Option<WindowKeys<K>>;

fn decode_key<K: Data>(keys: Keys<K>, bytes: Option<&[u8]>) -> Result<K, FormatError> {
    let mut key = K::deserialize(bytes)?;
    if let Some(keys) = keys {
        (keys.set_size)(&mut key, keys.size);
    }
    Ok(key)
}
