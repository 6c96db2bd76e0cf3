//! The connector stops, with the cure, where it cannot do its work.

use crate::harness::{Database, assert_says, settings};
use headwater_connector::{Connector, json};
use headwater_postgres_source::PostgresSource;

#[tokio::test]
async fn a_setting_that_would_not_protect_is_refused() {
    let cases: [&[(&str, &str)]; 11] = [
        &[("column.mask.with.x.chars", "a")],
        &[("column.mask.with.4.char", "a")],
        &[("column.mask.hash.SHA3-256.with.salt.s", "a")],
        &[("column.blacklist", "(a")],
        &[("table.exclude.list", "a"), ("table.include.list", "b")],
        &[("snapshot.select.statement.overrides", "public.t")],
        &[("snapshot.select.statement.overrides.public.t", "select 1")],
        &[("skipped.operations", "x")],
        &[("slot.name", "a'b")],
        &[("signal.enabled.channels", "source,jmx")],
        &[("post.processors", "reselect")],
    ];
    // A config that passes by mistake connects only to this port.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port().to_string();
    for case in cases {
        let findings = match settings(&[case, &[("database.port", &port)]].concat()) {
            Ok(settings) => PostgresSource.validate(&settings).await,
            Err(findings) => findings,
        };
        assert!(
            findings[0].name.starts_with(case[0].0.trim_end_matches("blacklist")),
            "{findings:?}"
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_gap_in_the_log_stops_the_task() {
    let database = Database::start(&["max_slot_wal_keep_size=1MB"]).await;
    database.run("create table t (id int primary key); insert into t values (0)").await;
    let write = "insert into t select max(id) + 1 from t";
    let advance = "select pg_replication_slot_advance('debezium', pg_current_wal_lsn())";
    let switch = "select pg_switch_wal()";
    let gaps: [(&[&str], &str); 3] = [
        (&["select pg_drop_replication_slot('debezium')"], "is gone"),
        (&[write, advance], "past the stored offset"),
        (&[write, switch, write, switch, write, switch, "checkpoint"], "invalidated"),
    ];
    let (strict, lenient) =
        (database.worker(&[]), database.worker(&[("snapshot.mode", "when_needed")]));
    lenient.drain().await;
    for (statements, reason) in gaps {
        for sql in statements {
            database.run(sql).await;
        }
        strict.state.lock().offset = lenient.state.lock().offset.clone();
        assert_says(&strict.failure().await, &[reason, "reset the connector's offsets"]);
        lenient.take_values();
        database.run(write).await;
        lenient.drain().await;
        let reads = lenient.take_values().iter().filter(|value| value["op"] == "r").count();
        assert_eq!(reads.to_string(), database.text("select count(*) from t").await);
    }
    strict.state.lock().offset = Some(json!({"lsn": 1_u64 << 50}));
    assert_says(&strict.failure().await, &["past the end of the log"]);
    let trusting = database.worker(&[("offset.mismatch.strategy", "trust_greater_lsn")]);
    trusting.state.lock().offset = Some(json!({"lsn": 1}));
    trusting.drain().await;
    assert_says(&trusting.status().to_string(), &["continues at the slot"]);
    database.run("drop publication dbz_publication").await;
    assert_says(&trusting.failure().await, &["the publication dbz_publication does not exist"]);
    assert!(strict.take_values().is_empty());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_missing_right_is_named_with_its_cure() {
    let database = Database::start(&[]).await;
    database
        .run("create role cdc login password 'secret'; create table t (id int primary key, hidden int, n int)")
        .await;
    let wrong = database.worker(&[("database.user", "cdc"), ("database.password", "hunter2")]);
    assert_says(&wrong.validate().await[0], &["correct the user or the password"]);
    assert!(!wrong.failure().await.contains("hunter2"));
    let login = [
        ("database.user", "cdc"),
        ("database.password", "secret"),
        ("column.exclude.list", ".*hidden"),
    ];
    let worker = database.worker(&login);
    let cures = [
        "ALTER ROLE \"cdc\" REPLICATION",
        "CREATE PUBLICATION",
        "GRANT SELECT ON \"public\".\"t\"",
    ];
    assert_eq!(worker.validate().await.len(), cures.len());
    assert_says(&worker.validate().await.concat(), &cures);
    assert_says(&worker.failure().await, &cures);
    let filtered =
        database.worker(&[&login[..], &[("publication.autocreate.mode", "filtered")]].concat());
    assert_says(
        &filtered.validate().await.concat(),
        &["GRANT CREATE ON DATABASE", "only their owner"],
    );
    database
        .run(
            "alter role cdc replication; create publication dbz_publication for table t; \
            grant select (id, n) on t to cdc; insert into t values (1, 2, 3)",
        )
        .await;
    assert_eq!(worker.validate().await, [""; 0]);
    worker.drain().await;
    assert_eq!(worker.take_values()[0]["after"], json!({"id": 1, "n": 3}));
    let masked = database.worker(&[("column.mask.with.4.chars", "public.t.n")]);
    assert_says(&masked.failure().await, &["public.t.n cannot be masked"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_server_without_a_logical_log_is_refused() {
    let database = Database::start(&["wal_level=replica"]).await;
    let worker = database.worker(&[]);
    assert_eq!(worker.validate().await.len(), 1);
    assert_says(
        &worker.failure().await,
        &["wal_level=replica", "ALTER SYSTEM SET wal_level = logical"],
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_filtered_publication_follows_the_list_of_tables() {
    let database = Database::start(&[]).await;
    database
        .run("create table a (id int); create table \"B'\" (id int); create table c (id int)")
        .await;
    let disabled = database.worker(&[("publication.autocreate.mode", "disabled")]);
    assert_says(&disabled.failure().await, &["the publication does not exist"]);
    for (list, tables) in [("public.a,public.b'", "B',a"), ("public.[ac]", "a,c")] {
        let config = [("publication.autocreate.mode", "filtered"), ("table.include.list", list)];
        database.worker(&config).drain().await;
        let sql = "select string_agg(tablename, ',' order by tablename) from pg_publication_tables";
        assert_eq!(database.text(sql).await, tables);
    }
    disabled.drain().await;
    assert_says(&disabled.status().to_string(), &["no change of public.B' arrives"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_older_logins_check_the_password() {
    let database = Database::start(&["password_encryption=md5"]).await;
    database
        .run("create role md5 login superuser password 'a'; create role plain login superuser password 'a'")
        .await;
    database.server.stop();
    let rules = "host all md5,postgres 127.0.0.1/32 md5\nhost all plain 127.0.0.1/32 password\n";
    std::fs::write(database.server.data_folder().join("pg_hba.conf"), rules).unwrap();
    database.start_again().await;
    let without_mode =
        |user| database.worker(&[("database.user", user), ("database.password", "a")]);
    assert_eq!(without_mode("md5").validate().await, [""; 0]);
    assert_says(
        &without_mode("plain").failure().await,
        &["clear text", "database.sslmode=disable"],
    );
    for user in ["md5", "plain"] {
        let mode = ("database.sslmode", "disable");
        let login = |password| {
            database.worker(&[("database.user", user), ("database.password", password), mode])
        };
        assert_eq!(login("a").validate().await, [""; 0]);
        assert_says(&login("b").failure().await, &["correct the user or the password"]);
        assert_says(&login("").failure().await, &["set database.password"]);
    }
    assert_says(&database.worker(&[("database.user", "other")]).failure().await, &["pg_hba.conf"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn changes_under_a_name_that_is_not_captured_stop_the_task() {
    let database = Database::start(&[]).await;
    let partition = |name, id| format!("create table {name} partition of t for values in ({id})");
    database.run("create table t (id int primary key) partition by list (id)").await;
    database.run(&partition("t1", 1)).await;
    let root = ("table.include.list", "public.t");
    let refused = database.worker(&[root]);
    assert_says(&refused.validate().await.concat(), &["its partition public.t1"]);
    assert_says(&refused.failure().await, &["its partition public.t1", "include lists"]);

    // The refusal has left no publication, so the setting cures it.
    let via_root = database.worker(&[root, ("publish.via.partition.root", "true")]);
    via_root.drain().await;
    database.run("insert into t values (1)").await;
    via_root.drain().await;
    assert_eq!(via_root.take()[0].topic, "shop.public.t");
    let leaf = database.worker(&[("table.include.list", "public.t1")]);
    assert_says(&leaf.validate().await.concat(), &["its root public.t"]);
    assert_says(&leaf.failure().await, &["its root public.t"]);

    let own = |list| database.worker(&[list, ("publication.name", "own"), ("slot.name", "own")]);
    let (narrow, wide) =
        (own(("table.include.list", "public.t1?")), own(("table.include.list", ".*")));
    let (failure, ()) = tokio::join!(narrow.failure(), async {
        narrow.catch_up().await;
        database.run(&format!("{}; insert into t values (2)", partition("late", 2))).await;
    });
    assert_says(&failure, &["its partition public.late"]);
    wide.state.lock().offset = narrow.state.lock().offset.clone();
    wide.drain().await;
    assert_eq!(wide.take()[0].topic, "shop.public.late");
    let excluding = own(("table.exclude.list", "public.late"));
    excluding.drain().await;
    assert_eq!(excluding.status().get("table_warnings"), None);
}
