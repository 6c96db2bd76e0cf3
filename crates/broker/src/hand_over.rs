//! A controlled shutdown: the broker has others lead its partitions, and serves until they know it. Otherwise they would
//! send clients to a closed port.

use crate::metadata::insist;
use crate::shared::Shared;
use headwater_client::core::{Address, CallError, ConnectionConfig};
use headwater_client::{Connection, TcpTransport};
use headwater_metadata::command::{BrokerStateChange, ChangeBrokerState, Command};
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_types::{BrokerId, EndOffset};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long the broker waits for the controller's decision.
const DECISION_TIMEOUT: Duration = Duration::from_secs(3);

/// How long it then waits until the other brokers have applied the decision.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Both waits grow by this for each partition of the cluster, because every node applies the decision.
const TIME_PER_PARTITION: Duration = Duration::from_micros(200);

/// How often it asks them.
const ASK_EVERY: Duration = Duration::from_millis(5);

/// Hands the partitions over. Without an answer the broker stops all the same, and its session ends.
pub(crate) async fn hand_over(shared: &Shared) {
    let grace = shared.interference.hand_over_grace();
    let Some(controller) = shared.controller.get().filter(|own| own.failure().is_none()) else {
        return;
    };
    let view = shared.node.view();
    let own = view.image.broker(shared.node.me());
    let Some(own) = own.filter(|own| Some(own.incarnation_id) == shared.node.incarnation()) else {
        return;
    };
    if !view.settings.controlled_shutdown_enable {
        return;
    }
    // The command may be repeated, because it changes nothing the second time.
    let leaving = Command::ChangeBrokerState(ChangeBrokerState {
        broker: own.id,
        broker_epoch: own.epoch,
        change: BrokerStateChange::ControlledShutdown,
    });
    let partitions = u32::try_from(view.image.partition_count()).unwrap_or(u32::MAX);
    let work = TIME_PER_PARTITION * partitions;
    let mut decision = std::pin::pin!(insist(shared, controller, &leaving));
    let mut decided = timeout(DECISION_TIMEOUT + grace, &mut decision).await;
    // Without an active controller nobody works on it.
    if decided.is_err() && controller.quorum().leader.is_some() {
        decided = timeout(work, decision).await;
    }
    match decided {
        Ok(Ok(_)) => {
            match wait_for_others(shared, SPREAD_TIMEOUT + work + grace).await.as_slice() {
                [] => tracing::info!("other brokers lead the partitions of this broker now"),
                brokers => tracing::warn!(
                    ?brokers,
                    "these brokers have not confirmed that this broker has handed over"
                ),
            }
        }
        Ok(Err(error)) => {
            tracing::warn!(%error, "the partitions of this broker were not handed over");
        }
        Err(_) => tracing::warn!("the partitions of this broker were not handed over in time"),
    }
}

/// Waits until the active brokers have applied this broker's metadata. Returns the ids of those that are late.
async fn wait_for_others(shared: &Shared, limit: Duration) -> Vec<i32> {
    let view = shared.node.view();
    let end = view.image.position().end;
    let mut asked = JoinSet::new();
    for id in view.image.brokers().filter(|one| one.is_active()).map(|one| one.id) {
        let Some((host, port)) = shared.node.address_of(id) else { continue };
        let applied = timeout(limit, until_applied(id, Address { host, port }, end, limit));
        // A broker that refuses or closes the connection is stopping too.
        asked.spawn(async move { applied.await.is_err().then_some(id.0) });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// Asks a broker until its metadata reaches `end`. As in Kafka, the epoch of the features is that offset.
async fn until_applied(
    broker: BrokerId,
    address: Address,
    end: EndOffset,
    limit: Duration,
) -> Result<(), CallError> {
    let negotiation_timeout_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
    let config = ConnectionConfig { negotiation_timeout_ms, ..ConnectionConfig::default() };
    let connection = Connection::open(&TcpTransport, &address, Some(broker), config, limit).await?;
    let version = connection.version::<ApiVersionsRequest>()?;
    let request = ApiVersionsRequest {
        client_software_name: "headwater".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    };
    while connection.call(&request, version, limit).await?.finalized_features_epoch < end.0 {
        tokio::time::sleep(ASK_EVERY).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestBroker, TestCluster};
    use headwater_client::core::admin::{CreateTopics, NewTopic};
    use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};
    use std::sync::atomic::Ordering;

    async fn create(bootstrap: &str) {
        let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
        let topics =
            [("t".to_owned(), NewTopic { partitions: Some(3), ..Default::default() })].into();
        admin
            .create_topics(CreateTopics { topics, ..Default::default() })
            .await
            .remove("t")
            .unwrap()
            .unwrap();
    }

    #[tokio::test]
    async fn the_others_know_the_new_leaders_when_a_broker_has_stopped() {
        // On a slow machine no session may end, and the broker must not give up its hand-over.
        let mut cluster = TestCluster::start_with(3, [("broker.session.timeout.ms", "86400000")]);
        let interference = &cluster.broker(2).interference;
        interference.hand_over_grace_ms.store(300_000, Ordering::Relaxed);
        create(&cluster.bootstrap()).await;
        cluster.wait_until_in_sync();
        assert!((0..3).any(|partition| cluster.leader("t", partition) == Some(2)));
        cluster.broker(2).stop();
        for other in [1, 3] {
            let image = cluster.broker(other).image().unwrap();
            assert!(
                image.broker(BrokerId(2)).unwrap().in_controlled_shutdown,
                "a refused port only fences"
            );
            for (_, partition) in image.topic_named("t").unwrap().partitions() {
                assert!(matches!(partition.leader, Some(BrokerId(1 | 3))), "{partition:?}");
            }
        }
    }

    #[tokio::test]
    async fn the_wait_for_a_broker_lasts_until_it_has_the_decision() {
        let broker = TestBroker::start();
        let end = || broker.image().unwrap().position().end;
        let (address, next) =
            (parse_bootstrap(broker.bootstrap()).unwrap().remove(0), EndOffset(end().0 + 1));
        let waiting = async {
            // A loaded machine may let a request time out.
            while until_applied(BrokerId(1), address.clone(), next, SPREAD_TIMEOUT).await.is_err() {
            }
            assert!(end() >= next);
        };
        tokio::join!(waiting, create(broker.bootstrap()));
    }
}
