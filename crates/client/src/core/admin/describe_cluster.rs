//! DescribeCluster, with a fallback to Metadata for older brokers.

use crate::core::operation::{Answers, Operation, key_result, single_key};
use crate::core::{MetadataRequestFor, Subject, metadata_request};
use headwater_protocol::messages::describe_cluster::{
    DescribeClusterRequest, DescribeClusterResponse,
};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataResponse};
use headwater_types::BrokerId;

/// Kafka's endpoint type for brokers, as opposed to controllers.
const ENDPOINT_BROKERS: i8 = 1;

/// A cluster's brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster id.
    pub cluster_id: Option<String>,
    /// The broker that accepts requests for the controller.
    pub controller: Option<BrokerId>,
    /// The cluster's brokers, sorted by id.
    pub brokers: Vec<BrokerDescription>,
}

/// A broker of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerDescription {
    /// The broker id.
    pub id: BrokerId,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: i32,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// Whether the controller has fenced the broker. Reported only with `include_fenced`.
    pub fenced: bool,
}

/// Describes the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct DescribeCluster {
    /// Whether to include fenced brokers. Ignored before DescribeCluster version 2.
    pub include_fenced: bool,
}

impl Operation for DescribeCluster {
    type Value = ClusterDescription;
    type Request = DescribeClusterRequest;

    single_key!(AnyBroker, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], version: i16) -> Result<DescribeClusterRequest, &'static str> {
        Ok(DescribeClusterRequest {
            endpoint_type: ENDPOINT_BROKERS,
            include_fenced_brokers: self.include_fenced && version >= 2,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: DescribeClusterResponse,
        _version: i16,
    ) -> Answers<Self> {
        let mut brokers: Vec<_> = response
            .brokers
            .iter()
            .map(|broker| BrokerDescription {
                id: BrokerId(broker.broker_id),
                host: broker.host.to_string(),
                port: broker.port,
                rack: broker.rack.as_ref().map(|rack| rack.to_string()),
                fenced: broker.is_fenced,
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        let description = ClusterDescription {
            cluster_id: Some(response.cluster_id.to_string()),
            controller: controller(response.controller_id),
            brokers,
        };
        vec![key_result(
            self,
            (),
            response.error_code,
            response.error_message.as_deref(),
            description,
        )]
    }
}

/// Describes the cluster with a Metadata request, for brokers before Kafka 2.8.
#[derive(Clone, Copy, Debug, Default)]
pub struct DescribeClusterByMetadata;

impl Operation for DescribeClusterByMetadata {
    type Value = ClusterDescription;
    type Request = MetadataRequest;

    single_key!(AnyBroker, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], version: i16) -> Result<MetadataRequest, &'static str> {
        Ok(metadata_request(&MetadataRequestFor::NoTopics, version))
    }

    fn answered(&self, _keys: &[()], response: MetadataResponse, _version: i16) -> Answers<Self> {
        let mut brokers: Vec<_> = response
            .brokers
            .iter()
            .map(|broker| BrokerDescription {
                id: BrokerId(broker.node_id),
                host: broker.host.to_string(),
                port: broker.port,
                rack: broker.rack.as_ref().map(|rack| rack.to_string()),
                fenced: false,
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        let description = ClusterDescription {
            cluster_id: response.cluster_id.as_ref().map(|id| id.to_string()),
            controller: controller(response.controller_id),
            brokers,
        };
        vec![((), Ok(description))]
    }
}

fn controller(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}
