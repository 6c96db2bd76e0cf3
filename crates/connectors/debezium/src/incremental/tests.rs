//! Signals, chunks and offsets, without a database.

use super::chunk::CHUNK_BYTES_MAX;
use super::plan::LIST_BYTES_MAX;
use super::signal::DATA_BYTES_MAX;
use super::*;
use headwater_connector::Settings;

const CAPTURED: [&str; 4] = ["s.a", "s.b", "s.c(", "s.D.\"e"];

fn load(offset: Option<&Json>) -> Result<Incremental<u8>, Error> {
    let settings = Settings::parse(SETTINGS, &Default::default()).unwrap();
    Incremental::new(&Signals::new(&settings), offset)
}

fn send(core: &mut Incremental<u8>, kind: &str, data: &str) {
    if let Some(signal) = core.parse("id", kind, data) {
        core.apply(signal, &CAPTURED.map(str::to_owned));
    }
}

fn executing(names: &[&str]) -> Incremental<u8> {
    let mut core = load(None).unwrap();
    send(&mut core, "execute-snapshot", &json!({"data-collections": names}).to_string());
    core
}

/// Holds the rows, each under its own number, until the position 10.
fn hold(core: &mut Incremental<u8>, rows: &[u8], cursor: Option<Json>) {
    let mut chunk = Chunk::new(&core.request().unwrap());
    rows.iter().for_each(|row| chunk.push(vec![*row], *row, 1));
    core.hold(chunk, cursor, 10);
}

fn restarted(core: &Incremental<u8>) -> Incremental<u8> {
    let mut offset = json!({"lsn": 1});
    core.store(&mut offset);
    load(Some(&offset)).unwrap()
}

fn tables(core: &Incremental<u8>) -> Vec<&str> {
    core.plan.tables.iter().map(|it| it.table.as_str()).collect()
}

