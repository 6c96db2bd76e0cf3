//! Lists the topics of a cluster, and the partitions of those that the caller may not describe.
//!
//! Headwater gives these under aliases to a caller with DESCRIBE on the cluster. Apache Kafka and Headwater 0.1.4 leave
//! them out.

use headwater_client::admin::{PartitionDescription, PartitionKey};
use headwater_client::internal::core::metadata_request;
use headwater_client::{
    AdminClient, AdminError, Answers, Destination, MetadataRequestFor, Operation, Refusal, Subject,
};
use headwater_protocol::ApiKey;
use headwater_protocol::extension::hidden;
use headwater_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponsePartition,
};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// The topics of a cluster.
#[derive(Default)]
pub(crate) struct Listing {
    /// The names of those that the caller may describe.
    pub visible: Vec<String>,
    /// The aliases of the others, each with its `min.insync.replicas`.
    pub hidden: BTreeMap<String, usize>,
    pub hidden_partitions: BTreeMap<PartitionKey, PartitionDescription>,
}

impl Listing {
    pub async fn read(admin: &AdminClient) -> Result<Self, AdminError> {
        let unanswered =
            AdminError::NotAnswered { api: ApiKey::Metadata, subject: Subject::Cluster };
        admin.client().run(ListAll).await.into_values().next().unwrap_or(Err(unanswered))
    }
}

struct ListAll;

impl Operation for ListAll {
    type Key = ();
    type Value = Listing;
    type Request = MetadataRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        Subject::Cluster
    }

    fn destination(&self, (): &()) -> Destination {
        Destination::AnyBroker
    }

    fn request(&self, _: &[()], version: i16) -> Result<MetadataRequest, &'static str> {
        let mut request = metadata_request(&MetadataRequestFor::AllTopics, version);
        if version >= hidden::FROM_VERSION {
            hidden::request(&mut request.unknown_tagged_fields);
        }
        Ok(request)
    }

    fn answered(&self, _: &[()], response: MetadataResponse, _: i16) -> Answers<Self> {
        let mut listing = Listing::default();
        for topic in response.topics {
            let Some(name) = topic.name.as_deref().map(str::to_owned) else { continue };
            let Some(minimum) = hidden::find_min_in_sync(&topic.unknown_tagged_fields) else {
                listing.visible.push(name);
                continue;
            };
            for one in &topic.partitions {
                let key = PartitionKey::new(&name, one.partition_index);
                listing.hidden_partitions.insert(key, described(one));
            }
            listing.hidden.insert(name, minimum);
        }
        let refusal =
            Refusal::from_code(ApiKey::Metadata, || Subject::Cluster, response.error_code, None);
        vec![((), refusal.map_or(Ok(listing), Err))]
    }
}

fn described(partition: &MetadataResponsePartition) -> PartitionDescription {
    let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    PartitionDescription {
        index: partition.partition_index,
        leader: (partition.leader_id >= 0).then_some(BrokerId(partition.leader_id)),
        leader_epoch: None,
        replicas: brokers(&partition.replica_nodes),
        in_sync: brokers(&partition.isr_nodes),
        eligible: None,
        last_known_eligible: None,
        offline: brokers(&partition.offline_replicas),
    }
}
