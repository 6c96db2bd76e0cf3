//! An application on mirrored topics.

#[path = "../../../service-common/operations/tests/shared/mirror.rs"]
mod mirror;

use crate::running::shop::{Customer, PARTITIONS, QUICK, Shop};
use headwater_broker::testing::TestBroker;
use headwater_client::AdminClient;
use headwater_client::admin::{AlterGroupOffsets, ListGroupOffsets, OffsetSpec};
use headwater_harness::wait::until;
use mirror::{create_mirror, cut_over, force_stop};

#[tokio::test]
async fn an_application_waits_for_the_cut_over_and_keeps_its_state_files() {
    let old = Shop::open(&[]).await;
    let copy = old.start("only");
    old.customer.order(1).await;
    old.customer.expect(1).await;
    copy.close().await;
    old.customer.order(1).await;
    let broker = TestBroker::start_with(QUICK);
    let admin = AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    create_mirror(old.broker.bootstrap(), &admin).await;

    let time_ms = old.customer.time_ms;
    let customer = Customer { time_ms, ..Customer::new(broker.bootstrap()).await };
    let new = Shop { customer, broker, folder: old.folder };
    let copy = new.start("only");
    cut_over(&admin).await;
    new.customer.order(1).await;
    new.customer.expect(3).await;
    assert_eq!(copy.handle.tasks().iter().map(|task| task.restored).sum::<u64>(), 0);
    copy.close().await;
}

/// The offsets of the lost cluster reach the standby unchanged, as they do if a tool copies them.
#[tokio::test]
async fn an_application_rewinds_the_offsets_of_lost_records() {
    let old = Shop::open(&[]).await;
    let copy = old.start("only");
    old.customer.order(1).await;
    old.customer.expect(1).await;
    copy.close().await;
    let broker = TestBroker::start_with(QUICK);
    let admin = AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    create_mirror(old.broker.bootstrap(), &admin).await;
    let customer =
        Customer { time_ms: old.customer.time_ms, ..Customer::new(broker.bootstrap()).await };
    for topic in ["orders", "counts", "shop-by-city-repartition", "shop-orders-per-city-changelog"]
    {
        until(async || {
            let copied = customer.offsets(topic, OffsetSpec::Latest).await;
            copied.is_some() && copied == old.customer.offsets(topic, OffsetSpec::Latest).await
        })
        .await;
    }
    force_stop(&admin).await;
    let copy = old.start("only");
    old.customer.order(2).await;
    old.customer.expect(3).await;
    copy.close().await;
    let call = ListGroupOffsets { groups: vec!["shop".into()], require_stable: true };
    let offsets =
        old.customer.admin().list_group_offsets(call).await.remove("shop").unwrap().unwrap();

    let new = Shop { customer, broker, folder: old.folder };
    new.customer.order(4).await;
    let commit = AlterGroupOffsets { group: "shop".into(), offsets };
    assert!(admin.alter_group_offsets(commit).await.values().all(Result::is_ok));
    let copy = new.start("only");
    new.customer.expect(5).await;
    assert!(copy.metric("rewinds-total") >= 2 * PARTITIONS as u64);
    copy.close().await;
}
