//! Where a cluster's replicas are: the operations that judge or move them begin here.

use crate::Error;
use crate::listing::Listing;
use headwater_client::admin::{
    BrokerDescription, ConfigResource, DescribeCluster, DescribeConfigs, DescribeLogDirs,
    ListPartitionReassignments, LogDirDescription, PartitionDescription, PartitionKey,
    Reassignment,
};
use headwater_client::{AdminClient, AdminError, CallError};
use headwater_protocol::ApiKey;
use headwater_types::hidden::is_alias;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an operation waits for a node that may be down, if it can go on without the answer.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often an operation that waits for the cluster looks again.
pub const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The running reassignments.
pub type Moving = BTreeMap<PartitionKey, Reassignment>;

/// The brokers and partitions of a cluster.
#[derive(Debug, Default)]
pub struct Layout {
    /// All registered brokers, fenced ones too.
    pub brokers: BTreeMap<BrokerId, BrokerDescription>,
    /// All partitions, those of internal and hidden topics too.
    pub partitions: BTreeMap<PartitionKey, PartitionDescription>,
    /// The aliases of the topics that the caller may not describe, each with its `min.insync.replicas`.
    pub hidden: BTreeMap<String, usize>,
    /// The running reassignments.
    pub moving: Moving,
}

impl Layout {
    /// Asks the cluster.
    pub async fn read(admin: &AdminClient) -> Result<Self, Error> {
        let before = moving(admin).await?;
        let mut layout = Self { moving: before, ..Self::read_without_controller(admin).await? };
        // Otherwise the new replicas of a move that has just begun would look like a higher replication factor.
        layout.moving.extend(moving(admin).await?);
        Ok(layout)
    }

    /// Asks only for the brokers.
    pub async fn read_brokers(admin: &AdminClient) -> Result<Self, Error> {
        let cluster = match admin.describe_cluster(DescribeCluster { include_fenced: true }).await {
            // Apache Kafka before 4.0 does not list fenced brokers.
            Err(error) if !error.is_unreachable() => {
                admin.describe_cluster(DescribeCluster::default()).await?
            }
            outcome => outcome?,
        };
        let brokers = cluster.brokers.into_iter().map(|broker| (broker.id, broker)).collect();
        Ok(Self { brokers, ..Self::default() })
    }

    /// Asks for all but the reassignments, which only an active controller can tell.
    pub async fn read_without_controller(admin: &AdminClient) -> Result<Self, Error> {
        let Self { brokers, .. } = Self::read_brokers(admin).await?;
        let Listing { visible, hidden, mut hidden_partitions } = Listing::read(admin).await?;
        let mut partitions = partitions(admin, visible).await?;
        partitions.append(&mut hidden_partitions);
        Ok(Self { brokers, partitions, hidden, moving: Moving::new() })
    }

    /// The brokers that are not fenced.
    pub fn active(&self) -> impl Iterator<Item = BrokerId> {
        self.brokers.values().filter(|broker| !broker.fenced).map(|broker| broker.id)
    }

    /// Whether a broker is registered and not fenced.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| !broker.fenced)
    }

    /// The topics that the caller may describe, as resources with configs.
    pub fn topics(&self) -> Vec<ConfigResource> {
        self.partitions
            .keys()
            .filter(|key| key.partition == 0 && !is_alias(&key.topic))
            .map(|key| ConfigResource::topic(&key.topic))
            .collect()
    }

    /// Each topic's `min.insync.replicas`.
    pub async fn minimums(&self, admin: &AdminClient) -> Result<BTreeMap<String, usize>, Error> {
        let values = config_values(admin, self.topics(), "min.insync.replicas").await?.into_iter();
        let values = values.filter_map(|(topic, value)| Some((topic.name, value.parse().ok()?)));
        Ok(values.chain(self.hidden.clone()).collect())
    }

    /// The rack of a broker.
    pub fn rack(&self, id: BrokerId) -> Option<&str> {
        self.brokers.get(&id)?.rack.as_deref()
    }

    /// The replicas of a partition before its running reassignment.
    pub fn original(&self, key: &PartitionKey) -> Vec<BrokerId> {
        match self.moving.get(key) {
            Some(moving) => without(&moving.replicas, &moving.adding),
            None => self.target(key),
        }
    }

    /// The replicas of a partition after its running reassignment.
    pub fn target(&self, key: &PartitionKey) -> Vec<BrokerId> {
        match self.moving.get(key) {
            Some(moving) => without(&moving.replicas, &moving.removing),
            None => self.partitions.get(key).map(|one| one.replicas.clone()).unwrap_or_default(),
        }
    }

    /// The partitions with a replica on a broker.
    pub fn held_by(&self, id: BrokerId) -> impl Iterator<Item = &PartitionKey> {
        self.partitions
            .iter()
            .filter(move |(_, one)| one.replicas.contains(&id))
            .map(|(key, _)| key)
    }

    /// Those of some partitions that have no leader, or whose replicas in sync are all down.
    pub fn leaderless<'k>(
        &self,
        keys: impl Iterator<Item = &'k PartitionKey>,
    ) -> Vec<PartitionKey> {
        let is_offline = |one: &PartitionDescription| {
            one.leader.is_none() || !one.in_sync.iter().any(|&id| self.is_active(id))
        };
        keys.filter(|key| self.partitions.get(key).is_some_and(is_offline)).cloned().collect()
    }

    /// Those without a leader that have a single replica. An unclean election there cuts no other broker's records.
    pub fn stranded<'k>(&self, keys: impl Iterator<Item = &'k PartitionKey>) -> Vec<PartitionKey> {
        self.leaderless(keys.filter(|key| self.original(key).len() == 1))
    }

    /// Takes brokers that do not answer for fenced, because the controller needs a moment to notice. Gives the failed
    /// log folders of the others, each as `broker:path`.
    pub async fn probe(&mut self, admin: &AdminClient) -> Vec<String> {
        let answers = self.log_dirs(admin, Vec::new()).await;
        let mut failed_folders = Vec::new();
        for (id, broker) in &mut self.brokers {
            match answers.get(id) {
                Some(Ok(folders)) => {
                    let failed = folders.iter().filter(|folder| folder.error.is_some());
                    failed_folders.extend(failed.map(|folder| format!("{id}:{}", folder.path)));
                }
                Some(Err(_)) | None => broker.fenced = true,
            }
        }
        failed_folders
    }

    /// The log folders of the active brokers that answer in time, with these replicas.
    pub async fn log_dirs(
        &self,
        admin: &AdminClient,
        replicas: Vec<PartitionKey>,
    ) -> BTreeMap<BrokerId, Result<Vec<LogDirDescription>, AdminError>> {
        let mut asked = tokio::task::JoinSet::new();
        for id in self.active() {
            let call = DescribeLogDirs { brokers: vec![id], replicas: Some(replicas.clone()) };
            let admin = admin.clone();
            asked.spawn(async move {
                tokio::time::timeout(PROBE_TIMEOUT, admin.describe_log_dirs(call)).await
            });
        }
        asked.join_all().await.into_iter().flatten().flatten().collect()
    }
}

