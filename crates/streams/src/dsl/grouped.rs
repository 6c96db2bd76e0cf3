//! Groups of records or rows, and their aggregations.

use super::{Context, Keys, Place, Session, Store, StoreId, Stream, Table, WindowKeys, Windows};
use crate::data::{Change, Data, InSession, Item, Windowed, encode, fill, null_test, stored};
use crate::error::{Flow, TaskError};
use crate::graph::{Node, Step, step, wrong_type};
use crate::operators::aggregate::{Shape, Uses};
use crate::operators::formats::{parse_change, write_change};
use crate::store::StoreKind;
use crate::task::{Cx, Update};
use std::marker::PhantomData;
use std::sync::{Arc, OnceLock};

type Merge<K, A> = Option<Arc<dyn Fn(&K, A, A) -> A + Send + Sync>>;
type Init<A> = Arc<dyn Fn() -> A + Send + Sync>;
type MakeStep<K, A> = Arc<dyn Fn(Shape, usize, Init<A>, Merge<K, A>) -> Step + Send + Sync>;

/// Records in groups by `K`. `R` is the key of the results: `K`, or `K` with a window.
#[derive(Clone)]
pub struct Grouped<K, V, R = K> {
    stream: Stream<K, V>,
    name: Option<String>,
    shape: Shape,
    keys: Keys<R>,
}

impl<K: Item, V: Data> Stream<K, V> {
    /// Groups the records by a new key, through the topic `APP-NAME-repartition`.
    pub fn group_by<L: Data>(
        &self,
        name: &str,
        select: impl Fn(&K, &V) -> L + Send + Sync + 'static,
    ) -> Grouped<L, V> {
        let stream = self.select_key(select);
        stream.place.graph().nodes[stream.place.node].name = name.to_owned();
        Grouped { name: Some(name.to_owned()), ..stream.group_by_key() }
    }

    /// Groups the records by their key. If it has changed, they pass `APP-STORE-repartition`.
    pub fn group_by_key(&self) -> Grouped<K, V> {
        Grouped { stream: self.clone(), name: None, shape: Shape::Whole, keys: self.keys }
    }
}

impl<K: Data, V: Data> Grouped<K, V> {
    /// Aggregates each window by itself. A record for a closed window is dropped and counted.
    pub fn windowed(&self, windows: impl Into<Windows>) -> Grouped<K, V, Windowed<K>> {
        let (shape, keys) = in_windows(windows.into());
        Grouped { stream: self.stream.clone(), name: self.name.clone(), shape, keys }
    }

    /// Aggregates each session by itself.
    pub fn sessions(&self, session: Session) -> Sessions<K, V> {
        let (shape, keys) = in_sessions(session);
        Sessions(Grouped { stream: self.stream.clone(), name: self.name.clone(), shape, keys })
    }

    /// Begins an aggregation that several streams add to.
    pub fn cogroup<A: Data>(
        &self,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Cogrouped<K, A> {
        Cogrouped {
            place: self.stream.place.clone(),
            inputs: Vec::new(),
            shape: self.shape,
            keys: self.keys,
            merge: None,
        }
        .cogroup(self, add)
    }
}

impl<K: Data, V: Data, R: Data> Grouped<K, V, R> {
    /// Counts the records.
    pub fn count(&self, store: impl Into<Store>) -> Table<R, i64> {
        self.aggregate(store, || 0_i64, |_, _, count| count.wrapping_add(1))
    }

