//! Snapshots that a signal asks for.

use crate::harness::{Database, Task, json, until};
use headwater_connector::Json;
use mongodb::bson::{Bson, DateTime, Document, doc};
use std::collections::BTreeMap;

fn task(database: &Database, name: &str) -> Task {
    Task::new(
        &database.uri,
        &[
            ("collection.include.list", &format!("{name}.c")),
            ("snapshot.mode", "no_data"),
            ("capture.mode", "change_streams"),
            ("signal.data.collection", &format!("{name}.signals")),
            ("incremental.snapshot.chunk.size", "7"),
        ],
    )
}

async fn signal(database: &Database, name: &str, data: Document) {
    let signal = doc! {"type": "execute-snapshot", "data": data};
    database.run(name, doc! {"insert": "signals", "documents": [signal]}).await;
}

async fn until_done(task: &Task, database: &Database) {
    task.catch_up(database).await;
    until("the snapshot ends", async || {
        task.offset().get("incremental_snapshot_collections").is_none()
    })
    .await;
}

/// Updates carry only their fields here, so a copy is right only if each document comes at its exact place.
pub async fn a_snapshot_runs_beside_changes_and_across_restarts(database: &Database) {
    let others: [Bson; 5] = [
        Bson::Null,
        "a".into(),
        doc! {"a": 1}.into(),
        true.into(),
        DateTime::from_millis(0).into(),
    ];
    let ids = (0..60).map(Bson::Int32).chain(others);
    let documents: Vec<_> = ids.map(|id| doc! {"_id": id, "n": 0, "wanted": true}).collect();
    database.run("grow", doc! {"insert": "c", "documents": documents}).await;
    database.run("grow", doc! {"insert": "c", "documents": [{"_id": 3.5, "wanted": false}]}).await;
    let task = task(database, "grow");
    task.drain(database).await;
    let conditions = [doc! {"data-collection": "grow.c", "filter": "{wanted: true}"}].to_vec();
    signal(
        database,
        "grow",
        doc! {"data-collections": ["grow.c"], "additional-conditions": conditions},
    )
    .await;
    let change = async {
        for _ in 0..10 {
            let update = doc! {"q": {"wanted": true}, "u": {"$inc": {"n": 1}}, "multi": true};
            database.run("grow", doc! {"update": "c", "updates": [update]}).await;
        }
    };
    let read = async { while task.cut_after(3, until_done(&task, database)).await {} };
    tokio::join!(change, read);
    task.drain(database).await;
    let (mut updated, mut read) = (BTreeMap::new(), BTreeMap::new());
    for record in task.recorder.take() {
        let (id, value) = (json(&record.key, false)["id"].to_string(), json(&record.value, false));
        let n = |text: &Json| {
            serde_json::from_str::<Json>(text.as_str().unwrap()).unwrap()["n"].as_i64()
        };
        if value["op"] == "r" {
            assert_eq!(value["source"]["snapshot"], "incremental");
            assert_eq!(n(&value["after"]), updated.get(&id).copied().or(Some(0)), "{id}");
            assert!(read.insert(id, ()).is_none());
        } else {
            updated.insert(id, n(&value["updateDescription"]["updatedFields"]).unwrap());
        }
    }
    assert_eq!(read.len(), 65);
    assert_eq!(updated.into_values().collect::<Vec<_>>(), [10; 65]);
}

pub async fn a_bad_signal_gives_a_warning(database: &Database) {
    database.insert("bad", "c", [1]).await;
    let task = task(database, "bad");
    task.during(async {
        task.catch_up(database).await;
        let conditions =
            [doc! {"data-collection": "bad.c", "filter": "{a: {$nothing: 1}}"}].to_vec();
        signal(
            database,
            "bad",
            doc! {"data-collections": ["bad.c"], "additional-conditions": conditions},
        )
        .await;
        database.insert("bad", "c", [2]).await;
        until_done(&task, database).await;
    })
    .await;
    let status = task.recorder.status();
    assert!(
        status["incremental_snapshot"]["warning"].as_str().unwrap().contains("$nothing"),
        "{status}"
    );
    assert_eq!(task.take_changes(), ["c 2"]);
}

pub async fn a_signal_comes_from_a_topic_once(database: &Database) {
    database.insert("topical", "c", [1, 2]).await;
    let task = Task::new(
        &database.uri,
        &[
            ("collection.include.list", "topical.c"),
            ("snapshot.mode", "no_data"),
            ("signal.enabled.channels", "kafka"),
            ("signal.kafka.topic", "signals"),
        ],
    );
    task.recorder.signal(
        "p",
        r#"{"type": "execute-snapshot", "data": {"data-collections": ["topical.c"]}}"#,
    );
    task.during(async {
        until("the documents come", async || task.recorder.state.lock().records.len() == 2).await;
        until_done(&task, database).await;
    })
    .await;
    task.during(until_done(&task, database)).await;
    assert_eq!(task.take_changes(), ["r 1", "r 2"]);
}
