//! Streams, and their operators without state.

use super::topology::read;
use super::{Keys, Place, Store, Table, pass};
use crate::data::{Data, Item, encode, null_test};
use crate::error::{BoxError, Flow, TaskError};
use crate::graph::{Node, Role, Step, step};
use crate::task::{Cx, Finish, Route};
use crate::typed::Serialize;
use std::marker::PhantomData;
use std::sync::Arc;

/// A sequence of records. If several operators use a stream, each gets every record.
#[derive(Clone)]
pub struct Stream<K, V> {
    pub(super) place: Place,
    pub(super) keys: Keys<K>,
    /// The keys may have changed, so an operator with state needs a repartition topic.
    pub(super) rekeyed: bool,
    values: PhantomData<fn() -> V>,
}

impl<K: Item, V: Item> Stream<K, V> {
    pub(super) fn new(place: Place) -> Self {
        Self::partitioned(place, None)
    }

    pub(super) fn partitioned(place: Place, keys: Keys<K>) -> Self {
        Self { place, keys, rekeyed: false, values: PhantomData }
    }

    pub(super) fn rekeyed(place: Place) -> Self {
        Self { rekeyed: true, ..Self::new(place) }
    }

    pub(super) fn same_keys<W>(&self, place: Place) -> Stream<K, W> {
        Stream { place, keys: self.keys, rekeyed: self.rekeyed, values: PhantomData }
    }

