//! Rejected records, errors of the server, and permissions.

use crate::harness::{TOLERANT, Task, assert_documents, lines, read, validate};
use headwater_mongodb::parse;
use headwater_mongodb::testing::{Database, uri};
use mongodb::bson::{Document, doc};

async fn create_strict(database: &Database, name: &str) {
    database.run(name, doc! {"create": "t", "validator": {"n": {"$gte": 0}}}).await;
    database.run(name, doc! {"createIndexes": "t", "indexes": [{"key": {"n": 1}, "name": "n", "unique": true}]}).await;
}

pub async fn a_rejected_record_takes_no_other_along(database: &Database) {
    create_strict(database, "mixed").await;
    let nested =
        |levels| format!("{{_id: 8, n: 8, a: {}1{}}}", "[".repeat(levels), "]".repeat(levels));
    let all = lines(&[
        "{_id: 1, n: 1}",
        "{_id: 1, n: -1}",
        "{_id: 2, n: 1}",
        "{_id: 1, n: 2}",
        "{_id: [1], n: 3}",
        "not JSON",
        "{_id: 1, $inc: {n: 1}}",
        &format!("{{_id: 9, n: 9, a: '{}'}}", "x".repeat(16 << 20)),
        &nested(parse::DEPTH_MAX),
        "{_id: 1} =>",
        "{_id: 2, n: 1}",
    ]);
    let mut task =
        Task::start(&database.uri, &format!("database=mixed {TOLERANT} bulk.write.ordered=false"))
            .await;
    assert_eq!(task.put(&all).await.unwrap(), [1, 2, 4, 5, 6, 7, 8, 9]);
    assert_documents(read(database, "mixed", "t").await, "[{_id: 1, n: 2}, {_id: 2, n: 1}]");

    // Another document with the same id is not a replay.
    let inserts = "writemodel.strategy=~writemodel.strategy.InsertOneDefaultStrategy";
    let mut task =
        Task::start(&database.uri, &format!("database=mixed {TOLERANT} {inserts}")).await;
    assert_eq!(
        task.put(&lines(&["{_id: 1, n: 2}", "{_id: 1, n: 5}", "{n: 2}", "{n: 6}"])).await.unwrap(),
        [1, 2]
    );
    assert_eq!(read(database, "mixed", "t").await.len(), 3);
}

pub async fn the_connector_has_its_own_tolerance(database: &Database) {
    create_strict(database, "own").await;
    for bad in ["{_id: 1, n: -1}", "not JSON"] {
        let all = lines(&["{_id: 1, n: 1}", bad, "{_id: 1, n: 2}"]);
        let mut task = Task::start(&database.uri, "database=own").await;
        assert_eq!(task.put(&all).await.unwrap(), [1]);
        assert_documents(read(database, "own", "t").await, "[{_id: 1, n: 1}]");

        let mut task = Task::start(
            &database.uri,
            &format!("database=own {TOLERANT} mongo.errors.tolerance=none"),
        )
        .await;
        let error = task.put(&all).await.unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains("t-0 at offset 1"), "{error}");
        assert_documents(read(database, "own", "t").await, "[{_id: 1, n: 1}]");

        let mut task = Task::start(&database.uri, "database=own mongo.errors.tolerance=data").await;
        assert_eq!(task.put(&all).await.unwrap(), [0; 0]);
        assert_eq!(task.context.progress.all()["dropped"], 1);
        assert_documents(read(database, "own", "t").await, "[{_id: 1, n: 2}]");
    }
}

