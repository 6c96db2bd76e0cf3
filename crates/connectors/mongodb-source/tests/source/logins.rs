//! Logins, permissions, TLS, and configs that are refused.

use crate::harness::{Database, EVENTS, Task, until, uri};
use headwater_connector::{Connector, Settings};
use headwater_mongodb_source::MongodbSource;
use headwater_security::issue::Authority;
use mongodb::Client;
use mongodb::bson::doc;
use std::time::SystemTime;

#[tokio::test]
#[ignore = "needs MongoDB"]
async fn validate_names_each_fault_and_never_the_password() {
    let mut database = Database::start(&[]).await;
    database.insert("shop", "c", [1]).await;
    let nothing = doc! {"resource": {"db": "shop", "collection": "other"}, "actions": ["insert"]};
    database
        .run("admin", doc! {"createRole": "little", "privileges": [nothing], "roles": []})
        .await;
    for (user, role, place) in
        [("root", "root", "admin"), ("cdc", "read", "shop"), ("weak", "little", "admin")]
    {
        let roles = [doc! {"role": role, "db": place}].to_vec();
        database.run("admin", doc! {"createUser": user, "pwd": "hunter/2", "roles": roles}).await;
    }
    let authority = Authority::new("tests", SystemTime::now()).unwrap();
    let write = |name: &str, text: &str| database.write_secret(name, text);
    let own = write("own.pem", &authority.issue("db", &["127.0.0.1"]).unwrap().key_store());
    let (trusted, key) = (write("ca.pem", authority.certificate()), write("key", "0123456789"));
    database.server.stop();
    let tls = ["--tlsMode", "allowTLS", "--tlsCertificateKeyFile", &own, "--tlsCAFile", &trusted];
    let login = ["--keyFile", &key, "--tlsAllowConnectionsWithoutCertificates"];
    database.server.start_again(&[&tls[..], &login].concat());
    database.client =
        Client::with_uri_str(uri(&database.server, "root:hunter%2F2@", "")).await.unwrap();

    let task = |login, options: &str, more: &[(&str, &str)]| {
        Task::new(&uri(&database.server, login, options), more)
    };
    let scope = [("capture.scope", "database"), ("capture.target", "shop")];
    for (task, expected) in [
        (task("cdc:hunter@", "", &scope), &["refuses the login"][..]),
        (task("", "", &scope), &["asks for a login"]),
        (task("cdc:hunter%2F2@", "", &[]), &["changeStream and find on all databases"]),
        (task("cdc:hunter%2F2@", "", &[EVENTS]), &["changeStream and find on all databases"]),
        (
            task("weak:hunter%2F2@", "", &scope),
            &["find on the database shop", "listCollections on the database shop"],
        ),
    ] {
        let findings = task.validate().await;
        assert_eq!(findings.len(), expected.len(), "{findings:?}");
        assert!(findings.iter().zip(expected).all(|(it, part)| it.contains(part)), "{findings:?}");
        let failure = task.failure().await;
        assert!(failure.contains(expected[0]) && !failure.contains("hunter"), "{failure}");
        assert!(!findings.concat().contains("hunter"), "{findings:?}");
    }

    let user = [
        ("mongodb.user", "cdc"),
        ("mongodb.password", "hunter/2"),
        ("mongodb.ssl.enabled", "true"),
    ];
    let user = [&scope[..], &user].concat();
    let secure = task("", &format!("&tlsCAFile={trusted}"), &user);
    assert_eq!(secure.validate().await, [""; 0]);
    secure.drain(&database).await;
    assert_eq!(secure.take_changes(), ["r 1"]);
    // The client tries until its timeout. On a busy machine the first try may not have ended by then.
    let hasty =
        format!("mongodb://127.0.0.1:{}/?serverSelectionTimeoutMS=1000", database.server.port());
    let distrusting = Task::new(&hasty, &user);
    until("the certificate is refused", async || {
        distrusting.validate().await[0].contains("UnknownIssuer")
    })
    .await;
}

#[tokio::test]
async fn a_setting_that_cannot_be_honoured_is_refused() {
    let table = MongodbSource.settings();
    for name in ["table.include.list", "column.mask.with.3.chars", "mongodb.ssl.truststore"] {
        let given =
            [("mongodb.name".to_owned(), "p".to_owned()), (name.to_owned(), "a".to_owned())];
        let findings = Settings::parse(table, &given.into()).unwrap_err();
        assert_eq!(findings.iter().map(|it| &it.name).collect::<Vec<_>>(), [name]);
    }
    // Each of these is refused before a connection is opened.
    for config in [
        &[("cursor.pipeline", "[{$match: f()}]")][..],
        &[("capture.target", "shop")],
        &[("snapshot.collection.filter.overrides.a.b", "{}")],
        &[("snapshot.collection.filter.overrides", "a.b")],
        &[
            ("signal.data.collection", "a.s"),
            ("capture.scope", "database"),
            ("capture.target", "b"),
        ],
        &[("mongodb.ssl.enabled", "true")],
        &[("pipeline", "{}"), EVENTS],
        &[("topic.namespace.map", r#"{"/a": "{nothing}"}"#), EVENTS],
        &[("output.schema.value", r#"["int", "long"]"#), ("output.format.value", "schema"), EVENTS],
    ] {
        let findings = Task::new("mongodb://127.0.0.1:21199/?tls=false", config).validate().await;
        assert!(findings.len() == 1 && findings[0].starts_with(config[0].0), "{findings:?}");
    }
}
