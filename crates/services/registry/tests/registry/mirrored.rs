//! A registry on a mirrored topic.

#[path = "../../../../service-common/operations/tests/shared/mirror.rs"]
pub(crate) mod mirror;

use crate::{broker, call, get, register, schema, start};
use headwater_client::AdminClient;
use headwater_harness::wait::until;
use mirror::{create_mirror, cut_over};

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_serves_the_copy_and_leads_after_the_cut_over() {
    let (source, target) = (broker(), broker());
    let admin = AdminClient::from_properties([("bootstrap.servers", target.bootstrap())]).unwrap();
    let old = start(&source, &[]).await.unwrap();
    assert_eq!(register(&old, "a").await, 1);
    create_mirror(source.bootstrap(), &admin).await;

    let new = start(&target, &[("schema.id.min", "10")]).await.unwrap();
    assert_eq!(register(&old, "b").await, 2);
    until(async || get(&new, "/schemas/ids/2").await.0 == 200).await;
    assert_eq!((register(&new, "a").await, get(&new, "/readyz").await.0), (1, 200));
    let (status, answer) = call(&new, "POST /subjects/c/versions", schema("c")).await;
    assert!(status == 500 && answer.to_string().contains("headwater mirror stop"), "{answer}");
    assert!(!new.is_leader());
    // A registry that waits can stop.
    start(&target, &[]).await.unwrap().shutdown().await;

    old.shutdown().await;
    cut_over(&admin).await;
    until(async || new.is_leader()).await;
    assert_eq!((register(&new, "b").await, register(&new, "c").await), (2, 10));
    new.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_ends_for_a_restart_when_a_mirror_replaces_its_topic_or_takes_it_over() {
    let (source, target) = (broker(), broker());
    let admin = |it: &str| AdminClient::from_properties([("bootstrap.servers", it)]).unwrap();
    let (forward, back) = (admin(target.bootstrap()), admin(source.bootstrap()));
    let old = start(&source, &[]).await.unwrap();
    assert_eq!(register(&old, "a").await, 1);
    let early = start(&target, &[("schema.id.min", "10")]).await.unwrap();
    create_mirror(source.bootstrap(), &forward).await;
    tokio::time::timeout(crate::PATIENCE, early.failed()).await.unwrap();
    early.shutdown().await;
    cut_over(&forward).await;
    let new = start(&target, &[]).await.unwrap();
    assert_eq!(get(&new, "/schemas/ids/1").await.0, 200);

    let settings = [("bootstrap.servers", target.bootstrap()), ("mirror.reverse", "true")];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    headwater_operations::mirror::create(&back, "back", &settings).await.unwrap();
    let error = tokio::time::timeout(crate::PATIENCE, old.failed()).await.unwrap();
    assert!(error.to_string().contains("read-only copy of mirror back"), "{error}");
    tokio::join!(old.shutdown(), new.shutdown());
}
