//! The four modes, with restarts, several tasks and Java's offsets.

use crate::harness::{ALL, Database, until, url};
use headwater_connector::testing::Server;
use headwater_connector::{Source, json};
use headwater_jdbc_source::JdbcSource;

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_restart_after_any_batch_loses_and_repeats_nothing() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.create("t").await;
        // Seven rows share each timestamp, and the ids do not follow the timestamps.
        let rows: Vec<_> = (-3..18)
            .map(|n: i32| {
                format!("({}, 'n{n}', '2020-01-01 00:00:0{}')", 2 * n + 1, n.rem_euclid(3))
            })
            .collect();
        db.run(&format!("insert into t values {}", rows.join(", "))).await;
        let names = db.names("t").await;
        for mode in ["incrementing", "timestamp", "timestamp+incrementing"] {
            let worker = db.worker(mode, &[("batch.max.rows", "3"), ("query.suffix", "LIMIT 5")]);
            let (mut runs, is_done) = (0, || worker.state.lock().records.len() >= rows.len());
            while !is_done() {
                worker.state.lock().batches_left = Some(4);
                worker
                    .during(until("a cut", async || is_done() || worker.state.lock().is_waiting))
                    .await;
                runs += 1;
            }
            assert_eq!((worker.names(), runs > 1), (names.clone(), true), "{kind} {mode}");
            assert_eq!(worker.warning(), "");
        }
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn updates_and_new_columns_reach_tables_views_and_queries() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.create("t").await;
        db.run("insert into t values (1, 'a', '2020-01-01'), (2, 'b', '2020-01-01'); create view v as select * from t").await;
        let id = ("incrementing.column.name", "ID");
        let table = db.worker("timestamp+incrementing", &[]);
        let view = db.worker(
            "timestamp+incrementing",
            &[id, ("table.types", "VIEW"), ("validate.non.null", "false")],
        );
        let query = db.worker(
            "timestamp+incrementing",
            &[id, ("query", "select * from shop.t where name <> 'b' -- filter\n;")],
        );
        let work = async {
            tokio::join!(table.gets("a b"), view.gets("a b"), query.gets("a"));
            db.run("alter table t add extra int; update t set name = 'c', extra = 7, at = current_timestamp where id = 1").await;
            tokio::join!(table.gets("a b c"), view.gets("a b c"), query.gets("a c"));
        };
        table.during(view.during(query.during(work))).await;
        for (worker, topic, name) in [
            (&table, "db-t", json!("t")),
            (&view, "db-v", json!("v")),
            (&query, "db-", json!(null)),
        ] {
            let record = worker.state.lock().records[0].clone();
            assert_eq!((&*record.topic, record.key.value.is_null()), (topic, true));
            assert_eq!(worker.values()[0]["schema"]["name"], name);
        }
        assert_eq!(table.values()[2]["payload"]["extra"], 7, "{kind}");
        assert!(query.state.lock().offsets.contains_key(r#"{"query":"query"}"#));
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn tasks_share_the_tables_and_notice_new_ones() {
    let db = Database::take("mariadb").await;
    let more = [
        ("table.poll.interval.ms", "0"),
        ("table.include.list", r"shop\.t.*"),
        ("table.exclude.list", ".*secret"),
    ];
    let [mut first, mut second] = [(); 2].map(|()| db.worker("incrementing", &more));
    (first.task, second.task) = ((0, 2), (1, 2));
    assert_eq!(JdbcSource.tasks(&first.settings(), 2), 2);
    let count = || first.state.lock().records.len() + second.state.lock().records.len();
    let work = async {
        first.warns("no table is selected").await;
        for table in ["tsecret", "other", "t1", "t2", "t3", "t4"] {
            db.create(table).await;
            db.insert(table, table).await;
        }
        until("four records", async || count() >= 4).await;
        db.run("drop table t1").await;
        db.insert("t2", "later").await;
        until("five records", async || count() >= 5).await;
    };
    first.during(second.during(work)).await;
    assert_eq!([first.names(), second.names()], ["t4", "later t1 t2 t3"]);
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn javas_offsets_continue() {
    for kind in ["postgres", "mysql"] {
        let db = Database::take(kind).await;
        let at = db.either("timestamp", "datetime(6)");
        db.run(&format!(
            "create table t (id int primary key, name text, at {at} not null); insert into t values \
             (1, 'a', '2023-11-15 00:13:20.123456'), (2, 'b', '2023-11-15 00:13:20.123456'), (0, 'c', '2023-11-15 00:13:20.123457')"
        ))
        .await;
        let offset = |id| json!({"incrementing": id, "timestamp": 1_700_000_000_123_i64, "timestamp_nanos": 123_456_000});
        let (old, new) = (r#"{"table":"t"}"#, r#"{"protocol":"1","table":"shop.t"}"#);
        for (stored, names) in [(vec![(old, 1)], "b c"), (vec![(old, 0), (new, 2)], "c")] {
            let worker = db.worker(
                "timestamp+incrementing",
                &[("db.timezone", "+02:00"), ("incrementing.column.name", "id")],
            );
            worker
                .state
                .lock()
                .offsets
                .extend(stored.iter().map(|it| (it.0.to_owned(), offset(it.1))));
            worker.during(worker.gets(names)).await;
            let stored = worker.state.lock().offsets[new].clone();
            assert_eq!(
                [&stored["incrementing"], &stored["timestamp"], &stored["timestamp_nanos"]],
                [0, 1_700_000_000_123_i64, 123_457_000]
            );
        }
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn rows_that_a_wrong_time_zone_holds_back_give_a_warning() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.run(&format!(
            "create table t (name text, at {} not null)",
            db.either("timestamp", "datetime")
        ))
        .await;
        let utc = db.either("now() at time zone 'UTC'", "utc_timestamp()");
        let row = |name, minutes| format!("('{name}', {utc} + interval '{minutes}' minute)");
        db.run(&format!("insert into t values {}, {}", row("old", -10), row("new", 110))).await;
        let mut worker = db.worker("timestamp", &[]);
        worker
            .during(async {
                worker.warns("shop.t whose timestamp is in the future: set db.timezone").await;
                worker.gets("old").await;
            })
            .await;
        let plus = if kind == "mariadb" { "+" } else { "%2B" };
        let url = db.url() + db.either("", &format!("&sessionVariables=time_zone='{plus}02:00'"));
        worker.set(&[("db.timezone", "+02:00"), ("connection.url", &url)]);
        worker.state.lock().offsets.values_mut().for_each(|it| *it = json!({}));
        worker.during(worker.gets("new old old")).await;
        assert_eq!(worker.warning(), "");
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_start_at_now_does_not_move_with_a_restart() {
    let db = Database::take("postgres").await;
    db.run("create table t (name text, at timestamptz not null default now())").await;
    db.insert("t", "before").await;
    let worker = db.worker("timestamp", &[("timestamp.initial", "-1"), ("db.timezone", "-08:00")]);
    worker.during(until("an offset", async || !worker.state.lock().offsets.is_empty())).await;
    db.insert("t", "after").await;
    worker.during(worker.gets("after")).await;
    assert_eq!(worker.warning(), "");
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn a_paused_task_holds_no_lock_and_bulk_repeats() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.run(&format!("create table t (name {})", db.either("text", "longtext"))).await;
        // The result is larger than the buffers of the sockets.
        db.run(&["insert into t values (repeat('x', 1000000))"; 12].join(";")).await;
        let worker = db.worker("bulk", &[]);
        worker.state.lock().batches_left = Some(1);
        let work = async {
            until("a pause", async || worker.state.lock().is_waiting).await;
            db.run(db.either("set lock_timeout = '20s'", "set lock_wait_timeout = 20")).await;
            db.run("truncate table t; insert into t values ('next')").await;
            worker.state.lock().batches_left = None;
            worker.has(14).await;
        };
        worker.during(work).await;
        let records = &worker.state.lock().records;
        let lengths = records.iter().take(14).map(|it| match &it.value.value {
            headwater_formats::Value::Struct(fields) => fields[0].as_str().unwrap().len(),
            other => panic!("{other:?}"),
        });
        assert_eq!(lengths.collect::<Vec<_>>(), [&[1_000_000; 12][..], &[4; 2]].concat());
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn it_works_behind_pgbouncer_in_transaction_mode() {
    let db = Database::take("postgres").await;
    // The pooler forgets all of a session's state after each transaction.
    let bouncer = Server::start(
        "pgbouncer",
        &[&db.server().port().to_string(), "server_reset_query_always=1", "max_client_conn=20"],
    );
    for table in ["a", "b"] {
        db.run(&format!(
            "create type {table}_name as enum ('{table}1', '{table}2'); create table {table} (id serial, name {table}_name)"
        ))
        .await;
        db.insert(table, &format!("{table}1")).await;
    }
    let worker = db.worker("incrementing", &[("connection.url", &url("postgres", bouncer.port()))]);
    assert_eq!(worker.validate().await, "");
    let work = async {
        worker.gets("a1 b1").await;
        db.run("insert into a (name) values ('a2'); insert into b (name) values ('b2')").await;
        worker.gets("a1 a2 b1 b2").await;
    };
    worker.during(work).await;
    let url = url("postgres", bouncer.port()) + "&currentSchema=Shop,public";
    let query = db.worker(
        "incrementing",
        &[
            ("connection.url", &url),
            ("query", "select * from a"),
            ("incrementing.column.name", "id"),
        ],
    );
    query.during(query.gets("a1 a2")).await;
}
