//! Each change has the columns of its own time, although the log does not name them.

use crate::format::differences;
use crate::harness::{BOTH, Database, Worker, json, until};
use headwater_connector::{Json, Source, json};
use headwater_mysql_source::MysqlSource;

/// The key, the row and the row's schema of the last record of each topic.
fn last_rows(worker: &Worker) -> Json {
    let records = worker.recorder.take().into_iter().filter(|it| it.value.schema.is_some());
    let essence = |record: headwater_connector::Record| {
        let value = json(&record.value, true);
        let row = json!([
            json(&record.key, true),
            value["payload"]["after"],
            value["schema"]["fields"][1]
        ]);
        (record.topic.to_string(), row)
    };
    records.map(essence).collect()
}

/// Keeps the members that release 0.1.1 stored.
fn remove_definitions(worker: &Worker) {
    let old = [
        "ts_sec",
        "file",
        "pos",
        "gtids",
        "headwater_version",
        "headwater_server",
        "headwater_file_created",
    ];
    let mut offset = worker.offset();
    offset.as_object_mut().unwrap().retain(|name, _| old.contains(&name.as_str()));
    worker.set_offset(offset);
}

/// The snapshot asks the server's catalogue. The stream starts after all tables are gone, so it has only the DDL.
#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn ddl_gives_the_tables_that_the_server_has() {
    let mut found = Vec::new();
    for kind in BOTH {
        let database = Database::take(kind).await;
        let settings = [("table.include.list", r"shop.t\d+"), ("include.schema.comments", "true")];
        let [stream, mut snapshot] = [(); 2].map(|()| database.worker(&settings));
        stream.drain(&database).await;
        let mut count = 0;
        for (index, line) in include_str!("migrations.sql").lines().enumerate().skip(1) {
            let own =
                BOTH.iter().find_map(|it| Some((*it, line.strip_prefix(it)?.strip_prefix(": ")?)));
            if let Some((_, sql)) = Some(own.unwrap_or((kind, line))).filter(|it| it.0 == kind) {
                let table = format!("t{}", index + 1);
                database.run(&format!("set sql_mode = ''; {}", sql.replace('@', &table))).await;
                database.run(&format!("insert into {table} () values ()")).await;
                count += 1;
            }
        }
        snapshot.set(&[("snapshot.mode", "initial_only")]);
        snapshot.run().await.unwrap();
        database.run("drop database shop; create database shop").await;
        stream.drain(&database).await;
        let [mut ours, mut expected] = [&stream, &snapshot].map(last_rows);
        assert_eq!(expected.as_object().unwrap().len(), count);
        // The log and a query print the zeros at the end of a timestamp in different ways.
        for rows in [&mut ours, &mut expected] {
            rows.pointer_mut("/shop.shop.t34/1/s").map(Json::take);
        }
        differences(kind, &ours, &expected, &mut found);
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn an_offset_without_definitions_continues_unless_ddl_has_lost_them() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int primary key, shown int, secret int)").await;
        let mut worker = database
            .worker(&[("column.exclude.list", ".*secret"), ("table.include.list", "shop.t")]);
        worker.drain(&database).await;
        remove_definitions(&worker);
        database
            .run(
                "insert into t values (1, 2, 3); alter table t add more int first, add index (shown); \
                insert into t values (4, 2, 2, 3); create table u like t; alter table u drop more; rename table t to old, u to t; \
                insert into t values (3, 2, 3)",
            )
            .await;
        worker.drain(&database).await;
        let rows = [
            json!({"id": 1, "shown": 2}),
            json!({"more": 4, "id": 2, "shown": 2}),
            json!({"id": 3, "shown": 2}),
        ];
        assert_eq!(worker.take_changes(), json!(rows.map(|it| json!(["c", it]))));

        // The types stay the same, so only the statement tells that the columns have moved.
        remove_definitions(&worker);
        database
            .run("insert into t values (4, 2, 3); alter table t modify secret int after id")
            .await;
        worker.fails_with("binlog_row_metadata=FULL").await;
        database.run("insert into t values (5, 3, 2)").await;
        worker.set(&[("event.processing.failure.handling.mode", "warn")]);
        worker.drain(&database).await;
        assert_eq!(worker.take_changes(), json!([["c", {"id": 5, "shown": 2}]]));
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_definition_that_may_be_wrong_is_never_used() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int primary key, a varchar(5), b varchar(5))").await;
        let worker = database.worker(&[]);
        worker.drain(&database).await;
        let unlogged =
            |clause| format!("set sql_log_bin = 0; alter table t {clause}; set sql_log_bin = 1");
        let insert = |id| format!("insert into t (id, a, b) values ({id}, 'a', 'b')");
        let row = |id| json!([["c", {"id": id, "a": "a", "b": "b"}]]);

        // A person moves the offset past DDL.
        database.run("alter table t modify b varchar(5) after id").await;
        let (mut offset, (file, pos)) = (worker.offset(), database.log_end().await);
        (offset["file"], offset["pos"], offset["gtids"]) = (file.into(), pos.into(), Json::Null);
        worker.set_offset(offset);
        database.run(&insert(1)).await;
        worker.drain(&database).await;
        assert_eq!(worker.take_changes(), row(1));

        database.run(&format!("{}; {}", unlogged("modify a varchar(6) after id"), insert(2))).await;
        worker.drain(&database).await;
        assert_eq!(worker.take_changes(), row(2));

        // The parser does not read labels in hexadecimal.
        database
            .run(&format!("alter table t add e enum(x'41'); {}; alter table t drop e", insert(3)))
            .await;
        worker.fails_with("could not be parsed").await;
        assert_eq!(worker.take_changes(), json!([]));
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_large_schema_is_stored_once_and_survives_lost_pages() {
    const TABLES: usize = 40;
    let database = Database::take("mariadb").await;
    let comment = "c".repeat(1000);
    let wide: String = (0..10).map(|it| format!(", c{it} int comment '{comment}'")).collect();
    for table in 0..TABLES {
        database.run(&format!("create table t{table} (a int, b int{wide}) engine memory")).await;
    }
    let worker =
        database.worker(&[("column.include.list", r".*\.[ab]"), ("snapshot.mode", "no_data")]);
    worker.drain(&database).await;
    assert_eq!(worker.pages.lock().sent, 2);
    assert!(worker.offset().to_string().len() < 1000);
    let page = json!({"server": "shop", "schema_page": "a0"});
    MysqlSource.check_offset(&worker.settings(), &page, &Json::Null).unwrap();

    // Each round swaps two columns behind an unread row. Kafka stores only some pages of the next checkpoint.
    for (round, stored) in [Some(0), Some(1), None, Some(1), None].into_iter().enumerate() {
        let sent = worker.pages.lock().sent;
        worker.pages.lock().lost_from = stored.map(|it| sent + it);
        let first = if round % 2 == 0 { "b" } else { "a" };
        for table in ["t0", "t39"] {
            let insert = format!("insert into {table} (a, b) values (1, 2)");
            database
                .run(&format!("{insert}; alter table {table} modify {first} int first, add r{round} int; {insert}"))
                .await;
        }
        worker
            .during(async {
                worker.catch_up(&database).await;
                let is_stored = async || worker.offset().to_string().len() < 8 << 10;
                if stored.is_none() {
                    until("the offset names the new checkpoint", is_stored).await;
                }
            })
            .await;
        assert!(worker.pages.lock().sent > sent);
        assert_eq!(worker.take_changes(), json!(vec![json!(["c", {"a": 1, "b": 2}]); 4]));
    }
    assert_eq!(worker.pages.lock().stored.len(), 4);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_versioned_table_gives_its_current_rows() {
    let own = ", s timestamp(6) as row start invisible, e timestamp(6) as row end invisible, period for system_time (s, e)";
    for (metadata, period) in [("NO_LOG", ""), ("FULL", ""), ("NO_LOG", own), ("FULL", own)] {
        let database = Database::take("mariadb").await;
        database
            .run(&format!(
                "set global binlog_row_metadata = {metadata}; \
                create table t (id int primary key, v int{period}) with system versioning; insert into t values (1, 1), (2, 2)"
            ))
            .await;
        let worker = database.worker(&[("column.exclude.list", r".*\.[se]")]);
        worker.drain(&database).await;
        database.run("update t set v = 3 where id = 1; delete from t where id = 2; delete history from t").await;
        worker.drain(&database).await;
        let keys = Vec::from_iter(
            worker.recorder.state.lock().records.iter().map(|it| json(&it.key, false)),
        );
        assert_eq!(keys, [1, 2, 1, 2, 2].map(|id| json!({"id": id})));
        let changes = [("r", 1, 1), ("r", 2, 2), ("u", 1, 3), ("d", 2, 2)];
        assert_eq!(
            worker.take_changes(),
            json!(changes.map(|(op, id, v)| json!([op, {"id": id, "v": v}])))
        );
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_label_keeps_its_emoji() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("set names utf8mb4; create table t (e enum('😀', '🙁', 'why?') collate utf8mb4_bin, s set('a', 'b😀', 'c🙁'))").await;
        let worker = database.worker(&[]);
        worker.drain(&database).await;
        database.run("insert into t values (2, 7), (3, 4), (1, null)").await;
        worker.drain(&database).await;
        let rows = [("🙁", Some("a,b😀,c🙁")), ("why?", Some("c🙁")), ("😀", None)];
        assert_eq!(worker.take_changes(), json!(rows.map(|(e, s)| json!(["c", {"e": e, "s": s}]))));
        assert_eq!(worker.recorder.status()["table_warnings"], Json::Null);
    }
}

#[tokio::test]
#[ignore = "needs MySQL"]
async fn a_takeover_warns_of_booleans_without_a_converter() {
    let database = Database::take("mysql").await;
    database
        .run("create table t (paid boolean default true, sent boolean, n tinyint, r float)")
        .await;
    let (file, pos) = database.log_end().await;
    database.run("insert into t values (2, 2, 2, 0.5)").await;
    let class = |name| format!("io.debezium.connector.binlog.converters.{name}");
    let mut worker = database.worker(&[]);
    worker.set_offset(json!({"file": file, "pos": pos}));
    worker.drain(&database).await;
    assert!(
        worker.recorder.status()["table_warnings"]
            .to_string()
            .contains("shop.t.paid, shop.t.sent;")
    );
    assert_eq!(worker.take_changes(), json!([["c", {"paid": 2, "sent": 2, "n": 2, "r": 0.5}]]));

    worker.set(&[
        ("converters", "jdbc,flags"),
        ("jdbc.type", &class("JdbcSinkDataTypesConverter")),
        ("jdbc.selector.boolean", ".*sent"),
        ("jdbc.selector.real", r"shop\.t\.r"),
        ("flags.type", &class("TinyIntOneToBooleanConverter")),
    ]);
    worker.set_offset(json!({"file": file, "pos": pos}));
    worker.drain(&database).await;
    assert_eq!(worker.recorder.status()["table_warnings"], Json::Null);
    let row = last_rows(&worker)["shop.shop.t"].take();
    assert_eq!(row[1], json!({"paid": true, "sent": 1, "n": 2, "r": 0.5}));
    let fields = row[2]["fields"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(fields.iter().map(|it| &it["type"])),
        ["boolean", "int16", "int8", "double"]
    );
    assert_eq!(fields[0]["default"], true);

    worker.set(&[("flags.type", "com.example.Converter")]);
    assert!(worker.validate().await.contains("flags.type"));
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn an_unknown_table_is_found_under_its_later_name() {
    let database = Database::take("mariadb").await;
    let worker = database.worker(&[("table.include.list", "shop.t")]);
    worker.drain(&database).await;
    database
        .run(
            "set sql_log_bin = 0; create table t (a int, b int); set sql_log_bin = 1; insert into t values (1, 2); \
            create table u (b int, a int); rename table t to old, u to t; insert into t values (4, 3)",
        )
        .await;
    worker.drain(&database).await;
    assert_eq!(worker.take_changes(), json!([["c", {"a": 1, "b": 2}], ["c", {"a": 3, "b": 4}]]));
}

/// MySQL logs the statement even if the table exists.
#[tokio::test]
#[ignore = "needs MySQL"]
async fn a_conditional_create_never_defines_a_hidden_table() {
    let database = Database::take("mysql").await;
    database
        .run(
            "create table t (id int); create table hidden (secret int, shown int); \
            create user narrow identified by 'connect'; grant select on shop.t to narrow; \
            grant reload, replication slave, replication client on *.* to narrow",
        )
        .await;
    let mut worker = database.worker(&[
        ("database.user", "narrow"),
        ("table.include.list", "shop.t"),
        ("column.exclude.list", ".*secret"),
    ]);
    worker.drain(&database).await;
    database.run("create table if not exists hidden (shown int, secret int)").await;
    worker.drain(&database).await;
    database.run("grant select on shop.hidden to narrow; insert into hidden values (1, 2)").await;
    worker.set(&[("table.include.list", "shop.t,shop.hidden")]);
    worker.drain(&database).await;
    assert_eq!(worker.take_changes(), json!([["c", {"shown": 2}]]));
}
