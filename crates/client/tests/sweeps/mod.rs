//! A long-lived client forgets deleted topics and old groups.

use super::*;
use headwater_protocol::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataResponseTopic};

/// A broker that has only the topic `kept`, and the one that is named after the current round.
fn churning(round: Arc<AtomicUsize>) -> Handler {
    handler(move |received| match received.api {
        ApiKey::Metadata => {
            let request: MetadataRequest = received.decode();
            assert!(!request.allow_auto_topic_creation);
            let current = round.load(Ordering::Relaxed).to_string();
            let topics = request.topics.unwrap().into_iter().map(|topic| {
                let exists = ["kept", current.as_str()].contains(&topic.name.as_deref().unwrap());
                let error_code = if exists { 0 } else { ErrorCode::UnknownTopicOrPartition.code() };
                MetadataResponseTopic { name: topic.name, error_code, ..Default::default() }
            });
            received.respond(&MetadataResponse { topics: topics.collect(), ..Default::default() })
        }
        ApiKey::FindCoordinator => {
            let key = received.decode::<FindCoordinatorRequest>().coordinator_keys.remove(0);
            let coordinators =
                vec![Coordinator { key, host: "one".into(), port: 1, ..Default::default() }];
            received.respond(&FindCoordinatorResponse { coordinators, ..Default::default() })
        }
        _ => api_versions(received, &[ApiKey::Metadata, ApiKey::FindCoordinator]),
    })
}

#[tokio::test(start_paused = true)]
async fn the_cache_keeps_existing_topics_and_recent_lookups_only() {
    let round = Arc::new(AtomicUsize::new(0));
    let brokers = MemoryTransport::default().with("one:1", churning(Arc::clone(&round)));
    let client = client(&brokers, &["one:1"]);
    client.refresh(&MetadataRequestFor::Topics(vec!["kept".to_owned()])).await.unwrap();
    for number in 0..400 {
        round.store(number, Ordering::Relaxed);
        let names = vec![number.to_string()];
        headwater_client::internal::calls::find_coordinators(&client, &names).await.unwrap();
        client.refresh(&MetadataRequestFor::Topics(names)).await.unwrap();
        let (cluster, recent) = (client.cluster(), number.saturating_sub(50).to_string());
        assert!(cluster.topic("kept").is_some() && cluster.coordinator(&recent).is_some());
        tokio::time::advance(SECOND).await;
    }
    let cluster = client.cluster();
    for name in (0..200).map(|number| number.to_string()) {
        let cached = (cluster.topic(&name), cluster.topic_error(&name), cluster.coordinator(&name));
        assert_eq!(cached, (None, None, None), "{name}");
    }
}
