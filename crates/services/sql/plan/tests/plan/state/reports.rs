//! Aggregations of random changes equal a batch computation, and cost the same in a group of any size.

use super::{Planned, plan_all};
use headwater_streams::internal::{ByteStore, Host, RawRecord, Route, StoreError, Task};
use headwater_streams::{Record, TestDriver};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};

const COLUMNS: &str = "g STRING, h INT, n INT, d DECIMAL(4, 2), s STRING";
const TOPIC: &str = "WITH (kafka_topic='in', format='json', partitions=3)";
const AGGREGATES: &str = "COUNT(*) AS size, MIN(n) AS low, MAX(n) AS high, MIN(d) AS cheap, MAX(s) AS word, \
    COUNT(DISTINCT n) AS kinds, COUNT(DISTINCT d) AS prices, SUM(n) AS total, SUM(DISTINCT h) AS once, AVG(n) AS mean, \
    SUM(n * 2) AS twice, MAX(n) FILTER (WHERE s > 'a') AS best, COUNT(*) FILTER (WHERE n < 0) AS debts";

struct Random(u64);

impl Random {
    fn below(&mut self, count: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % count
    }

    fn row(&mut self) -> Json {
        let choices = json!({
            "G": [null, "x", "xy"],
            "H": [null, 1, 2],
            "N": [null, null, -1_000_000_000, -256, -1, 0, 1, 2, 255, 1_000_000_000, 2_000_000_000],
            "D": [null, -10.5, -0.25, 0.0, 0.25, 9.75, 10.0],
            "S": [null, "", "a", "a\0", "ab", "é"],
        });
        let pick = |(name, all): (&String, &Json)| {
            (name.clone(), all[self.below(all.as_array().unwrap().len())].clone())
        };
        Json::Object(choices.as_object().unwrap().iter().map(pick).collect())
    }
}

/// The values of `AGGREGATES` in standard SQL.
fn batch(rows: &[&Json]) -> Json {
    let column =
        |name: &'static str| rows.iter().map(move |row| &row[name]).filter(|it| !it.is_null());
    let numbers = |name| Vec::from_iter(column(name).filter_map(Json::as_i64));
    let sum = |terms: &[i64]| {
        let fit = |it: &i64| i32::try_from(*it).is_ok();
        Some(terms.iter().sum::<i64>())
            .filter(|it| !terms.is_empty() && terms.iter().all(fit) && fit(it))
    };
    let (n, prices) = (numbers("N"), Vec::from_iter(column("D").filter_map(Json::as_f64)));
    json!({
        "SIZE": rows.len(),
        "LOW": n.iter().min(),
        "HIGH": n.iter().max(),
        "CHEAP": prices.iter().copied().reduce(f64::min),
        "WORD": column("S").filter_map(Json::as_str).max(),
        "KINDS": BTreeSet::from_iter(&n).len(),
        "PRICES": BTreeSet::from_iter(prices.iter().map(|it| it.to_bits())).len(),
        "TOTAL": sum(&n),
        "ONCE": sum(&Vec::from_iter(BTreeSet::from_iter(numbers("H")))),
        "MEAN": (!n.is_empty()).then(|| rounded(n.iter().sum::<i64>() as f64 / n.len() as f64)),
        "TWICE": sum(&Vec::from_iter(n.iter().map(|it| it * 2))),
        "BEST": rows.iter().filter(|it| it["S"].as_str() > Some("a")).filter_map(|it| it["N"].as_i64()).max(),
        "DEBTS": n.iter().filter(|it| **it < 0).count(),
    })
}

/// The JSON parser may change the last digit of a double.
fn rounded(number: f64) -> String {
    format!("{number:.3}")
}

/// A query, and the table that its topic gives.
struct Report {
    driver: TestDriver,
    rows: BTreeMap<Vec<u8>, Json>,
}

impl Report {
    fn start(sql: &str, seed: u64) -> Self {
        let mut planned = plan_all(sql);
        planned.runtime.cached = seed % 2 == 1;
        Self { driver: planned.driver(), rows: BTreeMap::new() }
    }

