//! Equal keys must meet in one task, whatever their formats. `TestDriver` has only one partition.

use super::{Bytes, Planned, plan_all};
use headwater_streams::internal::{ByteStore, Host, MemoryStore, RawRecord, Route, Task};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

const MOVED: &str = "ksql.query.repartition.sources.topics";
const PARTITIONS: i32 = 5;
const KEYS: std::ops::Range<i32> = 0..8;

/// The topic, the partition, the key and the value.
type Sent = (usize, i32, Bytes, Bytes);

struct World {
    stores: Vec<MemoryStore>,
    sent: Vec<Sent>,
}

fn partition_of(key: &[u8]) -> i32 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    (hasher.finish() % PARTITIONS as u64) as i32
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, route: Route<'_>, record: RawRecord<'_>) {
        let partition = match route {
            Route::Partition(partition) => partition,
            Route::Key(key) => partition_of(key),
            _ => 0,
        };
        self.sent.push((topic, partition, record.key.map(Vec::from), record.value.map(Vec::from)));
    }
}

/// Runs the inserted rows through one task for each partition, and gives each key's last result.
/// Unless the query relies on the hashes of the sources' keys, their producers take the partitions in turn.
fn last_results(planned: &Planned) -> BTreeMap<String, String> {
    let plan = planned.query.topology("q", &planned.runtime).unwrap().plan().unwrap();
    let topic_of = |name: &str| plan.topics.iter().position(|topic| topic.name == name).unwrap();
    let (mut tasks, mut results) = (BTreeMap::new(), BTreeMap::new());
    for (input, partition) in planned.inserted.iter().zip((0..PARTITIONS).cycle()) {
        let [key, value] = [&input.key, &input.value].map(|part| part.as_ref().unwrap().to_vec());
        let is_hashed = planned.query.settings.get(MOVED).is_none();
        let partition = if is_hashed { partition_of(&key) } else { partition };
        let mut waiting =
            VecDeque::from([(topic_of(&input.topic), partition, Some(key), Some(value))]);
        while let Some((topic, partition, key, value)) = waiting.pop_front() {
            if let Some(part) = plan.subtopologies.iter().position(|it| it.sources.contains(&topic))
            {
                let (task, world) = tasks.entry((part, partition)).or_insert_with(|| {
                    let stores = vec![MemoryStore::default(); plan.stores.len()];
                    let mut world = World { stores, sent: Vec::new() };
                    (Task::new(&plan, part, partition, -1, 0, &mut world).unwrap(), world)
                });
                let record = RawRecord {
                    key: key.as_deref(),
                    value: value.as_deref(),
                    ..Default::default()
                };
                task.process(topic, 0, record, world).unwrap();
                waiting.extend(world.sent.drain(..));
            } else if topic == topic_of("OUT") {
                let [key, value] =
                    [key, value].map(|part| String::from_utf8(part.unwrap()).unwrap());
                results.insert(key, value);
            }
        }
    }
    results
}

/// The row `k` of B has `v = k`, and that of A has `v = 7 - k`. Each query must give `n = 7 - k`.
fn check(kinds: [&str; 2], formats: [&str; 2], select: &str) {
    let mut sql = String::new();
    for ((name, kind), format) in ["a", "b"].iter().zip(kinds).zip(formats) {
        let primary = if kind == "TABLE" { "PRIMARY" } else { "" };
        sql += &format!(
            "CREATE {kind} {name} (k INT {primary} KEY, v INT) WITH (kafka_topic='{name}',
             key_format='{format}', value_format='json', partitions={PARTITIONS});"
        );
    }
    let kind = if select.contains("GROUP BY") { "TABLE" } else { kinds[0] };
    sql += &format!("CREATE {kind} out WITH (format='delimited') AS SELECT {select};");
    sql.extend(KEYS.map(|k| format!("INSERT INTO b VALUES ({k}, {k});")));
    sql.extend(KEYS.map(|k| format!("INSERT INTO a VALUES ({k}, {});", 7 - k)));
    let expected = BTreeMap::from_iter(KEYS.map(|k| (k.to_string(), (7 - k).to_string())));
    let mut planned = plan_all(&sql);
    assert_eq!(last_results(&planned), expected, "{formats:?}: {select}");
    planned.query.settings.unset(MOVED);
    assert_eq!(last_results(&planned), expected, "in place, {formats:?}: {select}");
}

