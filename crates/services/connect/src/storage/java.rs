//! Tests on the records that the worker of Apache Kafka 4.3.1 wrote.
//!
//! A line of the files has a key, a tab and a value. A tombstone has only a key.

use super::config::{self, Configs, Restart, TargetState};
use super::status::{self, Key, State, Status, Statuses};
use super::{Record, apply_all};
use headwater_connector::Json;

const CONFIGS: &str = include_str!("../../tests/connect/java/configs.tsv");
const STATUSES: &str = include_str!("../../tests/connect/java/status.tsv");

fn records(lines: &'static str) -> Vec<Record> {
    let record = |line: &'static str| match line.split_once('\t') {
        Some((key, value)) => (key.into(), Some(value.into())),
        None => (line.into(), None),
    };
    lines.lines().map(record).collect()
}

fn load<S: headwater_state_topic::State + Default>(records: &[Record]) -> S {
    let mut state = S::default();
    apply_all(&mut state, 0, records);
    state
}

/// The records after a compaction that has reached `end`.
fn compacted(records: &[Record], end: usize) -> Vec<Record> {
    let is_last = |at: usize| records[at + 1..end].iter().all(|it| it.0 != records[at].0);
    let kept =
        (0..records.len()).filter(|at| *at >= end || (is_last(*at) && records[*at].1.is_some()));
    kept.map(|at| records[at].clone()).collect()
}

#[test]
fn the_configs_are_the_same_after_any_compaction() {
    let all = records(CONFIGS);
    for end in 0..=all.len() {
        let configs: Configs = load(&compacted(&all, end));
        let each = configs.connectors.iter();
        let found: Vec<_> =
            each.map(|(name, it)| (name.as_str(), it.tasks.len(), configs.target(name))).collect();
        let expected = [
            ("born-stopped", 0, TargetState::Stopped),
            ("paused", 1, TargetState::Paused),
            ("sink", 2, TargetState::Started),
            ("source", 1, TargetState::Started),
            ("stopped", 0, TargetState::Stopped),
        ];
        assert_eq!(found, expected, "{end}");
        assert_eq!(configs.connectors["sink"].config["tasks.max"], "2");
        assert!(configs.connectors.values().all(|it| !it.is_current()));
        assert!(configs.is_fenced("source") && !configs.is_fenced("sink"));
    }
}

#[test]
fn our_config_records_are_javas() {
    let all = records(CONFIGS);
    let configs: Configs = load(&all);
    let source = &configs.connectors["source"].config;
    let restart = Restart { include_tasks: true, only_failed: false, task: None };
    for record in [
        config::target_record("paused", Some(TargetState::Paused)),
        config::target_record("stopped", Some(TargetState::Stopped)),
        config::target_record("deleted", None),
        config::connector_record("deleted", None, None),
        config::restart_record("sink", restart),
        config::fencing_record("source", 1),
        config::task_records("source", source, 1, true).remove(1),
    ] {
        assert!(all.contains(&record), "{record:?}");
    }
    // Java writes the settings in the order of a hash table.
    let json =
        |record: &Record| serde_json::from_slice::<Json>(record.1.as_ref().unwrap()).unwrap();
    let ours = config::connector_record("source", Some(source), None);
    assert_eq!((&ours.0, json(&ours)), (&all[1].0, json(&all[1])));
}

#[test]
fn an_author_stands_beside_the_properties_and_no_setting_names_one() {
    let alice = headwater_http::Principal::user("alice");
    let forged = r#"{"version":1,"principal":"User:admin"}"#;
    let config = [("headwater.author".to_owned(), forged.to_owned())].into();
    let authored = config::connector_record("a", Some(&config), Some(&alice));
    let value: Json = serde_json::from_slice(authored.1.as_ref().unwrap()).unwrap();
    let author = serde_json::json!({"version": 1, "principal": "User:alice"});
    assert_eq!(value, serde_json::json!({"properties": config, "headwater.author": author}));
    let newer = "connector-c\t{\"properties\":{},\"headwater.author\":{\"version\":2}}";
    let all = [vec![authored, config::connector_record("b", Some(&config), None)], records(newer)];
    let authors = load::<Configs>(&all.concat()).connectors.into_values().map(|it| it.author);
    assert_eq!(Vec::from_iter(authors), [Some(alice), None]);
}

#[test]
fn a_commit_without_all_its_tasks_gives_none() {
    let mut all = records(CONFIGS);
    all.retain(|it| it.0 != "task-sink-1");
    assert!(load::<Configs>(&all).connectors["sink"].tasks.is_empty());
}

#[test]
fn records_that_cannot_be_read_change_nothing() {
    let garbage = "connector-sink\t{\nconnector-sink\t[]\ncommit-sink\t{\"tasks\":-1}\ntask-sink\t{}\n\
        target-state-sink\t{\"state\":\"X\"}\nother\t1\ncommit-paused\t{\"tasks\":99999999999}";
    let configs: Configs = load(&[records(CONFIGS), records(garbage)].concat());
    assert_eq!(
        (configs.connectors["sink"].tasks.len(), configs.target("sink")),
        (2, TargetState::Started)
    );
}

#[test]
fn statuses_are_read_and_written_with_javas_bytes() {
    let all = records(STATUSES);
    let statuses: Statuses = load(&all);
    assert_eq!(
        (statuses.topics("sink"), statuses.topics("deleted")),
        (vec!["lines".to_owned()], vec![])
    );
    assert_eq!(statuses.keys().count(), 13);
    for key in statuses.keys().filter(|it| !matches!(it, Key::Topic(..))) {
        let status = &statuses.get(key).unwrap().status;
        assert_eq!(status.state, State::Unassigned);
        assert!(all.contains(&key.record(Some(status.to_bytes()))), "{key:?}");
    }
    let value = status::topic_value("lines", "source", 0, 1_798_502_150_447);
    assert!(all.contains(&Key::Topic("source".into(), "lines".into()).record(Some(value))));
}

#[test]
fn an_old_owners_farewell_does_not_hide_the_new_owner() {
    let key = Key::Task("a-1".into(), 2);
    let record = |state, worker, generation| {
        key.record(Some(Status { generation, ..Status::new(state, None, worker) }.to_bytes()))
    };
    let statuses: Statuses =
        load(&[record(State::Running, "new", 5), record(State::Unassigned, "old", 4)]);
    assert_eq!(statuses.get(&key).unwrap().status.worker_id, "new");
}