    fn rows(&mut self) -> &BTreeMap<Vec<u8>, Json> {
        for Record { key, value, .. } in
            self.driver.read::<Vec<u8>, Option<Vec<u8>>>("OUT").unwrap()
        {
            let Some(value) = value else {
                assert!(self.rows.remove(&key).is_some(), "a tombstone without a row");
                continue;
            };
            let mut row: Json = serde_json::from_slice(&value).unwrap();
            row["MEAN"] = json!(row["MEAN"].as_f64().map(rounded));
            self.rows.insert(key, row);
        }
        &self.rows
    }

    fn send(&mut self, random: &mut Random, id: usize, row: Option<&Json>, time: i64) {
        if random.below(25) == 0 {
            self.driver.restart().unwrap();
        }
        self.driver.send("in", id.to_string(), row.map(Json::to_string), time).unwrap();
    }
}

fn grouped<'a>(rows: impl Iterator<Item = (Vec<u8>, &'a Json)>) -> BTreeMap<Vec<u8>, Json> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    rows.for_each(|(key, row)| groups.entry(key).or_default().push(row));
    groups.into_iter().map(|(key, rows)| (key, batch(&rows))).collect()
}

#[test]
fn aggregates_of_a_table_follow_its_changes() {
    let create = |select: &str| {
        format!(
            "CREATE TABLE t (id INT PRIMARY KEY, {COLUMNS}) {TOPIC}; CREATE TABLE out AS SELECT {select}"
        )
    };
    for seed in 0..6 {
        let mut groups =
            Report::start(&create(&format!("g AS k, h, {AGGREGATES} FROM t GROUP BY k, h")), seed);
        let mut total = Report::start(&create(&format!("{AGGREGATES} FROM t")), seed);
        let (mut random, mut table) = (Random(seed), BTreeMap::<usize, Json>::new());
        for step in 0..150 {
            let id = random.below(3 + 6 * seed as usize);
            let row = (random.below(3) > 0).then(|| random.row());
            groups.send(&mut random, id, row.as_ref(), step);
            total.send(&mut random, id, row.as_ref(), step);
            table.remove(&id);
            table.extend(row.map(|row| (id, row)));

            let key = |row: &Json| format!(r#"{{"K":{},"H":{}}}"#, row["G"], row["H"]).into_bytes();
            assert_eq!(
                *groups.rows(),
                grouped(table.values().map(|row| (key(row), row))),
                "seed {seed}, step {step}"
            );
            let whole = (b"1".to_vec(), batch(&Vec::from_iter(table.values())));
            assert_eq!(*total.rows(), BTreeMap::from([whole]), "seed {seed}, step {step}");
        }
    }
}

#[test]
fn aggregates_of_a_stream_without_group_by_are_exact_in_each_window() {
    /// The ends of the keys of the windows that hold a time, among all times so far.
    type Windows = fn(i64, &BTreeSet<i64>) -> Vec<Vec<u8>>;
    let kinds: [(&str, Windows); 3] = [
        ("", |_, _| vec![Vec::new()]),
        (
            "WINDOW HOPPING (SIZE 20 MILLISECONDS, ADVANCE BY 10 MILLISECONDS, GRACE PERIOD 30 MILLISECONDS)",
            |time, _| {
                let starts =
                    [time / 10 * 10 - 10, time / 10 * 10].into_iter().filter(|it| *it >= 0);
                starts.map(|start| start.to_be_bytes().to_vec()).collect()
            },
        ),
        ("WINDOW SESSION (3 MILLISECONDS)", |time, times| {
            let reach = |edge: i64, next: &i64| if (next - edge).abs() <= 3 { *next } else { edge };
            let (start, end) = (
                times.range(..time).rev().fold(time, reach),
                times.range(time..).fold(time, reach),
            );
            vec![[end.to_be_bytes(), start.to_be_bytes()].concat()]
        }),
    ];
    for (seed, (window, windows)) in (0..6).zip(kinds.iter().cycle()) {
        let sql = format!(
            "CREATE STREAM t (id INT KEY, {COLUMNS}) {TOPIC}; CREATE TABLE out AS SELECT {AGGREGATES} FROM t {window}"
        );
        let (mut report, mut random, mut rows) =
            (Report::start(&sql, seed), Random(seed), Vec::new());
        for step in 0..80 {
            let (time, row) = (2 * step + random.below(30) as i64, random.row());
            report.send(&mut random, 0, Some(&row), time);
            rows.push((time, row));
            let times = BTreeSet::from_iter(rows.iter().map(|(time, _)| *time));
            let members = rows.iter().flat_map(|(time, row)| {
                windows(*time, &times)
                    .into_iter()
                    .map(move |window| ([&b"1"[..], &window].concat(), row))
            });
            assert_eq!(*report.rows(), grouped(members), "seed {seed}, step {step}");
        }
    }
}

/// A store that keeps its tombstones, as a store on disk does for a while. It counts the entries that it touches.
#[derive(Clone, Default)]
struct CountingStore {
    entries: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    work: usize,
}

impl ByteStore for CountingStore {
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError> {
        self.work += 1;
        Ok(self
            .entries
            .get(key)
            .and_then(Option::as_ref)
            .map(|found| value.extend(found))
            .is_some())
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        // A state that grows with its group counts as more work.
        self.work += 1 + value.map_or(0, |it| it.len() / 64);
        self.entries.insert(key.to_vec(), value.map(<[u8]>::to_vec));
        Ok(())
    }

    fn scan(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        for (key, value) in
            self.entries.range::<[u8], _>((Included(from), to.map_or(Unbounded, Excluded)))
        {
            self.work += 1;
            if value.as_ref().is_some_and(|value| !visit(key, value)) {
                break;
            }
        }
        Ok(())
    }

    fn expire(&mut self, _: &[u8]) -> Result<(), StoreError> {
        Ok(())
    }
}

/// A topic's index, a key and a value.
type Sent = (usize, Option<Vec<u8>>, Option<Vec<u8>>);

struct World {
    stores: Vec<CountingStore>,
    sent: VecDeque<Sent>,
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, _: Route<'_>, record: RawRecord<'_>) {
        self.sent.push_back((
            topic,
            record.key.map(<[u8]>::to_vec),
            record.value.map(<[u8]>::to_vec),
        ));
    }
}

