//! The status names each table that has a change without a complete record, and no other table.

use crate::harness::{Database, Worker, assert_says, json, until};
use crate::signals::snapshot_by_topic;
use headwater_connector::internal::Needed;
use headwater_connector::json;
use headwater_formats::Value;

const BY_TOPIC: (&str, &str) = ("signal.enabled.channels", "kafka");
const ONLY_WARNS: (&str, &str) = ("snapshot.after.ddl", "false");
const PLAIN: &str = "create table @ (id int primary key, n int, price numeric(6, 2), note varchar(9), at timestamp(3))";
const ROWS: &str = "insert into @ select id, id, 1.25, 'a', now() from generate_series(1, 3) id";
const PARTS: &str = "partition by list (id); create table @_a partition of @ for values in (1); \
    create table @_b partition of @ for values in (2, 3)";
const LARGE: &str = "(select string_agg(md5(n::text), '') from generate_series(1, 300) n)";

const KEY: &str = "former key";
const VALUES: &str = "outdated values";
const REWRITE: &str = "whether USING";
const PARTITION: &str = "a partition was";

/// Migrations of a table with rows, and a part of the warning if they have one. Each statement is a transaction.
const MIGRATIONS: &[(&str, &str)] = &[
    ("alter table @ add c text; create index on @ (n); alter table @ drop note", ""),
    (
        "alter table @ add c int; alter table @ alter c set default 1; update @ set c = 2; alter table @ alter c set not null",
        "",
    ),
    // After a rewrite, the catalog does not tell this from a column that was added with its default.
    (
        "alter table @ add c int; alter table @ alter c set default 1; alter table @ alter n type bigint",
        VALUES,
    ),
    ("alter table @ rename n to m; alter table @ alter price set not null; vacuum full @", ""),
    (
        "alter table @ alter n type numeric, alter price type numeric(9, 4), alter note type text, alter at type timestamp",
        REWRITE,
    ),
    ("alter table @ alter n type bigint using n * 100", REWRITE),
    ("alter table @ alter n type bigint using n * 100; vacuum full @", REWRITE),
    ("alter table @ alter note type text using upper(note)", REWRITE),
    ("alter table @ alter id type bigint, alter n type int using n * 100", REWRITE),
    ("alter table @ alter n type bigint using n * 100; update @ set n = 0", ""),
    (
        "alter table @ alter price type numeric(9, 2), alter note type text, alter at type timestamp; vacuum full @",
        "",
    ),
    ("alter table @ alter note type text; cluster @ using @_pkey", ""),
    ("alter table @ alter n type bigint; truncate @; insert into @ (id) values (1)", "TRUNCATE"),
    (
        "alter table @ add foreign key (n) references @ on delete cascade; update @ set id = 9, n = 9 where id = 3",
        "",
    ),
    (
        "delete from @; alter table @ add c int not null default 1; insert into @ (id) values (1)",
        "",
    ),
    ("alter table @ add c int default 1; update @ set n = 0", ""),
    ("alter table @ add secret int default 1", ""),
    ("truncate @; drop table @", ""),
    ("truncate @", "TRUNCATE"),
    ("alter table @ drop constraint @_pkey, add primary key (id, n)", KEY),
    ("alter table @ rename id to code", KEY),
    ("alter table @ alter id type int using id + 1000", KEY),
    ("alter table @ alter id type bigint", ""),
    ("alter table @ alter id type numeric(12)", "new type"),
    ("alter table @ add c int default 1; alter table @ alter n type bigint; vacuum full @", VALUES),
    ("alter table @ add c int not null default 1; alter table @ alter c drop default", VALUES),
    ("alter table @ add c int default 1; alter table @ alter n type bigint", VALUES),
    ("alter table @ add c float default random()", VALUES),
    ("alter table @ add c int generated always as identity", VALUES),
    ("alter table @ alter n type int using n * 100", VALUES),
    ("alter table @ alter n type text", VALUES),
    ("alter table @ alter price type numeric(6, 1)", VALUES),
    ("alter table @ drop n; alter table @ add n int", VALUES),
];

