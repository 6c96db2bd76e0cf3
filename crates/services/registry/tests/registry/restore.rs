//! A broker whose data goes back to a backup.

use crate::{broker, call, get, register, schema, start};
use futures_util::FutureExt;
use headwater_broker::testing::TestBroker;
use headwater_client::AdminClient;
use headwater_harness::wait::until;
use headwater_operations::tier::schemas::reserve_schema_ids;
use serde_json::json;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

#[cfg(test)]
fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap().success());
}

/// A broker with the schema `a`, and its backup.
#[cfg(test)]
async fn backed_up() -> (TestBroker, TempDir) {
    let (mut broker, backup) = (broker(), TempDir::new().unwrap());
    let registry = start(&broker, &[]).await.unwrap();
    assert_eq!(register(&registry, "a").await, 1);
    registry.shutdown().await;
    broker.stop();
    copy(broker.log_dir(), backup.path());
    broker.restart();
    (broker, backup)
}

fn restore(broker: &mut TestBroker, backup: &TempDir) {
    broker.lose_disk();
    copy(backup.path(), broker.log_dir());
    broker.restart();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lowest_id_holds_in_each_context_and_leaves_room_for_an_import() {
    let (mut broker, backup) = backed_up().await;
    let registry = start(&broker, &[]).await.unwrap();
    assert_eq!(register(&registry, "b").await, 2);
    let metrics = get(&registry, "/metrics").await.1;
    assert!(metrics.as_str().unwrap().contains("\nheadwater_registry_highest_id 2\n"), "{metrics}");
    let exported = get(&registry, "/subjects/b/versions/1").await.1;
    registry.shutdown().await;

    restore(&mut broker, &backup);
    let registry = start(&broker, &[("schema.id.min", "1000")]).await.unwrap();
    until(async || registry.is_leader()).await;
    registry.shutdown().await;
    // The topic has the setting now, and a lower one changes nothing.
    let registry = start(&broker, &[("schema.id.min", "2")]).await.unwrap();
    assert_eq!(register(&registry, "c").await, 1000);
    let line = "POST /contexts/new/subjects/d/versions";
    assert_eq!(call(&registry, line, schema("d")).await.1["id"], 1000);
    assert_eq!(get(&registry, "/contexts").await.1, json!([".", ".new"]));
    assert_eq!(get(&registry, "/schemas/ids/2").await.0, 404);
    assert_eq!(call(&registry, "PUT /mode/b", json!({"mode": "IMPORT"})).await.0, 200);
    assert_eq!(call(&registry, "POST /subjects/b/versions", exported).await.1["id"], 2);
    assert_eq!(register(&registry, "e").await, 1001);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_registry_keeps_the_lost_schemas_and_reserves_their_ids() {
    let (mut broker, backup) = backed_up().await;
    let old = start(&broker, &[]).await.unwrap();
    assert_eq!((register(&old, "b").await, register(&old, "c").await), (2, 3));
    restore(&mut broker, &backup);
    until(async || get(&old, "/readyz").await.0 != 200).await;
    assert_eq!(get(&old, "/schemas/ids/3").await.1["schema"], schema("c")["schema"]);
    let (status, answer) = call(&old, "POST /subjects/d/versions", schema("d")).await;
    assert!(status == 500 && answer.to_string().contains("schema export"), "{answer}");
    assert!(old.failed().now_or_never().is_none(), "a restart would forget the schemas");

    let new = start(&broker, &[]).await.unwrap();
    until(async || get(&new, "/schemas/ids/1?fetchMaxId=true").await.1["maxId"] == 3).await;
    old.shutdown().await;
    until(async || new.is_leader()).await;
    assert_eq!(register(&new, "d").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_registry_continues_after_the_reserved_ids() {
    let (broker, _backup) = backed_up().await;
    let admin = AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    let registry = start(&broker, &[]).await.unwrap();
    until(async || registry.is_leader()).await;
    let next_id = i64::from(reserve_schema_ids(&admin, "_schemas").await.unwrap());
    assert!(next_id > 100_001, "{next_id}");
    assert_eq!(register(&registry, "b").await, next_id);
    assert!(reserve_schema_ids(&admin, "missing").await.is_err());
}