pub async fn only_a_majority_confirms_a_write(database: &Database) {
    let mut task =
        Task::start(&format!("{}&w=0", database.uri), &format!("database=safe {TOLERANT}")).await;
    let all = lines(&["{_id: 1}"]);
    let fail = async |mut data: Document| {
        data.extend(doc! {"failCommands": ["update"], "namespace": "safe.t"});
        database
            .run(
                "admin",
                doc! {"configureFailPoint": "failCommand", "mode": {"times": 1}, "data": data},
            )
            .await;
    };
    for (data, is_transient) in [
        (
            doc! {"writeConcernError": {"code": 64, "errmsg": "waiting for replication timed out"}},
            true,
        ),
        (doc! {"errorCode": 10107}, true),
        (doc! {"closeConnection": true}, true),
        // The disk is full.
        (doc! {"errorCode": 14031}, false),
    ] {
        fail(data).await;
        assert_eq!(task.put(&all).await.unwrap_err().is_transient(), is_transient);
    }
    // The server does not say which record has failed the command, so the task tries smaller ones.
    fail(doc! {"errorCode": 15}).await;
    database.run("safe", doc! {"profile": 2}).await;
    assert_eq!(task.put(&lines(&["{_id: 1}", "{_id: 2}", "{_id: 3}"])).await.unwrap(), [0; 0]);
    assert_eq!(read(database, "safe", "t").await.len(), 3);
    let inserts = "database=safe writemodel.strategy=~writemodel.strategy.InsertOneDefaultStrategy";
    Task::start(&format!("{}&w=1", database.uri), inserts)
        .await
        .put(&lines(&["{}"]))
        .await
        .unwrap();
    let profile = read(database, "safe", "system.profile").await;
    let insert = profile.iter().find(|it| it.get_str("op").unwrap() == "insert").unwrap();
    let concern = insert.get_document("command").unwrap().get_document("writeConcern").unwrap();
    assert_eq!(concern.get_str("w").unwrap(), "majority");
}

/// It restarts the server with logins.
pub async fn validate_names_each_missing_permission(database: &Database) {
    assert_eq!(validate(&database.uri, "database=shop").await, [""; 0]);
    let privilege = doc! {"resource": {"db": "shop", "collection": "t"}, "actions": ["insert"]};
    database
        .run("admin", doc! {"createRole": "inserts", "privileges": [privilege], "roles": []})
        .await;
    for (user, role, place) in [("writer", "readWrite", "shop"), ("weak", "inserts", "admin")] {
        database
            .run(
                "admin",
                doc! {"createUser": user, "pwd": "hunter2", "roles": [{"role": role, "db": place}]},
            )
            .await;
    }
    database.server.stop();
    database.server.start_again(&["--keyFile", &database.write_secret("key", "0123456789")]);
    let deletes =
        "document.id.strategy=~processor.id.strategy.FullKeyStrategy delete.on.null.values=true";
    let series = "database=shop collection=t timeseries.timefield=t";
    for (login, config, expected) in [
        ("writer:hunter2@", "database=shop", ""),
        ("weak:hunter2@", series, ""),
        ("", "database=shop", "asks for a login"),
        ("writer:hunter3@", "database=shop", "refuses the login"),
        (
            "writer:hunter2@",
            "database=shop topic.override.a.database=b",
            "insert and update on the database b",
        ),
        (
            "weak:hunter2@",
            &format!("database=shop collection=t {deletes}"),
            "run update and remove on shop.t",
        ),
        ("weak:hunter2@", "sink.database=shop", "run update and remove on the database shop"),
    ] {
        let findings = validate(&uri(&database.server, login, ""), config).await.concat();
        assert!(
            findings.contains(expected) && findings.is_empty() == expected.is_empty(),
            "{config}: {findings}"
        );
        assert!(!findings.contains("hunter"), "{findings}");
    }
    let (weak, all) = (uri(&database.server, "weak:hunter2@", ""), lines(&["{t: Date(1)}"]));
    assert_eq!(Task::start(&weak, series).await.put(&all).await.unwrap(), [0; 0]);
    let error =
        Task::start(&weak, &format!("database=shop {TOLERANT}")).await.put(&all).await.unwrap_err();
    assert!(!error.is_transient() && error.to_string().contains("readWrite in shop"), "{error}");
}
