//! Warnings about the config, and scans for verification.

use crate::harness::{Database, EVENTS, Task, json, until};
use headwater_connector::Difference;
use headwater_connector::internal::Needed;
use mongodb::bson::doc;

pub async fn the_status_says_if_nothing_is_captured(database: &Database) {
    database.run("bare", doc! {"create": "series", "timeseries": {"timeField": "t"}}).await;
    database.run("bare", doc! {"create": "view", "viewOn": "c", "pipeline": []}).await;
    let uri = format!(
        "{}&socketTimeoutMS=30000&compressors=snappy&uuidRepresentation=standard",
        database.uri
    );
    let tasks = [
        Task::new(&uri, &[("collection.include.list", "bare\\..*")]),
        Task::new(&uri, &[EVENTS, ("database", "bare")]),
    ];
    let warnings = |task: &Task| task.recorder.status()["table_warnings"].to_string();
    for task in &tasks {
        task.drain(database).await;
        for part in
            ["bare.series is left out", "bare.view is left out", "no collection is captured"]
        {
            assert!(warnings(task).contains(part), "{}", warnings(task));
        }
        assert!(task.recorder.status()["connection_warning"].to_string().contains("compressors"));
    }
    tasks[0]
        .during(async {
            tasks[0].catch_up(database).await;
            database.insert("bare", "c", [1]).await;
            tasks[0].catch_up(database).await;
        })
        .await;
    tasks[1].drain(database).await;
    for task in &tasks {
        assert!(
            warnings(task).contains("bare.series") && !warnings(task).contains("no collection")
        );
        assert_eq!(task.take_changes().len(), 1);
    }
}

pub async fn only_whole_documents_suit_compaction(database: &Database) {
    database.insert("whole", "c", [1]).await;
    let (list, only) = (("collection.include.list", "whole\\..*"), ("database", "whole"));
    let documents = ("publish.full.document.only", "true");
    let tombstones = ("publish.full.document.only.tombstone.on.delete", "true");
    database.insert("whole", "d", [1]).await;
    let shared = ("topic.namespace.map", r#"{"whole.d": "whole.c"}"#);
    let cases: [(&[_], _); 5] = [
        (&[EVENTS, only, documents, tombstones, shared], Some(Needed::All)),
        (&[list, ("snapshot.mode", "no_data")], Some(Needed::LastOfKey)),
        (&[list, ("capture.mode", "change_streams")], Some(Needed::All)),
        (&[EVENTS, only, documents, tombstones], Some(Needed::LastOfKey)),
        (&[EVENTS, only], None),
    ];
    for (more, needed) in cases {
        let task = Task::new(&database.uri, more);
        task.drain(database).await;
        assert_eq!(task.recorder.state.lock().tables.get("p.whole.c").copied(), needed, "{more:?}");
    }
}

pub async fn a_scan_gives_the_records_of_a_snapshot(database: &Database) {
    let documents: Vec<_> = (0..600).map(|id| doc! {"_id": id, "a": id, "secret": 1}).collect();
    database.run("scan", doc! {"insert": "c", "documents": documents}).await;
    database.run("scan", doc! {"create": "empty"}).await;
    let config = [("database.include.list", "scan"), ("field.exclude.list", "scan.c.secret")];
    let task = Task::new(&database.uri, &config);
    task.drain(database).await;
    let scanned = task.recorder.scan(&*task.source, &task.settings).await.unwrap();
    let tables: Vec<_> =
        scanned.tables.iter().map(|it| (&*it.topic, it.rows_estimate, it.expected.len())).collect();
    assert_eq!(tables, [("p.scan.c", 600, 0), ("p.scan.empty", 0, 0)]);
    let rows = |records: &[headwater_connector::Record]| -> Vec<_> {
        records
            .iter()
            .map(|it| (it.topic.clone(), it.key.clone(), json(&it.value, false)["after"].clone()))
            .collect()
    };
    assert_eq!((rows(&scanned.records), scanned.records.len()), (rows(&task.recorder.take()), 600));

    database.insert("scan", "c", [600]).await;
    let watermark = task.recorder.scan(&*task.source, &task.settings).await.unwrap().watermark;
    assert!(!watermark.is_reached(&task.offset()));
    task.during(until("the idle task reaches the watermark", async || {
        watermark.is_reached(&task.offset())
    }))
    .await;
    assert_eq!(task.take_changes(), ["c 600"]);

    let partial = Task::new(&database.uri, &[config[0], ("capture.mode", "change_streams")]);
    let scanned = partial.recorder.scan(&*partial.source, &partial.settings).await.unwrap();
    assert_eq!(scanned.tables[0].expected[0].0, Difference::Different);
}
