//! The consumers of a source: one for its signals, and one that reads its topics for a verification.

use super::{Clients, Layers, admin_error};
use crate::config::joined;
use crate::connector_config::Checked;
use crate::memory::prefetch_bytes;
use crate::task::Environment;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey, TopicDescription};
use headwater_client::{AdminClient, ErrorCode, Security};
use headwater_connector::{Error, Properties};
use headwater_consumer::{Consumer, ConsumerConfig, Isolation, OffsetReset, TopicPartition};
use std::collections::BTreeMap;

/// A consumer of committed records that joins no group and commits nothing.
pub(in crate::task) struct Reader {
    pub consumer: Consumer,
    pub admin: AdminClient,
}

impl Reader {
    /// `config` has the `consumer.override.*` settings. With `writer`, it reads the cluster to which that source writes.
    pub fn new(
        worker: &Environment,
        config: &Properties,
        writer: Option<&Clients>,
        reset: OffsetReset,
    ) -> Result<Self, Error> {
        let mut checked = Checked::default();
        let defaults = [("client.id", "connector-reader"), ("fetch.max.bytes", "4194304")];
        let mut layers = Layers { worker, config, checked: &mut checked };
        let parsed = layers.parse("consumer", &defaults, ConsumerConfig::from_properties);
        let (mut security, mut config): (Security, _) =
            parsed.ok_or_else(|| Error::fatal(joined(&checked.errors)))?;
        for warning in &checked.warnings {
            tracing::warn!("the setting {warning}");
        }
        if let Some(Clients { producer: (login, own), .. }) = writer {
            let cluster = ConsumerConfig::new(&own.producer.bootstrap_servers);
            let cluster = cluster.map_err(Error::fatal)?.client.bootstrap;
            if cluster != config.client.bootstrap {
                (security, config.client.bootstrap) = (login.clone(), cluster);
            }
        }
        let settings = &mut config.settings;
        (settings.group, settings.auto_commit_ms) = (None, None);
        (settings.isolation, settings.offset_reset) = (Isolation::ReadCommitted, reset);
        settings.prefetch_bytes = prefetch_bytes();
        let consumer = Consumer::with_security(config, security).map_err(Error::fatal)?;
        Ok(Self { admin: AdminClient::on(consumer.client().clone()), consumer })
    }

    /// Those of the topics that exist. It creates none.
    pub async fn describe(&self, topics: Vec<String>) -> Result<Vec<TopicDescription>, Error> {
        let outcomes = self.admin.describe_topics(topics).await.into_values();
        let present = outcomes.filter(|outcome| {
            outcome.as_ref().err().and_then(|it| it.error_code())
                != Some(ErrorCode::UnknownTopicOrPartition)
        });
        present.map(|outcome| outcome.map_err(|error| admin_error(&error))).collect()
    }

    /// An offset of each partition. The latest one lies past open transactions too.
    pub async fn offsets(
        &self,
        topics: &[TopicDescription],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut call = ListOffsets::default();
        for topic in topics {
            let keys = topic.partitions.iter().map(|it| PartitionKey::new(&topic.name, it.index));
            call.partitions.extend(keys.map(|key| (key, spec)));
        }
        let mut offsets = BTreeMap::new();
        for (key, listed) in self.admin.list_offsets(call).await {
            let offset = listed.map_err(|error| admin_error(&error))?.offset.unwrap_or(0);
            offsets.insert(TopicPartition::new(key.topic, key.partition), offset);
        }
        Ok(offsets)
    }
}
