//! Several registries on one topic.

use crate::{at_once, broker, call, call_with, get, patient_config, register, schema, start};
use futures_util::future::join_all;
use headwater_broker::testing::{Api, ErrorCode, TestCluster};
use headwater_harness::wait::until;
use headwater_registry::Registry;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_changes_and_takes_over() {
    let broker = broker();
    let first = start(&broker, &[]).await.unwrap();
    assert_eq!(register(&first, "a").await, 1);
    let second = start(&broker, &[]).await.unwrap();
    let began = Instant::now();
    assert_eq!(register(&second, "b").await, 2);
    assert!(!second.is_leader());
    at_once(began, async || get(&second, "/subjects").await == (200, json!(["a", "b"]))).await;
    // The follower knows an id as soon as the leader has given it out.
    for name in ["c", "d", "e"] {
        let began = Instant::now();
        let path = format!("/schemas/ids/{}", register(&first, name).await);
        let has_it = async || get(&second, &path).await.1["schema"] == schema(name)["schema"];
        at_once(began, has_it).await;
    }
    assert_eq!(call(&second, "DELETE /subjects/e", Value::Null).await, (200, json!([1])));
    first.shutdown().await;
    assert_eq!(register(&second, "f").await, 6);
    let metrics = get(&second, "/metrics").await.1;
    assert!(metrics.as_str().unwrap().contains("\nheadwater_registry_is_leader 1\n"), "{metrics}");
}

/// A registry with threads of its own. It does not leave the group when they end, as after `kill -9`.
#[cfg(test)]
async fn killable(bootstrap: &str) -> (Registry, Runtime) {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let registry = runtime.spawn(Registry::start(patient_config(bootstrap, &[]))).await;
    (registry.unwrap().unwrap(), runtime)
}

/// One of the brokers is the group's coordinator, and one is the controller.
#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_before_its_session_ends() {
    let mut cluster = TestCluster::start_with(
        3,
        [
            ("group.initial.rebalance.delay.ms", "0"),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
        ],
    );
    let bootstrap = cluster.bootstrap();
    let mut leader = killable(&bootstrap).await;
    assert_eq!(register(&leader.0, "first").await, 1);
    for node in 1..=3 {
        let (follower, id) = (killable(&bootstrap).await, 2 * node as i64);
        assert_eq!(register(&follower.0, &format!("before{node}")).await, id);
        assert!(!follower.0.is_leader());
        let (killed, runtime) = std::mem::replace(&mut leader, follower);
        let began = Instant::now();
        tokio::task::spawn_blocking(move || drop((runtime, killed))).await.unwrap();
        cluster.broker(node).kill();
        assert_eq!(register(&leader.0, &format!("after{node}")).await, id + 1);
        let took = began.elapsed();
        println!("without node {node}, a registration took {took:?}");
        assert!(took < Duration::from_secs(55), "the session has 60 s, and it took {took:?}");
        cluster.start_stopped();
        cluster.wait_until_in_sync();
    }
    leader.1.shutdown_background();
}

#[tokio::test(flavor = "multi_thread")]
async fn registrations_at_once_give_each_schema_one_id() {
    let broker = broker();
    let registries = [start(&broker, &[]).await.unwrap(), start(&broker, &[]).await.unwrap()];
    let names: Vec<_> = (0..40).map(|number| format!("s{}", number / 4)).collect();
    let each = names
        .iter()
        .zip(registries.iter().cycle())
        .map(|(name, registry)| register(registry, name));
    let began = Instant::now();
    let ids = join_all(each).await;
    assert!(ids.chunks(4).all(|same| same.iter().all(|id| *id == same[0])), "{ids:?}");
    assert_eq!(ids.into_iter().collect::<BTreeSet<_>>(), (1..=10).collect());
    at_once(began, async || get(&registries[0], "/subjects/s0/versions").await.1 == json!([1]))
        .await;
}

/// Two groups elect two leaders, as a split of the network would.
#[tokio::test(flavor = "multi_thread")]
async fn two_leaders_fence_each_other_and_give_no_id_twice() {
    let broker = broker();
    let one = start(&broker, &[("schema.registry.group.id", "one")]).await.unwrap();
    let other = start(&broker, &[("schema.registry.group.id", "other")]).await.unwrap();
    until(async || one.is_leader() && other.is_leader()).await;
    for round in 0..3 {
        assert_eq!(register(&one, &format!("a{round}")).await, 2 * round + 1);
        assert_eq!(register(&other, &format!("b{round}")).await, 2 * round + 2);
    }
    let third = start(&broker, &[("schema.registry.group.id", "third")]).await.unwrap();
    assert_eq!(get(&third, "/schemas").await.1.as_array().unwrap().len(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_that_may_not_lead_says_so() {
    let broker = broker();
    let registry = start(&broker, &[("leader.eligibility", "false")]).await.unwrap();
    let (status, answer) = call(&registry, "POST /subjects/a/versions", schema("a")).await;
    assert_eq!((status, &answer["error_code"]), (500, &json!(50004)));
    assert!(answer["message"].as_str().unwrap().contains("leader.eligibility"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_right_to_transactions_only_the_default_goes_on() {
    let broker = broker();
    broker.refuse(Api::InitProducerId, ErrorCode::TransactionalIdAuthorizationFailed, 1);
    let registry = start(&broker, &[]).await.unwrap();
    assert_eq!(register(&registry, "a").await, 1);
    registry.shutdown().await;
    broker.refuse(Api::InitProducerId, ErrorCode::TransactionalIdAuthorizationFailed, usize::MAX);
    let registry = start(&broker, &[("kafkastore.fencing", "transactions")]).await.unwrap_err();
    assert!(
        !registry.is_permanent() && registry.to_string().contains("transactional id"),
        "{registry}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_refuses_the_changes_that_a_stranger_forwards() {
    let broker = broker();
    let leader = start(&broker, &[]).await.unwrap();
    let (mark, line) = (("x-forward", "true".to_owned()), "POST /subjects/a/versions");
    let stranger = vec![mark.clone(), ("headwater-sender", "of-a-copy".to_owned())];
    let (status, answer) = call_with(&leader, stranger, line, schema("a")).await;
    assert!(status == 500 && answer.to_string().contains("not in this group"), "{answer}");
    assert_eq!(get(&leader, "/subjects").await.1, json!([]));
    // A request that names no sender counts as a client's.
    assert_eq!(call_with(&leader, vec![mark], line, schema("a")).await.1["id"], 1);
}
