//! A server on mirrored topics.

#[path = "../../../../service-common/operations/tests/shared/mirror.rs"]
mod mirror;

use crate::support::*;
use mirror::{create_mirror, cut_over};
use serde_json::json;

#[tokio::test]
async fn a_server_waits_for_the_cut_over_and_continues_its_queries() {
    let (source, target) = (Cluster::start(), Cluster::start());
    let (all, admin) = ("SELECT * FROM per_city ORDER BY city;", target.admin());
    let log = [("ksql.logging.processing.topic.auto.create", "true")];
    let (old, client) = source.server("a", &log).await;
    client.run(ORDERS).await;
    client.create(PER_CITY).await;
    client.order(&["Ulm", "Kiel"]).await;
    client.expect(all, json!([["Kiel", 1], ["Ulm", 1]])).await;
    // The mirror replaces the topics of a server that has only its processing log, which then ends for a restart.
    let (early, _) = target.server("a", &log).await;
    create_mirror(&source.properties.last().unwrap().1, &admin).await;
    tokio::time::timeout(PATIENCE, early.failed()).await.unwrap();
    early.shutdown().await;

    let start = async {
        let started = target.server("a", &[]).await;
        let origins = admin.mirror_origins(&["orders".to_owned()]).await.unwrap();
        assert!(!origins["orders"].is_read_only, "the server has started too early");
        started
    };
    let ((_new, client), ()) = tokio::join!(start, async {
        old.shutdown().await;
        cut_over(&admin).await;
    });
    client.order(&["Ulm"]).await;
    client.expect(all, json!([["Kiel", 1], ["Ulm", 2]])).await;
}
