//! The things that stop a task, each with its fix.

use crate::harness::{BOTH, Database};
use headwater_connector::json;
use headwater_mysql::{SslMode, Store, Wire};
use headwater_security::issue::Authority;
use std::time::SystemTime;

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn validate_names_each_missing_permission_and_wrong_setting() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int primary key); insert into t values (1)").await;
        database
            .run("create user cdc identified by 'hunter2'; grant insert on shop.t to cdc")
            .await;
        let mut worker =
            database.worker(&[("database.user", "cdc"), ("database.password", "hunter3")]);
        let findings = worker.validate().await;
        assert!(
            findings.contains("database.password") && !findings.contains("hunter"),
            "{findings}"
        );
        worker.fails_with("database.password").await;

        worker.set(&[("database.password", "hunter2")]);
        database.run("set global binlog_format = MIXED").await;
        let findings = worker.validate().await;
        assert!(findings.contains("set binlog_format='ROW'"), "{findings}");
        worker.fails_with("binlog_format").await;
        database.run("set global binlog_format = ROW").await;
        let grants: Vec<_> =
            findings.lines().filter_map(|it| it.split_once("permission: ")).collect();
        assert_eq!(grants.len(), if kind == "mysql" { 4 } else { 3 }, "{findings}");
        for (_, grant) in grants {
            // Hosted servers give no RELOAD.
            database.run(&grant.replace("RELOAD", "LOCK TABLES")).await;
        }
        assert_eq!(worker.validate().await, "");
        worker.drain(&database).await;
        assert_eq!(worker.take_changes(), json!([["r", {"id": 1}]]));
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_change_that_no_record_can_show_stops_the_task() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database.run("create table t (id int primary key, j json); create table other (id int) engine MyISAM").await;
        database.run("insert into t values (1, json_array(repeat('x', 99), 1))").await;
        let mut worker =
            database.worker(&[("table.include.list", "shop.t"), ("snapshot.mode", "no_data")]);
        worker.drain(&database).await;
        let mut cases = vec![
            (
                "binlog_format = STATEMENT",
                "insert into other values (1); insert into t values (2, null)",
                "binlog_format=ROW",
            ),
            ("binlog_row_image = MINIMAL", "delete from t where id = 2", "binlog_row_image=FULL"),
        ];
        if kind == "mysql" {
            let update = "update t set j = json_set(j, '$[1]', 2)";
            cases.push((
                "binlog_row_value_options = PARTIAL_JSON",
                update,
                "binlog_row_value_options=''",
            ));
        }
        for (setting, sql, fix) in cases {
            let name = setting.split(' ').next().unwrap();
            database.run(&format!("set {setting}; {sql}; set {name} = default")).await;
            worker.set(&[("event.processing.failure.handling.mode", "fail")]);
            worker.fails_with(fix).await;
            worker.set(&[("event.processing.failure.handling.mode", "warn")]);
            worker.drain(&database).await;
            assert!(worker.recorder.status()["table_warnings"].to_string().contains(fix));
        }

        worker.recorder.take();
        database
            .run("xa start 'a'; insert into t values (9, null); xa end 'a'; xa prepare 'a'")
            .await;
        let waiting = database.worker(&[]).run().await.unwrap_err();
        database.run("xa commit 'a'; insert into t values (10, null)").await;
        assert!(waiting.is_transient() && waiting.to_string().contains("XA RECOVER"), "{waiting}");
        worker.fails_with("xa.handling.mode=prepare").await;
        worker.set(&[("xa.handling.mode", "prepare")]);
        worker.drain(&database).await;
        assert_eq!(
            worker.take_changes(),
            json!([["c", {"id": 9, "j": null}], ["c", {"id": 10, "j": null}]])
        );
    }
}

#[tokio::test]
#[ignore = "needs MySQL"]
async fn each_mode_of_tls_checks_what_it_promises() {
    let database = Database::take("mysql").await;
    let [ours, other] = ["ours", "other"].map(|it| Authority::new(it, SystemTime::now()).unwrap());
    let file = |name: &str, text: &str| {
        let path = database.server().folder().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let (trust, foreign) =
        (file("trust.pem", ours.certificate()), file("other.pem", other.certificate()));
    let keys = file("client.pem", &ours.issue("client", &[]).unwrap().key_store());
    database
        .run("create user strict identified by 'connect' require x509; grant all on *.* to strict")
        .await;
    for host in ["elsewhere", "127.0.0.1"] {
        let issued = ours.issue("server", &[host]).unwrap();
        let (certificate, key) =
            (file("cert.pem", issued.certificate()), file("key.pem", issued.key()));
        let set = format!(
            "set global ssl_ca = '{trust}', global ssl_cert = '{certificate}', global ssl_key = '{key}'"
        );
        database.run(&format!("{set}; alter instance reload tls")).await;
        for (mode, store, key_store, expected) in [
            ("required", "", &*keys, ""),
            ("required", "", "", "Access denied"),
            ("preferred", &foreign, &keys, "certificate"),
            ("verify_ca", &trust, &keys, ""),
            ("verify_ca", &foreign, &keys, "certificate"),
            ("verify_ca", "", &keys, "set database.ssl.truststore"),
            (
                "verify_identity",
                &trust,
                &keys,
                if host == "elsewhere" { "certificate" } else { "" },
            ),
            ("verify_identity", "", &keys, "certificate"),
            ("disabled", &trust, "", "another database.ssl.mode"),
            ("required", "", &trust, "database.ssl.keystore"),
        ] {
            let worker = database.worker(&[
                ("database.user", "strict"),
                ("database.ssl.mode", mode),
                ("database.ssl.truststore", store),
                ("database.ssl.keystore", key_store),
            ]);
            let found = worker.validate().await;
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{mode} {store}: {found}"
            );
            // The connection for the log has its own login. With an empty cache, the server asks for the password.
            database.run("flush privileges").await;
            let file = |path: &str| {
                (!path.is_empty()).then(|| Store { path: path.to_owned(), password: None })
            };
            let mut target = database.server().target();
            (target.user, target.ssl_mode) = ("strict".to_owned(), mode.parse().unwrap());
            (target.truststore, target.keystore) = (file(store), file(key_store));
            assert_eq!(Wire::open(&target).await.is_ok(), expected.is_empty(), "{mode} {store}");
        }
    }
    database.run("flush privileges").await;
    let mut wire = Wire::open(&database.server().target()).await.unwrap();
    assert_eq!(wire.query("select current_user()").await.unwrap().unwrap(), "connect@%");
    drop(database);
    let plain = Database::take("mariadb").await;
    plain.worker(&[("database.ssl.mode", "trust")]).fails_with("offers none").await;
    let mut target = plain.server().target();
    target.ssl_mode = SslMode::Required;
    assert!(Wire::open(&target).await.is_err());
    plain.worker(&[("database.requireSSL", "true")]).fails_with("offers none").await;
    assert_eq!(plain.worker(&[("database.useSSL", "true")]).validate().await, "");
}
