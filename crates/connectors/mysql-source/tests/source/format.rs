//! The records' keys, values, schemas and headers.
//!
//! `debezium/records.json` holds the records of Debezium 3.7.1 for the scripts and configs beside it, without times,
//! positions and the DDL records of the snapshot. It was recorded with MySQL 8.4 and MariaDB 10.11. A part that occurs
//! twice stands once in `shared`, and `"@7"` refers to it.

use crate::harness::{BOTH, Database, encode, json};
use futures_util::future::{join_all, select_all};
use headwater_connector::{Json, Record, json};
use std::collections::BTreeMap;

/// Debezium's mistakes in the recording, each with the right text.
const CORRECTIONS: [(&str, &str); 2] = [("\"it''s\"", "\"it's\""), ("04:0-5:0-5", "-03:04:05")];

const EACH_METADATA: [(&str, &str); 5] = [
    ("mysql", "MINIMAL"),
    ("mysql", "FULL"),
    ("mariadb", "NO_LOG"),
    ("mariadb", "MINIMAL"),
    ("mariadb", "FULL"),
];

fn expand(value: &Json, shared: &Json) -> Json {
    match value {
        Json::String(text) if text.starts_with('@') => {
            expand(&shared[text[1..].parse::<usize>().unwrap()], shared)
        }
        Json::Array(items) => items.iter().map(|item| expand(item, shared)).collect(),
        Json::Object(fields) => {
            fields.iter().map(|(name, it)| (name, expand(it, shared))).collect()
        }
        other => other.clone(),
    }
}

fn without_times(record: &Record) -> Json {
    let [key, value] = [&record.key, &record.value].map(|data| {
        let mut part = json(data, true);
        let id = if record.topic.ends_with(".transaction") { "id" } else { "" };
        let times = ["ts_ms", "ts_us", "ts_ns"];
        for (place, names) in [
            ("/payload", &[id][..]),
            ("/payload/source", &["version", "gtid", "file", "pos", "thread"]),
            ("/payload/transaction", &["id"]),
        ] {
            if let Some(Json::Object(fields)) = part.pointer_mut(place) {
                fields.retain(|name, _| {
                    !names.contains(&name.as_str()) && !times.contains(&name.as_str())
                });
            }
        }
        part
    });
    let headers = record.headers.iter().map(|header| match header.data.value.as_str() {
        _ if header.name.ends_with("runId") => json!([&*header.name, ""]),
        Some(text) => json!([&*header.name, text]),
        None => json!([&*header.name, String::from_utf8(encode(&header.data, false)).unwrap()]),
    });
    json!({"key": key, "value": value, "headers": headers.collect::<Json>()})
}

pub fn differences(path: &str, ours: &Json, theirs: &Json, out: &mut Vec<String>) {
    match (ours, theirs) {
        (Json::Array(ours), Json::Array(theirs)) if ours.len() == theirs.len() => {
            for (index, (ours, theirs)) in ours.iter().zip(theirs).enumerate() {
                differences(&format!("{path}/{index}"), ours, theirs, out);
            }
        }
        (Json::Object(ours), Json::Object(theirs)) if ours.keys().eq(theirs.keys()) => {
            for (name, ours) in ours {
                differences(&format!("{path}/{name}"), ours, &theirs[name], out);
            }
        }
        _ if ours == theirs => {}
        _ => out.push(format!(
            "{path}: {:.300} and not {:.300}",
            ours.to_string(),
            theirs.to_string()
        )),
    }
}

/// Debezium's records for one prefix, without the parts that this connector leaves out.
fn recorded(prefix: &str, has_query: bool) -> Json {
    let text = include_str!("debezium/records.json").to_owned();
    let text = CORRECTIONS.iter().fold(text, |text, (wrong, right)| text.replace(wrong, right));
    let all: Json = serde_json::from_str(&text).unwrap();
    let topics = all["topics"].as_object().unwrap().iter().filter(|it| it.0.starts_with(prefix));
    let mut topics: Json = topics.map(|(name, it)| (name, expand(it, &all["shared"]))).collect();
    for record in
        topics.as_object_mut().unwrap().values_mut().flat_map(|it| it.as_array_mut().unwrap())
    {
        if let Some(changes) = record.pointer_mut("/value/payload/tableChanges") {
            *changes = json!([]);
            record["headers"] = json!([]);
        }
        if let Some(query) =
            record.pointer_mut("/value/payload/source/query").filter(|_| !has_query)
        {
            *query = Json::Null;
        }
    }
    topics
}

