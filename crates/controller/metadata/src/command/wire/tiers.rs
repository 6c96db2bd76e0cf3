//! The wire encoding of tiered storage commands and metadata records.

use super::{Wire, WireError, message, narrow, required};
use crate::extension::{TierChange, TierDeletion, TierPartition, TierStore, TierTopic};
use headwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicPartition, Uuid};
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
            Self::Renew { replaces, store } => Kind::Renew(message::RenewTierStore {
                replaces: replaces.write(),
                store: Some(store.write()),
            }),
            Self::Resume { topic, epoch } => {
                Kind::Resume(message::ResumeTierTopic { topic: topic.write(), epoch: epoch.0 })
            }
            Self::MoveStart { partition, tier_id, start, epoch } => {
                Kind::MoveStart(message::MoveTierStart {
                    topic: partition.topic.write(),
                    partition: partition.partition.0,
                    tier_id: tier_id.write(),
                    start: start.0,
                    epoch: epoch.0,
                })
            }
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
            Kind::Renew(renew) => Self::Renew {
                replaces: Uuid::read(renew.replaces)?,
                store: required(renew.store, "store")?,
            },
            Kind::Resume(one) => {
                Self::Resume { topic: Uuid::read(one.topic)?, epoch: LeaderEpoch(one.epoch) }
            }
            Kind::MoveStart(one) => Self::MoveStart {
                partition: partition_of(one.topic, one.partition)?,
                tier_id: Uuid::read(one.tier_id)?,
                start: Offset(one.start),
                epoch: LeaderEpoch(one.epoch),
            },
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
            resume_epoch: self.resume_epoch.map(|epoch| epoch.0),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            topic_id: Uuid::read(message.topic)?,
            tier_id: Uuid::read(message.tier_id)?,
            uploaded: message.uploaded.into_iter().collect(),
            resume_epoch: message.resume_epoch.map(LeaderEpoch),
        })
    }
}

impl Wire for TierStore {
    type Message = message::TierStore;

    fn write(&self) -> Self::Message {
        message::TierStore {
            id: self.id.write(),
            generation: self.generation,
            token: self.token.write(),
            previous_token: self.previous_token.write(),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            id: Uuid::read(message.id)?,
            generation: message.generation,
            token: Uuid::read(message.token)?,
            previous_token: Uuid::read(message.previous_token)?,
        })
    }
}

impl Wire for (TopicPartition, TierPartition) {
    type Message = message::TierPartition;

    fn write(&self) -> Self::Message {
        let (key, one) = self;
        message::TierPartition {
            topic: key.topic.write(),
            partition: key.partition.0,
            unclean_epoch: one.unclean_epoch.map(|epoch| epoch.0),
            start: one.start.map(|(start, _)| start.0),
            start_epoch: one.start.map_or(0, |(_, epoch)| epoch.0),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let one = TierPartition {
            unclean_epoch: message.unclean_epoch.map(LeaderEpoch),
            start: message.start.map(|start| (Offset(start), LeaderEpoch(message.start_epoch))),
        };
        Ok((partition_of(message.topic, message.partition)?, one))
    }
}

fn partition_of(topic: Vec<u8>, index: i32) -> Result<TopicPartition, WireError> {
    Ok(TopicPartition { topic: Uuid::read(topic)?, partition: PartitionIndex(index) })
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
