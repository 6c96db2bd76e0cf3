//! Offsets from another replica set, and from before a restore.

use crate::harness::{Database, Task, uri};
use crate::restarts::both;
use headwater_connector::{Json, json};
use mongodb::Client;
use mongodb::bson::doc;
use std::process::Command;

/// Replaces the directory `to` of the stopped server with a copy of `from`, and starts the server.
async fn copy_data(database: &mut Database, from: &str, to: &str, arguments: &[&str]) {
    let [from, to] = [from, to].map(|it| database.server.folder().join(it));
    drop(std::fs::remove_dir_all(&to));
    assert!(
        Command::new("cp")
            .args(["-r", "--sparse=always"])
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
    database.server.start_again(arguments);
    database.client = Client::with_uri_str(&database.uri).await.unwrap();
}

fn without_history(mut offset: Json) -> Json {
    assert!(offset.as_object_mut().unwrap().remove("history").is_some(), "{offset}");
    offset
}

async fn stops(task: &Task, offset: Json, reason: &str) {
    task.recorder.state.lock().offset = Some(offset.clone());
    let failure = task.failure().await;
    assert!(failure.contains(reason), "{failure}");
    assert_eq!((task.offset(), task.recorder.take().len()), (offset, 0));
}

#[tokio::test]
#[ignore = "needs MongoDB"]
async fn an_offset_from_another_history_stops_the_task() {
    let mut first = Database::start(&[]).await;
    first.insert("shop", "c", [1]).await;
    let tasks = both(&first, "shop").map(|it| it.0);
    let mut early = Vec::new();
    for task in &tasks {
        task.drain(&first).await;
        early.push(task.offset());
    }
    first.server.stop();
    copy_data(&mut first, "data", "backup", &[]).await;

    // Version 0.1.1 stored the same offsets without a history.
    first.insert("shop", "c", [2]).await;
    let mut late = Vec::new();
    for (task, expected) in tasks.iter().zip(["c 2", "insert 2"]) {
        task.recorder.take();
        let offset = without_history(task.offset());
        task.recorder.state.lock().offset = Some(offset);
        task.drain(&first).await;
        assert_eq!(task.take_changes(), [expected]);
        late.push(task.offset());
    }

    // The restored server has the same id and an oplog that reaches back far enough, but it lacks the second insert.
    first.server.kill();
    copy_data(&mut first, "backup", "data", &[]).await;
    first.insert("shop", "c", [3]).await;
    for (task, offset) in tasks.iter().zip(&late) {
        stops(task, offset.clone(), "lacks the last change").await;
    }
    let again = Task::new(
        &first.uri,
        &[("database.include.list", "shop"), ("snapshot.mode", "when_needed")],
    );
    again.recorder.state.lock().offset = Some(late[0].clone());
    again.drain(&first).await;
    assert_eq!(again.take_changes(), ["r 1", "r 3"]);
    drop(first);

    let mut second = Database::start(&[]).await;
    second.insert("shop", "c", [4]).await;
    for ((task, _), offset) in both(&second, "shop").iter().zip(&early) {
        stops(task, offset.clone(), "from another replica set").await;
        stops(task, without_history(offset.clone()), "oplog starts after").await;
    }
    // A task that does not stream needs no oplog, so it finishes its snapshot.
    let copy = Task::new(
        &second.uri,
        &[("database.include.list", "shop"), ("snapshot.mode", "initial_only")],
    );
    copy.recorder.state.lock().offset = Some(json!({"sec": 1, "ord": 1, "initsync": true}));
    copy.run().await.unwrap();
    assert_eq!(copy.take_changes(), ["r 4"]);

    let [(own, _), (task, _)] = both(&second, "shop");
    own.drain(&second).await;
    task.drain(&second).await;
    task.recorder.take();
    let future = task.offset().to_string();
    let at = future.find("\\\"82").unwrap() + 4;
    let future = format!("{}F{}", &future[..at], &future[at + 1..]);
    stops(&task, future.parse().unwrap(), "ahead of the server's cluster time").await;

    // This user may read neither the replica set's id nor its oplog.
    second.run("admin", doc! {"createUser": "cdc", "pwd": "x", "roles": ["readAnyDatabase"]}).await;
    second.run("admin", doc! {"createUser": "root", "pwd": "x", "roles": ["root"]}).await;
    second.server.stop();
    second.server.start_again(&["--keyFile", &second.write_secret("key", "0123456789")]);
    let reader =
        Task::new(&uri(&second.server, "cdc:x@", ""), &[("database.include.list", "shop")]);
    stops(&reader, early[0].clone(), "oplog starts after").await;
    second.client = Client::with_uri_str(uri(&second.server, "root:x@", "")).await.unwrap();
    second.insert("shop", "c", [5]).await;
    reader.recorder.state.lock().offset = Some(own.offset());
    reader.drain(&second).await;
    assert_eq!(reader.take_changes(), ["c 5"]);

    // A key that is newer than the offset does not count if the server has the last change.
    let (sec, history) = (reader.offset()["sec"].as_u64().unwrap(), &reader.offset()["history"]);
    let before_key = json!({"sec": sec - 3600, "ord": 1, "history": history});
    stops(&reader, without_history(before_key.clone()), "oplog starts after").await;
    reader.recorder.state.lock().offset = Some(before_key);
    reader.drain(&second).await;
    assert_eq!(reader.take_changes(), ["c 4", "c 5"]);
}
