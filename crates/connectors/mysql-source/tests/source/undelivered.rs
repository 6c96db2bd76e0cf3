//! The status names each table that has a change without a record, and no other table.

use crate::harness::{BOTH, Database, Worker, until};
use headwater_connector::internal::Needed;
use headwater_connector::json;
use headwater_formats::Value;

const BY_TOPIC: (&str, &str) = ("signal.enabled.channels", "kafka");
const TABLE: &str = "create table @ (id int primary key, n int, price decimal(6, 2), note varchar(9), at datetime(3)); \
    insert into @ values (1, 1, 1.25, 'a', now()), (2, 2, 1.25, 'b', now())";
const PARTS: &str =
    "alter table @ partition by list (id) (partition a values in (1), partition b values in (2))";

const KEY: &str = "former key";
const VALUES: &str = "outdated values";
const PARTITION: &str = "a partition was";
const REPLACED: &str = "renamed or replaced";
const CASCADE: &str = "CASCADE";

/// Migrations of a table with rows, and a part of the warning if they have one. `#` partitions the table.
const MIGRATIONS: &[(&str, &str)] = &[
    (
        "alter table @ add c text, add d int default null; create index i on @ (n); alter table @ drop note",
        "",
    ),
    (
        "alter table @ add c int; alter table @ alter c set default 1; update @ set c = 2; alter table @ modify c int not null",
        "",
    ),
    (
        "alter table @ rename column n to m; alter table @ change note text text; optimize table @",
        "",
    ),
    ("alter table @ modify n bigint, modify price decimal(9, 4), modify at datetime(6)", ""),
    (
        "alter table @ add foreign key (n) references @ (id) on delete restrict, comment 'on delete cascade'",
        "",
    ),
    ("delete from @; alter table @ add c int not null default 1", ""),
    ("alter table @ add secret int default 1", ""),
    ("truncate @; drop table @", ""),
    (
        "create table @_new (id int); alter table @_new add c int default 1, add primary key (id); truncate @_new; insert into @_new values (1, 1)",
        "",
    ),
    (
        "create table _@_gho like @; alter table _@_gho add c int; insert into _@_gho select *, null from @; rename table @ to _@_del, _@_gho to @; drop table _@_del",
        "",
    ),
    ("#; alter table @ add partition (partition c values in (3))", ""),
    ("truncate @", "TRUNCATE"),
    ("alter table @ add foreign key (n) references @ (id) on delete set null", CASCADE),
    (
        "alter table @ add constraint f@ foreign key (n) references @ (id) on update cascade; alter table @ drop foreign key f@",
        CASCADE,
    ),
    ("alter table @ drop primary key, add primary key (id, n)", KEY),
    ("alter table @ rename column id to code", KEY),
    (
        "create table @_k (at datetime(3) primary key); insert into @_k values ('2020-01-01 00:00:00.123'); alter table @_k modify at datetime(1)",
        KEY,
    ),
    ("alter table @ modify id bigint", ""),
    ("alter table @ modify id decimal(12)", "new type"),
    ("alter table @ add c int default 1", VALUES),
    ("alter table @ add c int not null", VALUES),
    ("alter table @ add c int default (1 + 2)", VALUES),
    ("alter table @ add c int as (n + 1)", VALUES),
    ("alter table @ modify n text", VALUES),
    ("alter table @ modify note enum('A', 'B')", VALUES),
    (
        "alter table @ add e enum('a', 'b'); update @ set e = 'a'; alter table @ modify e enum('A', 'b')",
        VALUES,
    ),
    (
        "alter table @ add e set('a', 'b'); update @ set e = 'a,b'; alter table @ modify e set('b', 'a')",
        VALUES,
    ),
    (
        "alter table @ add e enum('a', 'b'); update @ set e = 'a'; alter table @ modify e enum('c', 'b', 'a'); alter table @ modify e enum('a')",
        "",
    ),
    ("alter table @ modify price decimal(6, 1)", VALUES),
    ("alter table @ drop n; alter table @ add n int", VALUES),
    ("alter table @ drop n, add n int", VALUES),
    (
        "create table _@_gho like @; alter table _@_gho add c int default 1; insert into _@_gho select *, 1 from @; rename table @ to _@_del, _@_gho to @",
        VALUES,
    ),
    ("#; alter table @ drop partition a", PARTITION),
    ("#; alter table @ truncate partition a", PARTITION),
    ("create table x@ like @; #; alter table @ exchange partition a with table x@", PARTITION),
    ("drop table @; create table @ (id int primary key)", REPLACED),
    ("create table x@ like @; rename table @ to y@, x@ to @", REPLACED),
];

fn warnings(worker: &Worker) -> Vec<String> {
    let status = worker.recorder.status();
    let warnings = status["table_warnings"].as_array().into_iter().flatten();
    warnings.map(|it| it.as_str().unwrap().to_owned()).collect()
}

