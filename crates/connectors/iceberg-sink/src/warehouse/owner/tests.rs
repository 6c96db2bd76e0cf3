//! The owner of a table, under any order of requests, take-overs and commits.

use super::*;
use headwater_types::SplitMix64;

fn writer(cluster_id: &str, topic_id: &str, host: &str) -> Writer {
    Writer {
        reader: "reader".to_owned(),
        source: Some(Source { cluster_id: cluster_id.to_owned(), topic_id: topic_id.to_owned() }),
        addresses: addresses(&[host]),
        requests: Vec::new(),
        process: 1,
    }
}

fn addresses(hosts: &[&str]) -> Addresses {
    let brokers = (1..).zip(hosts).filter(|it| !it.1.is_empty());
    Addresses::new(&brokers.map(|(id, host)| (id, (*host).to_owned())).collect())
}

fn request(id: &str, from: Option<&str>) -> Request {
    Request {
        id: id.to_owned(),
        from: from.map(str::to_owned),
        topic_id: None,
        ends: BTreeMap::new(),
    }
}

fn commit(writer: &Writer, table: &mut Metadata, token: u64) -> bool {
    writer.sign(&table.clone(), table, token).is_ok()
}

fn owner(table: &Metadata) -> Owner {
    Owner::of(table).unwrap().unwrap()
}

/// The property as release 0.1.3 reads and writes it.
#[derive(Deserialize, Serialize)]
struct Released {
    version: u32,
    reader: String,
    source: Option<Source>,
    former: Vec<Source>,
    processes: BTreeMap<i32, u64>,
}

fn released(table: &Metadata) -> Released {
    serde_json::from_str(&table.properties[PROPERTY]).unwrap()
}

#[test]
fn the_ids_and_the_addresses_name_the_owner() {
    use Standing::*;
    let mut table = Metadata::default();
    assert!(commit(&writer("a", "t", "x"), &mut table, 0));
    let others =
        [("a", "t", "x"), ("a", "u", "x"), ("a", "t", "y"), ("a", "u", "y"), ("b", "t", "x")];
    let standings =
        |table: &Metadata| others.map(|it| writer(it.0, it.1, it.2).standing(&owner(table)));
    assert_eq!(standings(&table), [Owner, Owner, Elsewhere, Elsewhere, Foreign]);

    let text = json!(released(&table)).to_string();
    table.properties.insert(PROPERTY.to_owned(), text);
    assert_eq!(standings(&table), [Owner, OtherTopic, Owner, OtherTopic, Foreign]);
    assert!(commit(&writer("a", "t", "x"), &mut table, 0));
    assert_eq!(standings(&table), [Owner, Owner, Elsewhere, Elsewhere, Foreign]);
}

#[test]
fn only_a_topic_that_is_created_again_leaves_rows_of_a_deleted_one() {
    let copy =
        |cluster, id| Writer { requests: vec![request(id, None)], ..writer(cluster, id, "y") };
    for (later, expected) in [
        (vec![writer("a", "u", "x")], true),
        (vec![writer("a", "u", "x"), copy("b", "u")], true),
        (vec![copy("b", "t"), writer("b", "u", "y")], true),
        (vec![writer("b", "t", "y")], false),
        (vec![copy("b", "t"), copy("a", "u")], false),
    ] {
        let first = writer("a", "t", "x").claim(&Owner::default(), 0);
        let last = later.iter().fold(first, |owner, it| it.claim(&owner, 0));
        let old: Released = serde_json::from_str(&last.encode()).unwrap();
        let old: Owner = serde_json::from_value(json!(old)).unwrap();
        let renewed = later.last().unwrap().claim(&old, 0);
        assert_eq!(
            [&last, &old, &renewed].map(Owner::has_deleted_topic),
            [expected; 3],
            "{last:?}"
        );
    }
}

#[test]
fn only_a_copy_of_the_tables_own_topic_is_no_new_topic() {
    // A restore also leaves a request that names no topic.
    let copy = |cluster, id: &str, original: &str| {
        let origin = Request { topic_id: Some(original.to_owned()), ..request(id, Some("b")) };
        let requests = vec![origin, request(&format!("restore {id}"), None)];
        Writer { requests, ..writer(cluster, id, "x") }
    };
    for (later, expected) in [
        (vec![copy("a", "other", "other")], true),
        (vec![copy("a", "u", "other")], true),
        (vec![copy("a", "u", "t")], false),
        (vec![copy("b", "u", "t"), copy("a", "v", "u")], false),
        (vec![copy("a", "u", "t"), copy("a", "v", "t")], false),
    ] {
        let first = writer("a", "t", "x").claim(&Owner::default(), 0);
        let last = later.iter().fold(first, |owner, it| it.claim(&owner, 0));
        assert_eq!(last.has_deleted_topic(), expected, "{last:?}");
    }
}

#[test]
fn addresses_may_change_one_by_one() {
    let stored = addresses(&["a", "b", "c"]);
    let now = [&["a", "", ""][..], &["x", "b", "c"], &["a", "b", "c", "d"], &["x", "y", "c"], &[]];
    assert_eq!(now.map(|it| stored.matches(&addresses(it))), [true, true, true, false, false]);
    assert_eq!(stored.after(&addresses(&["x", "b", ""])), addresses(&["x", "b", "c"]));
    assert_eq!(stored.after(&addresses(&["x", "", ""])), addresses(&["x"]));
}

#[test]
fn a_request_concerns_only_the_cluster_that_the_records_come_from() {
    let stored = writer("a", "t", "x").claim(&Owner::default(), 0);
    let requests = vec![request("1", Some("a")), request("2", Some("c")), request("3", None)];
    let other = Writer { reader: "other".to_owned(), requests, ..writer("b", "t", "y") };
    assert_eq!(other.open_requests(&stored), ["1", "3"]);
}

#[test]
fn only_the_last_taker_commits_and_no_request_counts_twice() {
    for seed in 0..300 {
        let mut state = SplitMix64::mix(seed);
        let mut draw = |bound: u64| {
            state = SplitMix64::mix(state.wrapping_add(1));
            (state % bound) as usize
        };
        // The original, its backup, staging with the same id, and two standbys.
        let all =
            [("a", "t", "p"), ("a", "t", "q"), ("a", "u", "r"), ("b", "t", "s"), ("c", "t", "v")];
        let mut writers = all.map(|it| writer(it.0, it.1, it.2));
        let (mut table, mut holder, mut pending) = (Metadata::default(), 0, 0);
        let mut has_request = [false; 5];
        assert!(commit(&writers[0], &mut table, 0));
        for step in 1..60 {
            let index = draw(5);
            match draw(4) {
                0 => {
                    writers[index].requests = vec![request(&step.to_string(), None)];
                    has_request[index] = true;
                }
                1 => {
                    let is_open = !writers[index].open_requests(&owner(&table)).is_empty();
                    assert_eq!(is_open, has_request[index], "seed {seed}");
                    if is_open {
                        let next = writers[index].claim(&owner(&table), step);
                        table.properties.insert(PROPERTY.to_owned(), next.encode());
                        (holder, pending, has_request[index]) = (index, step, false);
                    }
                }
                _ => {
                    let token = [0, pending, step][draw(3)];
                    let is_right = index == holder && token == pending;
                    assert_eq!(commit(&writers[index], &mut table, token), is_right, "seed {seed}");
                    pending = if is_right { 0 } else { pending };
                }
            }
            let (old, source) = (released(&table), writers[holder].source.clone().unwrap());
            assert!(old.version == 1 && !old.former.contains(&source), "seed {seed}");
        }
    }
}
