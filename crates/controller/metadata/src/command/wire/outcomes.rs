//! The wire encoding of command errors and replies.

use super::extensions::{nest_reply, read_reply};
use super::{Unreadable, Wire, WireError, message, narrow, read_all, required, write_all};
use crate::command::{
    AlteredPartition, CommandError, CommandReply, CreatedTopic, DeletedTopic, ItemResult,
};
use crate::image::ConfigResource;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, ProducerId, TopicPartition, Uuid};
use message::extension_reply::Kind as Nested;
use message::outcome::Kind;

impl Wire for CommandReply {
    type Message = Kind;

    fn write(&self) -> Kind {
        match self {
            Self::Done => Kind::Done(message::Done {}),
            Self::ClusterInitialized { cluster_id } => Kind::ClusterInitialized(cluster_id.clone()),
            Self::Quorum(quorum) => Kind::Quorum(quorum.write()),
            Self::BrokerRegistered { epoch } => Kind::BrokerRegistered(*epoch),
            Self::TopicsCreated(topics) => {
                Kind::TopicsCreated(message::TopicsCreated { topics: write_all(topics) })
            }
            Self::TopicsDeleted(topics) => {
                Kind::TopicsDeleted(message::TopicsDeleted { topics: write_all(topics) })
            }
            Self::PartitionsCreated(items) => {
                Kind::PartitionsCreated(message::Items { items: write_all(items) })
            }
            Self::PartitionsReassigned(items) => {
                Kind::PartitionsReassigned(message::Items { items: write_all(items) })
            }
            Self::ConfigsAltered(resources) => {
                Kind::ConfigsAltered(message::ConfigsAltered { resources: write_all(resources) })
            }
            Self::ProducerIds { first, count } => {
                Kind::ProducerIds(message::ProducerIds { first: first.0, count: *count })
            }
            Self::PartitionsAltered(partitions) => {
                let partitions = write_all(partitions);
                Kind::PartitionsAltered(message::PartitionsAltered { partitions })
            }
            Self::ReplicasAssigned(items) => {
                Kind::ReplicasAssigned(message::PartitionItems { items: write_all(items) })
            }
            Self::LeadersElected(items) => {
                Kind::LeadersElected(message::PartitionItems { items: write_all(items) })
            }
            Self::Items(items) => {
                nest_reply(Nested::Items(message::Items { items: write_all(items) }))
            }
            Self::Acls(lists) => {
                nest_reply(Nested::Acls(message::AclLists { lists: write_all(lists) }))
            }
            Self::Token(token) => nest_reply(Nested::Token(token.write())),
            Self::Unreadable(reply) => Kind::Extension(reply.bytes.clone()),
        }
    }

    fn read(message: Kind) -> Result<Self, WireError> {
        Ok(match message {
            // An error is no reply. `decode_outcome` handles it before it calls this.
            Kind::Error(_) => return Err(WireError::Invalid("kind")),
            Kind::Done(_) => Self::Done,
            Kind::ClusterInitialized(cluster_id) => Self::ClusterInitialized { cluster_id },
            Kind::Quorum(quorum) => Self::Quorum(Wire::read(quorum)?),
            Kind::BrokerRegistered(epoch) => Self::BrokerRegistered { epoch },
            Kind::TopicsCreated(all) => Self::TopicsCreated(read_all(all.topics)?),
            Kind::TopicsDeleted(all) => Self::TopicsDeleted(read_all(all.topics)?),
            Kind::PartitionsCreated(all) => Self::PartitionsCreated(read_all(all.items)?),
            Kind::PartitionsReassigned(all) => Self::PartitionsReassigned(read_all(all.items)?),
            Kind::ConfigsAltered(all) => Self::ConfigsAltered(read_all(all.resources)?),
            Kind::ProducerIds(message::ProducerIds { first, count }) => {
                Self::ProducerIds { first: ProducerId(first), count }
            }
            Kind::PartitionsAltered(all) => Self::PartitionsAltered(read_all(all.partitions)?),
            Kind::ReplicasAssigned(all) => Self::ReplicasAssigned(read_all(all.items)?),
            Kind::LeadersElected(all) => Self::LeadersElected(read_all(all.items)?),
            Kind::Extension(bytes) => read_reply(&bytes)
                .unwrap_or_else(|error| Self::Unreadable(Unreadable { bytes, error })),
        })
    }
}

