//! `headwater streams` against a real broker in this process.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use headwater_broker::testing::TestBroker;
use headwater_client::{Client, ClientConfig, Destination, parse_bootstrap};
use headwater_harness::child::TimeLimited;
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology,
};
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

fn report(broker: &TestBroker, line: &str, code: i32) -> Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    let output =
        command.args(line.split(' ')).args(["-b", broker.bootstrap(), "-o", "json"]).finish();
    assert_eq!(
        output.status.code(),
        Some(code),
        "{line}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

fn beat(broker: &TestBroker, request: StreamsGroupHeartbeatRequest) {
    let request =
        StreamsGroupHeartbeatRequest { group_id: "shop".into(), member_id: "a".into(), ..request };
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let client = Client::new(ClientConfig::new(parse_bootstrap(broker.bootstrap()).unwrap()));
        let connection = client.connection_to(&Destination::AnyBroker).await.unwrap();
        assert_eq!(
            connection.call(&request, 0, Duration::from_secs(60)).await.unwrap().error_code,
            0
        );
    });
}

#[test]
fn an_application_is_shown_reset_and_deleted_and_its_neighbour_is_spared() {
    let broker = TestBroker::start_with([("group.streams.initial.rebalance.delay.ms", "0")]);
    report(
        &broker,
        "topic create in shop-db-changelog shop-sums-changelog shop-v2-sums-changelog --partitions 1",
        0,
    );
    report(&broker, "perf produce in --records 3", 0);
    report(&broker, "group reset-offsets shop --topic in --to-latest --execute", 0);
    report(&broker, "group reset-offsets shop --topic shop-db-changelog --to-latest --execute", 0);
    let deleted = |line: &str| report(&broker, line, 0)["deleted_topics"].clone();
    assert_eq!(
        deleted("streams delete shop"),
        json!(["shop-sums-changelog", "shop-v2-sums-changelog"])
    );
    // Both names fit the topic of `shop-v2`, and a classic group names no topics.
    report(&broker, "streams delete shop-v2", 1);
    report(&broker, "group reset-offsets shop-v2 --topic in --to-latest --execute", 0);
    report(&broker, "streams delete shop", 1);
    assert_eq!(
        deleted("streams delete shop --internal-topic shop-sums-changelog"),
        json!(["shop-sums-changelog"])
    );
    report(&broker, "streams delete unknown", 1);

    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![TopicInfo {
            name: "shop-sums-changelog".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let joining = StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        active_tasks: Some(vec![]),
        standby_tasks: Some(vec![]),
        warmup_tasks: Some(vec![]),
        ..Default::default()
    };
    beat(&broker, joining);
    assert_eq!(report(&broker, "streams list", 0)["groups"][0]["state"], "Stable");
    assert_eq!(
        report(&broker, "streams describe shop", 0)["groups"][0]["members"][0]["active"],
        json!(["0_0"])
    );
    report(&broker, "streams reset shop --execute", 1);

    beat(&broker, StreamsGroupHeartbeatRequest { member_epoch: -1, ..Default::default() });
    let committed = || {
        report(&broker, "group describe shop", 0)["groups"][0]["partitions"][0]["committed"].clone()
    };
    let plan = report(&broker, "streams reset shop", 0);
    assert_eq!((&plan["offsets"][0]["new"], committed()), (&json!(0), json!(3)));
    report(&broker, "streams reset shop --execute", 0);
    assert_eq!(committed(), 0);
    assert_eq!(report(&broker, "topic list", 0)["topics"][2]["name"], "shop-v2-sums-changelog");
    report(&broker, "streams delete shop --execute", 0);
    assert_eq!(report(&broker, "streams list", 0)["groups"], json!([]));
}
