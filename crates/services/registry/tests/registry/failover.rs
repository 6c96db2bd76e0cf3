//! Schema ids through failovers and failbacks. No id may name two schemas, even if one cluster never got the first.
#![cfg(test)]

use crate::mirrored::mirror::{create_mirror, cut_over, force_stop};
use crate::{broker, register, start};
use headwater_broker::testing::TestBroker;
use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_harness::wait::until;
use headwater_operations::mirror;

const TOPIC: &str = "_schemas";

/// The documented number of unseen ids that a reservation covers.
const MARGIN: i64 = 100_000;

fn admin(broker: &TestBroker) -> AdminClient {
    AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap()
}

async fn end(broker: &TestBroker) -> Option<i64> {
    let partitions = [(PartitionKey::new(TOPIC, 0), OffsetSpec::Latest)].into();
    let listed = admin(broker).list_offsets(ListOffsets { partitions, ..Default::default() }).await;
    listed.into_values().next()?.ok()?.offset
}

/// Starts a registry for one schema, and returns its id.
async fn register_once(broker: &TestBroker, name: &str) -> i64 {
    let registry = start(broker, &[]).await.unwrap();
    let id = register(&registry, name).await;
    registry.shutdown().await;
    id
}

/// Makes `target` a copy of `source` again, and truncates the records that only it has.
async fn reverse(source: &TestBroker, target: &TestBroker) {
    let settings = [
        ("bootstrap.servers", source.bootstrap()),
        ("mirror.reverse", "true"),
        ("mirror.sync.interval.ms", "100"),
        ("mirror.cutover.quiet.ms", "200"),
    ];
    let (settings, admin) = (settings.map(|it| (it.0.to_owned(), it.1.to_owned())), admin(target));
    mirror::create(&admin, "old", &settings.into()).await.unwrap();
    until(async || {
        let origins = admin.mirror_origins(&[TOPIC.to_owned()]).await.unwrap();
        origins.get(TOPIC).is_some_and(|it| it.is_read_only)
    })
    .await;
    until(async || {
        let plan = mirror::plan_recovery(&admin, "old", &[]).await.unwrap();
        plan.execute(&admin, |_| {}).await.unwrap().is_complete
            && end(target).await == end(source).await
    })
    .await;
}

/// The source assigns an id that the target never gets.
async fn lose_an_id(source: &TestBroker, target: &TestBroker, name: &str) -> i64 {
    let copied = end(source).await;
    until(async || end(target).await == copied).await;
    mirror::pause(&admin(target), "old", &[]).await.unwrap();
    force_stop(&admin(target)).await;
    register_once(source, name).await
}

#[tokio::test(flavor = "multi_thread")]
async fn new_ids_avoid_the_lost_ones_in_both_directions() {
    let (first, second) = (broker(), broker());
    assert_eq!(register_once(&first, "a").await, 1);
    create_mirror(first.bootstrap(), &admin(&second)).await;
    assert_eq!(lose_an_id(&first, &second, "lost").await, 2);

    // No registry runs between the failover and the verified failback.
    reverse(&second, &first).await;
    cut_over(&admin(&first)).await;
    let after_failback = register_once(&first, "b").await;
    assert!(after_failback > 1 + MARGIN, "{after_failback}");

    // This registry runs during the failover.
    reverse(&first, &second).await;
    let standby = start(&second, &[]).await.unwrap();
    assert_eq!(lose_an_id(&first, &second, "lost_again").await, after_failback + 1);
    until(async || standby.is_leader()).await;
    let after_failover = register(&standby, "c").await;
    assert!(after_failover > after_failback + MARGIN, "{after_failover}");
    standby.shutdown().await;
    assert_eq!(register_once(&second, "d").await, after_failover + 1, "it reserves once");

    reverse(&second, &first).await;
    cut_over(&admin(&first)).await;
    assert_eq!(register_once(&first, "e").await, after_failover + 2, "nothing was lost");
}