#[test]
fn a_name_is_literal_quoted_or_an_expression() {
    let core = executing(&["s.c(", r#""s"."D.""e""#, r"s\.[ba]", "s.a", "S.A"]);
    assert_eq!(tables(&core), ["s.c(", "s.D.\"e", "s.a", "s.b"]);
    assert!(core.warning.unwrap().contains("'S.A'"));
    assert_eq!(tables(&executing(&[r"\Qs.\E(?!a)\w"])), ["s.b"]);
}

#[test]
fn changes_before_the_watermark_win_over_the_chunk() {
    let mut core = executing(&["s.a"]);
    hold(&mut core, &[1, 2, 3, 3, 4], Some(json!(4)));
    assert_eq!(core.request(), None);
    assert_eq!((core.remove("s.b", &[1]), core.remove("s.a", &[3])), (None, Some(3)));
    core.replace("s.a", &[2], |row| std::mem::replace(row, 20).into());
    core.replace("s.a", &[3], |_| unreachable!());
    assert_eq!((core.release(9), core.release(10)), (None, Some(vec![1, 20, 4])));
    hold(&mut core, &[5], None);
    core.discard("s.a");
    assert_eq!(core.request().unwrap().cursor, Some(json!(4)));
    hold(&mut core, &[5], None);
    core.truncate("s.a");
    assert_eq!((core.release(10), core.table()), (Some(vec![]), None));
}

#[test]
fn an_offset_lies_past_released_rows_only() {
    let mut core = load(None).unwrap();
    let data = r#"{"data-collections": ["s.a", "s.b"], "type": "INCREMENTAL",
        "additional-conditions": [{"data-collection": "S.A", "filter": "n > 1"}]}"#;
    send(&mut core, "execute-snapshot", data);
    hold(&mut core, &[1], Some(json!(1)));
    assert_eq!(restarted(&core).request().unwrap().cursor, None);
    core.release(10);
    let request = restarted(&core).request().unwrap();
    assert_eq!((request.cursor, request.condition.as_deref()), (Some(json!(1)), Some("n > 1")));
    core.skip("no right");
    let request = restarted(&core).request().unwrap();
    assert_eq!((&*request.table, request.cursor, request.condition), ("s.b", None, None));
    hold(&mut core, &[], None);
    core.release(10);
    let mut offset = json!({});
    core.store(&mut offset);
    assert_eq!((offset, &core.status()["tables_done"]), (json!({}), &json!(1)));
}

#[test]
fn signals_pause_resume_and_stop() {
    let mut core = executing(&["s.a", "s.b", "s.c("]);
    hold(&mut core, &[1], Some(json!(1)));
    core.release(10);
    hold(&mut core, &[2], Some(json!(2)));
    send(&mut core, "pause-snapshot", "");
    assert_eq!((core.release(10), restarted(&core).request()), (None, None));
    send(&mut core, "execute-snapshot", r#"{"data-collections": ["s.[ab]"]}"#);
    assert_eq!(tables(&core), ["s.a", "s.b", "s.c(", "s.a"]);
    send(&mut core, "resume-snapshot", "");
    send(&mut core, "stop-snapshot", r#"{"data-collections": ["s.b"]}"#);
    assert_eq!(core.request().unwrap().cursor, Some(json!(1)));
    hold(&mut core, &[2], Some(json!(2)));
    send(&mut core, "stop-snapshot", r#"{"data-collections": ["s.a"]}"#);
    assert_eq!((core.release(10), tables(&core)), (None, vec!["s.c("]));
    assert_eq!(core.request().unwrap().cursor, None);
    send(&mut core, "pause-snapshot", "");
    send(&mut core, "stop-snapshot", "");
    assert!(core.table().is_none() && !core.plan.is_paused);
}

#[test]
fn a_bad_signal_only_warns() {
    let with = |more: &str| format!(r#"{{"data-collections": ["s.a"], {more}}}"#);
    let cases = [
        ("{".to_owned(), "not JSON"),
        ("[".repeat(9999), "not JSON"),
        ("7".to_owned(), "not a JSON object"),
        (" ".repeat(DATA_BYTES_MAX + 1), "longer than"),
        (String::new(), "must name a table"),
        (r#"{"data-collections": "s.a"}"#.to_owned(), "must be a list"),
        (r#"{"data-collections": [1]}"#.to_owned(), "list of texts"),
        (r#"{"data-collections": ["s.hidden"]}"#.to_owned(), "no captured table"),
        (with(r#""type": "blocking""#), "must be incremental"),
        (with(r#""additional-condition": "n > 1""#), "use additional-conditions"),
        (with(r#""additional-conditions": [{"filter": "x"}]"#), "needs the texts"),
        (
            with(r#""additional-conditions": [{"data-collection": "a", "filter": "x"}]"#),
            "fits none",
        ),
    ];
    for (data, fault) in cases {
        let mut core = load(None).unwrap();
        send(&mut core, "execute-snapshot", &data);
        assert!(core.table().is_none() && core.warning.unwrap().contains(fault), "{fault}");
    }
    let mut core = load(None).unwrap();
    send(&mut core, "snapshot-window-open", "");
    assert_eq!(core.status(), Json::Null);
    send(&mut core, &"x".repeat(9999), "");
    assert_eq!(core.warning.unwrap().len(), WARNING_CHARS_MAX);
}

#[test]
fn the_list_of_tables_has_a_bound() {
    let mut core = executing(&["s.a"]);
    let many: Vec<_> = (0..LIST_BYTES_MAX / 1000).map(|it| format!("{it:01000}")).collect();
    let signal = core.parse("id", "execute-snapshot", r#"{"data-collections": [".*"]}"#);
    core.apply(signal.unwrap(), &many);
    assert_eq!(tables(&core), ["s.a"]);
    assert!(core.warning.unwrap().contains("ask for fewer"));
}

#[test]
fn a_chunk_has_a_bound_in_bytes() {
    let mut core = executing(&["s.a"]);
    let mut chunk = Chunk::new(&core.request().unwrap());
    for row in 0..4 {
        assert!(!chunk.is_full());
        chunk.push(vec![row], row, CHUNK_BYTES_MAX / 4);
    }
    assert!(chunk.is_full());
    core.hold(chunk, Some(json!(3)), 10);
    core.replace("s.a", &[0], |_| 9 * CHUNK_BYTES_MAX);
    assert!(core.holds("s.a"), "one row may have any size");
    core.replace("s.a", &[1], |_| 9 * CHUNK_BYTES_MAX);
    assert_eq!(core.request().map(|it| (it.cursor, it.rows_max)), Some((None, 4)));
    hold(&mut core, &[1], Some(json!(1)));
    core.release(10);
    assert_eq!(core.request().unwrap().rows_max, 1024);
}

#[test]
fn the_tables_of_debeziums_offset_start_again() {
    let list = r#"[{"incremental_snapshot_collections_id":"s.a",
        "incremental_snapshot_collections_additional_condition":"n > 1",
        "incremental_snapshot_collections_surrogate_key":null}]"#;
    let offset = |list: &str| json!({"incremental_snapshot_collections": list, "incremental_snapshot_primary_key": "aced"});
    let request = load(Some(&offset(list))).unwrap().request().unwrap();
    assert_eq!((request.cursor, request.condition.as_deref()), (None, Some("n > 1")));
    assert_eq!(tables(&load(Some(&offset("s.a,s.b"))).unwrap()), ["s.a", "s.b"]);
    let mut newer = offset(list);
    newer["incremental_snapshot_headwater"] = r#"{"version": 2}"#.into();
    for unknown in [offset("[{}]"), offset("["), newer] {
        assert!(load(Some(&unknown)).is_err(), "{unknown}");
    }
}

fn with_channels(channels: &str) -> Settings {
    let given = [
        ("topic.prefix", "shop"),
        ("signal.enabled.channels", channels),
        ("signal.data.collection", "s.signals"),
        ("signal.kafka.bootstrap.servers", "a:1"),
        ("signal.consumer.bootstrap.servers", "b:2"),
    ];
    let given = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    Settings::parse(&[crate::settings::COMMON, SETTINGS].concat(), &given).unwrap()
}

#[test]
fn only_enabled_channels_are_read() {
    let kafka = Signals::new(&with_channels("kafka"));
    assert!(!kafka.is_channel("s.signals"));
    let topic = kafka.kafka.unwrap().topic;
    assert_eq!((&*topic.name, &*topic.consumer["bootstrap.servers"]), ("shop-signal", "b:2"));
    assert_eq!(topic.consumer["group.id"], "kafka-signal");
    let source = Signals::new(&with_channels("source"));
    assert!(source.is_channel("s.signals") && source.kafka.is_none());
    assert!(check_channels(&with_channels("source, jmx")).unwrap_err().message.contains("jmx"));
}

#[test]
fn a_signal_from_the_topic_is_applied_once_across_restarts() {
    let signals = Signals::new(&with_channels("source,kafka"));
    let context = headwater_connector::testing::Recorder::default();
    let restart = |core: &Incremental<u8>| {
        let mut offset = json!({"lsn": 1});
        core.store(&mut offset);
        Incremental::<u8>::new(&signals, Some(&offset)).unwrap()
    };
    let execute =
        |table| json!({"type": "execute-snapshot", "data": {"data-collections": [table]}});
    context.signal("other", execute("s.b"));
    context.signal("shop", "{");
    context.signal("shop", execute("s.a"));
    let mut core = Incremental::new(&signals, None).unwrap();
    assert!(core.poll(&context).unwrap().is_some());
    assert!(core.warning.as_ref().unwrap().contains("not JSON"));
    // The task ends before it has applied the signal.
    let mut core = restart(&core);
    let signal = core.poll(&context).unwrap().unwrap();
    core.apply(signal, &CAPTURED.map(str::to_owned));
    assert_eq!(tables(&core), ["s.a"]);
    hold(&mut core, &[1], None);
    assert_eq!(core.release(10), Some(vec![1]));
    let mut core = restart(&core);
    assert!(core.poll(&context).unwrap().is_none() && core.table().is_none());
}