#[test]
fn partners_meet_in_one_task() {
    let streams = ["STREAM", "STREAM"];
    for formats in [["kafka", "kafka"], ["kafka", "json"], ["avro", "json"], ["kafka", "avro"]] {
        for (kinds, select) in [
            (streams, "a.k, 7 - b.v FROM a JOIN b WITHIN 1 HOUR ON a.k = b.k"),
            (streams, "b.k, a.k AS n FROM a JOIN b WITHIN 1 HOUR ON a.v = b.k"),
            (streams, "a.v, a.k AS n FROM a JOIN b WITHIN 1 HOUR ON a.v = b.v"),
            (["STREAM", "TABLE"], "a.k, 7 - b.v FROM a JOIN b ON a.k = b.k"),
            (["STREAM", "TABLE"], "b.k, SUM(a.k) FROM a JOIN b ON a.v = b.k GROUP BY b.k"),
            (["TABLE", "TABLE"], "a.k, 7 - b.v FROM a JOIN b ON a.k = b.k"),
            (["TABLE", "TABLE"], "a.k, b.v FROM a JOIN b ON a.v = b.k"),
        ] {
            check(kinds, formats, select);
        }
    }
}

#[test]
fn the_rows_of_a_group_meet_in_one_task() {
    for kind in ["STREAM", "TABLE"] {
        let mut sql = format!(
            "CREATE {kind} a (k INT {} KEY, v INT) WITH (%l);
             CREATE TABLE out AS SELECT v, COUNT(*) FROM a GROUP BY v;",
            if kind == "TABLE" { "PRIMARY" } else { "" }
        );
        sql.extend(KEYS.map(|k| format!("INSERT INTO a VALUES ({k}, {});", k % 2)));
        let expected = ["0", "1"].map(|key| (key.to_owned(), "4".to_owned()));
        assert_eq!(last_results(&plan_all(&sql)), expected.into());
    }
}

/// A repartition topic gets the count of its partners, so no task may read two sources with different counts.
#[test]
fn a_join_takes_sources_with_different_counts_of_partitions() {
    for (counts, kind) in
        [[3, 6, 3], [3, 6, 6], [6, 6, 3]].into_iter().flat_map(|it| [(it, "STREAM"), (it, "TABLE")])
    {
        let mut sql = String::new();
        for ((name, kind), count) in
            [("a", kind), ("b", "TABLE"), ("c", "TABLE")].into_iter().zip(counts)
        {
            let primary = if kind == "TABLE" { "PRIMARY" } else { "" };
            sql += &format!(
                "CREATE {kind} {name} (k INT {primary} KEY, v INT)
                 WITH (kafka_topic='{name}', format='delimited', partitions={count});"
            );
        }
        sql += &format!(
            "CREATE {kind} out AS SELECT a.k, b.v + c.v FROM a JOIN b ON a.k = b.k JOIN c ON a.k = c.k;"
        );
        for (name, value) in [("b", 1), ("c", 2), ("a", 0)] {
            sql.extend(KEYS.map(|k| format!("INSERT INTO {name} VALUES ({k}, {value});")));
        }
        let mut planned = plan_all(&sql);
        assert!(planned.query.view.is_none());
        for _ in ["moved", "in place"] {
            let plan = planned.query.topology("q", &planned.runtime).unwrap().plan().unwrap();
            for part in &plan.subtopologies {
                let count = |topic: &usize| planned.query.partitions.get(&plan.topics[*topic].name);
                let counts = Vec::from_iter(part.sources.iter().filter_map(count));
                assert_eq!(counts.iter().min(), counts.iter().max(), "{sql:.400}");
            }
            assert_eq!(Vec::from_iter(last_results(&planned).into_values()), ["3"; 8]);
            planned.query.settings.unset(MOVED);
        }
    }
}