/// Fills a group, and deletes its maximum until it is empty. Gives the work of the most costly change.
fn worst_work(planned: &Planned, rows_count: usize) -> usize {
    let plan = planned.query.topology("q", &planned.runtime).unwrap().plan().unwrap();
    let index = |name: &str| plan.topics.iter().position(|it| it.name == name).unwrap();
    let stores = vec![CountingStore::default(); plan.stores.len()];
    let mut world = World { stores, sent: VecDeque::new() };
    let mut task = Task::whole(&plan, -1, 0, &mut world).unwrap();
    let inserts = (0..rows_count).map(|id| (id, Some(format!(r#"{{"n":{id}}}"#)), Some(id)));
    let deletes = (0..rows_count).rev().map(|id| (id, None, id.checked_sub(1)));
    let mut worst = 0;
    for (id, row, high) in inserts.chain(deletes) {
        world.sent.push_back((
            index("in"),
            Some(id.to_string().into()),
            row.map(String::into_bytes),
        ));
        let mut result = None;
        while let Some((topic, key, value)) = world.sent.pop_front() {
            if topic == index("OUT") {
                result = value;
            } else if plan.subtopologies.iter().any(|it| it.sources.contains(&topic)) {
                let record = RawRecord {
                    key: key.as_deref(),
                    value: value.as_deref(),
                    ..RawRecord::default()
                };
                task.process(topic, 0, record, &mut world).unwrap();
            }
        }
        assert_eq!(
            serde_json::from_slice::<Json>(&result.unwrap()).unwrap(),
            json!({ "HIGH": high })
        );
        worst = worst.max(world.stores.iter_mut().map(|it| std::mem::take(&mut it.work)).sum());
    }
    worst
}

#[test]
fn the_work_of_max_does_not_grow_with_the_group_or_its_tombstones() {
    let planned = plan_all(&format!(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT) {TOPIC}; CREATE TABLE out AS SELECT MAX(n) AS high FROM t"
    ));
    assert_eq!(worst_work(&planned, 5_000), worst_work(&planned, 50));
}
