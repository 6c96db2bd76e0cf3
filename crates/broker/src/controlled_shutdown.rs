//! Controlled shutdown: the broker hands its leaderships to other brokers, and keeps serving until they have applied
//! the change. Otherwise they would send clients to a closed port.

use crate::dial::{PeerError, Target, call};
use crate::metadata::submit_with_retries;
use crate::shared::Shared;
use headwater_metadata::command::{BrokerStateChange, ChangeBrokerState, Command};
use headwater_node::{Node, Outbox, PeerConnection};
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_types::{BrokerId, EndOffset};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How long the broker waits for the controller to answer its controlled shutdown request.
const DECISION_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the broker waits for the other brokers to apply the controller's decision.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);

/// The extra time per partition of the cluster that is added to `DECISION_TIMEOUT` and `PROPAGATION_TIMEOUT`, because
/// every node must apply the resulting partition changes.
const TIME_PER_PARTITION: Duration = Duration::from_micros(200);

/// How often the broker polls the other brokers.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The backoff before the broker reconnects after a failure.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The maximum size of a response. The largest one lists all brokers.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Hands over the partition leaderships. If the controller does not respond, the broker stops anyway and its session
/// expires.
pub(crate) async fn controlled_shutdown(shared: &Arc<Shared>) {
    let grace = shared.faults.shutdown_grace();
    let Some(controller) = shared.controller.get().filter(|own| own.failure().is_none()) else {
        return;
    };
    let view = shared.node.view();
    let Some(own) = shared.node.own_registration(&view.image) else { return };
    if !view.settings.controlled_shutdown_enable {
        return;
    }
    drain(shared, grace).await;
    // Retrying this command is safe, because it is idempotent.
    let leaving = Command::ChangeBrokerState(ChangeBrokerState {
        broker: own.id,
        broker_epoch: own.epoch,
        change: BrokerStateChange::ControlledShutdown,
    });
    let partitions = u32::try_from(view.image.partition_count()).unwrap_or(u32::MAX);
    let work = TIME_PER_PARTITION * partitions;
    let mut decision = std::pin::pin!(submit_with_retries(shared, controller, leaving));
    let mut decided = timeout(DECISION_TIMEOUT + grace, &mut decision).await;
    // Wait longer only if there is an active controller that may be working on the command.
    if decided.is_err() && controller.quorum().leader.is_some() {
        decided = timeout(work, decision).await;
    }
    match decided {
        Ok(Ok(_)) => {
            match wait_for_others(shared, PROPAGATION_TIMEOUT + work + grace).await.as_slice() {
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

/// Waits until the followers have the records that this broker has acknowledged with `acks=1`.
async fn drain(shared: &Arc<Shared>, grace: Duration) {
    let mut out = Outbox::new();
    shared.node.begin_drain(shared.clock.now(), &mut out);
    shared.deliver(&mut out);
    let replicated = async {
        while shared.node.has_unreplicated_records() {
            tokio::time::sleep(POLL_EVERY).await;
        }
    };
    if timeout(Duration::from_millis(Node::DRAIN_MAX_MS) + grace, replicated).await.is_err() {
        tracing::warn!("a follower has not caught up in time: records with acks=1 may be lost");
    }
}

/// Waits up to `limit` until the active brokers' metadata has caught up with this broker's. Returns the ids of the
/// brokers that did not confirm this in time.
async fn wait_for_others(shared: &Arc<Shared>, limit: Duration) -> Vec<i32> {
    let view = shared.node.view();
    let end = view.image.position().end;
    let mut asked = JoinSet::new();
    for id in view.image.brokers().filter(|one| one.is_active()).map(|one| one.id) {
        let applied = timeout(limit, until_confirmed(Arc::clone(shared), id, end, limit));
        asked.spawn(async move { applied.await.is_err().then_some(id.0) });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// Waits until `broker` has applied the metadata up to `end`, or is itself stopping or fenced. Connection failures are
/// retried, because an unreachable broker may still be running with old metadata.
async fn until_confirmed(shared: Arc<Shared>, broker: BrokerId, end: EndOffset, limit: Duration) {
    while shared.node.view().image.is_active(broker) {
        if let Some(target) = Target::of(&shared, broker) {
            match until_applied(&target, end, limit).await {
                Ok(()) => return,
                Err(error) => error.warn_if_wrong_node(broker, &shared),
            }
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Polls a broker until its metadata offset reaches `end`. As in Kafka, `finalized_features_epoch` is that offset.
async fn until_applied(target: &Target, end: EndOffset, limit: Duration) -> Result<(), PeerError> {
    let connection = target.dial(PeerConnection::Reports, RESPONSE_BYTES_MAX).await?;
    let request = ApiVersionsRequest {
        client_software_name: "headwater".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    };
    while call(&connection, &request, limit).await?.finalized_features_epoch < end.0 {
        tokio::time::sleep(POLL_EVERY).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestBroker, TestCluster};
    use headwater_client::admin::{CreateTopics, NewTopic};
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
        // Use long timeouts, so that no session expires and the controlled shutdown does not time out even on a slow
        // machine.
        let mut cluster = TestCluster::start_with(3, [("broker.session.timeout.ms", "86400000")]);
        let faults = &cluster.broker(2).faults;
        faults.shutdown_grace_ms.store(300_000, Ordering::Relaxed);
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
    async fn a_failed_connection_is_no_confirmation() {
        let stranger = TestBroker::start();
        let advertised = format!("PLAINTEXT://{}", stranger.bootstrap());
        let refusing = [("max.connections.per.ip.overrides", "127.0.0.1:0")];
        for settings in [[("advertised.listeners", advertised.as_str())], refusing] {
            let broker = TestBroker::start_with(settings);
            assert_eq!(wait_for_others(&broker.shared(), 4 * RETRY_BACKOFF).await, [1]);
        }
    }

    #[tokio::test]
    async fn the_hand_over_waits_until_a_broker_has_applied_the_decision() {
        let broker = TestBroker::start();
        let end = || broker.image().unwrap().position().end;
        let (target, next) =
            (Target::of(&broker.shared(), BrokerId(1)).unwrap(), EndOffset(end().0 + 1));
        let waiting = async {
            // Retry on errors, because a request may time out on a loaded machine.
            while until_applied(&target, next, PROPAGATION_TIMEOUT).await.is_err() {}
            assert!(end() >= next);
        };
        tokio::join!(waiting, create(broker.bootstrap()));
    }
}
