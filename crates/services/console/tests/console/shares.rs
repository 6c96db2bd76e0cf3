//! The pages of a share group.

use crate::operations::read;
use crate::support::*;
use headwater_client::admin::PartitionKey;
use headwater_consumer::ShareConsumer;
use headwater_harness::wait::until;
use serde_json::json;

#[tokio::test]
async fn a_share_group_has_a_lag_and_an_oldest_lock_and_can_be_reset() {
    let site = Site::start("");
    site.fill("jobs", &[("a", "1"), ("b", "2"), ("c", "3")]).await;
    let set = site.admin.alter_share_group_offsets("g", [(PartitionKey::new("jobs", 0), 1)]).await;
    assert!(set.values().all(Result::is_ok), "{set:?}");
    let mut properties = site.properties();
    let own = [("group.id", "g"), ("client.id", "resizer")];
    properties.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let mut worker = ShareConsumer::from_properties(properties).unwrap();
    worker.subscribe(["jobs"]);
    assert_eq!(worker.poll().await.unwrap()[0].offset(), 1);

    let page = site.console_as_node("").await;
    until(async || {
        read(&page, "groups.list", json!({})).await["groups"][0]["lag"]["records"]["value"] == "2"
    })
    .await;
    let describe = async || read(&page, "groups.describe", json!({"name": "g"})).await;
    let group = describe().await;
    assert_eq!((&group["kind"], &group["offsets"][0]["committed"]), (&json!("share"), &json!("1")));
    let lock = &group["offsets"][0]["deliveries"]["oldest_lock"];
    assert_eq!([&lock["offset"], &lock["client_id"]], ["1", "resizer"], "{group}");

    worker.close().await.into_result().unwrap();
    page.ok("groups.reset", json!({"group": "g", "topic": null, "to": "earliest"})).await;
    assert_eq!(describe().await["lag"]["records"]["value"], "3");
    page.ok("groups.delete_offsets", json!({"group": "g", "topic": "jobs"})).await;
    assert_eq!(describe().await["offsets"], json!([]));
}
