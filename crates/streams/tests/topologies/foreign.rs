//! A foreign-key join equals a batch join, in whatever order its subscriptions and responses arrive.

use headwater_streams::internal::{
    ByteStore, Dropped, Host, MemoryStore, Plan, RawRecord, Route, Task,
};
use headwater_streams::{Header, Record, Topology};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const SEEDS: u64 = 3_000;
const PARTITIONS: i32 = 3;
/// Few keys and values, so that a row often returns to an earlier value.
const KEYS: i64 = 3;

type Rows = BTreeMap<i64, i64>;
type Sent = Record<Option<Vec<u8>>, Option<Vec<u8>>>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    Plain,
    /// The left rows have no store of their own.
    Filtered,
    /// One table is both sides.
    Recursive,
}

/// The foreign key of a row. The key `KEYS` stands for null.
fn foreign_key(row: &i64) -> Option<i64> {
    Some(row / 2).filter(|key| *key < KEYS)
}

fn joined(left: &i64, right: Option<&i64>) -> i64 {
    100 * left + right.unwrap_or(&99)
}

fn topology(shape: Shape, is_inner: bool) -> Topology {
    let mut topology = Topology::new("app");
    let [left, right] = ["left", "right"].map(|name| topology.table::<i64, i64>(name, name));
    let (left, right) = match shape {
        Shape::Plain => (left, right),
        Shape::Filtered => (left.filter(|_, row| *row != 1), right),
        Shape::Recursive => (left.clone(), left),
    };
    match is_inner {
        true => left.join_foreign("j", &right, foreign_key, |a, b| joined(a, Some(b))).to("out"),
        false => left.left_join_foreign("j", &right, foreign_key, joined).to("out"),
    }
    topology
}

fn batch(shape: Shape, is_inner: bool, [left, right]: &[Rows; 2]) -> Rows {
    let right = if shape == Shape::Recursive { left } else { right };
    let rows = left.iter().filter(|(_, row)| shape != Shape::Filtered || **row != 1);
    rows.filter_map(|(key, row)| {
        let partner = foreign_key(row).and_then(|key| right.get(&key));
        (partner.is_some() || !is_inner).then(|| (*key, joined(row, partner)))
    })
    .collect()
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }
}

struct World {
    stores: Vec<MemoryStore>,
    sent: Vec<(usize, Option<i32>, Sent)>,
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        let partition = match route {
            Route::Partition(partition) => Some(partition),
            Route::Key(key) => Some(number(key) as i32 % PARTITIONS),
            _ => None,
        };
        let sent = Record::new(record.key.map(Vec::from), record.value.map(Vec::from), 0);
        self.sent.push((topic, partition, sent.with_headers(record.headers.to_vec())));
    }

    fn dropped(&mut self, dropped: &Dropped<'_>) {
        panic!("{dropped}");
    }
}

fn number(bytes: &[u8]) -> i64 {
    i64::from_be_bytes(bytes.try_into().unwrap())
}

/// One task for each partition. Only the records of one writer for one partition keep their order.
struct Cluster {
    plan: Arc<Plan>,
    random: Random,
    tasks: BTreeMap<(usize, i32), (Task, World)>,
    /// By topic, partition and writer.
    queues: BTreeMap<(usize, i32, i32), VecDeque<Sent>>,
    results: Rows,
}

impl Cluster {
    fn topic(&self, name: &str) -> usize {
        self.plan.topics.iter().position(|topic| topic.name == name).unwrap()
    }

    fn write(&mut self, topic: &str, key: i64, row: Option<i64>) {
        let bytes = |number: i64| number.to_be_bytes().to_vec();
        let record = Record::new(Some(bytes(key)), row.map(bytes), 0);
        let queue = (self.topic(topic), key as i32 % PARTITIONS, 0);
        self.queues.entry(queue).or_default().push_back(record.with_headers([trace()]));
    }

