//! The behaviour that Java's driver cannot show: long commit intervals, async calls and expiry.

use headwater_streams::internal::{ByteStore, Host, MemoryStore, RawRecord, Route, Task};
use headwater_streams::*;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

struct World {
    stores: Vec<MemoryStore>,
    sent: Vec<(usize, Option<i64>)>,
}

impl Host for World {
    fn store(&mut self, store: usize) -> &mut dyn ByteStore {
        &mut self.stores[store]
    }

    fn send(&mut self, topic: usize, _: Route<'_>, record: RawRecord<'_>) {
        self.sent.push((
            topic,
            record.value.and_then(|value| value.try_into().ok()).map(i64::from_be_bytes),
        ));
    }
}

/// The topic, the key, the value and the timestamp.
type Input = (&'static str, i64, Option<i64>, i64);

/// Commits after each batch. Gives the values in the topic `out`, and the count of stored rows.
fn run(topology: &Topology, cache_bytes: usize, batches: &[&[Input]]) -> (Vec<Option<i64>>, usize) {
    let plan = topology.plan().unwrap();
    let topic = |name| plan.topics.iter().position(|topic| topic.name == name).unwrap();
    let world =
        &mut World { stores: vec![MemoryStore::default(); plan.stores.len()], sent: Vec::new() };
    let mut task = Task::new(&plan, 0, 0, -1, 0, world).unwrap();
    task.set_cache_bytes(cache_bytes);
    task.set_full_grace(true);
    for batch in batches {
        for &(name, key, value, timestamp) in *batch {
            let (key, value) = (key.to_be_bytes(), value.map(i64::to_be_bytes));
            let record = RawRecord {
                key: Some(&key),
                value: value.as_ref().map(|value| &value[..]),
                timestamp,
                headers: &[],
            };
            task.process(topic(name), 0, record, world).unwrap();
            assert!(task.cache_bytes() <= cache_bytes);
        }
        task.flush(world).unwrap();
    }
    let mut rows = 0;
    for store in &mut world.stores {
        store
            .scan(&[], None, &mut |_, _| {
                rows += 1;
                true
            })
            .unwrap();
    }
    (
        world.sent.iter().filter(|(to, _)| *to == topic("out")).map(|(_, value)| *value).collect(),
        rows,
    )
}

#[test]
fn the_cache_passes_on_the_last_update_of_each_key() {
    let mut topology = Topology::new("app");
    topology.stream::<i64, i64>("in").group_by_key().count("counts").to("out");
    let batch = [1, 2, 1, 1].map(|key| ("in", key, Some(0), 0));
    assert_eq!(run(&topology, 1 << 20, &[&batch, &batch]).0, [1, 3, 2, 6].map(Some));
    assert_eq!(run(&topology, 0, &[&batch]).0, [1, 1, 2, 3].map(Some));
}

#[test]
fn a_raw_stream_may_change_its_keys() {
    let mut topology = Topology::new("app");
    let stream = topology.raw_stream("in", |record| Ok(Some((record.offset, record.timestamp))));
    stream.group_by_key().count("counts");
    assert!(topology.describe().contains("counts-repartition"), "{topology:?}");
}

#[test]
fn a_session_takes_a_record_in_the_last_millisecond_of_its_grace_period() {
    let mut topology = Topology::new("app");
    let group = topology.stream::<i64, i64>("in").group_by_key();
    let counts = group.sessions(Session::with_gap(SECOND).grace(SECOND)).count("counts");
    counts.suppress("final", Suppress::until_window_closes()).to("out");
    let inputs = [(1, 0), (2, 2_000), (1, 1_000), (2, 3_001)];
    let inputs = inputs.map(|(key, time)| ("in", key, Some(0), time));
    assert_eq!(run(&topology, 0, &[&inputs]).0, [Some(2)]);
}

#[test]
fn a_left_join_waits_exactly_for_its_grace_period() {
    let mut topology = Topology::new("app");
    let [left, right] = ["l", "r"].map(|topic| topology.stream::<i64, i64>(topic));
    let window = JoinWindow::of(SECOND).grace(SECOND * 5);
    left.left_join("pairs", &right, window, |a, b| a + b.unwrap_or(&0)).to("out");
    let inputs = [(1, 5_000), (2, 0), (3, 6_000), (4, 11_001), (5, 12_001)];
    let mut inputs = inputs.map(|(key, time)| ("l", key, Some(key), time)).to_vec();
    inputs.insert(3, ("r", 2, Some(20), 1_000));
    assert_eq!(run(&topology, 0, &[&inputs]).0, [22, 1, 3].map(Some));
}

#[test]
fn final_results_do_not_depend_on_the_cache() {
    let mut topology = Topology::new("app");
    let group = topology.stream::<i64, i64>("in").group_by_key();
    group
        .windowed(Tumbling::of(SECOND).grace(SECOND / 2))
        .reduce("sums", |a, b| a + b)
        .suppress("final", Suppress::until_window_closes())
        .to("out");
    let inputs: Vec<_> =
        (0..1_000).map(|n| ("in", n % 3, Some(n), n * 40 + n * n % 13 * 70)).collect();
    let (expected, rows) = run(&topology, 0, &[&inputs]);
    assert!(expected.len() > 100 && rows < 40, "{} results, {rows} rows", expected.len());
    for (cache_bytes, batch) in [(1 << 20, 17), (1 << 20, 1_000), (900, 100)] {
        assert_eq!(run(&topology, cache_bytes, &Vec::from_iter(inputs.chunks(batch))).0, expected);
    }
}

/// Each step has the times of some records, a low watermark, and the final counts. Gives the count of late records.
fn close_by_watermark(counts: fn(Stream<i64, i64>), steps: &[(&[i64], i64, &[i64])]) -> u64 {
    let mut topology = Topology::new("app");
    counts(topology.stream("in"));
    let plan = topology.plan().unwrap();
    let topic = |name| plan.topics.iter().position(|topic| topic.name == name).unwrap();
    let world =
        &mut World { stores: vec![MemoryStore::default(); plan.stores.len()], sent: Vec::new() };
    let mut task = Task::new(&plan, 1, 0, -1, 0, world).unwrap();
    task.set_cache_bytes(1 << 20);
    task.set_full_grace(true);
    for &(times, watermark, expected) in steps {
        for &timestamp in times {
            let record =
                RawRecord { key: Some(&[0; 8]), value: Some(&[0; 8]), timestamp, headers: &[] };
            task.process(topic("app-groups-repartition"), 0, record, world).unwrap();
        }
        task.close_windows(watermark, world).unwrap();
        task.flush(world).unwrap();
        let results = world.sent.drain(..).filter(|it| it.0 == topic("out"));
        assert_eq!(Vec::from_iter(results.map(|it| it.1.unwrap())), expected, "{watermark}");
    }
    task.dropped()
}

fn count_each_second(input: Stream<i64, i64>, rule: Suppress) {
    let groups = input.group_by("groups", |key, _| *key);
    groups
        .windowed(Tumbling::of(SECOND).grace(SECOND))
        .count("n")
        .suppress("final", rule)
        .to("out");
}

#[test]
fn a_window_that_the_low_watermark_has_closed_gives_one_result() {
    // The second record is still in the cache when its window closes.
    let steps: [(&[_], _, &[_]); 4] =
        [(&[5], 1_999, &[]), (&[5], 2_000, &[2]), (&[5, 1_000], 0, &[]), (&[], 9_000, &[1])];
    let counts = |input| count_each_second(input, Suppress::until_input_passes());
    assert_eq!(close_by_watermark(counts, &steps), 1);
}

#[test]
fn a_session_that_the_low_watermark_has_closed_does_not_grow() {
    let counts = |input: Stream<i64, i64>| {
        let sessions = input.group_by("groups", |key, _| *key).sessions(Session::with_gap(SECOND));
        sessions.count("n").suppress("final", Suppress::until_input_passes()).to("out");
    };
    let steps: [(&[_], _, &[_]); 4] =
        [(&[5], 1_005, &[]), (&[5], 1_006, &[2]), (&[5, 900], 0, &[]), (&[], 9_000, &[1])];
    assert_eq!(close_by_watermark(counts, &steps), 1);
}

#[test]
fn until_window_closes_waits_for_a_newer_record() {
    let steps: [(&[_], _, &[_]); 2] = [(&[5], 9_000, &[]), (&[5, 2_000], 9_000, &[2])];
    let counts = |input| count_each_second(input, Suppress::until_window_closes());
    assert_eq!(close_by_watermark(counts, &steps), 0);
}

#[test]
fn a_join_deletes_its_row_if_both_sides_go_in_one_commit() {
    let mut topology = Topology::new("app");
    let [a, b] = ["a", "b"].map(|name| topology.table::<i64, i64>(name, name));
    a.join(&b, |a, b| a + b).to("out");
    let both = |value| [("a", 0, value, 0), ("b", 0, value, 0)];
    assert_eq!(run(&topology, 1 << 20, &[&both(Some(1)), &both(None)]).0, [Some(2), None]);
}

#[test]
fn tables_with_windows_join_and_keep_the_ends_of_their_keys() {
    let mut topology = Topology::new("app");
    let [a, b] = ["a", "b"].map(|name| {
        topology.stream::<i64, i64>(name).group_by_key().windowed(Tumbling::of(SECOND)).count(name)
    });
    let both = a
        .join(&b, |a, b| 10 * a + b)
        .materialize("both")
        .suppress("final", Suppress::until_window_closes());
    both.updates().map(|key, counts| (key.key, key.end + counts)).to("out");
    let inputs = [("a", 0), ("b", 1), ("a", 2), ("a", 1_000), ("b", 1_001)]
        .map(|(topic, time)| (topic, 0, Some(0), time));
    assert_eq!(run(&topology, 1 << 20, &[&inputs]).0, [Some(1_021)]);
}

#[test]
#[allow(clippy::disallowed_types, reason = "the test needs an order that varies")]
fn a_foreign_key_join_takes_rows_whose_encoding_varies() {
    use std::collections::HashMap;
    let mut topology = Topology::new("app");
    let orders = topology.table::<i64, Json<HashMap<String, i64>>>("orders", "orders");
    let prices = topology.table::<i64, i64>("prices", "prices");
    orders.join_foreign("priced", &prices, |order| order.0.get("7").copied(), |_, price| *price);
    let mut driver = TestDriver::new(&topology).unwrap();
    let order: HashMap<_, _> = (0..20_i64).map(|field| (field.to_string(), field)).collect();
    driver.send("orders", 1_i64, Json(order), 0).unwrap();
    driver.send("prices", 7_i64, 50_i64, 0).unwrap();
    assert_eq!(driver.get::<i64>("priced", 1_i64).unwrap(), Some(50));
}

#[test]
fn old_versions_and_tombstones_leave_the_store() {
    let mut topology = Topology::new("app");
    topology.table::<i64, i64>("in", Store::named("prices").versioned(SECOND)).to("out");
    let inputs: Vec<_> =
        (0..3_000).map(|n| ("in", n / 3, (n % 3 < 2).then_some(n), n * 500)).collect();
    // The history has three versions with an index row each. One row holds the progress.
    assert_eq!(run(&topology, 0, &[&inputs]).1, 7);
}

#[test]
fn a_crowded_left_join_emits_each_record_once() {
    let mut topology = Topology::new("app");
    let [a, b] = ["a", "b"].map(|name| topology.stream::<i64, i64>(name));
    a.left_join("j", &b, JoinWindow::of(2 * SECOND), |a, _| *a).to("out");
    let inputs: Vec<_> = (0..6_000).map(|n| ("a", n, Some(n), n + n % 7 * 300)).collect();
    let (mut results, _) = run(&topology, 0, &[&inputs, &[("b", -1, Some(0), 99_000)]]);
    results.sort();
    assert_eq!(results, Vec::from_iter((0..6_000).map(Some)));
}

#[test]
fn an_aggregation_behind_suppress_subtracts_only_its_own_values() {
    let mut topology = Topology::new("app");
    let rows = topology
        .table::<i64, i64>("in", "rows")
        .suppress("held", Suppress::until_time_limit(SECOND));
    rows.group_by("all", |_, value| (0, value)).reduce("sum", |a, b| a + b, |a, b| a - b);
    let mut driver = TestDriver::new(&topology).unwrap();
    for (key, value, time) in [(1i64, 100i64, 0), (2, 5, 0), (2, 7, 0), (3, 0, 5_000)] {
        driver.send("in", key, value, time).unwrap();
    }
    assert_eq!(driver.get("sum", 0).unwrap(), Some(107i64));
}

#[test]
fn async_calls_keep_their_order_and_their_limit() {
    // Each call that has started leaves its waker here, and ends when it is woken.
    let started = Arc::new(Mutex::new(Vec::<Waker>::new()));
    let (mut topology, list) = (Topology::new("app"), started.clone());
    let call = move |_, number: i32| {
        let mut list = Some(list.clone());
        std::future::poll_fn(move |context| {
            let Some(list) = list.take() else { return Poll::Ready(Ok(60 / number)) };
            list.lock().unwrap().push(context.waker().clone());
            Poll::Pending
        })
    };
    topology
        .on_error(OnError::DeadLetter("dead".into()))
        .stream::<(), i32>("in")
        .map_async(2, call)
        .to("out");
    let mut driver = TestDriver::new(&topology).unwrap();
    for number in [1, 2, 0, 4] {
        driver.send("in", (), number, number.into()).unwrap();
    }
    for (call, count, expected) in
        [(1, 2, vec![]), (0, 4, vec![(60, 1), (30, 2)]), (3, 4, vec![]), (2, 4, vec![(15, 4)])]
    {
        started.lock().unwrap()[call].wake_by_ref();
        let settled = std::pin::pin!(driver.settle())
            .poll(&mut std::task::Context::from_waker(Waker::noop()));
        let results = driver.read::<(), i32>("out").unwrap();
        assert_eq!(Vec::from_iter(results.iter().map(|one| (one.value, one.timestamp))), expected);
        assert_eq!((started.lock().unwrap().len(), settled.is_ready()), (count, call == 2));
    }
    assert_eq!(driver.read::<(), i32>("dead").unwrap()[0].value, 0);
}

#[derive(Clone, Copy)]
struct AllStores(
    KeyValueStore<i32, i32>,
    WindowStore<i32, i32>,
    SessionStore<i32, i32>,
    VersionedStore<i32, i32>,
);

impl Processor<i32, i32> for AllStores {
    type Key = ();
    type Value = String;

    fn process(
        &mut self,
        context: &mut Context<'_, (), String>,
        key: i32,
        value: i32,
    ) -> Result<(), BoxError> {
        let (Self(plain, windows, sessions, versions), time) = (*self, context.timestamp());
        plain.put(context, &value, &key)?;
        windows.put(context, &key, time, Some(&value))?;
        sessions.put(context, &InSession::new(key, time, time + 10), Some(&value))?;
        versions.put(context, &key, time, Some(&value))?;
        let found = (
            plain.range(context, 2..=3, 9)?,
            windows.get(context, &key, 0)?,
            windows.fetch(context, &key, i64::MIN..=1_100)?,
            sessions.find(context, &key, 605..=700)?.pop().map(|(session, _)| session.end),
            versions.get(context, &key, 1_199)?,
        );
        Ok(context.forward((), format!("{found:?}"))?)
    }
}

#[test]
fn a_processor_finds_its_rows_after_a_restart() {
    let mut topology = Topology::new("app");
    let all = AllStores(
        topology.key_value_store("a"),
        topology.window_store("b", SECOND, SECOND),
        topology.session_store("c", SECOND),
        topology.versioned_store("d", SECOND),
    );
    topology
        .stream("in")
        .process("p", &[all.0.id(), all.1.id(), all.2.id(), all.3.id()], move || all)
        .to("out");
    let mut driver = TestDriver::new(topology.rename("a", "from-java")).unwrap();
    for (value, time) in [(1, 0), (2, 600), (3, 1_200)] {
        driver.restart().unwrap();
        driver.send("in", 7, value, time).unwrap();
    }
    assert_eq!(
        driver.read::<(), String>("out").unwrap()[2].value,
        "([(2, 7), (3, 7)], None, [(600, 2)], Some(610), Some((2, 600)))"
    );
    assert_eq!(driver.read::<i32, i32>("app-from-java-changelog").unwrap().len(), 3);
}
