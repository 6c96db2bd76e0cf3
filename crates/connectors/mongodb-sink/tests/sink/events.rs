//! The handlers for change events.

use crate::harness::{TOLERANT, Task, assert_documents, lines, read, records, write};
use headwater_connector::Data;
use headwater_connector::formats::Value;
use headwater_mongodb::parse;
use headwater_mongodb::testing::Database;
use mongodb::bson::{Document, doc};

const HANDLER: &str = "change.data.capture.handler=~cdc.";

/// The events are the server's own.
pub async fn a_change_stream_gives_an_equal_collection(database: &Database) {
    let long = "x".repeat(200);
    let insert = format!(
        "{{insert: 'c', documents: [{{_id: 1, a: ['{long}', '{long}', 3], b: 1}}, {{_id: 2}}, {{_id: 3}}]}}"
    );
    let start = database.run("origin", parse::document(&insert).unwrap()).await;
    let shorten = format!("{{q: {{_id: 1}}, u: [{{$set: {{a: ['{long}', 2]}}}}]}}");
    for command in [
        &format!(
            "{{update: 'c', updates: [{shorten}, {{q: {{_id: 1}}, u: {{$unset: {{b: 1}}, $set: {{'n.m': NumberLong(1)}}}}}}]}}"
        ),
        "{update: 'c', updates: [{q: {_id: 2}, u: {r: /a/}}, {q: {_id: 3}, u: {$set: {a: 1}}}]}",
        "{delete: 'c', deletes: [{q: {_id: 3}, limit: 1}]}",
    ] {
        database.run("origin", parse::document(command).unwrap()).await;
    }
    // The insert's reply has the time of its last document.
    let mut time = start.get_timestamp("operationTime").unwrap();
    (time.time, time.increment) = (time.time - 1, 0);
    for mode in ["default", "updateLookup"] {
        let collection = database.client.database("origin").collection::<Document>("c");
        let stage = doc! {"$changeStream": {"startAtOperationTime": time, "fullDocument": mode}};
        let (mut cursor, mut events) = (collection.aggregate([stage]).await.unwrap(), Vec::new());
        while events.len() < 8 && cursor.advance().await.unwrap() {
            events.push(cursor.current().as_bytes().to_vec());
        }
        assert!(events.iter().any(|it| it.windows(7).any(|it| it == b"newSize")));
        events.push(doc! {"operationType": "drop"}.to_vec().unwrap());
        let all = records(
            events.into_iter().map(|it| (Data::NULL, Data::schemaless(Value::Bytes(it.into())))),
        );
        let config =
            format!("database=copy collection={mode} {HANDLER}mongodb.ChangeStreamHandler");
        let mut task = Task::start(&database.uri, &config).await;
        for part in [&all[..6], &all[3..]] {
            assert_eq!(task.put(part).await.unwrap(), [0; 0]);
        }
        assert_eq!(read(database, "copy", mode).await, read(database, "origin", "c").await);
        assert_eq!(task.context.progress.all()["dropped"], 1);
    }
}

pub async fn the_events_of_debezium_are_applied(database: &Database) {
    let documents = lines(&[
        r#"{id: '1'} => {op: 'r', after: '{"_id": 1,"a": [1,2],"b": {"$numberLong": "1"},"c": 1}'}"#,
        r#"{id: '"x"'} => {op: 'c', after: '{"_id": "x"}'}"#,
        r#"{id: '2'} => {op: 'u', after: '{"_id": 2,"n": null}'}"#,
        r#"{id: '2'} => {op: 'u', after: null, patch: '{"$v": 1,"$set": {"p": 1}}'}"#,
        r#"{id: '1'} => {op: 'u', after: null, updateDescription: {removedFields: ['c'], updatedFields: '{"a.0": 5}',
            truncatedArrays: [{field: 'a', size: 1}]}}"#,
        r#"{id: '"x"'} => {op: 'd'}"#,
        r#"{id: '"x"'} =>"#,
    ]);
    let config = format!(
        "database=dbz {HANDLER}debezium.mongodb.ChangeStreamHandler change.data.capture.handler.remove.null.values=true"
    );
    write(database, &config, &documents).await;
    assert_documents(
        read(database, "dbz", "t").await,
        "[{_id: 1, a: [5], b: NumberLong(1)}, {_id: 2, p: 1}]",
    );

    let mut rows = lines(&[
        "{id: 1} => {op: 'r', after: {id: 1, a: 1}, source: {table: 'o'}}",
        "{id: 2} => {op: 'c', after: {id: 2, a: 1}, source: {table: 'o'}}",
        "{id: 1} => {op: 'u', after: {id: 1, a: null}, source: {table: 'o'}}",
        "{id: 2} => {op: 'd', before: {id: 2}, source: {table: 'o'}}",
        "{id: 2} =>",
        "{op: 'c', after: {k: 1}, source: {table: 'o'}}",
        "{op: 'd', before: {k: 1}, source: {table: 'o'}}",
        "{op: 'd', before: null, source: {table: 'o'}}",
        "{op: 't', source: {table: 'o'}}",
    ]);
    rows.iter_mut().for_each(|it| it.topic = "s.o".into());
    for (config, collection) in [
        (&*format!("database=dbz {HANDLER}debezium.rdbms.postgres.PostgresHandler"), "s.o"),
        ("sink.database=dbz collection.name.format=${topic}-${source.table}", "s_o-o"),
    ] {
        let mut task = Task::start(&database.uri, &format!("{config} {TOLERANT}")).await;
        assert_eq!(task.put(&rows).await.unwrap(), [7, 8]);
        assert_documents(read(database, "dbz", collection).await, "[{_id: {id: 1}, a: null}]");
    }

    // A large value that an update lacks stays.
    let rows = lines(&[
        "{id: 1} => {op: 'c', after: {id: 1, a: 1, b: 1, text: 'long', list: [1]}}",
        "{id: 1} => {op: 'u', after: {id: 1, a: 2, b: null, text: '__debezium_unavailable_value',
            list: ['__debezium_unavailable_value']}}",
    ]);
    let config = format!("database=large {HANDLER}debezium.rdbms.RdbmsHandler");
    for (removes_nulls, b) in [(false, "b: null,"), (true, "")] {
        let nulls = format!("change.data.capture.handler.remove.null.values={removes_nulls}");
        write(database, &format!("{config} {nulls}"), &rows).await;
        let expected = format!("[{{_id: {{id: 1}}, a: 2, {b} text: 'long', list: [1]}}]");
        assert_documents(read(database, "large", "t").await, &expected);
    }
}
