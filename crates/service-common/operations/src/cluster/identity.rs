//! Asks each bootstrap server for its cluster. A client uses the first server that answers, so it never notices that the
//! others belong elsewhere.

use crate::Error;
use crate::layout::PROBE_TIMEOUT;
use futures_util::future::join_all;
use headwater_client::internal::calls::{Brokers, Peer};
use headwater_client::internal::core::metadata_request;
use headwater_client::{Address, AdminClient, Client, MetadataRequestFor};
use headwater_protocol::messages::metadata::MetadataRequest;
use std::collections::BTreeMap;

/// Each cluster id with its bootstrap servers, in words. Empty if all servers that answer agree.
pub async fn separate_clusters(admin: &AdminClient) -> Vec<String> {
    let client = admin.client().with_own_connections();
    let addresses = &client.config().bootstrap;
    let asked: Vec<_> = addresses
        .iter()
        .enumerate()
        .map(|(place, address)| {
            tokio::time::timeout(PROBE_TIMEOUT, cluster_id(&client, place, address))
        })
        .collect();
    let answers = join_all(asked).await;
    let mut clusters: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (address, answer) in addresses.iter().zip(answers) {
        if let Ok(Some(id)) = answer {
            clusters.entry(id).or_default().push(address.to_string());
        }
    }
    if clusters.len() == 1 {
        return Vec::new();
    }
    clusters.iter().map(|(id, servers)| format!("{id} at {}", servers.join(" and "))).collect()
}

/// Refuses a change that cannot be undone, if it is unclear which cluster would get it.
pub async fn check_one_cluster(admin: &AdminClient) -> Result<(), Error> {
    let clusters = separate_clusters(admin).await;
    if clusters.is_empty() { Ok(()) } else { Err(Error::SeparateClusters(clusters)) }
}

async fn cluster_id(client: &Client, place: usize, address: &Address) -> Option<String> {
    let connection = client.open(Peer::Bootstrap(place), address).await.ok()?;
    let version = connection.version::<MetadataRequest>().ok()?;
    let request = metadata_request(&MetadataRequestFor::NoTopics, version);
    let answer = connection.call(&request, version, PROBE_TIMEOUT).await.ok()?;
    Some(answer.cluster_id?.to_string())
}
