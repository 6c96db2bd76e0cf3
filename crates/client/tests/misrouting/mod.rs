//! A broker's address that another cluster has taken over (KIP-1242).

use super::{DESCRIBE, config, described};
use crate::fake::{Handler, MemoryTransport, api_versions, handler};
use headwater_client::{BrokerId, CallError, Client, ClientConfig, Destination, Disposition};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use headwater_protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_protocol::messages::metadata::{MetadataResponse, MetadataResponseBroker};
use headwater_types::ErrorCode;

/// A broker with these ids, in a cluster of the brokers `one:1` and `two:2`.
fn node(cluster: &'static str, id: i32) -> Handler {
    handler(move |received| match received.api {
        ApiKey::ApiVersions => {
            let request: ApiVersionsRequest = received.decode();
            match (request.cluster_id.as_deref(), request.node_id) {
                named if [(None, -1), (Some(cluster), id)].contains(&named) => {
                    api_versions(received, DESCRIBE)
                }
                _ => received.respond(&ApiVersionsResponse {
                    error_code: ErrorCode::RebootstrapRequired.code(),
                    ..Default::default()
                }),
            }
        }
        ApiKey::Metadata => {
            let brokers = [(1, "one"), (2, "two")].map(|(id, host)| MetadataResponseBroker {
                node_id: id,
                host: host.into(),
                port: id,
                ..Default::default()
            });
            let (brokers, cluster_id) = (brokers.into(), Some(cluster.into()));
            received.respond(&MetadataResponse { brokers, cluster_id, ..Default::default() })
        }
        _ => described(received, cluster),
    })
}

/// The cluster id of the broker that answers a request for broker 2, if `second` has its address.
async fn reached(second: Handler, config: ClientConfig) -> Result<String, CallError> {
    let brokers = MemoryTransport::default().with("one:1", node("ours", 1)).with("two:2", second);
    let client = Client::with_transport(config, Box::new(brokers));
    let (to, request) = (Destination::Broker(BrokerId(2)), DescribeClusterRequest::default());
    Ok(client.call(&to, &request).await?.cluster_id.to_string())
}

#[tokio::test(start_paused = true)]
async fn no_request_reaches_another_broker_at_a_known_address() {
    assert_eq!(reached(node("ours", 2), config(&["one:1"])).await.unwrap(), "ours");
    for other in [node("theirs", 2), node("ours", 3)] {
        let error = reached(other, config(&["one:1"])).await.unwrap_err();
        assert_eq!(error.disposition(), Disposition::Retriable, "{error}");
        assert!(error.to_string().contains("REBOOTSTRAP_REQUIRED"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn bootstrap_servers_are_not_checked_and_the_check_can_be_turned_off() {
    let unchecked = "bootstrap.servers=one:1\nmetadata.cluster.check.enable=false".parse().unwrap();
    assert_eq!(reached(node("theirs", 2), unchecked).await.unwrap(), "theirs");
    assert_eq!(reached(node("ours", 3), config(&["one:1", "two:2"])).await.unwrap(), "ours");
}