/// Asks for the partitions of some topics.
pub async fn partitions(
    admin: &AdminClient,
    topics: Vec<String>,
) -> Result<BTreeMap<PartitionKey, PartitionDescription>, AdminError> {
    let mut partitions = BTreeMap::new();
    for (name, outcome) in admin.describe_topics(topics).await {
        let Some(topic) = unless_deleted(outcome)? else { continue };
        let keyed = |one: PartitionDescription| (PartitionKey::new(&name, one.index), one);
        partitions.extend(topic.partitions.into_iter().map(keyed));
    }
    Ok(partitions)
}

/// Asks for the running reassignments.
pub async fn moving(admin: &AdminClient) -> Result<Moving, AdminError> {
    let list = || admin.list_partition_reassignments(ListPartitionReassignments::default());
    match list().await {
        // The controller may have died with the request.
        Err(error) if error.error_code() == Some(ErrorCode::RequestTimedOut) => list().await,
        outcome => outcome,
    }
}

/// The value of one config, for each of the resources where it is not empty.
pub async fn config_values(
    admin: &AdminClient,
    resources: Vec<ConfigResource>,
    name: &str,
) -> Result<BTreeMap<ConfigResource, String>, Error> {
    let resources =
        resources.into_iter().map(|resource| (resource, Some(vec![name.to_owned()]))).collect();
    let mut values = BTreeMap::new();
    for (resource, outcome) in
        admin.describe_configs(DescribeConfigs { resources, ..Default::default() }).await
    {
        let entry = unless_deleted(outcome)?.into_iter().flatten().find(|entry| entry.name == name);
        let value = entry.and_then(|entry| entry.value).filter(|value| !value.is_empty());
        values.extend(value.map(|value| (resource, value)));
    }
    Ok(values)
}

/// The error of a call that took longer than [`PROBE_TIMEOUT`].
pub fn timed_out(api: ApiKey) -> AdminError {
    CallError::TimedOut { api, waited_ms: PROBE_TIMEOUT.as_secs() * 1_000, last: None }.into()
}

/// A topic may be deleted between two requests of an operation.
pub fn unless_deleted<T>(outcome: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
    match outcome {
        Err(error) if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Those of `all` that are not among `some`, in their order.
pub fn without(all: &[BrokerId], some: &[BrokerId]) -> Vec<BrokerId> {
    all.iter().copied().filter(|id| !some.contains(id)).collect()
}

#[cfg(test)]
impl Layout {
    /// Brokers from 1 on, one for each letter that names its rack. Topic `t` has these replicas, all in sync.
    pub fn example(racks: &str, partitions: &[&[i32]]) -> Self {
        let broker = |(id, rack): (i32, char)| {
            let (id, rack) = (BrokerId(id), Some(rack.to_string()));
            (id, BrokerDescription { id, host: String::new(), port: 0, rack, fenced: false })
        };
        let partition = |(index, ids): (i32, &&[i32])| {
            let replicas: Vec<_> = ids.iter().copied().map(BrokerId).collect();
            let partition = PartitionDescription {
                index,
                leader: replicas.first().copied(),
                leader_epoch: None,
                in_sync: replicas.clone(),
                replicas,
                eligible: None,
                last_known_eligible: None,
                offline: Vec::new(),
            };
            (PartitionKey::new("t", index), partition)
        };
        Self {
            brokers: (1..).zip(racks.chars()).map(broker).collect(),
            partitions: (0..).zip(partitions).map(partition).collect(),
            ..Self::default()
        }
    }
}