    /// Combines the result so far with each further value.
    pub fn reduce(
        &self,
        store: impl Into<Store>,
        reduce: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Table<R, V> {
        self.build("KSTREAM-REDUCE", &store.into(), None, move |_, value, sum| {
            reduced(sum, value, &reduce)
        })
    }

    /// Adds each value to an aggregate that starts as `init()`.
    pub fn aggregate<A: Data>(
        &self,
        store: impl Into<Store>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<R, A> {
        self.build("KSTREAM-AGGREGATE", &store.into(), None, move |key, value, sum| {
            add(key, value, sum.unwrap_or_else(&init))
        })
    }

    /// As [`aggregate`](Self::aggregate), but `add` may use the `others`. It also gets the start of the window, or 0.
    pub fn aggregate_raw<A: Data>(
        &self,
        store: impl Into<Store>,
        others: &[StoreId],
        add: impl Fn(&mut Context<'_, (), ()>, &K, i64, V, Option<A>) -> Result<A, TaskError>
        + Send
        + Sync
        + 'static,
    ) -> Table<R, A> {
        self.build_with(
            "KSTREAM-AGGREGATE",
            &store.into(),
            others,
            None,
            move |cx, key, start, value, sum| add(&mut Context::new(cx), key, start, value, sum),
        )
    }

    fn build<A: Data>(
        &self,
        prefix: &str,
        store: &Store,
        merge: Merge<K, A>,
        add: impl Fn(&K, V, Option<A>) -> A + Send + Sync + 'static,
    ) -> Table<R, A> {
        self.build_with(prefix, store, &[], merge, move |_, key, _, value, sum| {
            Ok(add(key, value, sum))
        })
    }

    fn build_with<A: Data>(
        &self,
        prefix: &str,
        store: &Store,
        others: &[StoreId],
        merge: Merge<K, A>,
        add: impl Fn(&mut Cx<'_>, &K, i64, V, Option<A>) -> Flow<A> + Send + Sync + 'static,
    ) -> Table<R, A> {
        let name = self.stream.place.name(prefix);
        let parent = self.by_key(store);
        let store = store.add::<K, A>(&parent, "", kind_of(self.shape, store, &parent));
        let node = Node::new(name, adder(self.shape, store, merge, add))
            .with_stores(&listed(store, others));
        Table::stored(parent.child(node), store, self.keys)
    }

    fn by_key(&self, store: &Store) -> Place {
        self.stream.by_key(self.name.as_ref().unwrap_or(&store.name))
    }
}

/// Records in groups by key and session. When sessions merge, the table deletes the old ones.
#[derive(Clone)]
pub struct Sessions<K, V>(Grouped<K, V, InSession<K>>);

impl<K: Data, V: Data> Sessions<K, V> {
    /// Counts the records.
    pub fn count(&self, store: impl Into<Store>) -> Table<InSession<K>, i64> {
        self.aggregate(
            store,
            || 0_i64,
            |_, _, count| count.wrapping_add(1),
            |_, one, other| one.wrapping_add(other),
        )
    }

    /// Combines the result so far with each further value, and with other sessions.
    pub fn reduce(
        &self,
        store: impl Into<Store>,
        reduce: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Table<InSession<K>, V> {
        let reduce = Arc::new(reduce);
        let merge = reduce.clone();
        let merge: Merge<K, V> = Some(Arc::new(move |_, one, other| merge(one, other)));
        self.0.build("KSTREAM-REDUCE", &store.into(), merge, move |_, value, sum| {
            reduced(sum, value, &*reduce)
        })
    }

    /// Adds each value to an aggregate. `merge` combines two sessions that a record connects.
    pub fn aggregate<A: Data>(
        &self,
        store: impl Into<Store>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        merge: impl Fn(&K, A, A) -> A + Send + Sync + 'static,
    ) -> Table<InSession<K>, A> {
        self.0.build(
            "KSTREAM-AGGREGATE",
            &store.into(),
            Some(Arc::new(merge)),
            move |key, value, sum| add(key, value, sum.unwrap_or_else(&init)),
        )
    }
}

/// Several grouped streams that add to one aggregate `A`.
#[derive(Clone)]
pub struct Cogrouped<K, A, R = K> {
    place: Place,
    inputs: Vec<Input<K, A>>,
    shape: Shape,
    keys: Keys<R>,
    merge: Merge<K, A>,
}

#[derive(Clone)]
struct Input<K, A> {
    by_key: Arc<dyn Fn(&Store) -> Place + Send + Sync>,
    step: MakeStep<K, A>,
}

impl<K: Data, A: Data> Cogrouped<K, A> {
    /// Adds a further stream.
    #[must_use]
    pub fn cogroup<V: Data>(
        mut self,
        group: &Grouped<K, V>,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Self {
        let (group, add) = (group.clone(), Arc::new(add));
        let step: MakeStep<K, A> = Arc::new(move |shape, store, init, merge| {
            let add = add.clone();
            adder(shape, store, merge, move |_, key, _, value, sum| {
                Ok(add(key, value, sum.unwrap_or_else(&*init)))
            })
        });
        self.inputs.push(Input { by_key: Arc::new(move |store| group.by_key(store)), step });
        self
    }

    /// Aggregates each window by itself.
    pub fn windowed(self, windows: impl Into<Windows>) -> Cogrouped<K, A, Windowed<K>> {
        let (shape, keys) = in_windows(windows.into());
        Cogrouped { place: self.place, inputs: self.inputs, shape, keys, merge: None }
    }

    /// Aggregates each session by itself. `merge` combines two sessions that a record connects.
    pub fn sessions(
        self,
        session: Session,
        merge: impl Fn(&K, A, A) -> A + Send + Sync + 'static,
    ) -> Cogrouped<K, A, InSession<K>> {
        let (shape, keys) = in_sessions(session);
        Cogrouped {
            place: self.place,
            inputs: self.inputs,
            shape,
            keys,
            merge: Some(Arc::new(merge)),
        }
    }
}

impl<K: Data, A: Data, R: Data> Cogrouped<K, A, R> {
    /// Each aggregate starts as `init()`.
    pub fn aggregate(
        &self,
        store: impl Into<Store>,
        init: impl Fn() -> A + Send + Sync + 'static,
    ) -> Table<R, A> {
        let (store, init, place) = (store.into(), Arc::new(init), &self.place);
        let mut parents: Vec<_> =
            self.inputs.iter().map(|input| place.adopt(&(input.by_key)(&store)).node).collect();
        place.graph().copartition(&parents);
        let store = store.add::<K, A>(place, "", kind_of(self.shape, &store, place));
        for (input, parent) in self.inputs.iter().zip(&mut parents) {
            let step = (input.step)(self.shape, store, init.clone(), self.merge.clone());
            let node = Node::new(place.name("COGROUPKSTREAM-AGGREGATE"), step);
            *parent = place.at(*parent).child(node.with_stores(&[store])).node;
        }
        let merge = Node { parents, ..Node::named(place.name("COGROUPKSTREAM-MERGE")) };
        Table::stored(place.add(merge), store, self.keys)
    }
}

/// The rows of a table in groups. An update subtracts the old value, and adds the new one.
#[derive(Clone)]
pub struct GroupedTable<K, V> {
    place: Place,
    name: String,
    partitions: Option<i32>,
    /// The source of the repartition topic, which all aggregations share.
    source: Arc<OnceLock<Place>>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Data, V: Item> Table<K, V> {
    /// Groups the rows by a new key, through the topic `APP-NAME-repartition`.
    pub fn group_by<L: Data, W: Data>(
        &self,
        name: &str,
        select: impl Fn(K, V) -> (L, W) + Send + Sync + 'static,
    ) -> GroupedTable<L, W> {
        self.place.graph().skip_names(1);
        self.place.graph().send_old(self.place.node);
        let step = step(move |cx, (key, change): (K, Change<V>)| {
            if !change.latest {
                return Ok(());
            }
            let new = change.new.map(|new| select(key.clone(), new));
            cx.forward([new, change.old.map(|old| select(key, old))])
        });
        GroupedTable {
            place: self.place.child(Node::new(name, step)),
            name: name.to_owned(),
            partitions: None,
            source: Arc::default(),
            types: PhantomData,
        }
    }
}

impl<K: Data, V: Data> GroupedTable<K, V> {
    /// Counts the rows.
    pub fn count(&self, store: impl Into<Store>) -> Table<K, i64> {
        self.aggregate(
            store,
            || 0_i64,
            |_, _, count| count.wrapping_add(1),
            |_, _, count| count.wrapping_sub(1),
        )
    }

    /// Both closures get the result so far, and a row's value.
    pub fn reduce(
        &self,
        store: impl Into<Store>,
        add: impl Fn(V, V) -> V + Send + Sync + 'static,
        subtract: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Table<K, V> {
        self.build(
            "KTABLE-REDUCE",
            &store.into(),
            move |_, value, sum| reduced(sum, value, &add),
            move |_, value, sum| subtract(sum, value),
        )
    }

    /// Each aggregate starts as `init()`.
    pub fn aggregate<A: Data>(
        &self,
        store: impl Into<Store>,
        init: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.build(
            "KTABLE-AGGREGATE",
            &store.into(),
            move |key, value, sum| add(key, value, sum.unwrap_or_else(&init)),
            subtract,
        )
    }

    /// Brings all groups to one task.
    #[must_use]
    pub fn in_one_partition(self) -> Self {
        Self { partitions: Some(1), ..self }
    }

    /// As [`aggregate`](Self::aggregate), but `update` may use the `others`. It gets a row's old and new value at once.
    /// With `None` it deletes the group.
    pub fn aggregate_raw<A: Data>(
        &self,
        store: impl Into<Store>,
        others: &[StoreId],
        update: impl Fn(
            &mut Context<'_, (), ()>,
            &K,
            [Option<V>; 2],
            Option<A>,
        ) -> Result<Option<A>, TaskError>
        + Send
        + Sync
        + 'static,
    ) -> Table<K, A> {
        self.build_with("KTABLE-AGGREGATE", &store.into(), others, move |cx, key, change, sum| {
            update(&mut Context::new(cx), key, [change.old, change.new], sum)
        })
    }

    fn build<A: Data>(
        &self,
        prefix: &str,
        store: &Store,
        add: impl Fn(&K, V, Option<A>) -> A + Send + Sync + 'static,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        let is_null = null_test::<A>();
        self.build_with(prefix, store, &[], move |_, key, change, mut sum: Option<A>| {
            if let Some(value) = change.old {
                sum = sum.map(|sum| subtract(key, value, sum)).filter(|sum| !is_null(sum));
            }
            if let Some(value) = change.new {
                sum = Some(add(key, value, sum));
            }
            Ok(sum)
        })
    }

    fn build_with<A: Data>(
        &self,
        prefix: &str,
        store: &Store,
        others: &[StoreId],
        update: impl Fn(&mut Cx<'_>, &K, Change<V>, Option<A>) -> Flow<Option<A>>
        + Send
        + Sync
        + 'static,
    ) -> Table<K, A> {
        let [sink, source, name] =
            ["KSTREAM-SINK", "KSTREAM-SOURCE", prefix].map(|prefix| self.place.name(prefix));
        let source = self.source.get_or_init(|| self.repartition(sink, source));
        let store = store.add_table::<K, A>(source);
        let step = step(move |cx, (key, change): (K, Change<V>)| {
            let Some(row) = cx.origin.record.key else { return cx.drop_record() };
            cx.with_buffers(|cx, [old]| {
                let (old, time) = cx.get(store, row, old)?.unzip();
                // No rule may skip a rejected row: a later change would subtract what was never added.
                let sum = update(cx, &key, change, old.map(stored::<A>).transpose()?)
                    .inspect_err(|error| cx.fail_if_rejected(error))?;
                let timestamp = cx.time.max(time.unwrap_or(0));
                let new = encode(&sum)?;
                cx.update(store, Update { key: row, new: new.as_bytes(), old, timestamp })
                    .inspect_err(|error| cx.fail_if_rejected(error))
            })
        });
        let node = Node::new(name, step).with_stores(&listed(store, others));
        Table::stored(source.child(node), store, None)
    }

    fn repartition(&self, sink: String, source: String) -> Place {
        let topic =
            self.place.repartition_topic(&format!("{}-repartition", self.name), self.partitions);
        let write = step(move |cx, pairs: [Option<(K, V)>; 2]| {
            let [new, old] = pairs.map(Option::unzip);
            let pairs = [(encode(&new.0)?, encode(&new.1)?), (encode(&old.0)?, encode(&old.1)?)];
            let [(new_key, new), (old_key, old)] =
                pairs.each_ref().map(|(key, value)| key.as_bytes().zip(value.as_bytes()).unzip());
            cx.with_buffers(|cx, [out]| {
                let same = new_key == old_key;
                if old.is_some() && !same {
                    cx.send(topic, old_key, Some(write_change(out, None, old)));
                }
                if new.is_some() {
                    cx.send(topic, new_key, Some(write_change(out, new, old.filter(|_| same))));
                }
            });
            Ok(())
        });
        let read = step(|cx, ()| {
            let key = K::deserialize(cx.origin.record.key).map_err(TaskError::bad_key)?;
            let change = parse_change(cx.origin.record.value)
                .and_then(Change::decode::<V>)
                .map_err(TaskError::bad_value)?;
            cx.accept(cx.time)?;
            cx.forward((key, change))
        });
        self.place.through(topic, Node::new(sink, write), Node::new(source, read))
    }
}

impl<K: Data + Sync, A: Data + Sync> Table<K, A> {
    /// Gives the result of an aggregation this row, at time 0, if a task starts without the key.
    /// The aggregation must have one partition and no windows.
    pub fn start_with(&self, key: K, value: A) {
        let Some(&store) = self.stores.first() else { return };
        self.place.graph().nodes[self.place.node].wake = Some(Arc::new(move |cx, _| {
            let (key, new) = (encode(&key)?, encode(&value)?);
            let key = key.as_bytes().unwrap_or_default();
            if cx.get(store, key, &mut Vec::new())?.is_some() {
                return Ok(());
            }
            cx.update(store, Update { key, new: new.as_bytes(), old: None, timestamp: 0 })
        }));
    }
}

/// The stores of an aggregation's node.
fn listed(store: usize, others: &[StoreId]) -> Vec<usize> {
    others.iter().map(|other| other.index).chain([store]).collect()
}

fn reduced<V>(sum: Option<V>, value: V, reduce: impl FnOnce(V, V) -> V) -> V {
    match sum {
        Some(sum) => reduce(sum, value),
        None => value,
    }
}

fn adder<K: Data, V: Data, A: Data>(
    shape: Shape,
    store: usize,
    merge: Merge<K, A>,
    add: impl Fn(&mut Cx<'_>, &K, i64, V, Option<A>) -> Flow<A> + Send + Sync + 'static,
) -> Step {
    let is_null = null_test::<V>();
    step(move |cx, (key, value): (K, V)| {
        let row = encode(&key)?;
        let Some(row) = row.as_bytes().filter(|_| !(shape.drops_null_values() && is_null(&value)))
        else {
            return cx.drop_record();
        };
        let mut value = Some(value);
        shape.add(cx, store, row, &mut |cx, start, parts, uses, out| {
            let mut sum = None;
            for part in parts {
                sum = Some(match (sum, &merge) {
                    (Some(sum), Some(merge)) => merge(&key, sum, stored(part)?),
                    _ => stored(part)?,
                });
            }
            let value = if uses == Uses::One { value.take() } else { value.clone() };
            let sum = add(cx, &key, start, value.ok_or_else(wrong_type)?, sum)?;
            Ok(encode(&sum)?.as_bytes().map(|bytes| fill(out, &[bytes])))
        })
    })
}

fn in_windows<K>(Windows { shape, size, grace }: Windows) -> (Shape, Keys<Windowed<K>>) {
    let set_size = |key: &mut Windowed<K>, size| key.end = key.start.saturating_add(size);
    let is_inclusive = matches!(shape, Shape::Sliding { .. });
    (
        shape,
        Some(WindowKeys {
            size,
            grace,
            is_inclusive,
            suffix_bytes: 8,
            end: |key| key.end,
            set_size,
        }),
    )
}

fn in_sessions<K>(Session { gap, grace }: Session) -> (Shape, Keys<InSession<K>>) {
    (
        Shape::Session { gap, grace },
        Some(WindowKeys {
            size: 0,
            grace: gap + grace,
            is_inclusive: true,
            suffix_bytes: 16,
            end: |key| key.end,
            set_size: |_, _| {},
        }),
    )
}

/// Checks the windows, and gives the kind of their store.
fn kind_of(shape: Shape, store: &Store, place: &Place) -> StoreKind {
    let require =
        |holds, rule| place.require(holds, &format!("the windows of {:?} need {rule}", store.name));
    let retention = |size: i64, least| {
        require(size > 0, "a size or a gap of at least 1 ms");
        require(store.retention.is_none_or(|asked| asked >= least), "a longer retention");
        store.retention.unwrap_or(least)
    };
    match shape {
        Shape::Whole => store.table_kind(),
        Shape::Hopping { size, advance, grace } => {
            require(
                size == 0 || (1..=size).contains(&advance),
                "an advance between 1 ms and their size",
            );
            StoreKind::Window { size, retention: retention(size, size + grace) }
        }
        Shape::Sliding { size, grace } => {
            StoreKind::Window { size, retention: retention(size, 2 * size + grace) }
        }
        Shape::Session { gap, grace } => {
            StoreKind::Session { retention: retention(gap, gap + grace) }
        }
    }
}
