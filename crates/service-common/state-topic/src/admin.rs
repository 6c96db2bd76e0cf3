//! The requests about the topic itself: create it, check it, and ask where its partitions begin and end.

use crate::limits::BACKOFF;
use crate::{Error, TopicSpec, protection};
use headwater_client::admin::{
    ConfigEntry, ConfigResource, CreateTopics, DescribeConfigs, ListOffsets, NewTopic, OffsetSpec,
    PartitionKey,
};
use headwater_client::internal::calls::Brokers;
use headwater_client::internal::core::Backoff;
use headwater_client::{
    AdminClient, AdminError, ApiKey, Client, Disposition, ErrorCode, MetadataRequestFor, Refusal,
    Subject, Topic,
};
use headwater_types::topics::DELETION_PROTECTION;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A place in each partition.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Edge {
    Start,
    /// The first record of the oldest open transaction, or the high watermark.
    LastStable,
    HighWatermark,
}

/// A client with the topic that it is about.
#[derive(Clone, Debug)]
pub(crate) struct Admin {
    pub client: Client,
    pub spec: Arc<TopicSpec>,
}

impl Admin {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Creates the topic if it is missing. Waits for the cluster up to the client's call timeout.
    pub async fn find_or_create(&self) -> Result<Arc<Topic>, Error> {
        let config = self.client.config();
        let (began, mut is_created) = (Instant::now(), false);
        let mut backoff = Backoff::new(BACKOFF, self.client.seed());
        loop {
            let error = match self.look_up(self.name()).await {
                Ok(Some(topic)) => return Ok(topic),
                Ok(None) if !self.spec.create => {
                    let (topic, partitions) = (self.name().to_owned(), self.spec.partitions);
                    return Err(Error::Missing { topic, partitions });
                }
                // A broker that has just started may name no broker yet.
                Ok(None) if !is_created && self.client.cluster().brokers().len() > 0 => {
                    self.create().await?;
                    is_created = true;
                    continue;
                }
                Ok(None) => self.timed_out("create", config.call_timeout),
                Err(cause) if cause.disposition() == Disposition::Retriable => {
                    self.failed("describe", cause)
                }
                Err(cause) => return Err(self.failed("describe", cause)),
            };
            if began.elapsed() >= config.call_timeout {
                return Err(error);
            }
            if backoff.failures() == 5 {
                tracing::warn!(%error, "waiting for the cluster");
            }
            tokio::time::sleep(Duration::from_millis(backoff.failed())).await;
        }
    }

    /// Asks one broker once. The admin client would retry a missing topic for most of a second.
    pub async fn look_up(&self, name: &str) -> Result<Option<Arc<Topic>>, AdminError> {
        self.client.refresh(&MetadataRequestFor::Topics(vec![name.to_owned()])).await?;
        let cluster = self.client.cluster();
        let code = cluster.topic_error(name).unwrap_or(0);
        match Refusal::from_code(ApiKey::Metadata, || Subject::Topic(name.to_owned()), code, None) {
            None => Ok(cluster.topic(name).filter(|it| !it.partitions.is_empty()).cloned()),
            Some(_) if code == ErrorCode::UnknownTopicOrPartition.code() => Ok(None),
            Some(refusal) => Err(refusal.into()),
        }
    }

    async fn create(&self) -> Result<(), Error> {
        let (topic, wanted) = (self.name(), self.spec.replication_factor);
        let brokers = i16::try_from(self.client.cluster().brokers().len()).unwrap_or(i16::MAX);
        if brokers < wanted {
            tracing::warn!(topic, wanted, brokers, "the topic gets fewer replicas than wanted");
        }
        let new = NewTopic {
            partitions: Some(self.spec.partitions),
            replication_factor: Some(wanted.min(brokers)),
            configs: self.spec.configs.clone(),
            ..Default::default()
        };
        if protection::applies(self).await {
            let mut protected = new.clone();
            protected.configs.insert(DELETION_PROTECTION.to_owned(), true.to_string());
            match self.create_as(protected).await {
                // A rule may forbid the protection.
                Err(cause) if cause.error_code() == Some(ErrorCode::PolicyViolation) => {}
                outcome => return outcome.map_err(|cause| self.failed("create", cause)),
            }
        }
        self.create_as(new).await.map_err(|cause| self.failed("create", cause))
    }

