//! The records' keys, values, schemas and headers.
//!
//! `debezium/records.json` holds the records of Debezium 3.7.1 for the scripts and configs beside it, without times and
//! positions. A part that occurs twice stands once in `shared`, and `"@7"` refers to it.

use crate::harness::{Database, assert_says, during_all, encode, json};
use futures_util::future::join_all;
use headwater_connector::{Json, Record, json};
use std::collections::BTreeMap;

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
            ("/payload/source", &["version", "sequence", "txId", "lsn"]),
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

fn differences(path: &str, ours: &Json, theirs: &Json, out: &mut Vec<String>) {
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

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_records_are_those_of_debezium() {
    let database = Database::start(&[]).await;
    for line in include_str!("debezium/before.sql").lines() {
        database.run(line).await;
    }
    database.run("create publication dbz_publication for all tables").await;
    let configs: BTreeMap<String, BTreeMap<String, String>> =
        serde_json::from_str(include_str!("debezium/configs.json")).unwrap();
    let workers = configs.iter().map(|(name, config)| {
        let own = config.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let more =
            [("topic.prefix", &**name), ("slot.name", name), ("snapshot.after.ddl", "false")];
        database.worker(&own.chain(more).collect::<Vec<_>>())
    });
    let workers: Vec<_> = workers.collect();
    let catch_up = || join_all(workers.iter().map(|worker| worker.catch_up()));
    let script = async {
        catch_up().await;
        for line in include_str!("debezium/changes.sql").lines() {
            database.run(line).await;
        }
        catch_up().await;
    };
    during_all(&Vec::from_iter(&workers), script).await;
    let mut ours: BTreeMap<String, Vec<Json>> = BTreeMap::new();
    for worker in &workers {
        for record in &worker.state.lock().records {
            ours.entry(record.topic.to_string()).or_default().push(without_times(record));
        }
    }
    let recorded: Json = serde_json::from_str(include_str!("debezium/records.json")).unwrap();
    let mut theirs = expand(&recorded["topics"], &recorded["shared"]);
    // Debezium also sends a partition's rows under the name of its root, whose topic never gets a change.
    theirs.as_object_mut().unwrap().retain(|topic, _| !topic.ends_with(".parted"));
    let mut found = Vec::new();
    differences("", &json!(ours), &theirs, &mut found);
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_older_change_keeps_its_older_columns() {
    let database = Database::start(&[]).await;
    database.run("create table t (id int primary key, a int, b text); create table gone (id int primary key)").await;
    let worker = database.worker(&[("snapshot.after.ddl", "false")]);
    worker.drain().await;
    for sql in [
        "insert into t values (1, 7, null); insert into gone values (9); drop table gone; delete from t",
        "alter table t alter a type text, alter b set not null, add c int default 3",
        "alter table t drop constraint t_pkey, add primary key (b); insert into t values (2, 'x', 'y')",
    ] {
        database.run(sql).await;
    }
    worker.drain().await;
    let keys: Vec<_> = worker.state.lock().records.iter().map(|it| json(&it.key, false)).collect();
    assert_eq!(json!(keys), json!([{"id": 1}, {"id": 9}, {"id": 1}, {"id": 1}, {"b": "y"}]));
    let rows: Json = worker.take_values().iter().map(|value| value["after"].clone()).collect();
    let last = json!({"id": 2, "a": "x", "b": "y", "c": 3});
    assert_eq!(rows, json!([{"id": 1, "a": 7, "b": null}, {"id": 9}, null, null, last]));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn keys_defaults_and_masks_follow_a_column_that_was_renamed_since() {
    let database = Database::start(&[]).await;
    database
        .run(
            "create table t (a int, b int, n int default 7, primary key (b, a)); create table gone (id int primary key); \
            alter table t replica identity full; alter table gone replica identity full; \
            create table users (id int primary key, pw text)",
        )
        .await;
    let hiding = |columns| {
        database.worker(&[("column.exclude.list", columns), ("snapshot.after.ddl", "false")])
    };
    let worker = hiding("public.users.password");
    worker.drain().await;
    for sql in [
        "insert into t values (1, 2, 3); insert into gone values (1); drop table gone",
        "alter table t rename a to x; alter table t rename n to m; alter table t add n int not null default 9",
        "insert into users values (1, 'hunter2'); alter table users rename pw to password",
    ] {
        database.run(sql).await;
    }
    let start = worker.state.lock().offset.clone();
    assert_says(&worker.failure().await, &["hides public.users.password", "as public.users.pw"]);
    assert!(worker.take().iter().all(|record| record.topic != "shop.public.users"));
    let worker = hiding("public.users.(pw|password)");
    worker.state.lock().offset = start;
    worker.drain().await;
    let records = worker.take();
    assert_eq!(encode(&records[0].key, false), br#"{"b":2,"a":1}"#);
    let field = &json(&records[0].value, true)["schema"]["fields"][1]["fields"][2];
    assert_eq!(*field, json!({"field": "n", "type": "int32", "optional": true}));
    assert_eq!(json(&records[2].value, false)["after"], json!({"id": 1}));
    assert_says(&worker.warnings(), &["some changes of public.gone have no key"]);

    // The offset remembers the column, so neither a later rename nor a restart reveals it.
    database.run("alter table users rename password to pin; update users set id = id").await;
    for _ in 0..2 {
        assert_says(&worker.failure().await, &["hides public.users.pw", "as public.users.pin"]);
    }
    assert!(worker.take().is_empty());
    let showing = database.worker(&[]);
    showing.state.lock().offset = worker.state.lock().offset.clone();
    showing.drain().await;
    assert_eq!(showing.take_values()[0]["after"]["pin"], "hunter2");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_unchanged_large_array_has_a_placeholder() {
    let database = Database::start(&[]).await;
    database.run("create table t (id int primary key); insert into t values (1)").await;
    let columns =
        [("date", "2020-01-02"), ("timestamp", "2020-01-02"), ("timestamptz", "2020-01-02")];
    for (kind, value) in columns {
        let sql = format!(
            "alter table t add a_{kind} {kind}[], alter a_{kind} set storage external; \
            update t set a_{kind} = array_fill('{value}'::{kind}, '{{900}}')"
        );
        database.run(&sql).await;
    }
    let worker = database.worker(&[("unavailable.value.placeholder", "no")]);
    worker.drain().await;
    database.run("update t set id = 1").await;
    worker.drain().await;
    let row = json!({"id": 1, "a_date": b"no", "a_timestamp": b"no", "a_timestamptz": ["no"]});
    assert_eq!(worker.take_values()[1]["after"], row);
    let warnings = worker.warnings();
    assert_says(&warnings, &["records of public.t have a placeholder"]);
    assert!(warnings.lines().all(|it| it.contains("placeholder")), "{warnings}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_made_up_value_reaches_a_record() {
    let database = Database::start(&[]).await;
    database
        .run(
            "create table t (id int primary key, code int not null, n numeric(4, 1) not null, grid int[], \
                who name, big text, pair pg_lsn); alter table t alter big set storage external; \
            insert into t values (1, 5, 'NaN', '{{1},{2}}', 'me', repeat('😀', 900))",
        )
        .await;
    let worker = database.worker(&[
        ("message.key.columns", "public.t:code"),
        ("column.truncate.to.3.chars", "public.t.big"),
    ]);
    worker.drain().await;
    database.run("update t set n = 0; delete from t").await;
    worker.drain().await;
    let keys: Json = worker.state.lock().records.iter().map(|it| json(&it.key, false)).collect();
    assert_eq!(keys, json!([{"code": 5}, {"code": 5}, null]));
    let values = worker.take_values();
    assert_eq!(
        values[0]["after"],
        json!({"id": 1, "code": 5, "n": null, "grid": null, "who": "me", "big": "😀"})
    );
    assert_eq!(values[1]["after"]["big"], "__debezium_unavailable_value");
    let warnings = worker.status()["table_warnings"].to_string();
    for part in ["REPLICA IDENTITY FULL", "public.t.grid", "public.t.pair"] {
        assert!(warnings.contains(part), "{warnings}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_settings_of_a_database_do_not_change_values() {
    let database = Database::start(&[]).await;
    database.run("create database latin encoding 'LATIN1' template template0").await;
    for setting in ["datestyle = 'German'", "timezone = 'Asia/Kolkata'", "bytea_output = 'escape'"]
    {
        database.run(&format!("alter database latin set {setting}")).await;
    }
    let mut target = database.server.target();
    target.database = "latin".to_owned();
    let latin = target.connect().await.unwrap();
    let insert = "insert into t values ('größe', '2020-01-02 03:04:05+00', '\\x00ff')";
    latin
        .batch_execute(&format!("create table t (t text, z timestamptz, b bytea); {insert}"))
        .await
        .unwrap();
    let worker =
        database.worker(&[("database.dbname", "latin"), ("publication.name", "it's \"odd\"")]);
    worker.drain().await;
    latin.batch_execute(insert).await.unwrap();
    worker.drain().await;
    let rows: Json = worker.take_values().iter().map(|value| value["after"].clone()).collect();
    let row = json!({"t": "größe", "z": "2020-01-02T03:04:05.000000Z", "b": "AP8="});
    assert_eq!(rows, json!([row, row]));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_filters_leave_out_only_what_they_name() {
    let database = Database::start(&[]).await;
    database
        .run(
            "create schema hidden; create table hidden.t (id int); create table beats (id int); \
            create table t (id int primary key, n int, secret int); alter table t replica identity full; \
            create table root (id int) partition by list (id); create table leaf partition of root default; \
            insert into hidden.t values (1); insert into t values (1, 0, 0); insert into root values (1)",
        )
        .await;
    let worker = database.worker(&[
        ("schema.exclude.list", "hid.*"),
        ("table.blacklist", "public.beats"),
        ("column.exclude.list", ".*secret"),
        ("snapshot.include.collection.list", ".*\\.t"),
        ("skip.messages.without.change", "true"),
        ("publish.via.partition.root", "true"),
        ("heartbeat.interval.ms", "3600000"),
        ("heartbeat.action.query", "insert into beats values (1)"),
    ]);
    let changes = "update t set secret = 1; update t set n = 1; insert into hidden.t values (2); \
        insert into root values (2)";
    worker
        .during(async {
            database.until("exists (select from beats)").await;
            database.run(changes).await;
            worker.catch_up().await;
        })
        .await;
    let show = |record: &Record| json!([&*record.topic, json(&record.value, false)["after"]]);
    let expected = json!([
        ["shop.public.t", {"id": 1, "n": 0}],
        ["__debezium-heartbeat.shop", null],
        ["shop.public.t", {"id": 1, "n": 1}],
        ["shop.public.root", {"id": 2}],
    ]);
    assert_eq!(worker.state.lock().records.iter().map(show).collect::<Json>(), expected);
}