fn error_of<T>(outcome: &ItemResult<T>) -> Option<message::Error> {
    outcome.as_ref().err().map(Wire::write)
}

fn outcome_of(error: Option<message::Error>) -> Result<ItemResult<()>, WireError> {
    Ok(error.map(CommandError::read).transpose()?.map_or(Ok(()), Err))
}

impl Wire for ItemResult<()> {
    type Message = message::Item;

    fn write(&self) -> Self::Message {
        message::Item { error: error_of(self) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        outcome_of(message.error)
    }
}

impl Wire for CommandError {
    type Message = message::Error;

    fn write(&self) -> Self::Message {
        message::Error { code: self.code.code().into(), message: self.message.clone() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let code = ErrorCode::from_code(narrow(message.code, "error code")?)
            .ok_or(WireError::Invalid("error code"))?;
        Ok(Self { code, message: message.message })
    }
}

impl Wire for ItemResult<CreatedTopic> {
    type Message = message::CreatedTopic;

    fn write(&self) -> Self::Message {
        match self {
            Ok(topic) => message::CreatedTopic {
                error: None,
                id: topic.id.write(),
                name: topic.name.to_string(),
                partitions: topic.partitions,
                replication_factor: topic.replication_factor.into(),
            },
            Err(error) => {
                message::CreatedTopic { error: Some(error.write()), ..Default::default() }
            }
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        if let Some(error) = message.error {
            return Ok(Err(CommandError::read(error)?));
        }
        Ok(Ok(CreatedTopic {
            id: Uuid::read(message.id)?,
            name: message.name.into(),
            partitions: message.partitions,
            replication_factor: narrow(message.replication_factor, "replication factor")?,
        }))
    }
}

impl Wire for DeletedTopic {
    type Message = message::DeletedTopic;

    fn write(&self) -> Self::Message {
        let (error, name) = (error_of(&self.outcome), self.name.as_deref().map(str::to_owned));
        message::DeletedTopic { error, id: self.id.write(), name }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let outcome = outcome_of(message.error)?;
        Ok(Self { id: Uuid::read(message.id)?, name: message.name.map(Into::into), outcome })
    }
}

impl Wire for (ConfigResource, ItemResult<()>) {
    type Message = message::AlteredResource;

    fn write(&self) -> Self::Message {
        message::AlteredResource { resource: Some(self.0.write()), error: error_of(&self.1) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok((required(message.resource, "resource")?, outcome_of(message.error)?))
    }
}

impl Wire for (TopicPartition, ItemResult<()>) {
    type Message = message::PartitionItem;

    fn write(&self) -> Self::Message {
        message::PartitionItem { partition: Some(self.0.write()), error: error_of(&self.1) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok((required(message.partition, "partition")?, outcome_of(message.error)?))
    }
}

impl Wire for (TopicPartition, ItemResult<AlteredPartition>) {
    type Message = message::AlteredPartition;

    fn write(&self) -> Self::Message {
        let partition = Some(self.0.write());
        match &self.1 {
            Ok(altered) => message::AlteredPartition {
                partition,
                error: None,
                leader: altered.leader.map(|leader| leader.0),
                leader_epoch: altered.leader_epoch.0,
                isr: write_all(&altered.isr),
                partition_epoch: altered.partition_epoch,
                leader_recovering: altered.leader_recovering,
            },
            Err(error) => message::AlteredPartition {
                partition,
                error: Some(error.write()),
                ..Default::default()
            },
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let partition = required(message.partition, "partition")?;
        if let Some(error) = message.error {
            return Ok((partition, Err(CommandError::read(error)?)));
        }
        let altered = AlteredPartition {
            leader: message.leader.map(BrokerId),
            leader_epoch: LeaderEpoch(message.leader_epoch),
            isr: read_all(message.isr)?,
            partition_epoch: message.partition_epoch,
            leader_recovering: message.leader_recovering,
        };
        Ok((partition, Ok(altered)))
    }
}
