//! The outcomes of commands.

use super::{Wire, WireError, message, narrow, read_all, required, write_all};
use crate::command::{
    AlteredPartition, CommandError, CommandReply, CreatedTopic, DeletedTopic, ItemResult,
};
use crate::extension::envelope;
use crate::image::ConfigResource;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, ProducerId, TopicPartition, Uuid};
use message::outcome::Kind;

impl Wire for Result<CommandReply, CommandError> {
    type Message = message::Outcome;

    fn write(&self) -> message::Outcome {
        let kind = match self {
            Err(error) => Kind::Error(error.write()),
            Ok(CommandReply::Done) => Kind::Done(message::Done {}),
            Ok(CommandReply::ClusterInitialized { cluster_id }) => envelope::open(cluster_id)
                .map_or_else(|| Kind::ClusterInitialized(cluster_id.clone()), Kind::Extension),
            Ok(CommandReply::Quorum(quorum)) => Kind::Quorum(quorum.write()),
            Ok(CommandReply::BrokerRegistered { epoch }) => Kind::BrokerRegistered(*epoch),
            Ok(CommandReply::TopicsCreated(topics)) => {
                Kind::TopicsCreated(message::TopicsCreated { topics: write_all(topics) })
            }
            Ok(CommandReply::TopicsDeleted(topics)) => {
                Kind::TopicsDeleted(message::TopicsDeleted { topics: write_all(topics) })
            }
            Ok(CommandReply::PartitionsCreated(items)) => {
                Kind::PartitionsCreated(message::Items { items: write_all(items) })
            }
            Ok(CommandReply::PartitionsReassigned(items)) => {
                Kind::PartitionsReassigned(message::Items { items: write_all(items) })
            }
            Ok(CommandReply::ConfigsAltered(resources)) => {
                Kind::ConfigsAltered(message::ConfigsAltered { resources: write_all(resources) })
            }
            Ok(CommandReply::ProducerIds { first, count }) => {
                Kind::ProducerIds(message::ProducerIds { first: first.0, count: *count })
            }
            Ok(CommandReply::PartitionsAltered(partitions)) => {
                let partitions = write_all(partitions);
                Kind::PartitionsAltered(message::PartitionsAltered { partitions })
            }
            Ok(CommandReply::ReplicasAssigned(items)) => {
                Kind::ReplicasAssigned(message::PartitionItems { items: write_all(items) })
            }
            Ok(CommandReply::LeadersElected(items)) => {
                Kind::LeadersElected(message::PartitionItems { items: write_all(items) })
            }
        };
        message::Outcome { kind: Some(kind) }
    }

    fn read(message: message::Outcome) -> Result<Self, WireError> {
        Ok(Ok(match message.kind.ok_or(WireError::Invalid("kind"))? {
            Kind::Error(error) => return Ok(Err(CommandError::read(error)?)),
            Kind::Done(_) => CommandReply::Done,
            Kind::ClusterInitialized(cluster_id) => CommandReply::ClusterInitialized { cluster_id },
            Kind::Extension(bytes) => envelope::reply(&bytes),
            Kind::Quorum(quorum) => CommandReply::Quorum(Wire::read(quorum)?),
            Kind::BrokerRegistered(epoch) => CommandReply::BrokerRegistered { epoch },
            Kind::TopicsCreated(all) => CommandReply::TopicsCreated(read_all(all.topics)?),
            Kind::TopicsDeleted(all) => CommandReply::TopicsDeleted(read_all(all.topics)?),
            Kind::PartitionsCreated(all) => CommandReply::PartitionsCreated(read_all(all.items)?),
            Kind::PartitionsReassigned(all) => {
                CommandReply::PartitionsReassigned(read_all(all.items)?)
            }
            Kind::ConfigsAltered(all) => CommandReply::ConfigsAltered(read_all(all.resources)?),
            Kind::ProducerIds(message::ProducerIds { first, count }) => {
                CommandReply::ProducerIds { first: ProducerId(first), count }
            }
            Kind::PartitionsAltered(all) => {
                CommandReply::PartitionsAltered(read_all(all.partitions)?)
            }
            Kind::ReplicasAssigned(all) => CommandReply::ReplicasAssigned(read_all(all.items)?),
            Kind::LeadersElected(all) => CommandReply::LeadersElected(read_all(all.items)?),
        }))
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
