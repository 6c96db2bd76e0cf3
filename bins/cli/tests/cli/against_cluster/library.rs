//! The operations as a program calls them, without the command line.

#[allow(dead_code, reason = "its main function")]
#[path = "../../../../../crates/service-common/operations/examples/drain.rs"]
mod example;

use super::Cluster;
use headwater_client::admin::ElectionType;
use headwater_client::{AdminClient, BrokerId, ClientConfig, parse_bootstrap};
use headwater_operations::cluster::{health, remove};
use headwater_operations::groups::{lag, reset, streams};
use headwater_operations::reassign::{self, Change, throttle};
use headwater_operations::transactions::{self, fence, hanging, producers};
use headwater_operations::{Error, Selection, elect, topics};
use serde_json::json;

#[test]
fn the_example_drains_a_broker_and_an_old_plan_does_not_remove_it() {
    let mut cluster = Cluster::start(3);
    cluster.json("topic create t --assignment 3:1");
    cluster.json("perf produce t --records 100");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let admin =
        AdminClient::new(ClientConfig::new(parse_bootstrap(&cluster.0.bootstrap()).unwrap()));
    runtime.block_on(example::run(&admin, BrokerId(3))).unwrap();
    cluster.0.wait_until_active();
    let moved = cluster.partition("t");
    assert_eq!((&moved["replicas"], &moved["offsets"]["latest"]), (&json!([2, 1]), &json!(100)));

    cluster.stop(3);
    let plan = runtime.block_on(remove::plan(&admin, BrokerId(3))).unwrap();
    cluster.0.start_stopped();
    assert_eq!(runtime.block_on(plan.execute(&admin)), Err(Error::BrokerRuns(BrokerId(3))));
}

#[expect(dead_code, clippy::manual_async_fn, reason = "the compiler checks the bound")]
fn a_server_can_spawn_each_operation(
    admin: &AdminClient,
) -> impl Future<Output = Result<(), Error>> + Send {
    async move {
        let (all, delete) = (&Selection::default(), &streams::InternalTopics::All);
        health::check(admin, &Default::default()).await?;
        remove::plan(admin, BrokerId(1)).await?.execute(admin).await?;
        reassign::plan(admin, all, Change::Balance).await?.start(admin).await?;
        reassign::plan(admin, all, Change::Running).await?.cancel(admin).await;
        throttle::describe(admin).await?;
        throttle::plan(admin, throttle::Change::Off).await?.execute(admin).await?;
        elect::plan(admin, all, ElectionType::Preferred).await?.execute(admin).await;
        lag::describe(admin, &[]).await?;
        reset::plan(admin, "g", &[], &reset::Target::Latest).await?.execute(admin).await?;
        streams::plan_reset(admin, "g", &[], delete).await?;
        streams::plan_delete(admin, "g", delete).await?.execute(admin).await?;
        topics::describe(admin, &[], &Default::default()).await?;
        transactions::describe(admin, &[]).await?;
        producers::describe(admin, all).await?;
        hanging::plan(admin, all, &Default::default()).await?.execute(admin).await?;
        fence::plan(admin, "id").await?.execute(admin).await?;
        example::run(admin, BrokerId(1)).await
    }
}
