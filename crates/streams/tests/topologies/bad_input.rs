//! Bad records, failing closures and invalid topologies.

use super::random::Case;
use headwater_streams::*;
use proptest::prelude::*;

fn dividing(rule: OnError) -> TestDriver {
    let mut topology = Topology::new("app");
    let numbers = topology.on_error(rule).stream::<String, i64>("in");
    numbers.try_map_values(|number| Ok(60 / i32::try_from(number)?)).to("out");
    numbers.to("copy");
    TestDriver::new(&topology).unwrap()
}

const BAD: [(&[u8], i64, Failure); 4] = [
    (b"abc", 5, Failure::Decode),
    (&[0, 0, 0, 0, 0, 0, 0, 1], -1, Failure::Decode),
    (&[1; 8], 5, Failure::Process),
    (&[0; 8], 5, Failure::Panic),
];

#[test]
fn a_bad_record_stops_the_task_by_default() {
    for (value, time, kind) in BAD {
        let mut driver = dividing(OnError::default());
        let Err(DriverError::Task(error)) = driver.send("in", "k", value, time) else { panic!() };
        assert_eq!(error.kind(), kind);
        assert!(error.to_string().contains("at offset 0 of in-0"), "{error}");
        driver.send("in", "k", 2i64, 6).unwrap_err();
        assert_eq!(driver.read::<String, i64>("copy").unwrap(), []);
    }
}

#[test]
fn a_dead_letter_has_the_input_and_the_headers_of_kafka() {
    let mut driver = dividing(OnError::DeadLetter("dead".into()));
    for (offset, (value, time, kind)) in BAD.into_iter().enumerate() {
        driver.send("in", "k", value, time).unwrap();
        let [letter] = &driver.read::<String, Vec<u8>>("dead").unwrap()[..] else { panic!() };
        assert_eq!((&*letter.key, &*letter.value), ("k", value));
        let kind = format!("headwater_streams::Failure::{kind:?}");
        for (name, value) in [
            ("exception", &*kind),
            ("topic", "in"),
            ("partition", "0"),
            ("offset", &offset.to_string()),
        ] {
            assert!(
                letter.headers.contains(&Header::new(format!("__streams.errors.{name}"), value)),
                "{name}"
            );
        }
    }
    driver.send("in", "k", 2i64, 6).unwrap();
    assert_eq!(driver.read::<String, i32>("out").unwrap()[0].value, 30);
    assert_eq!((driver.read::<String, i64>("copy").unwrap().len(), driver.dropped()), (3, 4));
}

#[test]
fn a_skipped_record_leaves_the_sessions_as_they_were() {
    let mut topology = Topology::new("app");
    let numbers = topology.on_error(OnError::Skip).stream::<String, i32>("in");
    numbers
        .group_by_key()
        .sessions(Session::with_gap(SECOND).grace(HOUR))
        .reduce("s", |a, b| a / b);
    let mut driver = TestDriver::new(&topology).unwrap();
    for (value, time) in [(8, 0), (2, 2_000), (0, 1_000)] {
        driver.send("in", "k", value, time).unwrap();
    }
    assert_eq!(driver.windows("s", "k").unwrap(), [(0, 0, 8), (2_000, 2_000, 2)]);
}

#[test]
fn no_rule_skips_state_of_another_type_or_a_full_buffer() {
    let mut topology = Topology::new("app");
    let group = topology.on_error(OnError::Skip).stream::<String, i32>("in").group_by_key();
    group.count("all");
    group
        .windowed(Tumbling::of(HOUR))
        .count("hourly")
        .suppress("final", Suppress::until_window_closes().max_records(1));
    let mut driver = TestDriver::new(&topology).unwrap();
    driver.send("in", "a", 1, 0).unwrap();
    assert!(driver.send("in", "b", 1, 0).unwrap_err().to_string().contains("limit of 1 records"));
    driver.restart().unwrap();
    driver.send("app-all-changelog", "a", "text", 0).unwrap();
    driver.restart().unwrap();
    assert!(driver.send("in", "a", 1, 0).unwrap_err().to_string().contains("stored bytes"));
}

#[test]
fn an_invalid_topology_names_all_its_problems() {
    let mut topology = Topology::new("my app");
    let numbers = topology.stream::<String, i32>("in");
    topology.table::<String, i32>("in", "twice").suppress("held", Suppress::until_window_closes());
    numbers.group_by_key().windowed(Hopping::of(SECOND, HOUR)).count("twice");
    numbers.merge(&Topology::new("other").stream("in"));
    topology
        .rename("absent", "x")
        .on_error(OnError::DeadLetter("in".into()))
        .key_value_store::<i32, i32>("idle");
    let error = TestDriver::new(&topology).err().unwrap().to_string();
    for part in [
        "id \"my app\"",
        "two sources",
        "store \"twice\"",
        "with windows",
        "an advance",
        "two topologies",
        "absent",
        "also an input",
        "idle",
    ] {
        assert!(error.contains(part), "{part}: {error}");
    }
}

#[test]
fn the_largest_timestamps_overflow_nothing() {
    for case in (0..40).map(Case::new) {
        let mut driver = TestDriver::new(&case.topology()).unwrap();
        for (topic, mut record) in case.inputs.into_iter().take(30) {
            record.timestamp = (record.timestamp % 950).saturating_add(i64::MAX - 40);
            driver.send_record(&topic, &record).unwrap();
        }
        driver.restart().unwrap();
    }
}

fn bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
    let byte = prop_oneof![4 => 0..4u8, 1 => any::<u8>()];
    prop::option::weighted(0.9, prop::collection::vec(byte, 0..60))
}

proptest! {
    #[test]
    fn garbage_causes_no_panic(
        seed in 0..200u64,
        garbage in prop::collection::vec((any::<u8>(), bytes(), bytes(), any::<i64>()), 1..5),
    ) {
        super::garbage::feed(seed, &garbage);
    }
}