    pub(super) fn then(
        &self,
        prefix: &str,
        run: impl Fn(&mut Cx<'_>, (K, V)) -> Flow + Send + Sync + 'static,
    ) -> Place {
        self.place.then(prefix, step(run))
    }

    /// Keeps the records that pass the test.
    pub fn filter(&self, test: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self {
        self.same_keys(self.then("KSTREAM-FILTER", move |cx, pair| {
            if test(&pair.0, &pair.1) { cx.forward(pair) } else { Ok(()) }
        }))
    }

    /// Changes keys and values. A later operator with state repartitions the records.
    pub fn map<L: Item, W: Item>(
        &self,
        map: impl Fn(K, V) -> (L, W) + Send + Sync + 'static,
    ) -> Stream<L, W> {
        self.try_map(move |key, value| Ok(map(key, value)))
    }

    /// As [`map`](Self::map). An error follows the topology's [rule](crate::OnError).
    pub fn try_map<L: Item, W: Item>(
        &self,
        map: impl Fn(K, V) -> Result<(L, W), BoxError> + Send + Sync + 'static,
    ) -> Stream<L, W> {
        Stream::rekeyed(self.then("KSTREAM-MAP", move |cx, (key, value)| {
            cx.forward(map(key, value).map_err(TaskError::returned)?)
        }))
    }

    /// Changes the values.
    pub fn map_values<W: Item>(
        &self,
        map: impl Fn(V) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.try_map_values(move |value| Ok(map(value)))
    }

    /// As [`map_values`](Self::map_values). An error follows the topology's [rule](crate::OnError).
    pub fn try_map_values<W: Item>(
        &self,
        map: impl Fn(V) -> Result<W, BoxError> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.same_keys(self.then("KSTREAM-MAPVALUES", move |cx, (key, value)| {
            cx.forward((key, map(value).map_err(TaskError::returned)?))
        }))
    }

    /// Changes the values by async code. Each task runs up to `limit` calls at once, and keeps the
    /// order of the records. A commit waits for all calls. After a crash a call may run again.
    pub fn map_async<W: Item, F>(
        &self,
        limit: usize,
        call: impl Fn(K, V) -> F + Send + Sync + 'static,
    ) -> Stream<K, W>
    where
        F: Future<Output = Result<W, BoxError>> + Send + 'static,
    {
        self.place.require(limit > 0, "the limit of map_async must be at least 1");
        let call = Arc::new(call);
        self.same_keys(self.then("KSTREAM-MAPVALUES", move |cx, (key, value)| {
            let call = call.clone();
            cx.start_call(
                limit,
                Box::pin(async move {
                    let result = call(key.clone(), value).await.map_err(TaskError::returned);
                    Box::new(move |cx: &mut Cx<'_>| cx.forward((key, result?))) as Finish
                }),
            );
            Ok(())
        }))
    }

    /// Turns each record into any number of records.
    pub fn flat_map<L: Item, W: Item, I: IntoIterator<Item = (L, W)>>(
        &self,
        map: impl Fn(K, V) -> I + Send + Sync + 'static,
    ) -> Stream<L, W> {
        Stream::rekeyed(self.then("KSTREAM-FLATMAP", move |cx, (key, value)| {
            map(key, value).into_iter().try_for_each(|pair| cx.forward(pair))
        }))
    }

    /// Turns each value into any number of values.
    pub fn flat_map_values<W: Item, I: IntoIterator<Item = W>>(
        &self,
        map: impl Fn(V) -> I + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.same_keys(self.then("KSTREAM-FLATMAPVALUES", move |cx, (key, value)| {
            map(value).into_iter().try_for_each(|value| cx.forward((key.clone(), value)))
        }))
    }

    /// A `flat_map` whose node's name begins with `kind`, and which causes no repartition.
    /// `map` sets its flag to have the record counted and logged as skipped.
    pub fn flat_map_raw<W: Item, I: IntoIterator<Item = (K, W)>>(
        &self,
        kind: &str,
        map: impl Fn(K, V, &mut bool) -> I + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.same_keys(self.then(kind, move |cx, (key, value)| {
            let mut is_skipped = false;
            let pairs = map(key, value, &mut is_skipped);
            if is_skipped {
                cx.drop_record()?;
            }
            pairs.into_iter().try_for_each(|pair| cx.forward(pair))
        }))
    }

    /// Changes the keys.
    pub fn select_key<L: Item>(
        &self,
        select: impl Fn(&K, &V) -> L + Send + Sync + 'static,
    ) -> Stream<L, V> {
        Stream::rekeyed(self.then("KSTREAM-KEY-SELECT", move |cx, (key, value)| {
            cx.forward((select(&key, &value), value))
        }))
    }

    /// Shows each record to the closure. After a crash the closure may see a record again.
    pub fn peek(&self, look: impl Fn(&K, &V) + Send + Sync + 'static) -> Self {
        self.same_keys(self.then("KSTREAM-PEEK", move |cx, pair| {
            look(&pair.0, &pair.1);
            cx.forward(pair)
        }))
    }

    /// Gives each record to the closure. After a crash the closure may get a record again.
    pub fn for_each(&self, take: impl Fn(K, V) + Send + Sync + 'static) {
        self.then("KSTREAM-FOREACH", move |_, (key, value)| {
            take(key, value);
            Ok(())
        });
    }

    /// The records of both streams.
    pub fn merge(&self, other: &Self) -> Self {
        let mut parents = vec![self.place.node, self.place.adopt(&other.place).node];
        parents.dedup();
        let node =
            Node { parents, ..Node::new(self.place.name("KSTREAM-MERGE"), pass::<(K, V)>()) };
        Self { rekeyed: self.rekeyed || other.rekeyed, ..self.same_keys(self.place.add(node)) }
    }

    /// Gives the records that pass the test, and the others.
    pub fn split(&self, test: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> (Self, Self) {
        let fork = self.then("KSTREAM-BRANCH", move |cx, pair| {
            cx.call(cx.node().children[usize::from(!test(&pair.0, &pair.1))], &mut Some(pair));
            Ok(())
        });
        let name = fork.graph().nodes[fork.node].name.clone();
        fork.graph().skip_names(2);
        [1, 0]
            .map(|number| {
                self.same_keys(fork.child(Node::new(format!("{name}{number}"), pass::<(K, V)>())))
            })
            .into()
    }

    /// Promises that each key is still in its own partition, so no operator repartitions.
    pub fn assume_partitioned(&self) -> Self {
        Self::partitioned(self.place.clone(), self.keys)
    }

    /// Writes the records to a topic. All windows of a key go to the key's partition.
    pub fn to(&self, topic: &str)
    where
        K: Serialize,
        V: Serialize,
    {
        let topic = self.place.graph().external_topic(topic);
        let write = write::<K, V>(topic, self.keys.map_or(0, |keys| keys.suffix_bytes));
        self.place.child(Node {
            role: Role::Sink(topic),
            ..Node::new(self.place.name("KSTREAM-SINK"), write)
        });
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Moves each record to the partition of its key, through the topic `APP-NAME-repartition`.
    /// As in Java, this drops records without a key, unless a left or outer join follows.
    pub fn repartition(&self, name: &str) -> Self {
        self.through(name, None, &|topic| write::<K, V>(topic, 0))
    }

    /// As [`repartition`](Self::repartition), with a fixed count of partitions.
    pub fn repartition_into(&self, name: &str, partitions: i32) -> Self {
        self.place.require(partitions > 0, "a repartition topic needs at least 1 partition");
        self.through(name, Some(partitions), &|topic| write::<K, V>(topic, 0))
    }

    /// As [`repartition`](Self::repartition), but the bytes from `route` choose the partition. A
    /// record can so reach the task that reads the same key in another format.
    ///
    /// The caller must place both sides of a join alike, and nothing checks that. Queries by key
    /// and foreign-key joins look in the partition of the key's own bytes, so they would miss rows behind it.
    pub fn repartition_by(
        &self,
        name: &str,
        route: impl Fn(&K) -> Result<Vec<u8>, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let route = Arc::new(route);
        self.through(name, None, &|topic| {
            let route = route.clone();
            step(move |cx, (key, value): (K, V)| {
                let (bytes, value) = (encode(&key)?, encode(&value)?);
                let place = bytes.as_bytes().map(|_| route(&key)).transpose();
                let place = place.map_err(TaskError::returned)?;
                let route = place.as_deref().map_or(Route::Any, Route::Key);
                cx.send_to(topic, route, bytes.as_bytes(), value.as_bytes());
                Ok(())
            })
        })
    }

    /// Keeps the latest value of each key. A null value deletes its key.
    pub fn to_table(&self, store: impl Into<Store>) -> Table<K, V> {
        let store = store.into();
        self.place.graph().skip_names(1);
        Table::of_rows::<K, V>(&self.by_key(&store.name), store.name.clone(), &store, self.keys)
    }

    /// Repartitions if the keys may have changed.
    pub(super) fn by_key(&self, name: &str) -> Place {
        if self.rekeyed { self.repartition(name).place } else { self.place.clone() }
    }

    fn through(&self, name: &str, partitions: Option<i32>, write: &dyn Fn(usize) -> Step) -> Self {
        let is_null = null_test::<K>();
        let filter = step(move |cx, pair: (K, V)| {
            if cx.node().keeps_null_keys || !is_null(&pair.0) {
                return cx.forward(pair);
            }
            cx.report_drop(false);
            Ok(())
        });
        let read = read::<K, V>(self.keys);
        Self::partitioned(self.place.repartition(name, partitions, filter, write, read), self.keys)
    }
}

impl<K: Data, V: Data> Stream<K, Option<V>> {
    /// As [`to_table`](Self::to_table), for a table whose values lack the `Option`.
    pub fn changes_to_table(&self, store: impl Into<Store>) -> Table<K, V> {
        let store = store.into();
        let parent = self.by_key(&store.name);
        Table::of_rows::<K, Option<V>>(&parent, store.name.clone(), &store, self.keys)
    }
}

impl Place {
    fn repartition(
        &self,
        name: &str,
        partitions: Option<i32>,
        filter: Step,
        write: &dyn Fn(usize) -> Step,
        read: Step,
    ) -> Self {
        let name = format!("{}-repartition", name.strip_suffix("-repartition").unwrap_or(name));
        let node = |suffix, step| Node::new(format!("{name}-{suffix}"), step);
        let filter = node("filter", filter);
        self.graph().skip_names(3);
        // Several aggregations of one group share the topic. Its three nodes follow each other.
        let known = self
            .graph()
            .nodes
            .iter()
            .position(|other| other.name == filter.name && other.parents == [self.node]);
        if let Some(filter) = known {
            return self.at(filter + 2);
        }
        let topic = self.repartition_topic(&name, partitions);
        self.child(filter).through(topic, node("sink", write(topic)), node("source", read))
    }
}

fn write<K: Item + Serialize, V: Item + Serialize>(topic: usize, suffix_bytes: usize) -> Step {
    step(move |cx, (key, value): (K, V)| {
        let (key, value) = (encode(&key)?, encode(&value)?);
        let route = key
            .as_bytes()
            .map_or(Route::Any, |key| Route::Key(&key[..key.len().saturating_sub(suffix_bytes)]));
        cx.send_to(topic, route, key.as_bytes(), value.as_bytes());
        Ok(())
    })
}
