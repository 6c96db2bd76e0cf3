//! Random joins equal a batch computation, on several partitions and in any order of the internal records.

use super::Bytes;
use crate::service::Service;
use headwater_streams::internal::{
    ByteStore, Dropped, Host, MemoryStore, Plan, RawRecord, Route, Task,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

const SEEDS: u64 = 300;
const PARTITIONS: usize = 3;
const KEYS: usize = 4;

/// The type of each table's key. The column `a` is an INT, and `b` is a BIGINT.
const TABLES: [&str; 5] = ["INT", "INT", "BIGINT", "STRUCT<id INT>", "STRUCT<id BIGINT>"];

/// The key, `a` and `b`.
type Row = [Option<i64>; 3];
type Table = BTreeMap<i64, Row>;
/// The number of an alias, and of a column.
type Column = (usize, usize);
type Results = BTreeMap<i64, Value>;

struct Join {
    table: usize,
    is_inner: bool,
    on: Column,
}

struct Report {
    first: usize,
    joins: Vec<Join>,
    group: Option<Column>,
}

impl Report {
    fn draw(random: &mut Random) -> Self {
        let joins = Vec::from_iter((1..=1 + random.below(4)).map(|earlier| Join {
            table: random.below(TABLES.len()),
            is_inner: random.below(2) == 0,
            on: (random.below(earlier), random.below(3)),
        }));
        let group = (random.below(3) == 0).then(|| (random.below(joins.len() + 1), 1));
        Self { first: random.below(TABLES.len()), joins, group }
    }

    fn column(&self, (alias, column): Column) -> String {
        let table = alias.checked_sub(1).map_or(self.first, |join| self.joins[join].table);
        let key = if TABLES[table].starts_with("STRUCT") { "k->id" } else { "k" };
        format!("x{alias}.{}", [key, "a", "b"][column])
    }

    fn sql(&self) -> String {
        let mut from = format!("t{} x0", self.first);
        for (Join { table, is_inner, on }, alias) in self.joins.iter().zip(1..) {
            let (one, other) = (self.column(*on), self.column((alias, 0)));
            let kind = if *is_inner { "INNER" } else { "LEFT" };
            from += &format!(" {kind} JOIN t{table} x{alias} ON {one} = {other}");
        }
        let values = Vec::from_iter((0..=self.joins.len()).map(|it| format!("x{it}.b")));
        let select = match self.group.map(|column| self.column(column)) {
            None => format!("x0.k, ARRAY[{}] AS v FROM {from}", values.join(", ")),
            Some(group) => format!(
                "COALESCE({group}, 9) AS g, ARRAY[COUNT(*), SUM(COALESCE(x{}.b, CAST(9 AS BIGINT)))] AS v
                 FROM {from} GROUP BY COALESCE({group}, 9) HAVING COUNT(*) > 0",
                self.joins.len()
            ),
        };
        format!("CREATE TABLE out AS SELECT {select}")
    }

    fn batch(&self, tables: &[Table]) -> Results {
        let mut joined = Vec::from_iter(tables[self.first].values().map(|row| vec![*row]));
        for Join { table, is_inner, on } in &self.joins {
            joined.retain_mut(|rows| {
                let partner = rows[on.0][on.1].and_then(|key| tables[*table].get(&key));
                rows.push(partner.copied().unwrap_or_default());
                partner.is_some() || !is_inner
            });
        }
        let Some((alias, column)) = self.group else {
            let values = |rows: &[Row]| Value::from_iter(rows.iter().map(|row| row[2]));
            return joined.iter().map(|rows| (rows[0][0].unwrap(), values(rows))).collect();
        };
        let mut groups = BTreeMap::<i64, [i64; 2]>::new();
        for rows in joined {
            let [count, sum] = groups.entry(rows[alias][column].unwrap_or(9)).or_default();
            *count += 1;
            *sum += rows[self.joins.len()][2].unwrap_or(9);
        }
        groups.into_iter().map(|(group, values)| (group, json!(values))).collect()
    }
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }

    /// Mostly a key, and sometimes NULL or a number that no row has.
    fn reference(&mut self) -> Option<i64> {
        (self.below(8) > 0).then(|| self.below(4 * KEYS + 1) as i64 / 4)
    }
}

/// The key, the value and the timestamp.
type Record = (Bytes, Bytes, i64);

struct World {
    stores: Vec<MemoryStore>,
    sent: Vec<(usize, i32, Record)>,
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        let partition = match route {
            Route::Partition(partition) | Route::Own(partition) => partition,
            Route::Key(key) => partition_of(key),
            _ => 0,
        };
        let [key, value] = [record.key, record.value].map(|part| part.map(Vec::from));
        self.sent.push((topic, partition, (key, value, record.timestamp)));
    }

    fn dropped(&mut self, dropped: &Dropped<'_>) {
        panic!("{dropped}");
    }
}

