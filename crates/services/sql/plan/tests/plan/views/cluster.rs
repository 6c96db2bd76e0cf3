//! The tasks of a query, with a seeded schedule: partitions overtake each other, and tasks commit and restart.

use crate::service::Service;
use headwater_sql_plan::Query;
use headwater_streams::internal::{
    ByteStore, Host, MemoryStore, Plan, RawRecord, Route, Task, TopicKind,
};
use serde_json::Value as Json;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

type Record = (Vec<u8>, Option<Vec<u8>>);

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }
}

struct World {
    stores: Vec<MemoryStore>,
    sent: Vec<(usize, Option<i32>, Record)>,
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        let partition =
            if let Route::Partition(partition) = route { Some(partition) } else { None };
        self.sent.push((
            topic,
            partition,
            (record.key.unwrap().to_vec(), record.value.map(Vec::from)),
        ));
    }
}

pub struct Cluster {
    pub plan: Arc<Plan>,
    pub query: Query,
    pub random: Random,
    /// The most records that a task has sent between two chances to commit, without the changelogs.
    pub burst_max: usize,
    /// The bytes of all values that the tasks have sent, without the changelogs.
    pub sent_bytes: usize,
    /// By subtopology and partition.
    tasks: Vec<((usize, i32), Task, World)>,
    /// By topic and partition.
    queues: BTreeMap<(usize, i32), VecDeque<Record>>,
    sink: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Cluster {
    pub fn start(service: &mut Service, select: &str, seed: u64) -> Self {
        let query = service.query(&format!("CREATE MATERIALIZED VIEW v AS {select}"));
        service.runtime.cached = true;
        let plan = query.topology("q", &service.runtime).unwrap().plan().unwrap();
        let (tasks, queues, sink) = Default::default();
        let mut cluster = Self {
            plan,
            query,
            random: Random(seed),
            burst_max: 0,
            sent_bytes: 0,
            tasks,
            queues,
            sink,
        };
        for (index, part) in cluster.plan.clone().subtopologies.iter().enumerate() {
            for partition in 0..part.sources.iter().map(|it| cluster.partitions(*it)).max().unwrap()
            {
                let mut world = World {
                    stores: vec![MemoryStore::default(); cluster.plan.stores.len()],
                    sent: Vec::new(),
                };
                let task = Task::new(&cluster.plan, index, partition, -1, 0, &mut world).unwrap();
                cluster.tasks.push(((index, partition), task, world));
            }
        }
        cluster
    }

    fn partitions(&self, topic: usize) -> i32 {
        let topic = &self.plan.topics[topic];
        topic.partitions.unwrap_or_else(|| self.query.partitions[&topic.name])
    }

    /// Writes a row of a table, unless the query does not read it.
    pub fn write(&mut self, topic: &str, id: i64, row: Option<Json>) {
        if let Some(topic) = self.plan.topics.iter().position(|it| it.name == topic) {
            self.append(topic, None, (id.to_string().into(), row.map(|it| it.to_string().into())));
        }
    }

    fn append(&mut self, topic: usize, partition: Option<i32>, (key, value): Record) {
        if self.plan.topics[topic].name == "V" {
            return match value {
                Some(value) => drop(self.sink.insert(key, value)),
                None => assert!(self.sink.remove(&key).is_some(), "a tombstone without a row"),
            };
        }
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let partition =
            partition.unwrap_or_else(|| (hasher.finish() % self.partitions(topic) as u64) as i32);
        self.queues.entry((topic, partition)).or_default().push_back((key, value));
    }

    /// A task processes up to `most` records of each input, commits, and perhaps restarts. Gives whether it had work.
    fn step(&mut self, index: usize, most: usize) -> bool {
        let ((part, partition), task, world) = &mut self.tasks[index];
        task.set_cache_bytes([0, 10 << 20, 10 << 20][self.random.below(3)]);
        let (mut has_worked, mut marks) = (task.is_busy(), vec![0]);
        task.resume(world).unwrap();
        for topic in &self.plan.subtopologies[*part].sources {
            let queue = self.queues.entry((*topic, *partition)).or_default();
            for _ in 0..most.min(queue.len()) {
                marks.push(world.sent.len());
                if let Some((key, value)) = (!task.is_busy()).then(|| queue.pop_front().unwrap()) {
                    let record = RawRecord {
                        key: Some(&key),
                        value: value.as_deref(),
                        ..Default::default()
                    };
                    task.process(*topic, 0, record, world).unwrap();
                    has_worked = true;
                }
            }
        }
        task.flush(world).unwrap();
        if self.random.below(4) == 0 {
            *task = Task::new(&self.plan, *part, *partition, -1, 0, world).unwrap();
            marks.push(world.sent.len());
            task.flush(world).unwrap();
        }
        marks.push(world.sent.len());
        let is_data = |topic: usize| self.plan.topics[topic].kind != TopicKind::Changelog;
        let burst =
            |ends: &[usize]| world.sent[ends[0]..ends[1]].iter().filter(|it| is_data(it.0)).count();
        self.burst_max = marks.windows(2).map(burst).fold(self.burst_max, usize::max);
        let mut sent = std::mem::take(&mut world.sent);
        sent.retain(|it| is_data(it.0));
        self.sent_bytes +=
            sent.iter().flat_map(|(.., (_, value))| value).map(Vec::len).sum::<usize>();
        has_worked |= !sent.is_empty();
        sent.into_iter()
            .for_each(|(topic, partition, record)| self.append(topic, partition, record));
        has_worked
    }

    /// Lets some tasks do a part of their work.
    pub fn work_a_little(&mut self) {
        for _ in 0..self.random.below(6) {
            let (index, most) = (self.random.below(self.tasks.len()), self.random.below(5));
            self.step(index, most);
        }
    }

    /// The sorted rows of the sink's topic when all is done, without a generated key.
    pub fn rows(&mut self) -> Vec<Vec<Json>> {
        while (0..self.tasks.len()).filter(|index| self.step(*index, usize::MAX)).count() > 0 {}
        let sink = &self.query.sink;
        let row = |(key, value): (&Vec<u8>, &Vec<u8>)| {
            let [key, value] = [key, value].map(|it| serde_json::from_slice::<Json>(it).unwrap());
            let columns = sink.columns.iter().skip(sink.generated_key.iter().count());
            Vec::from_iter(
                columns.map(|it| value.get(&it.name).or(key.get(&it.name)).unwrap_or(&key).clone()),
            )
        };
        sorted(self.sink.iter().map(row))
    }

    pub fn internal_topics(&self) -> Vec<&str> {
        let mut names =
            Vec::from_iter(self.plan.topics.iter().filter_map(|it| it.name.strip_prefix("q-")));
        names.sort_unstable();
        names
    }

    /// The entries of a store in all tasks.
    pub fn stored(&mut self, name: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        let (store, mut entries) =
            (self.plan.stores.iter().position(|it| it.name == name).unwrap(), Vec::new());
        for (.., world) in &mut self.tasks {
            let mut visit = |key: &[u8], value: &[u8]| {
                entries.push((key.to_vec(), value.to_vec()));
                true
            };
            world.stores[store].scan(&[], None, &mut visit).unwrap();
        }
        entries
    }
}

pub fn sorted(rows: impl IntoIterator<Item = Vec<Json>>) -> Vec<Vec<Json>> {
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_cached_key(|row| format!("{row:?}"));
    rows
}
