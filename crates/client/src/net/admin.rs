//! The admin client: a method for each admin call.

pub(super) mod built_in;
mod epochs;
mod mirror;
mod security;
mod share;
mod tier;

use super::client::Client;
use super::security::Security;
use crate::core::admin::{
    AbortTransaction, ActiveProducer, AddRaftVoter, AlterConfigs, AlterGroupOffsets,
    AlterPartitionReassignments, AlterReplicaLogDirs, ClusterDescription, ConfigEntry,
    ConfigResource, ConfigResourceKind, CreatePartitions, CreateTopics, CreatedTopic,
    DeleteGroupOffsets, DeleteGroups, DeleteRecords, DeleteTopics, DescribeClassicGroups,
    DescribeCluster, DescribeClusterByMetadata, DescribeConfigs, DescribeConsumerGroups,
    DescribeLogDirs, DescribeProducers, DescribeQuorum, DescribeShareGroups, DescribeStreamsGroups,
    DescribeTopicsByMetadata, DescribeTransactions, ElectLeaders, FindTransactionCoordinators,
    GroupDescription, GroupListing, GroupOffsets, GroupState, GroupType, ListConfigResources,
    ListGroupOffsets, ListGroups, ListOffsets, ListPartitionReassignments, ListTopics,
    ListTransactions, ListedOffset, LogDirDescription, MemberToRemove, PartitionKey,
    QuorumDescription, Reassignment, RemoveGroupMembers, RemoveRaftVoter, TopicDescription,
    TopicKey, TopicListing, TopicPages, TransactionDescription, TransactionListing,
    UnregisterBroker, UpdateFeatures,
};
use crate::core::{
    AdminError, BrokerVersions, CallError, ClientConfig, ConfigError, MetadataRequestFor,
    Operation, Route, SendError, Subject,
};
use headwater_protocol::{ApiKey, Request};
use headwater_types::{BrokerId, ErrorCode, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The result for each item of a call.
pub type Outcomes<K, V> = BTreeMap<K, Result<V, AdminError>>;

/// Administers a cluster: Headwater or Apache Kafka 2.1 and newer.
///
/// Each method retries until the client's call timeout expires. Dropping its future leaves the client usable, but does
/// not undo requests that were already sent.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_client::admin::{CreateTopics, NewTopic};
/// use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};
///
/// let admin = AdminClient::new(ClientConfig::new(parse_bootstrap("localhost:9092")?));
/// let orders = NewTopic { partitions: Some(12), ..Default::default() };
/// let call = CreateTopics {
///     topics: [("orders".to_owned(), orders)].into(),
///     ..Default::default()
/// };
/// for (topic, outcome) in admin.create_topics(call).await {
///     println!("{topic} has the id {}", outcome?.id);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct AdminClient {
    client: Client,
}

impl AdminClient {
    /// Creates an admin client that uses plain TCP. It does not connect yet.
    pub fn new(config: ClientConfig) -> Self {
        Self { client: Client::new(config) }
    }

    /// Creates an admin client that uses TLS, SASL authentication or both.
    pub fn with_security(config: ClientConfig, security: Security) -> Self {
        Self::on(Client::with_security(config, security))
    }