async fn compare_with_debezium(kind: &'static str, metadata: &str, names: &[&str]) {
    let database = Database::take(kind).await;
    database.run(&format!("set global binlog_row_metadata = {metadata}")).await;
    database.either("set binlog_rows_query_log_events = on", "do 0").await;
    for line in include_str!("debezium/before.sql").lines() {
        database.run(line).await;
    }
    let configs: BTreeMap<String, BTreeMap<String, String>> =
        serde_json::from_str(include_str!("debezium/configs.json")).unwrap();
    let workers = names.iter().map(|name| {
        let prefix = format!("{kind}_{name}");
        let mut worker = database.worker(&[
            ("topic.prefix", &prefix),
            ("include.schema.changes", ""),
            ("snapshot.after.ddl", "false"),
        ]);
        let own = configs[*name].iter().filter(|it| kind == "mysql" || it.0 != "include.query");
        worker.set(&own.map(|it| (it.0.as_str(), it.1.as_str())).collect::<Vec<_>>());
        worker
    });
    let workers: Vec<_> = workers.collect();
    let catch_up = || join_all(workers.iter().map(|worker| worker.catch_up(&database)));
    let script = async {
        catch_up().await;
        for line in include_str!("debezium/changes.sql").lines() {
            database.run(line).await;
        }
        catch_up().await;
    };
    tokio::select! {
        (outcome, ..) = select_all(workers.iter().map(|it| Box::pin(it.run()))) => panic!("{outcome:?}"),
        () = script => {}
    }
    let mut found = Vec::new();
    for (name, worker) in names.iter().zip(&workers) {
        let mut ours: BTreeMap<String, Vec<Json>> = BTreeMap::new();
        for record in worker.recorder.take() {
            ours.entry(record.topic.to_string()).or_default().push(without_times(&record));
        }
        differences(
            "",
            &json!(ours),
            &recorded(&format!("{kind}_{name}"), kind == "mysql"),
            &mut found,
        );
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[tokio::test]
#[ignore = "needs MySQL"]
async fn the_records_are_those_of_debezium() {
    compare_with_debezium("mysql", "FULL", &["plain", "modes", "strings"]).await;
    compare_with_debezium("mysql", "MINIMAL", &["plain"]).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_records_of_mariadb_are_those_of_debezium() {
    compare_with_debezium("mariadb", "FULL", &["plain", "strings"]).await;
    compare_with_debezium("mariadb", "NO_LOG", &["plain"]).await;
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn an_older_change_keeps_its_older_columns() {
    for (kind, metadata) in EACH_METADATA {
        let database = Database::take(kind).await;
        database.run(&format!("set global binlog_row_metadata = {metadata}")).await;
        database.run("create table t (id int primary key, a int unsigned, e enum('x', 'y'))").await;
        let worker = database.worker(&[("snapshot.after.ddl", "false")]);
        worker.drain(&database).await;
        database
            .run(
                "insert into t values (1, 4000000000, 'y'); create table gone (g text); insert into gone values ('g'); \
                drop table gone; alter table t change a b text first, modify e enum('y', 'x'); \
                insert into t values ('b', 2, 'x')",
            )
            .await;
        worker.drain(&database).await;
        let (old, new) = (
            json!({"id": 1, "a": 4_000_000_000_u32, "e": "y"}),
            json!({"b": "b", "id": 2, "e": "x"}),
        );
        assert_eq!(worker.take_changes(), json!([["c", old], ["c", {"g": "g"}], ["c", new]]));
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn the_log_and_the_snapshot_agree_on_rare_values() {
    for (kind, metadata) in EACH_METADATA {
        let database = Database::take(kind).await;
        database.run(&format!("set global binlog_row_metadata = {metadata}")).await;
        let sets =
            database.rows("select character_set_name from information_schema.character_sets").await;
        let texts =
            sets.iter().map(|it| format!(", c_{0} varchar(30) charset {0} default 'a'", it[0]));
        let (more, values) = match kind {
            "mysql" => ("j json, k int, key ((k + 1))", "json_array(repeat('x', 70000)), 1"),
            _ => (
                "u uuid, v uuid, i inet6, k inet4, t text unique",
                "'123e4567-e89b-12d3-a456-426655440000', '123e4567-e89b-42d3-a456-426655440001', '2001:db8::', '1.2.0.0', 't'",
            ),
        };
        let texts: String = texts.collect();
        database
            .run(&format!("create table t (`a:b?` decimal(20, 9) zerofill, {more}{texts})"))
            .await;
        let stream = database.worker(&[("decimal.handling.mode", "string")]);
        stream.drain(&database).await;
        let texts = ", 'aéש日本한ก〜−'".repeat(sets.len());
        database
            .run(&format!("insert ignore into t values (1000000000.000000001, {values}{texts})"))
            .await;
        let snapshot = database
            .worker(&[("decimal.handling.mode", "string"), ("snapshot.mode", "initial_only")]);
        snapshot.run().await.unwrap();
        stream.drain(&database).await;
        let mut found = Vec::new();
        differences(
            kind,
            &stream.take_values()[0]["after"],
            &snapshot.take_values()[0]["after"],
            &mut found,
        );
        assert!(found.is_empty(), "{}", found.join("\n"));
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn the_log_gives_each_character_as_the_server_converts_it() {
    let all: String = ('\u{20}'..='\u{FFFF}').chain(['😀', '𠀋']).collect();
    let all: String = all.bytes().map(|byte| format!("{byte:02x}")).collect();
    let mut found = Vec::new();
    for kind in BOTH {
        let database = Database::take(kind).await;
        let sql =
            "select character_set_name from information_schema.character_sets where maxlen > 1";
        let sets = database.rows(sql).await.concat();
        let columns =
            Vec::from_iter(sets.iter().map(|it| format!("c_{it} mediumtext charset {it}")));
        database.run(&format!("create table t ({})", columns.join(", "))).await;
        let worker = database.worker(&[]);
        worker.drain(&database).await;
        let values = vec!["@all"; sets.len()].join(", ");
        let insert =
            format!("set @all = _utf8mb4 x'{all}'; insert ignore into t values ({values})");
        database.run(&insert).await;
        worker.drain(&database).await;
        let logged = worker.take_values().remove(0);
        for (set, wanted) in sets.iter().zip(database.rows("select * from t").await.remove(0)) {
            let text = logged["after"][format!("c_{set}")].as_str().unwrap();
            if text != wanted {
                let wrong = text.chars().zip(wanted.chars()).filter(|it| it.0 != it.1);
                found.push(format!("{kind} {set}: {:?}", Vec::from_iter(wrong.take(30))));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
