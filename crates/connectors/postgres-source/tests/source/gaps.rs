//! The snapshot and the stream cover the same rows, or the task says why they do not.

use crate::harness::{Database, Worker, assert_says, json, until};
use crate::signals::snapshot_by_topic;
use headwater_connector::{Difference, Json, Record, json};

const FILTERED: (&str, &str) = ("publication.autocreate.mode", "filtered");
const BY_TOPIC: (&str, &str) = ("signal.enabled.channels", "kafka");

/// Each record as its table and its new row.
fn rows(records: &[Record]) -> Json {
    let table = |record: &Record| record.topic.trim_start_matches("shop.public.").to_owned();
    records.iter().map(|it| json!([table(it), json(&it.value, false)["after"]])).collect()
}

/// A worker with its own slot and publication.
fn named<'a>(database: &'a Database, name: &str, more: &[(&str, &str)]) -> Worker<'a> {
    database.worker(&[&[("slot.name", name), ("publication.name", name)], more].concat())
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn row_level_security_stops_a_snapshot() {
    let database = Database::start(&[]).await;
    database
        .run(
            "create role cdc login replication password 'secret'; create table t (id int primary key); \
            insert into t values (1); alter table t enable row level security; grant select on t to cdc; \
            create publication dbz_publication for table t",
        )
        .await;
    let login = [("database.user", "cdc"), ("database.password", "secret")];
    let worker = database.worker(&login);
    let fix = [r#""public"."t""#, r#"ALTER ROLE "cdc" BYPASSRLS"#];
    assert_says(&worker.validate().await.concat(), &fix);
    assert_says(&worker.failure().await, &fix);
    assert_says(worker.scan().await.tables[0].unreadable.as_ref().unwrap(), &fix);

    let own = [("slot.name", "late"), ("snapshot.mode", "no_data"), BY_TOPIC];
    let late = database.worker(&[&login[..], &own].concat());
    late.signal("shop", json!({"type": "execute-snapshot", "data": {"data-collections": [".*"]}}));
    let warning = || late.status()["incremental_snapshot"]["warning"].to_string();
    late.during(until("a warning", async || warning().contains("BYPASSRLS"))).await;

    database.run("alter role cdc bypassrls").await;
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["r1"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_gap_stays_in_the_status_until_a_snapshot_closes_it() {
    let database = Database::start(&[]).await;
    database.run("create table t (id int primary key); insert into t values (1)").await;
    let worker = database.worker(&[FILTERED, BY_TOPIC, ("table.include.list", "public.t")]);
    let replace = "create table twin (like t including all); insert into twin values (1), (2); \
        drop table t; alter table twin rename to t";
    worker
        .during(async {
            worker.catch_up().await;
            assert_eq!(worker.warnings(), "");
            database.run(replace).await;
            let fact = "no change of public.t arrives";
            until(fact, async || worker.warnings().contains(fact)).await;
        })
        .await;
    let republish = "alter publication dbz_publication drop table t; insert into t values (3); \
        alter publication dbz_publication add table t";
    for (sql, count) in [("", 2), (republish, 3)] {
        database.run(sql).await;
        for _ in 0..2 {
            database.run("checkpoint").await;
            worker.drain().await;
            assert_says(&worker.warnings(), &["may differ from public.t,", "send a signal"]);
        }
        worker.take();
        worker.during(snapshot_by_topic(&worker, "public.t")).await;
        assert_eq!((worker.take().len(), worker.warnings()), (count, String::new()));
    }

    // Neither a new table nor an empty one has a gap.
    let wider = database.worker(&[FILTERED]);
    wider.state.lock().offset = worker.state.lock().offset.clone();
    database.run("create table empty (id int primary key); create table added (like empty including all)").await;
    database.run("alter publication dbz_publication add table added").await;
    database.run("insert into added values (1)").await;
    wider.drain().await;
    assert_eq!((wider.take_operations(), wider.warnings()), (vec!["c1".to_owned()], String::new()));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn connectors_can_share_a_filtered_publication() {
    let database = Database::start(&[]).await;
    database.run("create table a (id int primary key); create table b (id int)").await;
    let [first, second] = [("a", "public.a"), ("b", "public.b")].map(|(slot, table)| {
        database.worker(&[FILTERED, ("slot.name", slot), ("table.include.list", table)])
    });
    first.drain().await;
    second.drain().await;
    database.run("insert into a values (1); alter publication dbz_publication set (publish = 'insert, update')").await;
    first.drain().await;
    assert_eq!(first.take_operations(), ["c1"]);
    assert_says(
        &first.warnings(),
        &["no delete arrives", "rejects updates and deletes in public.b"],
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_snapshot_reads_only_what_the_stream_sends() {
    let database = Database::start(&[]).await;
    database
        .run(
            "create table root (id int primary key, card text) partition by list (id); \
            create table middle partition of root default partition by list (id); \
            create table leaf partition of middle default; insert into root values (1, 'a'); \
            create table parent (id int primary key); create table child (primary key (id)) inherits (parent); \
            insert into child values (2); \
            create table part (id int primary key, n int, secret int); insert into part values (3, 0, 0), (-3, 0, 0); \
            create publication part for table part (id, n) where (id > 0)",
        )
        .await;
    let tree = ("table.include.list", "public.(root|middle|leaf|parent|child)");
    let (hidden, via_root) =
        (("column.exclude.list", "public.root.card"), ("publish.via.partition.root", "true"));
    let (child, once) = (json!(["child", {"id": 2}]), ("snapshot.mode", "initial_only"));
    let by_leaf = json!([child, ["leaf", {"id": 1, "card": "a"}]]);
    let by_root = json!([child, ["root", {"id": 1}]]);
    let cases = [
        ("leaves", vec![tree, FILTERED], &by_leaf),
        ("roots", vec![tree, hidden, via_root], &by_root),
        (
            "part",
            vec![("table.include.list", "public.part")],
            &json!([["part", {"id": 3, "n": 0}]]),
        ),
    ];
    for (name, config, expected) in cases {
        let worker = named(&database, name, &[&config[..], &[BY_TOPIC]].concat());
        worker.drain().await;
        assert_eq!((&rows(&worker.take()), worker.warnings()), (expected, String::new()));
        assert_eq!(&rows(&worker.scan().await.records), expected);
        let last = expected.as_array().unwrap().last().unwrap();
        let table = format!("public.{}", last[0].as_str().unwrap());
        worker.during(snapshot_by_topic(&worker, &table)).await;
        assert_eq!(rows(&worker.take()), json!([last]));
    }
    for (config, expected) in
        [(vec![tree, once], by_leaf), (vec![tree, once, hidden, via_root], by_root)]
    {
        let worker = database.worker(&config);
        worker.run().await.unwrap();
        assert_eq!(rows(&worker.take()), expected);
    }
    let leaking = named(&database, "leaves", &[tree, hidden]);
    assert_says(&leaking.failure().await, &["hides public.root.card", "as public.leaf.card"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_generated_column_is_published_or_named() {
    let database = Database::start(&[]).await;
    database
        .run(
            "create table t (id int primary key, twice int generated always as (id * 2) stored); \
            create table keyed (n int, id int generated always as (n) stored primary key); \
            create publication old for all tables",
        )
        .await;
    let (new, old) = (named(&database, "new", &[]), named(&database, "old", &[]));
    new.drain().await;
    old.drain().await;
    let warnings = ["generated column public.t.twice: exclude", "public.keyed.id, which their key"];
    assert_says(&old.warnings(), &warnings);
    assert_eq!(old.scan().await.tables[1].expected[0].0, Difference::Different);
    database.run("insert into t values (1)").await;
    new.drain().await;
    if database.has_version(18).await {
        let expected = json!([["t", {"id": 1, "twice": 2}]]);
        assert_eq!((rows(&new.take()), new.warnings()), (expected, String::new()));
    } else {
        assert_says(&new.warnings(), &warnings[..1]);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_quiet_task_reaches_the_watermark_of_a_scan() {
    let database = Database::start(&[]).await;
    database
        .run("create table t (id int primary key); create table empty (id int primary key)")
        .await;
    let worker = database.worker(&[]);
    worker.drain().await;
    database.run("set synchronous_commit = off; insert into t values (1)").await;
    let scanned = worker.scan().await;
    let topics: Vec<_> = scanned.tables.iter().map(|table| &*table.topic).collect();
    assert_eq!(topics, ["shop.public.empty", "shop.public.t"]);
    assert_eq!(rows(&scanned.records), json!([["t", {"id": 1}]]));
    let is_reached = || scanned.watermark.is_reached(worker.state.lock().offset.as_ref().unwrap());
    assert!(!is_reached());
    worker.during(until("the watermark", async || is_reached())).await;
    assert_eq!(worker.take_operations(), ["c1"]);
}
