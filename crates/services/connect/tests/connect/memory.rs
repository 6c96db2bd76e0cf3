//! The memory budget of the connectors and their tasks.
#![cfg(test)]

use crate::support::{Probe, ask, broker, call, put};
use headwater_connect::{Json, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_above_its_budget_runs_its_tasks_and_rejects_only_growth() {
    let (kafka, probe) = (broker(), Probe::default());
    let worker = probe.start('a', &kafka, "max.state.memory.size=100000000").await;
    let config = |tasks: &str| json!({"connector.class": "Probe", "tasks.max": tasks});
    let (status, answer) = call(&worker, "PUT /connectors/p/config", config("9000")).await;
    assert!(status == 400 && answer.to_string().contains("max.state.memory.size"), "{answer}");
    put(&worker, "p", "connector.class=Probe tasks.max=3").await;
    probe.until_on("aaa").await;
    worker.shutdown().await;

    let worker = probe.start('b', &kafka, "max.state.memory.size=1").await;
    probe.until_on("bbb").await;
    for (name, tasks, expected) in [("q", "1", 400), ("p", "4", 400), ("p", "2", 200)] {
        let line = format!("PUT /connectors/{name}/config");
        assert_eq!(call(&worker, &line, config(tasks)).await.0, expected, "{name} {tasks}");
    }
    ask(&worker, "PUT /connectors/p/stop").await;
    assert_eq!(call(&worker, "PUT /connectors/p/config", config("5")).await.0, 200);
    assert_eq!(call(&worker, "PUT /connectors/p/resume", Json::Null).await.0, 400);
    ask(&worker, "DELETE /connectors/p").await;
}