fn partition_of(key: &[u8]) -> i32 {
    (BuildHasherDefault::<DefaultHasher>::default().hash_one(key) % PARTITIONS as u64) as i32
}

/// One task for each partition. Only the records of one writer for one partition keep their order.
struct Cluster {
    plan: Arc<Plan>,
    random: Random,
    tasks: BTreeMap<(usize, i32), (Task, World)>,
    /// By topic, partition and writer.
    queues: BTreeMap<(usize, i32, i32), VecDeque<Record>>,
    results: Vec<Record>,
}

impl Cluster {
    fn start(service: &mut Service, sql: &str, random: Random) -> Self {
        let plan = service.query(sql).topology("q", &service.runtime).unwrap().plan().unwrap();
        let (tasks, queues, results) = Default::default();
        Self { plan, random, tasks, queues, results }
    }

    /// It ignores a topic that the query does not read.
    fn write(&mut self, topic: &str, key: &Value, value: Option<Value>, time: i64) {
        let Some(topic) = self.plan.topics.iter().position(|it| it.name == topic) else { return };
        let key = key.to_string().into_bytes();
        let queue = self.queues.entry((topic, partition_of(&key), 0)).or_default();
        queue.push_back((Some(key), value.map(|it| it.to_string().into_bytes()), time));
    }

    /// Delivers one record, if there is one.
    fn step(&mut self) -> bool {
        self.queues.retain(|_, queue| !queue.is_empty());
        let index = self.random.below(self.queues.len().max(1));
        let Some((&(topic, partition, _), queue)) = self.queues.iter_mut().nth(index) else {
            return false;
        };
        let ((key, value, timestamp), plan) = (queue.pop_front().unwrap(), &self.plan);
        let part = plan.subtopologies.iter().position(|it| it.sources.contains(&topic)).unwrap();
        let (task, world) = self.tasks.entry((part, partition)).or_insert_with(|| {
            let stores = vec![MemoryStore::default(); plan.stores.len()];
            let mut world = World { stores, sent: Vec::new() };
            (Task::new(plan, part, partition, -1, 0, &mut world).unwrap(), world)
        });
        // Without room, the cache passes its updates on after this record.
        task.set_cache_bytes(self.random.below(3) << 20);
        let (key, value) = (key.as_deref(), value.as_deref());
        task.process(topic, 0, RawRecord { key, value, timestamp, headers: &[] }, world).unwrap();
        self.collect();
        true
    }

    fn collect(&mut self) {
        for ((_, writer), (_, world)) in &mut self.tasks {
            for (topic, partition, record) in world.sent.drain(..) {
                if self.plan.topics[topic].name == "OUT" {
                    self.results.push(record);
                } else if self.plan.subtopologies.iter().any(|it| it.sources.contains(&topic)) {
                    self.queues.entry((topic, partition, *writer)).or_default().push_back(record);
                }
            }
        }
    }

    fn settle(&mut self) {
        loop {
            while self.step() {}
            self.tasks.values_mut().for_each(|(task, world)| task.flush(world).unwrap());
            self.collect();
            if self.queues.is_empty() {
                return;
            }
        }
    }

    /// The key and the column `V` of each result. A tombstone has none.
    fn results(&self) -> impl Iterator<Item = (i64, Option<Value>)> {
        self.results.iter().map(|(key, value, _)| {
            let parse = |bytes: &Vec<u8>| serde_json::from_slice::<Value>(bytes).unwrap();
            let key = parse(key.as_ref().unwrap());
            let key = key.get("ID").unwrap_or(&key).as_i64().unwrap();
            (key, value.as_ref().map(|it| parse(it)["V"].clone()))
        })
    }
}

fn source(kind: &str, name: &str, key: &str) -> String {
    format!(
        "CREATE {kind} {name} (k {key} KEY, a INT, b BIGINT)
         WITH (kafka_topic='{name}', format='json', partitions={PARTITIONS})"
    )
}

