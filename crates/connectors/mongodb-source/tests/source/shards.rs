//! A sharded cluster whose config server is its only shard.

use crate::harness::{Database, EVENTS, Task};
use mongodb::bson::doc;

#[tokio::test]
#[ignore = "needs MongoDB"]
async fn an_update_of_the_shard_key_has_its_document() {
    let (database, _shard) = Database::start_sharded().await;
    database.run("admin", doc! {"shardCollection": "shop.c", "key": {"k": 1}}).await;
    database
        .run("shop", doc! {"insert": "c", "documents": [{"_id": 1, "k": 1}, {"_id": 2, "k": 1}]})
        .await;
    let task = Task::new(&database.uri, &[("database.include.list", "shop")]);
    let events = Task::new(
        &database.uri,
        &[EVENTS, ("database", "shop"), ("publish.full.document.only", "true")],
    );
    let hiding = Task::new(
        &database.uri,
        &[("database.include.list", "shop"), ("cursor.pipeline", "[{$unset: 'fullDocument.k'}]")],
    );
    for task in [&task, &events, &hiding] {
        task.drain(&database).await;
        task.recorder.take();
    }
    for id in [1, 2] {
        let update = doc! {"q": {"_id": id, "k": 1}, "u": {"$set": {"k": 2}}};
        database.transaction("shop", vec![doc! {"update": "c", "updates": [update]}]).await;
    }
    database
        .run("shop", doc! {"delete": "c", "deletes": [{"q": {"_id": 2, "k": 2}, "limit": 1}]})
        .await;
    let missed = |task: &Task| task.recorder.status()["updates_without_document"].clone();

    task.drain(&database).await;
    let values = task.take_values();
    assert_eq!(values[0]["after"], r#"{"_id": 1,"k": 2}"#);
    assert!(values[1]["after"].is_null() && values[2]["op"] == "d" && missed(&task) == 1);
    events.drain(&database).await;
    assert_eq!(events.take_values(), [headwater_connector::json!({"_id": 1, "k": 2})]);
    hiding.drain(&database).await;
    assert!(hiding.take_values()[0]["after"].is_null() && missed(&hiding) == 2);
    // The offset now names a change, which the next start finds on the shard.
    task.drain(&database).await;
    assert_eq!(task.take_changes(), [""; 0]);
}