    async fn create_as(&self, new: NewTopic) -> Result<(), AdminError> {
        let topic = self.name();
        let call = CreateTopics { topics: [(topic.to_owned(), new)].into(), ..Default::default() };
        for outcome in self.admin().create_topics(call).await.into_values() {
            match outcome {
                Ok(_) => tracing::info!(topic, "created the topic"),
                Err(cause) if cause.error_code() == Some(ErrorCode::TopicAlreadyExists) => {}
                Err(cause) => return Err(cause),
            }
        }
        Ok(())
    }

    pub async fn check(&self, found: &Topic) -> Result<(), Error> {
        if !self.spec.check {
            return Ok(());
        }
        let (topic, wanted, found) =
            (self.name().to_owned(), self.spec.partitions, found.partitions.len());
        if usize::try_from(wanted) != Ok(found) {
            return Err(Error::Partitions { topic, wanted, found });
        }
        // Kafka's default applies if the broker names no policy.
        let policy = self.config("cleanup.policy").await?.unwrap_or_else(|| "delete".to_owned());
        if policy.split(',').any(|part| part.trim().eq_ignore_ascii_case("delete")) {
            return Err(Error::DeletesRecords { topic, policy });
        }
        Ok(())
    }

    pub async fn config(&self, name: &str) -> Result<Option<String>, Error> {
        let entry = self.config_entry(name).await;
        let entry = entry.map_err(|cause| self.failed("read the configs of", cause))?;
        Ok(entry.and_then(|it| it.value))
    }

    pub async fn config_entry(&self, name: &str) -> Result<Option<ConfigEntry>, AdminError> {
        let resources = [(ConfigResource::topic(self.name()), Some(vec![name.to_owned()]))].into();
        let call = DescribeConfigs { resources, ..Default::default() };
        let entries = self.admin().describe_configs(call).await.into_values().next().transpose();
        Ok(entries?.into_iter().flatten().find(|it| it.name == name))
    }

    /// The offsets by partition. A new leader refuses to answer until its high watermark is current (KIP-207), and the client
    /// retries. The high watermark in the answer to a Fetch has no such guard.
    pub async fn offsets(&self, edge: Edge, partitions: usize) -> Result<Vec<i64>, Error> {
        let spec = if edge == Edge::Start { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        let keys = (0..).take(partitions).map(|index| PartitionKey::new(self.name(), index));
        let call = ListOffsets {
            partitions: keys.map(|key| (key, spec)).collect(),
            read_committed: edge == Edge::LastStable,
            ..Default::default()
        };
        let listed = self.admin().list_offsets(call).await.into_iter().map(|(key, listed)| {
            let subject = Subject::Partition { topic: key.topic, partition: key.partition };
            listed?.offset.ok_or(AdminError::NotAnswered { api: ApiKey::ListOffsets, subject })
        });
        listed.collect::<Result<_, _>>().map_err(|cause| self.failed("find the end of", cause))
    }

    /// Runs `work` for `limit` at most.
    pub async fn within<T>(
        &self,
        limit: Duration,
        action: &'static str,
        work: impl Future<Output = T>,
    ) -> Result<T, Error> {
        tokio::time::timeout(limit, work).await.map_err(|_| self.timed_out(action, limit))
    }

    pub fn failed(&self, action: &'static str, cause: AdminError) -> Error {
        Error::Cluster { action, topic: self.name().to_owned(), cause: Box::new(cause) }
    }

    pub fn timed_out(&self, action: &'static str, waited: Duration) -> Error {
        Error::TimedOut { action, topic: self.name().to_owned(), waited }
    }

    pub fn deleted(&self) -> Error {
        Error::Deleted { topic: self.name().to_owned() }
    }

    pub fn admin(&self) -> AdminClient {
        AdminClient::on(self.client.clone())
    }
}
