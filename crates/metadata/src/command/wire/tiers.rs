//! The wire encoding of tiered storage commands and metadata records.

use super::{Wire, WireError, message, narrow};
use crate::extension::{TierChange, TierDeletion, TierTopic};
use headwater_types::{LeaderEpoch, Uuid};
use message::change_tier::Kind;

impl Wire for TierChange {
    type Message = Kind;

    fn write(&self) -> Kind {
        match self.clone() {
            Self::Uploaded(all) => {
                let all = all.into_iter().map(|(topic, tier_id, partition)| message::TierUpload {
                    topic: topic.write(),
                    tier_id: tier_id.write(),
                    partition,
                });
                Kind::Uploaded(message::TierUploads { uploads: all.collect() })
            }
            Self::Deleted(tier_id) => Kind::Deleted(tier_id.write()),
            Self::Restore {
                name,
                tier_id,
                partitions,
                replication_factor,
                epoch,
                uploaded,
                configs,
            } => {
                let setting = |(name, value)| message::Setting { name, value: Some(value) };
                Kind::Restore(message::RestoreTopic {
                    name,
                    tier_id: tier_id.write(),
                    partitions,
                    replication_factor: replication_factor.into(),
                    epoch: epoch.0,
                    uploaded,
                    configs: configs.into_iter().map(setting).collect(),
                })
            }
        }
    }

    fn read(message: Kind) -> Result<Self, WireError> {
        Ok(match message {
            Kind::Uploaded(all) => {
                let read = |one: message::TierUpload| -> Result<_, WireError> {
                    Ok((Uuid::read(one.topic)?, Uuid::read(one.tier_id)?, one.partition))
                };
                Self::Uploaded(all.uploads.into_iter().map(read).collect::<Result<_, _>>()?)
            }
            Kind::Deleted(tier_id) => Self::Deleted(Uuid::read(tier_id)?),
            Kind::Restore(topic) => {
                let configs = topic.configs.into_iter();
                Self::Restore {
                    name: topic.name,
                    tier_id: Uuid::read(topic.tier_id)?,
                    partitions: topic.partitions,
                    replication_factor: narrow(topic.replication_factor, "replication factor")?,
                    epoch: LeaderEpoch(topic.epoch),
                    uploaded: topic.uploaded,
                    configs: configs.map(|one| (one.name, one.value.unwrap_or_default())).collect(),
                }
            }
        })
    }
}

impl Wire for TierTopic {
    type Message = message::TierTopic;

    fn write(&self) -> Self::Message {
        message::TierTopic {
            topic: self.topic_id.write(),
            tier_id: self.tier_id.write(),
            uploaded: self.uploaded.iter().copied().collect(),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            topic_id: Uuid::read(message.topic)?,
            tier_id: Uuid::read(message.tier_id)?,
            uploaded: message.uploaded.into_iter().collect(),
        })
    }
}

impl Wire for TierDeletion {
    type Message = message::TierDeletion;

    fn write(&self) -> Self::Message {
        message::TierDeletion { name: self.name.clone(), tier_id: self.tier_id.write() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self { name: message.name, tier_id: Uuid::read(message.tier_id)? })
    }
}