    /// An admin client from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// Returns the same errors as [`Security::with_config`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) = Security::with_config(properties, ClientConfig::from_properties)?;
        Ok(Self::with_security(config, security))
    }

    /// An admin client that wraps an existing client.
    pub fn on(client: Client) -> Self {
        Self { client }
    }

    /// The underlying client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Creates topics.
    ///
    /// If the future is dropped, the cluster may still create some or all of the topics.
    pub async fn create_topics(&self, mut call: CreateTopics) -> Outcomes<String, CreatedTopic> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Deletes topics with all their records.
    ///
    /// If the future is dropped, some or all of the topics may still be deleted.
    pub async fn delete_topics(&self, mut call: DeleteTopics) -> Outcomes<TopicKey, ()> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Adds partitions to topics.
    ///
    /// If the future is dropped, some or all of the partitions may still be added.
    pub async fn create_partitions(&self, mut call: CreatePartitions) -> Outcomes<String, ()> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Lists every topic, internal ones included.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// When no broker answers.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>, AdminError> {
        single_result(self.run_built_in(ListTopics).await)
    }

    /// Describes topics with their partitions, page by page. For brokers before Kafka 3.8 it falls back to Metadata,
    /// which has no eligible leader replicas.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn describe_topics(
        &self,
        topics: impl IntoIterator<Item = String>,
    ) -> Outcomes<String, TopicDescription> {
        let topics: Vec<String> = topics.into_iter().collect();
        let mut pages = TopicPages::new(topics.iter().cloned());
        while let Some(page) = pages.next() {
            match single_result(self.run_built_in(page.clone()).await) {
                Ok(page) => pages.handle_response(page),
                Err(error) if is_unsupported(&error) => {
                    return self.run_built_in(DescribeTopicsByMetadata { topics }).await;
                }
                Err(error) => {
                    return topics.into_iter().map(|topic| (topic, Err(error.clone()))).collect();
                }
            }
        }
        pages.finish()
    }

    /// Reads configs.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn describe_configs(
        &self,
        call: DescribeConfigs,
    ) -> Outcomes<ConfigResource, Vec<ConfigEntry>> {
        self.run_built_in(call).await
    }

    /// Changes only the given configs. All others keep their values.
    ///
    /// If the future is dropped, some or all of the changes may still take effect.
    pub async fn alter_configs(&self, call: AlterConfigs) -> Outcomes<ConfigResource, ()> {
        self.run_built_in(call).await
    }

    /// Describes the cluster's brokers. For brokers before Kafka 2.8 it falls back to Metadata.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// When no broker answers.
    pub async fn describe_cluster(
        &self,
        call: DescribeCluster,
    ) -> Result<ClusterDescription, AdminError> {
        match single_result(self.run_built_in(call).await) {
            Err(error) if is_unsupported(&error) => {
                single_result(self.run_built_in(DescribeClusterByMetadata).await)
            }
            outcome => outcome,
        }
    }

    /// Looks up offsets in partitions' logs.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn list_offsets(
        &self,
        mut call: ListOffsets,
    ) -> Outcomes<PartitionKey, ListedOffset> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Deletes the records at the start of partitions. Returns each new log start offset.
    ///
    /// If the future is dropped, records may still be deleted in some or all of the partitions.
    pub async fn delete_records(&self, mut call: DeleteRecords) -> Outcomes<PartitionKey, Offset> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Describes the log directories of brokers.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn describe_log_dirs(
        &self,
        call: DescribeLogDirs,
    ) -> Outcomes<BrokerId, Vec<LogDirDescription>> {
        self.run_built_in(call).await
    }

    /// Starts moving replicas to other log directories of their brokers.
    ///
    /// If the future is dropped, some or all of the moves may still start.
    pub async fn alter_replica_log_dirs(
        &self,
        call: AlterReplicaLogDirs,
    ) -> Outcomes<(BrokerId, PartitionKey), ()> {
        self.run_built_in(call).await
    }

    /// Starts or cancels partition reassignments.
    ///
    /// If the future is dropped, some or all of the changes may still take effect.
    pub async fn alter_partition_reassignments(
        &self,
        mut call: AlterPartitionReassignments,
    ) -> Outcomes<PartitionKey, ()> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Lists the partition reassignments in progress.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// If the controller does not respond, or rejects the request.
    pub async fn list_partition_reassignments(
        &self,
        mut call: ListPartitionReassignments,
    ) -> Result<BTreeMap<PartitionKey, Reassignment>, AdminError> {
        self.fill_timeout(&mut call.timeout_ms);
        single_result(self.run_built_in(call).await)
    }

    /// Elects the preferred leaders of partitions, or any leader for those that have none.
    ///
    /// If the future is dropped, some or all of the leaders may still be elected.
    pub async fn elect_leaders(&self, mut call: ElectLeaders) -> Outcomes<PartitionKey, ()> {
        self.fill_timeout(&mut call.timeout_ms);
        self.run_built_in(call).await
    }

    /// Describes the metadata quorum's members and their progress.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// When no broker answers, or there is no leader.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, AdminError> {
        single_result(self.run_built_in(DescribeQuorum).await)
    }

    /// Promotes a controller from observer to voter in the metadata quorum.
    ///
    /// If the future is dropped, the change may still take effect.
    ///
    /// # Errors
    /// The controller is already a voter, or has not caught up with the metadata log.
    pub async fn add_raft_voter(&self, call: AddRaftVoter) -> Result<(), AdminError> {
        single_result(self.run_built_in(call).await)
    }

    /// Makes a voter of the metadata quorum an observer.
    ///
    /// If the future is dropped, the change may still take effect.
    ///
    /// # Errors
    /// The node is not a voter, or the quorum cannot work without it.
    pub async fn remove_raft_voter(&self, call: RemoveRaftVoter) -> Result<(), AdminError> {
        single_result(self.run_built_in(call).await)
    }

    /// Removes a broker's registration. Its replicas stay assigned to it.
    ///
    /// If the future is dropped, the change may still take effect.
    ///
    /// # Errors
    /// The broker is not registered.
    pub async fn unregister_broker(&self, broker: BrokerId) -> Result<(), AdminError> {
        single_result(self.run_built_in(UnregisterBroker(broker)).await)
    }

    /// Changes the finalised levels of features.
    ///
    /// If the future is dropped, the change may still take effect.
    ///
    /// # Errors
    /// A node does not support a requested feature level.
    pub async fn update_features(&self, call: UpdateFeatures) -> Result<(), AdminError> {
        single_result(self.run_built_in(call).await)
    }

    /// Describes the producers that have written to partitions lately.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn describe_producers(
        &self,
        partitions: impl IntoIterator<Item = PartitionKey>,
    ) -> Outcomes<PartitionKey, Vec<ActiveProducer>> {
        let partitions = partitions.into_iter().collect();
        self.run_built_in(DescribeProducers { partitions }).await
    }

    /// Lists transactional ids, by the broker that coordinates them. If the call names no brokers, all are asked.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// If the list of brokers cannot be fetched.
    pub async fn list_transactions(
        &self,
        mut call: ListTransactions,
    ) -> Result<Outcomes<BrokerId, Vec<TransactionListing>>, AdminError> {
        if call.brokers.is_empty() {
            call.brokers = self.broker_ids().await?;
        }
        Ok(self.run_built_in(call).await)
    }

    /// Describes transactional ids.
    ///
    /// Cancel-safe.
    pub async fn describe_transactions(
        &self,
        ids: impl IntoIterator<Item = String>,
    ) -> Outcomes<String, TransactionDescription> {
        let (mut ids, mut outcomes): (Vec<_>, _) = (ids.into_iter().collect(), Outcomes::new());
        let (began, config) = (tokio::time::Instant::now(), self.client.config());
        loop {
            let mut coordinators = BTreeMap::new();
            for (id, found) in self.run_built_in(FindTransactionCoordinators { ids }).await {
                match found {
                    Ok(broker) => drop(coordinators.insert(id, broker)),
                    Err(error) => drop(outcomes.insert(id, Err(error))),
                }
            }
            ids = Vec::new();
            for ((id, _), outcome) in self.run_built_in(DescribeTransactions { coordinators }).await
            {
                let has_moved = |error: &AdminError| {
                    error.is_unreachable() || error.error_code() == Some(ErrorCode::NotCoordinator)
                };
                ids.extend(outcome.as_ref().is_err_and(has_moved).then(|| id.clone()));
                outcomes.insert(id, outcome);
            }
            if ids.is_empty() || began.elapsed() >= config.call_timeout {
                return outcomes;
            }
            tokio::time::sleep(std::time::Duration::from_millis(config.backoff.initial_ms)).await;
        }
    }

    /// Aborts a hanging transaction in one partition.
    ///
    /// If the future is dropped, the abort may still take effect.
    ///
    /// # Errors
    /// The producer or its coordinator has a newer epoch.
    pub async fn abort_transaction(&self, call: AbortTransaction) -> Result<(), AdminError> {
        single_result(self.run_built_in(call).await)
    }

    /// Lists the config resources of these kinds, or all of them if `kinds` is empty.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// If no broker responds. A broker before Kafka 4.1 can list only client metrics.
    pub async fn list_config_resources(
        &self,
        kinds: impl IntoIterator<Item = ConfigResourceKind>,
    ) -> Result<Vec<ConfigResource>, AdminError> {
        let kinds = kinds.into_iter().collect();
        single_result(self.run_built_in(ListConfigResources { kinds }).await)
    }

    /// Lists the groups of the whole cluster, by coordinator. `states` and `types` filter the groups unless they are
    /// empty.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// If the list of brokers cannot be fetched.
    pub async fn list_groups(
        &self,
        states: Vec<GroupState>,
        types: Vec<GroupType>,
    ) -> Result<Outcomes<BrokerId, Vec<GroupListing>>, AdminError> {
        let brokers = self.broker_ids().await?;
        Ok(self.run_built_in(ListGroups { brokers, states, types }).await)
    }

    /// Describes groups of all types: classic, consumer, streams and share groups.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn describe_groups(
        &self,
        groups: impl IntoIterator<Item = String>,
    ) -> Outcomes<String, GroupDescription> {
        let groups: Vec<String> = groups.into_iter().collect();
        let mut outcomes = self.run_built_in(DescribeConsumerGroups { groups }).await;
        let classic = outcomes.iter().filter_map(|(group, outcome)| match outcome {
            Err(error) if is_unsupported(error) => Some(group.clone()),
            Err(error) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => {
                Some(group.clone())
            }
            Ok(_) | Err(_) => None,
        });
        let groups: Vec<String> = classic.collect();
        if !groups.is_empty() {
            outcomes.extend(self.run_built_in(DescribeClassicGroups { groups }).await);
        }
        let groups = not_found(&outcomes);
        let streams = self.run_built_in(DescribeStreamsGroups { groups }).await;
        outcomes.extend(
            streams
                .into_iter()
                .filter_map(|(group, outcome)| Some((group, Ok(outcome.ok()?.into())))),
        );
        let shares = self.run_built_in(DescribeShareGroups::new(not_found(&outcomes))).await;
        outcomes.extend(shares.into_iter().filter(|(_, outcome)| match outcome {
            Ok(_) => true,
            Err(error) => error.error_code() == Some(ErrorCode::TopicAuthorizationFailed),
        }));
        outcomes
    }

    /// Reads every offset that groups have committed.
    ///
    /// Cancel-safe: it changes nothing.
    pub async fn list_group_offsets(
        &self,
        call: ListGroupOffsets,
    ) -> Outcomes<String, GroupOffsets> {
        self.run_built_in(call).await
    }

    /// Sets a group's committed offsets. The group must have no members.
    ///
    /// If the future is dropped, some or all of the offsets may still be set.
    pub async fn alter_group_offsets(&self, call: AlterGroupOffsets) -> Outcomes<PartitionKey, ()> {
        self.run_built_in(call).await
    }

    /// Deletes offsets of a group.
    ///
    /// If the future is dropped, some or all of the offsets may still be deleted.
    pub async fn delete_group_offsets(
        &self,
        call: DeleteGroupOffsets,
    ) -> Outcomes<PartitionKey, ()> {
        self.run_built_in(call).await
    }

    /// Deletes groups. A group can be deleted only if it has no members.
    ///
    /// If the future is dropped, some or all of the groups may still be deleted.
    pub async fn delete_groups(&self, call: DeleteGroups) -> Outcomes<String, ()> {
        self.run_built_in(call).await
    }

    /// Removes members from a group.
    ///
    /// If the future is dropped, some or all of the members may still be removed.
    pub async fn remove_group_members(
        &self,
        call: RemoveGroupMembers,
    ) -> Outcomes<MemberToRemove, ()> {
        self.run_built_in(call).await
    }

    /// The API versions and features that an arbitrary broker supports.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// When no broker can be reached.
    pub async fn broker_versions(&self) -> Result<Arc<BrokerVersions>, AdminError> {
        let connection = self.client.connection(Route::AnyBroker).await?;
        Ok(Arc::clone(connection.versions()))
    }

    /// Runs a custom operation.
    ///
    /// If the future is dropped, some or all of the operation may still take effect.
    pub async fn run<O: Operation>(&self, operation: O) -> Outcomes<O::Key, O::Value> {
        self.client.run(operation).await
    }

    /// The ids of all active brokers. Also refreshes the metadata, so that the client can reach them.
    async fn broker_ids(&self) -> Result<Vec<BrokerId>, AdminError> {
        let cluster = self.describe_cluster(DescribeCluster::default()).await?;
        self.client.refresh(&MetadataRequestFor::NoTopics).await?;
        Ok(cluster.brokers.iter().map(|broker| broker.id).collect())
    }

    /// If a request's `timeout_ms` is 0, sets it to the client's request timeout or call timeout, whichever is shorter.
    fn fill_timeout(&self, timeout_ms: &mut i32) {
        if *timeout_ms == 0 {
            let config = self.client.config();
            let timeout = config.request_timeout.min(config.call_timeout);
            *timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        }
    }
}

