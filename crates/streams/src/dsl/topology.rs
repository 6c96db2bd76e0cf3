//! The root of a program: its sources, and the settings of the whole graph.

use super::{GlobalTable, Keys, Place, Store, Stream, Table, decode_key};
use crate::data::{Data, RawRecord};
use crate::error::{Flow, OnError, TaskError, TopologyError};
use crate::graph::{Node, Plan, Role, Step, step, wrong_type};
use crate::store::StoreKind;
use crate::task::Slot;
use crate::typed::Part;
use std::any::TypeId;
use std::fmt;
use std::sync::Arc;

/// All that an application does with records.
pub struct Topology(pub(super) Place);

impl Topology {
    /// The id names the application's group, and begins the names of its internal topics.
    pub fn new(application_id: impl Into<String>) -> Self {
        let root = Place::default();
        root.graph().application_id = application_id.into();
        Self(root)
    }

    /// Reads a topic. If a key or a value can be null, its type must be an `Option`.
    pub fn stream<K: Data, V: Data>(&mut self, topic: &str) -> Stream<K, V> {
        let shared_as = Some(TypeId::of::<(K, V)>());
        Stream::new(
            self.source(topic, Node { shared_as, ..Node::new("", read_input::<K, V>(topic)) }),
        )
    }

    /// Reads a topic, and takes each timestamp (milliseconds since 1970) from the record.
    pub fn stream_with_time<K: Data, V: Data>(
        &mut self,
        topic: &str,
        time: impl Fn(&K, &V) -> i64 + Send + Sync + 'static,
    ) -> Stream<K, V> {
        Stream::new(
            self.source(topic, read_with_time(topic, move |key, value, _| time(key, value))),
        )
    }

    /// Reads a topic as the latest value of each key. A null value deletes its key.
    pub fn table<K: Data, V: Data>(&mut self, topic: &str, store: impl Into<Store>) -> Table<K, V> {
        self.table_from(
            topic,
            store.into(),
            Node::new("", read_input::<Option<K>, Option<V>>(topic)),
        )
    }

    /// As [`table`](Self::table), with timestamps from the records. A deletion keeps its own.
    pub fn table_with_time<K: Data, V: Data>(
        &mut self,
        topic: &str,
        store: impl Into<Store>,
        time: impl Fn(&K, &V) -> i64 + Send + Sync + 'static,
    ) -> Table<K, V> {
        let source = read_with_time(topic, move |key: &Option<K>, value: &Option<V>, own| {
            key.as_ref().zip(value.as_ref()).map_or(own, |(key, value)| time(key, value))
        });
        self.table_from(topic, store.into(), source)
    }

    fn table_from<K: Data, V: Data>(
        &mut self,
        topic: &str,
        store: Store,
        source: Node,
    ) -> Table<K, V> {
        let source = self.source(topic, source);
        Table::of_rows::<Option<K>, Option<V>>(&source, source.name("KTABLE-SOURCE"), &store, None)
    }

    /// Reads all partitions of a topic into each copy of the application.
    pub fn global_table<K: Data, V: Data>(
        &mut self,
        topic: &str,
        store: impl Into<Store>,
    ) -> GlobalTable<K, V> {
        K::expect_bytes_of(topic, Part::Key);
        V::expect_bytes_of(topic, Part::Value);
        let source = self.source(topic, Node::default());
        let store = store.into().add::<K, V>(&source, "", StoreKind::KeyValue);
        let place = source.child(Node::named(source.name("KTABLE-SOURCE")).with_stores(&[store]));
        let mut graph = source.graph();
        graph.stores[store].changelog = Some(graph.external_topic(topic));
        graph.stores[store].global = true;
        GlobalTable { place, store, types: Default::default() }
    }

    pub(super) fn source(&self, topic: &str, node: Node) -> Place {
        let mut graph = self.0.graph();
        let (name, role) =
            (graph.name("KSTREAM-SOURCE"), Role::Source(graph.external_topic(topic)));
        let same = |other: &Node| {
            other.role == role && node.shared_as.is_some() && other.shared_as == node.shared_as
        };
        let known = graph.nodes.iter().position(same);
        self.0.at(known.unwrap_or_else(|| graph.add(Node { name, role, ..node })))
    }