#[test]
fn chains_stars_and_self_joins_of_tables_equal_a_batch_join() {
    let mut rows_count = 0;
    for seed in 0..SEEDS {
        let (mut service, mut random) = (Service::with(&[]), Random(seed));
        service.runtime.cached = true;
        let repartitions = ["auto", "true", "false"][random.below(3)];
        if repartitions != "auto" {
            service.settings.set("ksql.query.repartition.sources", repartitions);
        }
        // CDC spells a key in another way than SQL, which only a repartition makes up for.
        let field = if repartitions == "false" { "ID" } else { "id" };
        for (number, key) in TABLES.iter().enumerate() {
            service.run(&source("TABLE", &format!("t{number}"), &format!("{key} PRIMARY")));
        }
        let report = Report::draw(&mut random);
        let mut cluster = Cluster::start(&mut service, &report.sql(), random);
        let mut tables = vec![Table::new(); TABLES.len()];
        for time in 1..=150 {
            let random = &mut cluster.random;
            let (number, id) = (random.below(TABLES.len()), random.below(KEYS) as i64);
            let row =
                (random.below(5) > 0).then(|| [Some(id), random.reference(), random.reference()]);
            match row {
                Some(row) => tables[number].insert(id, row),
                None => tables[number].remove(&id),
            };
            let is_struct = TABLES[number].starts_with("STRUCT");
            let key = if is_struct { json!({field: id}) } else { json!(id) };
            let value = row.map(|[_, a, b]| json!({"a": a, "b": b}));
            cluster.write(&format!("t{number}"), &key, value, time);
            for _ in 0..cluster.random.below(1 + seed as usize % 8) {
                cluster.step();
            }
            if time % 50 == 0 {
                cluster.settle();
                let last = BTreeMap::from_iter(cluster.results()).into_iter();
                let found = Results::from_iter(last.filter_map(|(key, row)| Some((key, row?))));
                assert_eq!(found, report.batch(&tables), "seed {seed}: {}", report.sql());
                rows_count += found.len();
            }
        }
        assert_eq!(service.problem_kinds(), [], "seed {seed}");
    }
    assert!(rows_count as u64 > 3 * SEEDS, "only {rows_count} rows were compared");
}

#[test]
fn a_stream_joins_itself_as_in_a_batch_join() {
    for (seed, (left, right)) in (0..30).zip([(0, 0), (0, 1), (1, 1)].into_iter().cycle()) {
        let mut service = Service::with(&[&source("STREAM", "s", "INT")]);
        let [one, other] = [left, right].map(|column| ["k", "a"][column]);
        let sql = format!(
            "CREATE STREAM out AS SELECT x.{one}, ARRAY[x.b, y.b] AS v FROM s x JOIN s y
             WITHIN (2 MILLISECONDS, 5 MILLISECONDS) GRACE PERIOD 1 HOUR ON x.{one} = y.{other}"
        );
        let mut cluster = Cluster::start(&mut service, &sql, Random(seed));
        let mut rows = Vec::new();
        for time in 0..40 {
            let [k, a] = [(); 2].map(|()| cluster.random.below(KEYS) as i64);
            rows.push([k, a, time]);
            cluster.write("s", &json!(k), Some(json!({"a": a, "b": time})), time);
        }
        cluster.settle();
        let pairs = rows.iter().flat_map(|x| rows.iter().map(move |y| (x, y)));
        let pairs = pairs.filter(|(x, y)| x[left] == y[right] && (-2..=5).contains(&(y[2] - x[2])));
        let mut expected = Vec::from_iter(pairs.map(|(x, y)| (x[left], Some(json!([x[2], y[2]])))));
        let mut found = Vec::from_iter(cluster.results());
        for results in [&mut expected, &mut found] {
            results.sort_by_key(|it| format!("{it:?}"));
        }
        assert_eq!(found, expected, "seed {seed}: {sql}");
    }
}

#[test]
fn a_stream_looks_up_a_key_of_another_type() {
    for (column, key) in [("a", "BIGINT"), ("b", "INT"), ("a", "STRUCT<id BIGINT>")] {
        let table = source("TABLE", "t", &format!("{key} PRIMARY"));
        let mut service = Service::with(&[&source("STREAM", "s", "INT"), &table]);
        let is_struct = key.starts_with("STRUCT");
        let sql = format!(
            "CREATE STREAM out AS SELECT s.{column}, t.b AS v FROM s LEFT JOIN t ON s.{column} = t.k{}",
            if is_struct { "->id" } else { "" }
        );
        let mut cluster = Cluster::start(&mut service, &sql, Random(0));
        // As an INT, the large key would wrap around to 1.
        let large = key.contains("BIGINT").then_some((1_i64 << 32) + 1);
        for (id, value) in [(1, Some(10)), (2, Some(20)), (3, Some(30)), (3, None)]
            .into_iter()
            .chain(large.map(|id| (id, Some(99))))
        {
            let key = if is_struct { json!({"id": id}) } else { json!(id) };
            cluster.write("t", &key, value.map(|b| json!({"b": b})), 0);
        }
        cluster.settle();
        for id in 1..=3 {
            cluster.write("s", &json!(0), Some(json!({column: id})), 1);
        }
        cluster.settle();
        let expected = [(1, json!(10)), (2, json!(20)), (3, Value::Null)];
        let found = Results::from_iter(cluster.results().map(|(key, row)| (key, row.unwrap())));
        assert_eq!(found, Results::from(expected), "{sql}");
    }
}