const PARTITION_MIGRATIONS: &[(&str, &str)] = &[
    ("create table @_c partition of @ for values in (4); insert into @ (id) values (4)", ""),
    ("vacuum full @_a", ""),
    ("alter table @ alter n type bigint", REWRITE),
    ("alter table @ add c int default 1", VALUES),
    ("drop table @_a", PARTITION),
    ("alter table @ detach partition @_a", PARTITION),
    ("truncate @_a; insert into @ (id) values (1)", PARTITION),
    (
        "create table @_c (like @); insert into @_c (id) values (4); alter table @ attach partition @_c for values in (4)",
        PARTITION,
    ),
];

async fn run_each(database: &Database, script: &str, table: &str) {
    for statement in script.replace('@', table).split(';') {
        database.run(statement).await;
    }
}

/// The start of a task audits the tables, and its next offset stores the result.
async fn restart(database: &Database, worker: &Worker<'_>) {
    database.run("checkpoint").await;
    worker.drain().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn only_ddl_that_changes_rows_gives_a_warning() {
    let database = Database::start(&[]).await;
    let plain = MIGRATIONS.iter().map(|it| (it, ""));
    let cases = plain.chain(PARTITION_MIGRATIONS.iter().map(|it| (it, PARTS)));
    let cases: Vec<_> = cases.enumerate().map(|(n, it)| (format!("t{n:02}"), it)).collect();
    for (table, (_, parts)) in &cases {
        run_each(&database, &format!("{PLAIN} {parts}; {ROWS}"), table).await;
    }
    let worker = database.worker(&[
        BY_TOPIC,
        ONLY_WARNS,
        ("table.include.list", r"public.t\d+"),
        ("column.exclude.list", ".*secret"),
        ("publish.via.partition.root", "true"),
    ]);
    worker.drain().await;
    assert_eq!(worker.warnings(), "");
    for (table, ((script, _), _)) in &cases {
        run_each(&database, script, table).await;
    }
    // Only the audit after a `TRUNCATE` ends its warning for a dropped table.
    worker.drain().await;
    for _ in 0..2 {
        restart(&database, &worker).await;
        let warnings = worker.warnings();
        for (table, ((script, part), _)) in &cases {
            let own: Vec<_> = warnings.lines().filter(|it| it.contains(table)).collect();
            assert_eq!(own.len(), usize::from(!part.is_empty()), "{script}: {own:?}");
            assert!(own.concat().contains(part), "{script}: {own:?}");
        }
    }
    assert!(worker.status()["dropped"].as_u64() > Some(0));
    let data = json!({"data-collections": [".*"], "topics-recreated": true});
    worker.signal("shop", json!({"type": "execute-snapshot", "data": data}));
    worker
        .during(until("the warnings end", async || {
            worker.status()["incremental_snapshot"]["tables_done"].as_u64() > Some(0)
                && worker.warnings().is_empty()
        }))
        .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_user_who_may_only_read_gets_the_warnings_while_the_task_runs() {
    let database = Database::start(&[]).await;
    let grants = "create role cdc login replication password 'secret'; grant select on @ to cdc; \
        create publication dbz_publication for table @";
    run_each(&database, &format!("{PLAIN}; {ROWS}; {grants}"), "t").await;
    let worker =
        database.worker(&[ONLY_WARNS, ("database.user", "cdc"), ("database.password", "secret")]);
    worker
        .during(async {
            worker.catch_up().await;
            assert_eq!(worker.warnings(), "");
            database.run("alter table t add c int default 7").await;
            until("the warning", async || worker.warnings().contains(VALUES)).await;
            worker.take();
            database.run("update t set c = null where id = 1").await;
            worker.catch_up().await;
        })
        .await;
    // A NULL stays one, although its field has a default.
    let Value::Struct(envelope) = worker.take().remove(0).value.value else { panic!() };
    assert!(matches!(&envelope[1], Value::Struct(row) if row.last() == Some(&Value::Null)));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_locked_table_does_not_hold_up_the_audit() {
    let database = Database::start(&[]).await;
    run_each(&database, &format!("{PLAIN}; {ROWS}"), "t").await;
    let worker = database.worker(&[ONLY_WARNS]);
    worker.drain().await;
    database.run("alter table t add c int default 7").await;
    let holder = database.server.client().await;
    holder.batch_execute("begin; lock table t").await.unwrap();
    worker.during(until("the warning", async || worker.warnings().contains(VALUES))).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn large_values_give_a_warning_until_the_log_has_them() {
    let database = Database::start(&[]).await;
    database.run("create table t (id int primary key, n int, body text); insert into t values (1, 0, 'short')").await;
    let worker = database.worker(&[BY_TOPIC]);
    worker.drain().await;
    assert_eq!(worker.warnings(), "");
    let needed = || worker.state.lock().tables["shop.public.t"];
    assert_eq!(needed(), Needed::LastOfKey);
    database.run(&format!("update t set body = {LARGE}")).await;
    database
        .until("pg_stat_get_live_tuples(reltoastrelid) > 0 from pg_class where relname = 't'")
        .await;
    worker.drain().await;
    assert_says(&worker.warnings(), &["an update of public.t may", "REPLICA IDENTITY FULL"]);
    assert_eq!(needed(), Needed::All);

    run_each(&database, "update t set id = 2; alter table t replica identity full", "").await;
    for _ in 0..2 {
        restart(&database, &worker).await;
        let warnings = worker.warnings();
        assert!(warnings.starts_with("records of public.t have a placeholder"), "{warnings}");
    }
    assert_eq!(worker.status()["updates_with_placeholder"], 1);
    assert_eq!(needed(), Needed::All);
    worker.take();
    worker.during(snapshot_by_topic(&worker, "public.t")).await;
    run_each(&database, "update t set n = 1; update t set id = 3", "").await;
    worker.drain().await;
    let values = worker.take_values();
    let bodies: Vec<_> = values.iter().filter_map(|it| it["after"]["body"].as_str()).collect();
    let body = database.text("select body from t").await;
    assert_eq!((bodies, worker.warnings()), (vec![body.as_str(); 3], String::new()));
    assert_eq!(needed(), Needed::LastOfKey);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_deferrable_key_gives_a_warning_in_advance() {
    let database = Database::start(&[]).await;
    let script = "create table t (id int primary key deferrable); alter table t replica identity full; \
        insert into t values (1), (2)";
    database.run(script).await;
    let worker = database.worker(&[BY_TOPIC]);
    worker.drain().await;
    assert_says(&worker.warnings(), &["loses rows of public.t ", "without DEFERRABLE"]);
    let fix =
        "update t set id = id + 1; alter table t drop constraint t_pkey, add primary key (id)";
    run_each(&database, fix, "").await;
    worker.drain().await;
    worker.take();
    worker.during(snapshot_by_topic(&worker, "public.t")).await;
    assert_eq!(
        (worker.take_operations().concat(), worker.warnings()),
        ("r2r3".to_owned(), String::new())
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_snapshot_into_the_old_topic_ends_no_warning_about_removed_rows() {
    let database = Database::start(&[]).await;
    run_each(&database, &format!("{PLAIN}; {ROWS}"), "t").await;
    let worker = database.worker(&[BY_TOPIC, ("snapshot.mode", "always")]);
    worker.drain().await;
    run_each(&database, "truncate t; insert into t (id) values (1)", "").await;
    worker.drain().await;
    restart(&database, &worker).await;
    assert_says(&worker.warnings(), &["TRUNCATE has removed from public.t:"]);
    worker.during(snapshot_by_topic(&worker, "public.t")).await;
    assert_says(&worker.warnings(), &["TRUNCATE has removed from public.t:", "topics-recreated"]);

    let data = json!({"data-collections": ["public.t"], "topics-recreated": true});
    let signal = json!({"type": "execute-snapshot", "data": data});
    worker.state.lock().first_timestamp = Some(1);
    worker
        .during(async {
            worker.signal("shop", &signal);
            until("the refusal", async || worker.warnings().contains("shop.public.t has records"))
                .await;
            assert_says(&worker.warnings(), &["TRUNCATE has removed from public.t:"]);
            worker.state.lock().first_timestamp = Some(i64::MAX);
            worker.signal("shop", &signal);
            until("the warnings end", async || worker.warnings().is_empty()).await;
        })
        .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_truncate_that_is_sent_gives_no_warning() {
    let database = Database::start(&[]).await;
    run_each(&database, &format!("{PLAIN}; {ROWS}"), "t").await;
    let worker = database.worker(&[("skipped.operations", "none"), ("snapshot.mode", "no_data")]);
    worker.drain().await;
    database.run("truncate t").await;
    worker.drain().await;
    assert_eq!(
        (worker.take_operations().concat(), worker.warnings()),
        ("tnull".to_owned(), String::new())
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_snapshot_follows_a_new_default_and_knows_the_former_key() {
    let database = Database::start(&[]).await;
    let keyless = "create table bare (n int); insert into bare values (1)";
    let rows = "create table t (id serial primary key); insert into t values (1)";
    database.run(&format!("{rows}; {keyless}; alter table bare replica identity full")).await;
    let worker = database.worker(&[]);
    worker.drain().await;
    let first_key = worker.take().into_iter().find(|it| it.topic == "shop.public.t").unwrap().key;
    let script = "alter table t alter id type bigint, alter id drop default; \
        alter table t add c int default 7; alter table bare add c int default 7";
    run_each(&database, script, "").await;
    worker.during(until("the record", async || !worker.state.lock().records.is_empty())).await;
    let record = worker.take().remove(0);
    assert_eq!(json(&record.value, false)["after"], json!({"id": 1, "c": 7}));
    assert_eq!(record.key.value, Value::Struct(vec![Value::Int64(1)]));
    assert_eq!(record.former_keys, [first_key]);
    // A table without a key can have no incremental snapshot.
    assert_eq!(worker.warnings().lines().count(), 1);
    assert_says(&worker.warnings(), &["outdated values of public.bare,"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_snapshot_after_ddl_needs_a_small_table_and_a_new_connector_or_the_setting() {
    let outbox = [("transforms", "a"), ("transforms.a.type", "EventRouter")];
    let cases: [(&[_], bool, bool); 4] = [
        (&[], true, false),
        (&[("snapshot.after.ddl", "true")], true, true),
        (&[("snapshot.after.ddl.rows.max", "2")], false, false),
        (&outbox, false, false),
    ];
    let database = Database::start(&[]).await;
    run_each(&database, &format!("{PLAIN}; {ROWS}; analyze @"), "t").await;
    for (index, (more, is_older, sends)) in cases.into_iter().enumerate() {
        let slot = format!("slot{index}");
        let worker = database.worker(&[more, &[("slot.name", slot.as_str())]].concat());
        worker.drain().await;
        worker.take();
        if is_older {
            let mut state = worker.state.lock();
            let fields = state.offset.as_mut().unwrap().as_object_mut().unwrap();
            fields.remove("headwater_snapshots_after_ddl").unwrap();
        }
        database.run(&format!("alter table t add c{index} int default 7")).await;
        let has_records = || !worker.state.lock().records.is_empty();
        let has_ended = async || has_records() || worker.warnings().contains(VALUES);
        worker.during(until("a snapshot or a warning", has_ended)).await;
        assert_eq!(has_records(), sends, "{more:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_renamed_label_gives_a_warning_for_the_tables_that_have_it() {
    let database = Database::start(&[]).await;
    let script = "create type phase as enum ('new', 'paid', 'not it''s settled', 'a\"it''s settled'); create domain own as phase; \
        create table plain (id int primary key, p phase); insert into plain values (1, 'paid'); \
        create table nested (id int primary key, p own[]); insert into nested values (1, '{paid}'); \
        create table keyed (p phase primary key); insert into keyed values ('paid'); \
        create table other (id int primary key, p phase); insert into other values (1, 'not it''s settled'); \
        create table others (id int primary key, p own[]); \
        insert into others values (1, array['new', 'not it''s settled', 'a\"it''s settled']::own[])";
    database.run(script).await;
    let worker = database.worker(&[BY_TOPIC, ONLY_WARNS]);
    worker.drain().await;
    database.run("alter type phase add value 'open' before 'new'").await;
    restart(&database, &worker).await;
    assert_eq!(worker.warnings(), "");
    database.run("alter type phase rename value 'paid' to 'it''s settled'").await;
    for _ in 0..2 {
        restart(&database, &worker).await;
        let parts = ["rows of public.keyed under", "values of public.nested, public.plain,"];
        assert_says(&worker.warnings(), &parts);
        assert!(!worker.warnings().contains("public.other"));
    }
    worker.during(snapshot_by_topic(&worker, "public.plain")).await;
    assert_says(&worker.warnings(), &["values of public.nested, because"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn padded_columns_are_named_or_trimmed() {
    let database = Database::start(&[]).await;
    let script = "create domain code as char(3); \
        create table t (id char(2) primary key, d code, list char(2)[], flag char, free varchar(3), secret char(2)); \
        insert into t values ('a', E' \\t', '{b}', 'y', 'c ', 's')";
    database.run(script).await;
    let excluded = ("column.exclude.list", ".*secret");
    let worker = database.worker(&[excluded]);
    worker.drain().await;
    let names = "pads public.t.id, public.t.d, public.t.list with";
    assert_says(&worker.warnings(), &[names, "char.handling.mode=trimmed"]);
    assert_eq!(worker.status()["padded_columns"], json!({"public.t": ["id", "d", "flag"]}));
    let padded = json!({"id": "a ", "d": " \t ", "list": ["b "], "flag": "y", "free": "c "});
    assert_eq!(worker.take_values()[0]["after"], padded);

    // The server's cast to `text` trims a value.
    let sql = "select json_build_object('id', id::text, 'd', d::text, 'list', list::text[], 'flag', flag, 'free', free) from t";
    let trimmed: headwater_connector::Json = database.text(sql).await.parse().unwrap();
    for (mode, row, has_new_key) in [("padded", padded, false), ("trimmed", trimmed, true)] {
        let next = database.worker(&[excluded, ("char.handling.mode", mode)]);
        next.state.lock().offset = worker.state.lock().offset.take();
        database.run("update t set flag = 'y'").await;
        next.drain().await;
        let record = next.take().pop().unwrap();
        assert_eq!(json(&record.value, false)["after"], row);
        assert_eq!(json(&record.key, false)["id"], row["id"]);
        assert_eq!(next.warnings().lines().count(), usize::from(has_new_key));
        assert_eq!(next.warnings().contains(KEY), has_new_key);
        worker.state.lock().offset = next.state.lock().offset.take();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn only_a_table_whose_records_all_have_keys_suits_compaction() {
    let database = Database::start(&[]).await;
    let script = "create table a (id int primary key, n int); create table b (id int primary key, n int); \
        create table c (id int primary key, n int); alter table c replica identity full; create table d (id int); \
        create table d2 (id int primary key, n int); alter table d2 replica identity full; \
        create table d3 (n int); alter table d3 replica identity full";
    database.run(script).await;
    let needs = |worker: &Worker<'_>| Vec::from_iter(worker.state.lock().tables.values().copied());
    let worker = database.worker(&[("message.key.columns", "public.[bc]:n;public.d[23]:n,id")]);
    worker.drain().await;
    assert_eq!(
        needs(&worker),
        [
            Needed::LastOfKey,
            Needed::All,
            Needed::All,
            Needed::Nothing,
            Needed::LastOfCompositeKey,
            Needed::All
        ]
    );
    database.run("create table e (id int primary key); insert into e values (1)").await;
    worker.drain().await;
    assert_eq!(worker.state.lock().tables["shop.public.e"], Needed::LastOfKey);

    let worker =
        database.worker(&[("skipped.operations", "none"), ("snapshot.mode", "initial_only")]);
    worker.run().await.unwrap();
    assert_eq!(needs(&worker)[0], Needed::All);
}