    /// Sets the rule for bad records.
    pub fn on_error(&mut self, rule: OnError) -> &mut Self {
        self.0.graph().on_error = rule;
        self
    }

    /// Keeps all stores in memory. Each start then reads the whole changelogs.
    pub fn in_memory(&mut self) -> &mut Self {
        self.0.graph().in_memory = true;
        self
    }

    /// Renames a store or a repartition topic of [`describe`](Self::describe). A program can so
    /// take over a name that Java has generated, such as `KSTREAM-JOINTHIS-0000000004-store`.
    pub fn rename(&mut self, from: &str, to: &str) -> &mut Self {
        self.0.graph().renamed.insert(from.to_owned(), to.to_owned());
        self
    }

    /// The text of Java's `Topology.describe()`.
    pub fn describe(&self) -> String {
        let mut graph = self.0.graph().clone();
        graph.rename();
        graph.describe()
    }

    /// Checks the topology, and splits it into the subtopologies that tasks run.
    ///
    /// # Errors
    /// The topology has a problem that would also fail a start.
    pub fn plan(&self) -> Result<Arc<Plan>, TopologyError> {
        self.0.graph().clone().plan().map(Arc::new)
    }
}

impl fmt::Debug for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe())
    }
}

/// The topic chooses the context of a schema's id.
fn decode<K: Data, V: Data>(topic: &str, record: RawRecord<'_>) -> Flow<(K, V)> {
    let key = K::deserialize_in(topic, Part::Key, record.key).map_err(TaskError::bad_key)?;
    Ok((key, V::deserialize_in(topic, Part::Value, record.value).map_err(TaskError::bad_value)?))
}

fn read_input<K: Data, V: Data>(topic: &str) -> Step {
    let topic = topic.to_owned();
    step(move |cx, ()| {
        let pair = decode::<K, V>(&topic, cx.origin.record)?;
        cx.accept(cx.time)?;
        cx.forward(pair)
    })
}

/// Reads a repartition topic.
pub(super) fn read<K: Data, V: Data>(keys: Keys<K>) -> Step {
    step(move |cx, ()| {
        let record = cx.origin.record;
        let key = decode_key(keys, record.key).map_err(TaskError::bad_key)?;
        let value = V::deserialize(record.value).map_err(TaskError::bad_value)?;
        cx.accept(cx.time)?;
        cx.forward((key, value))
    })
}

/// The next record of a partition waits here, so that the source decodes it only once.
struct Head<P> {
    offset: i64,
    time: i64,
    pair: P,
}

fn head<P: Send + 'static>(slot: &mut Slot) -> Flow<&mut Option<Head<P>>> {
    slot.get_or_insert_with(|| Box::new(None::<Head<P>>)).downcast_mut().ok_or_else(wrong_type)
}

fn read_with_time<K: Data, V: Data>(
    topic: &str,
    time: impl Fn(&K, &V, i64) -> i64 + Send + Sync + 'static,
) -> Node {
    let topic = topic.to_owned();
    let take =
        Arc::new(move |slot: &mut Slot, offset, record: RawRecord<'_>| -> Flow<Head<(K, V)>> {
            if let Some(head) = head(slot)?.take().filter(|head| head.offset == offset) {
                return Ok(head);
            }
            let pair = decode::<K, V>(&topic, record)?;
            Ok(Head { offset, time: time(&pair.0, &pair.1, record.timestamp), pair })
        });
    let peek = take.clone();
    let mut node = Node::new(
        "",
        step(move |cx, ()| {
            let origin = cx.origin;
            let head = take(cx.slot(), origin.offset, origin.record)?;
            cx.accept(head.time)?;
            cx.forward(head.pair)
        }),
    );
    node.extract = Some(Arc::new(move |slot, offset, record| {
        let next = peek(slot, offset, record)?;
        Ok(head(slot)?.insert(next).time)
    }));
    node
}
