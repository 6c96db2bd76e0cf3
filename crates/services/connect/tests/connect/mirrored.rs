//! A worker on mirrored topics.
#![cfg(test)]

#[path = "../../../../service-common/operations/tests/shared/mirror.rs"]
mod mirror;

use crate::support::{Probe, broker, put, until_states};
use headwater_client::AdminClient;
use headwater_harness::wait::until_equal;
use mirror::{create_mirror, cut_over};

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_waits_for_the_cut_over_and_then_runs_the_connectors() {
    let (source, target, probe) = (broker(), broker(), Probe::default());
    let admin = AdminClient::from_properties([("bootstrap.servers", target.bootstrap())]).unwrap();
    let old = probe.start('a', &source, "").await;
    put(&old, "c", "connector.class=Probe").await;
    probe.until_on("a").await;
    // The mirror replaces the topics of a worker without connectors, which then ends for a restart.
    let early = probe.start('b', &target, "").await;
    create_mirror(source.bootstrap(), &admin).await;
    tokio::time::timeout(crate::support::PATIENCE, early.failed()).await.unwrap();
    early.shutdown().await;

    let start = async {
        let new = probe.start('b', &target, "").await;
        let origins = admin.mirror_origins(&["connect-offsets".to_owned()]).await.unwrap();
        assert!(!origins["connect-offsets"].is_read_only, "the worker has started too early");
        new
    };
    let (new, ()) = tokio::join!(start, async {
        old.shutdown().await;
        cut_over(&admin).await;
    });
    probe.until_on("b").await;
    until_states(&new, "c", "RUNNING RUNNING").await;
    assert!(!probe.seen.lock().has_overlapped);
    new.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_gets_its_table_only_after_the_cut_over() {
    use crate::iceberg::{CATALOG, Table, admin, create};
    use crate::support::{ask, worker};
    use headwater_operations::iceberg::{self, Hold};

    let (source, target, table) = (broker(), broker(), Table::default());
    let (standby, topics) = (admin(&target), ["orders".to_owned()]);
    create(&admin(&source), "orders", "key_value").await;
    create_mirror(source.bootstrap(), &standby).await;
    let has_mode =
        async || iceberg::settings(&standby, &topics).await["orders"].as_ref().unwrap().is_some();
    until_equal(true, has_mode).await;
    assert_eq!(iceberg::held(&standby, &topics).await.unwrap()["orders"], Hold::Standby);
    assert!(iceberg::served(&standby, &topics).await.is_empty());

    // The worker handles the topics in the order of their names.
    create(&standby, "own", "key_value").await;
    let worker = worker(&target, CATALOG).with(table).start().await.unwrap();
    let connectors = async || ask(&worker, "GET /connectors").await.to_string();
    until_equal(r#"["iceberg-own"]"#.to_owned(), &connectors).await;
    cut_over(&standby).await;
    until_equal(Some(true), async || {
        iceberg::served(&standby, &topics).await.get("orders").copied()
    })
    .await;
    worker.shutdown().await;
}
