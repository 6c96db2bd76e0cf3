//! Logins, permissions, TLS and PgBouncer.

use crate::*;
use headwater_security::issue::Authority;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn validate_names_each_fix() {
    let db = Database::start().await;
    db.ask(
        "CREATE ROLE ann LOGIN PASSWORD 'hunter2'; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
         CREATE TABLE t (id int PRIMARY KEY, v text); GRANT INSERT ON t TO ann",
    )
    .await;
    let ann = "connection.user=ann connection.password=hunter2";
    let no_database = format!("connection.url=jdbc:postgresql://127.0.0.1:{}/x", db.server.port());
    assert_eq!(db.findings(&format!("{ann} topics=t")).await, "");
    for (more, fixes) in [
        ("connection.password=hunter3", &["correct the user or the password"][..]),
        ("connection.password=", &["asks for a password"]),
        (&no_database, &["create the database"]),
        ("connection.url=jdbc:sqlite:x", &["only PostgreSQL, MySQL and MariaDB"]),
        ("dialect.name=MySqlDatabaseDialect", &["needs PostgreSqlDatabaseDialect"]),
        ("connection.sslmode=require", &["ssl=on"]),
        ("primary.key.mode=none insert.mode=upsert", &["primary.key.mode: upsert"]),
        ("topics=absent", &["auto.create=true"]),
        ("table.name.format=s.t auto.create=true", &["CREATE SCHEMA \"s\""]),
        ("exactly.once=required", &["GRANT CREATE ON SCHEMA \"public\""]),
        (
            &format!("{UPSERT} auto.evolve=true topics=t,u"),
            &["GRANT SELECT", "GRANT UPDATE", "GRANT DELETE", "GRANT CREATE"],
        ),
    ] {
        let found = db.findings(&format!("{ann} {more}")).await;
        assert_eq!(found.lines().count(), fixes.len(), "{found}");
        assert!(fixes.iter().all(|fix| found.contains(fix)), "{found}");
        assert!(!found.contains("hunter"));
    }

    let context = context(false);
    db.task_in(ann, &context).await;
    let facts = context.progress.all();
    assert_eq!(facts["delivery"], "at-least-once");
    assert!(facts["warning"].as_str().unwrap().contains("grant CREATE"));
    let mut task = db.task(&format!("{ann} pk.mode=record_key")).await;
    assert!(put(&mut task, 0, vec![row(1, "a")]).await.is_empty());
    let mut task = db.task(&format!("{ann} auto.evolve=true pk.mode=record_key")).await;
    assert!(put(&mut task, 1, vec![row(2, "no column is missing")]).await.is_empty());
    let wider = keyed(3, fields(vec![("w", optional(Type::Int32), 1.into())]));
    let error = task.put(&from(2, [wider])).await.unwrap_err();
    assert!(error.to_string().contains(r#"needs the columns "w" integer"#), "{error}");
    let error = db.task(&format!("{ann} {UPSERT}")).await.put(&from(1, [row(1, "b")])).await;
    assert!(error.is_err_and(|error| !error.is_transient()));
    let required = db.settings(&format!("{ann} exactly.once=required"));
    assert!(JdbcSink.start(&required, context).await.is_err());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_sslmode_checks_as_much_as_it_promises() {
    let db = Database::start().await;
    db.ask("CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN").await;
    let authority = Authority::new("ours", SystemTime::now()).unwrap();
    let stranger = Authority::new("theirs", SystemTime::now()).unwrap();
    let server = authority.issue("db", &["localhost"]).unwrap();
    let ann = authority.issue("ann", &[]).unwrap();
    let folder = db.server.data_folder();
    let rules = "hostssl all postgres all scram-sha-256\nhostssl all ann all cert\nhostnossl all bob all trust";
    for (name, text) in [
        ("server.crt", server.certificate()),
        ("server.key", server.key()),
        ("ann.crt", ann.certificate()),
        ("ann.key", ann.key()),
        ("ours", authority.certificate()),
        ("theirs", stranger.certificate()),
        ("pg_hba.conf", rules),
    ] {
        fs::write(folder.join(name), text).unwrap();
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o600)).unwrap();
    }
    db.server.stop();
    db.server.start_again(&["ssl=on", "ssl_ca_file=ours"]);
    let as_ann = "user=ann&sslcert=@ann.crt&sslkey=@ann.key";
    for (host, query, complaint) in [
        ("127.0.0.1", "sslmode=disable", "pg_hba.conf"),
        ("127.0.0.1", "sslmode=allow", ""),
        ("127.0.0.1", "", ""),
        ("127.0.0.1", "user=bob", ""),
        ("127.0.0.1", "user=bob&sslmode=require", "pg_hba.conf"),
        ("127.0.0.1", "sslmode=require", ""),
        ("127.0.0.1", "sslmode=require&sslrootcert=@theirs", "TLS with"),
        ("127.0.0.1", "sslmode=verify-ca", "set sslrootcert"),
        ("127.0.0.1", "sslmode=verify-ca&sslrootcert=@ours", ""),
        ("127.0.0.1", "sslmode=verify-ca&sslrootcert=@theirs", "TLS with"),
        ("127.0.0.1", "sslmode=verify-ca&sslrootcert=@absent", "sslrootcert="),
        ("127.0.0.1", "sslmode=verify-full&sslrootcert=@ours", "TLS with"),
        ("localhost", "sslmode=verify-full&sslrootcert=@ours", ""),
        ("localhost", "ssl=true", "sslrootcert"),
        ("127.0.0.1", "user=ann&sslmode=require", "certificate"),
        ("127.0.0.1", &format!("{as_ann}&sslmode=require"), ""),
        ("localhost", &format!("{as_ann}&sslmode=verify-full&sslrootcert=@ours"), ""),
    ] {
        let query = query.replace('@', &format!("{}/", folder.display()));
        let url = format!("jdbc:postgresql://{host}:{}/postgres?{query}", db.server.port());
        let found = db.findings(&format!("connection.url={url}")).await;
        assert!(found.contains(complaint), "{query}: {found}");
        assert_eq!(found.is_empty(), complaint.is_empty(), "{query}: {found}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn pgbouncer_may_give_each_transaction_another_session() {
    let mut db = Database::start().await;
    // The reset after each transaction has the effect of another session.
    let arguments = [&*db.server.port().to_string(), "server_reset_query_always=1"];
    let pooler = headwater_connector::testing::Server::start("pgbouncer", &arguments);
    let url = format!("jdbc:postgresql://127.0.0.1:{}/postgres?prepareThreshold=0", pooler.port());
    db.login += &format!(" connection.url={url} exactly.once=required");
    assert_eq!(db.findings(&format!("{UPSERT} topics=t")).await, "");
    rows::changes_keep_their_order(&db).await;
    offsets::all(&db).await;

    db.clear().await;
    let mut task = db.task("auto.create=true db.timezone=Asia/Tokyo").await;
    let time = keyed(1, fields(vec![("at", SchemaBuilder::timestamp(), Value::Timestamp(0))]));
    assert!(put(&mut task, 0, vec![time]).await.is_empty());
    assert_eq!(db.ask("TABLE t").await, ["1970-01-01 09:00:00"]);

    db.ask(r#"CREATE SCHEMA "It's""#).await;
    let more = format!(r#"{UPSERT} topics=t connection.url={url}&currentSchema="It's",other"#);
    assert_eq!(db.findings(&more).await, "");
    assert!(put(&mut db.task(&more).await, 0, vec![row(1, "a")]).await.is_empty());
    let query = r#"SELECT v, next_offset FROM "It's".t, "It's".headwater_sink_offsets"#;
    assert_eq!(db.ask(query).await, ["a|1"]);
}
