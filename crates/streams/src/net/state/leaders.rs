//! Finds the present leaders of changelogs.
//!
//! A leader that is cut off from the other brokers does not know that it was replaced. It names an old end, and a task that
//! restored only so far would lose state. Its successor is one of the other replicas, so the client asks those.

use crate::net::StreamsError;
use futures_util::future::try_join_all;
use headwater_client::admin::PartitionKey;
use headwater_client::internal::core::metadata_request;
use headwater_client::{AdminError, Client, Destination, MetadataRequestFor};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a replica may take to answer. Then the client checks whether the cluster still counts it as alive.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// Teaches the client the newest leader that any live replica knows. The client never goes back to an older one.
///
/// The wait for each replica costs a task little, because its commits wait for the in-sync replicas too.
pub(crate) async fn find_leaders(
    client: &Client,
    changelogs: &[PartitionKey],
) -> Result<(), StreamsError> {
    if changelogs.is_empty() {
        return Ok(());
    }
    let topics =
        MetadataRequestFor::Topics(changelogs.iter().map(|key| key.topic.clone()).collect());
    let request = metadata_request(&topics, i16::MAX);
    loop {
        client.refresh(&topics).await.map_err(AdminError::from)?;
        let cluster = client.cluster();
        let followers: BTreeSet<_> = changelogs
            .iter()
            .filter_map(|key| cluster.topic(&key.topic)?.partitions.get(&key.partition))
            .flat_map(|one| one.replicas.iter().filter(|id| one.leader != Some(**id)))
            .filter(|id| cluster.broker(**id).is_some())
            .collect();
        let followers: Vec<_> = followers.into_iter().map(|id| Destination::Broker(*id)).collect();
        let calls: Vec<_> = followers.iter().map(|one| client.call(one, &request)).collect();
        let Ok(answers) = tokio::time::timeout(ANSWER_TIME_MAX, try_join_all(calls)).await else {
            tracing::warn!(
                "a task cannot start yet, because a replica of its changelogs does not answer"
            );
            continue;
        };
        for answer in answers.map_err(AdminError::from)? {
            client.update_cluster(|cluster| Some(cluster.after_some_topics(&answer)));
        }
        return Ok(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamsConfig;
    use crate::net::state::bounds;
    use headwater_client::AdminClient;
    use headwater_client::admin::{CreateTopics, NewTopic};
    use headwater_producer::{Producer, ProducerConfig, Record};
    use headwater_simulation::faults::{Fault, FaultKind};
    use headwater_simulation::{Cluster, Scenario};

    fn fill(scenario: &mut Scenario) {
        scenario.program("task", async |bootstrap| {
            let client = StreamsConfig::new(&bootstrap).client()?;
            let topic = NewTopic { partitions: Some(3), ..Default::default() };
            let create =
                CreateTopics { topics: [("log".to_owned(), topic)].into(), ..Default::default() };
            for outcome in AdminClient::on(client.clone()).create_topics(create).await.into_values()
            {
                outcome?;
            }
            let keys = [0, 1, 2].map(|partition| PartitionKey::new("log", partition));
            let owner =
                Producer::on(StreamsConfig::new(&bootstrap).client()?, ProducerConfig::new(""))?;
            // Each broker leads one partition. The task's last owner writes to all, before and after the split.
            let mut pace = tokio::time::interval(Duration::from_secs(60));
            for _ in 0..2 {
                pace.tick().await;
                for partition in 0..3 {
                    owner.send(Record::to("log").partition(partition).value("v")).await?.await?;
                }
                assert!(
                    bounds(&client, &keys).await?.contains(&(0, 1)),
                    "the first leader answers"
                );
            }
            client.refresh(&MetadataRequestFor::Topics(vec!["log".to_owned()])).await?;
            assert!(bounds(&client, &keys).await?.contains(&(0, 1)), "a refresh is not enough");
            find_leaders(&client, &keys).await?;
            assert_eq!(bounds(&client, &keys).await?, [(0, 2); 3]);
            Ok(())
        });
    }

    #[test]
    fn a_leader_that_is_cut_off_does_not_name_the_end() {
        let kind = FaultKind::Split { further: 0, time: 90_000_000 };
        Cluster::new(3)
            .set("default.replication.factor", "3")
            .listed_faults(vec![Fault { at: 30_000_000, machine: 0, kind }])
            .fault_time(Duration::from_secs(120))
            .crash_every(None)
            .without_comparison()
            .run(fill)
            .assert_ok();
    }
}