/// Refills the topics of all tables, and waits until the offset has its end.
async fn snapshot(worker: &Worker, database: &Database) {
    let data = json!({"data-collections": [".*"], "topics-recreated": true});
    let signal = json!({"type": "execute-snapshot", "data": data});
    let position = worker.offset();
    worker.recorder.signal("shop", signal);
    let is_done = async || {
        let (status, offset) = (worker.recorder.status(), worker.offset());
        status["incremental_snapshot"]["tables_done"].as_u64() > Some(0)
            && offset["incremental_snapshot_collections"].is_null()
            && offset
                .as_object()
                .unwrap()
                .iter()
                .any(|(key, it)| key.contains("signal") && position[key] != *it)
    };
    worker.during(until("the snapshots end", is_done)).await;
    let shown = warnings(worker);
    database.run("flush binary logs").await;
    worker.drain(database).await;
    assert_eq!(warnings(worker), shown, "a restart changes nothing");
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn only_a_unique_key_suits_compaction() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        let script = "create table ka (id int primary key, n int); create table kb like ka; create table kc like ka; \
            create table kd (id int, n int)";
        database.run(script).await;
        let keys = ("message.key.columns", "shop.k[bd]:n;shop.kc:n,id");
        let worker = database.worker(&[("table.include.list", "shop.k."), keys]);
        worker.drain(&database).await;
        let needs = Vec::from_iter(worker.recorder.state.lock().tables.values().copied());
        assert_eq!(
            needs,
            [Needed::LastOfKey, Needed::All, Needed::LastOfCompositeKey, Needed::All]
        );
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn only_ddl_that_changes_rows_gives_a_warning() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        let cases: Vec<_> =
            MIGRATIONS.iter().enumerate().map(|(n, it)| (format!("t{n:02}"), it)).collect();
        for (table, _) in &cases {
            database.run(&TABLE.replace('@', table)).await;
        }
        let lists = [("table.include.list", r"shop.t\d.*"), ("column.exclude.list", ".*secret")];
        let worker =
            database.worker(&[BY_TOPIC, ("snapshot.after.ddl", "false"), lists[0], lists[1]]);
        worker.drain(&database).await;
        assert_eq!(warnings(&worker), [""; 0]);
        worker.recorder.state.lock().tables.clear();
        database.run("flush binary logs").await;
        worker.drain(&database).await;
        let named = worker.recorder.state.lock().tables.clone();
        assert_eq!((named.len(), named["shop.shop.t00"]), (cases.len(), Needed::LastOfKey));
        for (table, (script, _)) in &cases {
            database.run(&script.replace('#', PARTS).replace('@', table)).await;
        }
        for _ in 0..2 {
            database.run("flush binary logs").await;
            worker.drain(&database).await;
            for (table, (script, part)) in &cases {
                let own =
                    Vec::from_iter(warnings(&worker).into_iter().filter(|it| it.contains(table)));
                assert_eq!(own.len(), usize::from(!part.is_empty()), "{kind}: {script}: {own:?}");
                assert!(own.concat().contains(part), "{kind}: {script}: {own:?}");
            }
        }
        assert!(worker.recorder.status()["dropped"].as_u64() > Some(0));
        // One table still has its foreign key.
        snapshot(&worker, &database).await;
        let left = warnings(&worker);
        assert!(left.len() == 1 && left[0].contains("makes in shop.t12:"), "{kind}: {left:?}");
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_cascade_gives_a_warning_in_advance_to_a_user_who_may_only_read() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database
            .run(
                "create table orders (id int primary key); insert into orders values (1); \
                create table plain (id int primary key, foreign key (id) references orders (id)); \
                create table items (id int primary key, n int default 7, \
                    constraint parent foreign key (id) references orders (id) on delete cascade); \
                insert into items values (1, null); drop user if exists onlooker; \
                create user onlooker identified by 'connect'; grant select on shop.items to onlooker; \
                grant select on shop.plain to onlooker; \
                grant reload, replication slave, replication client on *.* to onlooker",
            )
            .await;
        let worker = database.worker(&[BY_TOPIC, ("database.user", "onlooker")]);
        worker.drain(&database).await;
        let found = warnings(&worker);
        assert!(found.len() == 1 && found[0].contains("makes in shop.items:"), "{kind}: {found:?}");

        // An offset of an earlier release has no gaps.
        let mut offset = worker.offset();
        offset.as_object_mut().unwrap().remove("headwater_gaps").unwrap();
        worker.set_offset(offset);
        let fix = "alter table items drop foreign key parent; \
            alter table items add foreign key (id) references orders (id) on delete restrict";
        for sql in ["update items set n = 1; update items set n = null", fix] {
            database.run(sql).await;
            worker.drain(&database).await;
            assert_eq!(warnings(&worker), found);
        }
        snapshot(&worker, &database).await;
        assert_eq!(warnings(&worker), [""; 0]);

        // A NULL stays one in a snapshot, a change and a chunk, although its field has a default.
        let last = |value: &Value, place: usize| match value {
            Value::Struct(fields) => fields[place].clone(),
            other => panic!("{other:?}"),
        };
        let values =
            worker.recorder.take().into_iter().map(|it| last(&last(&it.value.value, 1), 1));
        assert_eq!(
            Vec::from_iter(values),
            [Value::Null, Value::Int32(1), Value::Null, Value::Null]
        );
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_snapshot_follows_a_new_default_and_knows_the_former_key() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int primary key); insert into t values (1)").await;
        let worker = database.worker(&[]);
        worker.drain(&database).await;
        let first_key = worker.recorder.take().remove(0).key;
        database.run("alter table t modify id bigint; alter table t add c int default 7").await;
        let has_record = async || !worker.recorder.state.lock().records.is_empty();
        worker.during(until("the snapshot", has_record)).await;
        assert_eq!(worker.recorder.state.lock().records[0].former_keys, [first_key]);
        assert_eq!(worker.take_changes(), json!([["r", {"id": 1, "c": 7}]]));
        assert_eq!(warnings(&worker), [""; 0]);
    }
}