/// The result of a call with a single key.
pub(super) fn single_result<V>(outcomes: Outcomes<(), V>) -> Result<V, AdminError> {
    let none = || AdminError::NotAnswered {
        api: <headwater_protocol::messages::metadata::MetadataRequest as Request>::KEY,
        subject: Subject::Request,
    };
    outcomes.into_values().next().unwrap_or_else(|| Err(none()))
}

/// The groups whose result in `outcomes` is `GROUP_ID_NOT_FOUND`.
fn not_found(outcomes: &Outcomes<String, GroupDescription>) -> Vec<String> {
    let is_unknown = |error: &AdminError| error.error_code() == Some(ErrorCode::GroupIdNotFound);
    let unknown = outcomes.iter().filter(|(_, outcome)| outcome.as_ref().is_err_and(is_unknown));
    unknown.map(|(group, _)| group.clone()).collect()
}

/// Whether the broker lacks an API for which an older fallback exists.
fn is_unsupported(error: &AdminError) -> bool {
    matches!(
        error,
        AdminError::Call(CallError::Send { cause: SendError::Unsupported(unsupported), .. })
            if unsupported.api == ApiKey::DescribeTopicPartitions
                || unsupported.api == ApiKey::DescribeCluster
                || unsupported.api == ApiKey::ConsumerGroupDescribe
    )
}