    /// Delivers one record, unless only the `stalled` partition has some.
    fn step(&mut self, stalled: Option<(usize, i32)>) -> bool {
        self.queues.retain(|_, queue| !queue.is_empty());
        let ready = Vec::from_iter(self.queues.keys().filter(|it| Some((it.0, it.1)) != stalled));
        if ready.is_empty() {
            return false;
        }
        let queue @ (topic, partition, _) = *ready[self.random.below(ready.len())];
        let Record { key, value, headers, .. } =
            self.queues.get_mut(&queue).unwrap().pop_front().unwrap();
        let plan = &self.plan;
        let part = plan.subtopologies.iter().position(|it| it.sources.contains(&topic)).unwrap();
        let (task, world) = self.tasks.entry((part, partition)).or_insert_with(|| {
            let stores = vec![MemoryStore::default(); plan.stores.len()];
            let mut world = World { stores, sent: Vec::new() };
            (Task::new(plan, part, partition, -1, 0, &mut world).unwrap(), world)
        });
        // Without room, the cache passes its updates on after this record.
        task.set_cache_bytes(self.random.below(3) << 20);
        let (key, value) = (key.as_deref(), value.as_deref());
        let record = RawRecord { key, value, timestamp: 0, headers: &headers };
        task.process(topic, 0, record, world).unwrap();
        self.collect((part, partition));
        true
    }

    fn collect(&mut self, task: (usize, i32)) {
        let sent = std::mem::take(&mut self.tasks.get_mut(&task).unwrap().1.sent);
        for (topic, partition, record) in sent {
            if topic == self.topic("out") {
                assert_eq!(record.headers, [trace()]);
                set(
                    &mut self.results,
                    number(&record.key.unwrap()),
                    record.value.as_deref().map(number),
                );
            } else if self.plan.topics[topic].name.ends_with("-topic") {
                let any = self.random.below(PARTITIONS as usize) as i32;
                let queue = (topic, partition.unwrap_or(any), task.1);
                self.queues.entry(queue).or_default().push_back(record);
            }
        }
    }

    fn settle(&mut self) {
        while self.step(None) {}
        for key in Vec::from_iter(self.tasks.keys().copied()) {
            let (task, world) = self.tasks.get_mut(&key).unwrap();
            task.flush(world).unwrap();
            self.collect(key);
        }
    }
}

fn trace() -> Header {
    Header::null("trace")
}

fn set(rows: &mut Rows, key: i64, row: Option<i64>) {
    match row {
        Some(row) => rows.insert(key, row),
        None => rows.remove(&key),
    };
}

fn check(seed: u64, shape: Shape, is_inner: bool) {
    let (plan, random) = (topology(shape, is_inner).plan().unwrap(), Random(seed));
    let (tasks, queues, results) = Default::default();
    let mut cluster = Cluster { plan, random, tasks, queues, results };
    let internal = ["registration", "response"]
        .map(|name| cluster.topic(&format!("app-j-subscription-{name}-topic")));
    let mut tables = [Rows::new(), Rows::new()];
    for round in 0..4 {
        let stalled = (internal[cluster.random.below(2)], cluster.random.below(4) as i32);
        let (keys, steps) = (1 + cluster.random.below(KEYS as usize), 1 + cluster.random.below(6));
        for _ in 0..cluster.random.below(16) {
            let random = &mut cluster.random;
            let side = usize::from(random.below(3) == 0);
            let key = random.below([keys, KEYS as usize][side]) as i64;
            let row = (random.below(3) > 0).then(|| random.below(2 * KEYS as usize + 2) as i64);
            set(&mut tables[side], key, row);
            cluster.write(["left", "right"][side], key, row);
            for _ in 0..cluster.random.below(steps) {
                cluster.step(Some(stalled));
            }
        }
        while cluster.step(Some(stalled)) {}
        cluster.settle();
        let expected = batch(shape, is_inner, &tables);
        assert_eq!(cluster.results, expected, "{shape:?}, seed {seed}, round {round}: {tables:?}");
    }
}

fn check_seeds(is_inner: bool) {
    for seed in 0..SEEDS {
        let shape = [Shape::Plain, Shape::Filtered, Shape::Recursive][seed as usize % 3];
        check(seed, shape, is_inner);
    }
}

#[test]
fn the_last_change_of_a_row_decides_an_inner_join() {
    check_seeds(true);
}

#[test]
fn the_last_change_of_a_row_decides_a_left_join() {
    check_seeds(false);
}
