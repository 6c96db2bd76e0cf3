//! The wire encoding of commands.

use super::extensions::{nest_command, read_command};
use super::{Unreadable, Wire, WireError, message, narrow, read_all, required, write_all};
use crate::command::{
    AdoptTopic, AdoptedPartition, AllocateProducerIds, AlterConfigs, AlterPartition,
    AssignReplicasToDirs, BrokerStateChange, ChangeBrokerState, Command, ConfigChange, ConfigOp,
    CreatePartitions, CreateTopics, DeleteTopics, ElectLeaders, ElectionType, FeatureUpdate,
    IncrementalAlterConfigs, InitializeCluster, LoseDirectories, MorePartitions, NewTopic,
    PartitionAlteration, ReassignPartitions, Reassignment, RegisterBroker, ReplicaDirectory,
    ResourceChanges, TopicRef, UpdateFeatures, UpgradeType,
};
use crate::image::{ConfigResource, ConfigResourceKind, Endpoint, FeatureRange, SecurityProtocol};
use headwater_types::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, TopicPartition, Uuid};
use message::command::Kind;
use message::extension::Kind as Nested;

impl Wire for Command {
    type Message = message::Command;

    fn write(&self) -> message::Command {
        let kind = match self {
            Self::InitializeCluster(command) => Kind::InitializeCluster(command.write()),
            Self::RegisterBroker(command) => Kind::RegisterBroker(command.write()),
            Self::RegisterBrokerAfter { registration, replaced_epoch } => {
                Kind::RegisterBroker(message::RegisterBroker {
                    replaced_epoch: Some(*replaced_epoch),
                    ..registration.write()
                })
            }
            Self::UnregisterBroker(broker) => Kind::UnregisterBroker(broker.0),
            Self::FenceBroker(broker) => Kind::FenceBroker(broker.0),
            Self::UnfenceBroker(broker) => Kind::UnfenceBroker(broker.0),
            Self::ControlledShutdown(broker) => Kind::ControlledShutdown(broker.0),
            Self::ChangeBrokerState(command) => Kind::ChangeBrokerState(command.write()),
            Self::LoseDirectories(command) => Kind::LoseDirectories(command.write()),
            Self::AddVoter(key) => Kind::AddVoter(key.write()),
            Self::RemoveVoter(key) => Kind::RemoveVoter(key.write()),
            Self::UnregisterController(node) => nest_command(Nested::UnregisterController(node.0)),
            Self::DescribeQuorum => Kind::DescribeQuorum(message::Done {}),
            Self::CreateTopics(command) => Kind::CreateTopics(command.write()),
            Self::AdoptTopic(command) => Kind::AdoptTopic(command.write()),
            Self::DeleteTopics(command) => {
                Kind::DeleteTopics(message::DeleteTopics { topics: write_all(&command.topics) })
            }
            Self::CreatePartitions(command) => Kind::CreatePartitions(command.write()),
            Self::AlterConfigs(AlterConfigs { resources, validate_only }) => {
                Kind::AlterConfigs(alter_configs(resources, *validate_only))
            }
            Self::IncrementalAlterConfigs(command) => {
                let IncrementalAlterConfigs { resources, validate_only } = command;
                Kind::IncrementalAlterConfigs(alter_configs(resources, *validate_only))
            }
            Self::UpdateFeatures(command) => Kind::UpdateFeatures(command.write()),
            Self::AllocateProducerIds(AllocateProducerIds { broker, broker_epoch }) => {
                let (broker, broker_epoch) = (broker.0, *broker_epoch);
                Kind::AllocateProducerIds(message::AllocateProducerIds { broker, broker_epoch })
            }
            Self::AlterPartition(command) => Kind::AlterPartition(command.write()),
            Self::AssignReplicasToDirs(command) => Kind::AssignReplicasToDirs(command.write()),
            Self::ReassignPartitions(command) => Kind::ReassignPartitions(command.write()),
            Self::ElectLeaders(command) => Kind::ElectLeaders(command.write()),
            Self::CreateAcls(acls) => nest_command(Nested::CreateAcls(acls.write())),
            Self::DeleteAcls(filters) => nest_command(Nested::DeleteAcls(filters.write())),
            Self::AlterScram(changes) => nest_command(Nested::AlterScram(message::AlterScram {
                changes: write_all(changes),
            })),
            Self::AlterQuotas { changes, validate_only } => {
                nest_command(Nested::AlterQuotas(message::AlterQuotas {
                    changes: write_all(changes),
                    validate_only: *validate_only,
                }))
            }
            Self::CreateToken { owner, requester, renewers, lifetime_ms, period_ms } => {
                nest_command(Nested::CreateToken(message::CreateToken {
                    owner: owner.clone(),
                    requester: requester.clone(),
                    renewers: renewers.clone(),
                    lifetime_ms: *lifetime_ms,
                    period_ms: *period_ms,
                }))
            }
            Self::RenewToken { id, by, period_ms } => {
                nest_command(Nested::RenewToken(change_token(id, by, *period_ms)))
            }
            Self::ExpireToken { id, by, period_ms } => {
                nest_command(Nested::ExpireToken(change_token(id, by, *period_ms)))
            }
            Self::RemoveExpiredTokens => {
                nest_command(Nested::RemoveExpiredTokens(message::Done {}))
            }
            Self::Mirror { name, change } => nest_command(Nested::Mirror(message::ChangeMirror {
                name: name.clone(),
                kind: Some(change.write()),
            })),
            Self::Tier(change) => {
                nest_command(Nested::Tier(message::ChangeTier { kind: Some(change.write()) }))
            }
            Self::Balance { moves, moves_per_broker_max } => {
                nest_command(Nested::Balance(message::Balance {
                    moves: write_all(moves),
                    moves_per_broker_max: *moves_per_broker_max,
                }))
            }
            Self::ReassignPlanned { command, unpins } => {
                nest_command(Nested::ReassignPlanned(message::ReassignPlanned {
                    command: Some(command.write()),
                    unpins: *unpins,
                }))
            }
            Self::Unreadable(command) => Kind::Extension(command.bytes.clone()),
        };
        message::Command { kind: Some(kind) }
    }

    fn read(message: message::Command) -> Result<Self, WireError> {
        Ok(match message.kind.ok_or(WireError::Invalid("kind"))? {
            Kind::InitializeCluster(command) => Self::InitializeCluster(Wire::read(command)?),
            Kind::RegisterBroker(command) => match command.replaced_epoch {
                None => Self::RegisterBroker(Wire::read(command)?),
                Some(replaced_epoch) => {
                    Self::RegisterBrokerAfter { registration: Wire::read(command)?, replaced_epoch }
                }
            },
            Kind::UnregisterBroker(broker) => Self::UnregisterBroker(BrokerId(broker)),
            Kind::FenceBroker(broker) => Self::FenceBroker(BrokerId(broker)),
            Kind::UnfenceBroker(broker) => Self::UnfenceBroker(BrokerId(broker)),
            Kind::ControlledShutdown(broker) => Self::ControlledShutdown(BrokerId(broker)),
            Kind::ChangeBrokerState(command) => {
                Self::ChangeBrokerState(ChangeBrokerState::read(command)?)
            }
            Kind::LoseDirectories(command) => {
                Self::LoseDirectories(LoseDirectories::read(command)?)
            }
            Kind::AddVoter(key) => Self::AddVoter(Wire::read(key)?),
            Kind::RemoveVoter(key) => Self::RemoveVoter(Wire::read(key)?),
            Kind::DescribeQuorum(_) => Self::DescribeQuorum,
            Kind::CreateTopics(command) => Self::CreateTopics(Wire::read(command)?),
            Kind::AdoptTopic(command) => Self::AdoptTopic(Wire::read(command)?),
            Kind::DeleteTopics(command) => {
                Self::DeleteTopics(DeleteTopics { topics: read_all(command.topics)? })
            }
            Kind::CreatePartitions(command) => Self::CreatePartitions(Wire::read(command)?),
            Kind::AlterConfigs(message::AlterConfigs { resources, validate_only }) => {
                let resources = read_all(resources)?;
                Self::AlterConfigs(AlterConfigs { resources, validate_only })
            }
            Kind::IncrementalAlterConfigs(message::AlterConfigs { resources, validate_only }) => {
                let resources = read_all(resources)?;
                Self::IncrementalAlterConfigs(IncrementalAlterConfigs { resources, validate_only })
            }
            Kind::UpdateFeatures(command) => Self::UpdateFeatures(Wire::read(command)?),
            Kind::AllocateProducerIds(command) => {
                let message::AllocateProducerIds { broker, broker_epoch } = command;
                let broker = BrokerId(broker);
                Self::AllocateProducerIds(AllocateProducerIds { broker, broker_epoch })
            }
            Kind::AlterPartition(command) => Self::AlterPartition(Wire::read(command)?),
            Kind::AssignReplicasToDirs(command) => Self::AssignReplicasToDirs(Wire::read(command)?),
            Kind::ReassignPartitions(command) => Self::ReassignPartitions(Wire::read(command)?),
            Kind::ElectLeaders(command) => Self::ElectLeaders(Wire::read(command)?),
            Kind::Extension(bytes) => read_command(&bytes)
                .unwrap_or_else(|error| Self::Unreadable(Unreadable { bytes, error })),
        })
    }
}

fn change_token(id: &str, by: &str, period_ms: i64) -> message::ChangeToken {
    message::ChangeToken { id: id.to_owned(), by: by.to_owned(), period_ms }
}

fn alter_configs(resources: &[ResourceChanges], validate_only: bool) -> message::AlterConfigs {
    message::AlterConfigs { resources: write_all(resources), validate_only }
}

impl Wire for InitializeCluster {
    type Message = message::InitializeCluster;

    fn write(&self) -> Self::Message {
        let level = |(name, level): &(String, i16)| message::FeatureLevel {
            name: name.clone(),
            level: (*level).into(),
        };
        message::InitializeCluster {
            cluster_id: self.cluster_id.clone(),
            features: self.features.iter().map(level).collect(),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let level = |one: message::FeatureLevel| Ok((one.name, narrow(one.level, "level")?));
        let features = message.features.into_iter().map(level).collect::<Result<_, WireError>>()?;
        Ok(Self { cluster_id: message.cluster_id, features })
    }
}

impl Wire for RegisterBroker {
    type Message = message::RegisterBroker;

    fn write(&self) -> Self::Message {
        message::RegisterBroker {
            broker: self.broker.0,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: self.incarnation_id.write(),
            endpoints: write_all(&self.endpoints),
            features: write_all(&self.features),
            rack: self.rack.clone(),
            log_dirs: write_all(&self.log_dirs),
            fenced: self.fenced,
            replaced_epoch: None,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            broker: BrokerId(message.broker),
            cluster_id: message.cluster_id,
            incarnation_id: Uuid::read(message.incarnation_id)?,
            endpoints: read_all(message.endpoints)?,
            features: read_all(message.features)?,
            rack: message.rack,
            log_dirs: read_all(message.log_dirs)?,
            fenced: message.fenced,
        })
    }
}

impl Wire for ChangeBrokerState {
    type Message = message::ChangeBrokerState;

    fn write(&self) -> Self::Message {
        let Self { broker, broker_epoch, change } = *self;
        message::ChangeBrokerState { broker: broker.0, broker_epoch, change: change as i32 }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let change = match message.change {
            0 => BrokerStateChange::Fence,
            1 => BrokerStateChange::Unfence,
            2 => BrokerStateChange::ControlledShutdown,
            _ => return Err(WireError::Invalid("change of a broker's state")),
        };
        Ok(Self { broker: BrokerId(message.broker), broker_epoch: message.broker_epoch, change })
    }
}

impl Wire for LoseDirectories {
    type Message = message::LoseDirectories;

    fn write(&self) -> Self::Message {
        message::LoseDirectories {
            broker: self.broker.0,
            broker_epoch: self.broker_epoch,
            directories: write_all(&self.directories),
            crashed: write_all(&self.crashed),
            unsynced: write_all(&self.unsynced),
            syncs_by_default: self.syncs_by_default,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            broker: BrokerId(message.broker),
            broker_epoch: message.broker_epoch,
            directories: read_all(message.directories)?,
            crashed: read_all(message.crashed)?,
            unsynced: read_all(message.unsynced)?,
            syncs_by_default: message.syncs_by_default,
        })
    }
}

impl Wire for Endpoint {
    type Message = message::Endpoint;

    fn write(&self) -> Self::Message {
        message::Endpoint {
            name: self.name.to_string(),
            host: self.host.to_string(),
            port: self.port.into(),
            security_protocol: self.security_protocol.code().into(),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let port = u16::try_from(message.port).map_err(|_| WireError::Invalid("port"))?;
        let security_protocol = SecurityProtocol::from_code(message.security_protocol)
            .ok_or(WireError::Invalid("security protocol"))?;
        let (name, host) = (message.name.into(), message.host.into());
        Ok(Self { name, host, port, security_protocol })
    }
}

impl Wire for (String, FeatureRange) {
    type Message = message::FeatureRange;

    fn write(&self) -> Self::Message {
        let (name, FeatureRange { min_level, max_level }) = self;
        message::FeatureRange {
            name: name.clone(),
            min_level: (*min_level).into(),
            max_level: (*max_level).into(),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let min_level = narrow(message.min_level, "level")?;
        let max_level = narrow(message.max_level, "level")?;
        Ok((message.name, FeatureRange { min_level, max_level }))
    }
}

impl Wire for CreateTopics {
    type Message = message::CreateTopics;

    fn write(&self) -> Self::Message {
        let topics = write_all(&self.topics);
        message::CreateTopics { topics, validate_only: self.validate_only }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self { topics: read_all(message.topics)?, validate_only: message.validate_only })
    }
}

impl Wire for NewTopic {
    type Message = message::NewTopic;

    fn write(&self) -> Self::Message {
        message::NewTopic {
            name: self.name.clone(),
            partitions: self.partitions,
            replication_factor: self.replication_factor.into(),
            assignments: write_all(&self.assignments),
            configs: write_all(&self.configs),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            name: message.name,
            partitions: message.partitions,
            replication_factor: narrow(message.replication_factor, "replication factor")?,
            assignments: read_all(message.assignments)?,
            configs: read_all(message.configs)?,
        })
    }
}

impl Wire for (PartitionIndex, Vec<BrokerId>) {
    type Message = message::Assignment;

    fn write(&self) -> Self::Message {
        message::Assignment { partition: self.0.0, replicas: write_all(&self.1) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok((PartitionIndex(message.partition), read_all(message.replicas)?))
    }
}

impl Wire for (String, Option<String>) {
    type Message = message::Setting;

    fn write(&self) -> Self::Message {
        message::Setting { name: self.0.clone(), value: self.1.clone() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok((message.name, message.value))
    }
}

impl Wire for AdoptTopic {
    type Message = message::AdoptTopic;

    fn write(&self) -> Self::Message {
        message::AdoptTopic {
            name: self.name.clone(),
            id: self.id.write(),
            broker: self.broker.0,
            partitions: write_all(&self.partitions),
            last_producer: self.last_producer.map(|producer| producer.0),
            configs: write_all(&self.configs),
            validate_only: self.validate_only,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            name: message.name,
            id: Uuid::read(message.id)?,
            broker: BrokerId(message.broker),
            partitions: read_all(message.partitions)?,
            last_producer: message.last_producer.map(ProducerId),
            configs: read_all(message.configs)?,
            validate_only: message.validate_only,
        })
    }
}

impl Wire for AdoptedPartition {
    type Message = message::AdoptedPartition;

    fn write(&self) -> Self::Message {
        let last_epoch = self.last_epoch.map(|epoch| epoch.0);
        message::AdoptedPartition { directory: self.directory.write(), last_epoch }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let last_epoch = message.last_epoch.map(LeaderEpoch);
        Ok(Self { directory: Uuid::read(message.directory)?, last_epoch })
    }
}

impl Wire for TopicRef {
    type Message = message::TopicRef;

    fn write(&self) -> Self::Message {
        use message::topic_ref::Topic;
        let topic = match self {
            Self::Name(name) => Topic::Name(name.clone()),
            Self::Id(id) => Topic::Id(id.write()),
        };
        message::TopicRef { topic: Some(topic) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        use message::topic_ref::Topic;
        Ok(match message.topic.ok_or(WireError::Invalid("topic"))? {
            Topic::Name(name) => Self::Name(name),
            Topic::Id(id) => Self::Id(Uuid::read(id)?),
        })
    }
}

impl Wire for CreatePartitions {
    type Message = message::CreatePartitions;

    fn write(&self) -> Self::Message {
        let topics = write_all(&self.topics);
        message::CreatePartitions { topics, validate_only: self.validate_only }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self { topics: read_all(message.topics)?, validate_only: message.validate_only })
    }
}

impl Wire for MorePartitions {
    type Message = message::MorePartitions;

    fn write(&self) -> Self::Message {
        let assignments = self.assignments.as_ref().map(|assignments| {
            let replicas = assignments.iter().map(|replicas| write_all(replicas));
            let assignment = |replicas| message::Assignment { partition: 0, replicas };
            message::Assignments { partitions: replicas.map(assignment).collect() }
        });
        message::MorePartitions { name: self.name.clone(), count: self.count, assignments }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let read = |all: message::Assignments| {
            all.partitions.into_iter().map(|one| read_all(one.replicas)).collect()
        };
        let assignments = message.assignments.map(read).transpose()?;
        Ok(Self { name: message.name, count: message.count, assignments })
    }
}

impl Wire for ResourceChanges {
    type Message = message::ResourceChanges;

    fn write(&self) -> Self::Message {
        let resource = Some(self.resource.write());
        message::ResourceChanges { resource, changes: write_all(&self.changes) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let resource = required(message.resource, "resource")?;
        Ok(Self { resource, changes: read_all(message.changes)? })
    }
}

impl Wire for ConfigResource {
    type Message = message::Resource;

    fn write(&self) -> Self::Message {
        message::Resource { kind: self.kind.code().into(), name: self.name.to_string() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let kind = ConfigResourceKind::from_code(narrow(message.kind, "kind of a resource")?)
            .ok_or(WireError::Invalid("kind of a resource"))?;
        Ok(Self { kind, name: message.name.into() })
    }
}

impl Wire for ConfigChange {
    type Message = message::ConfigChange;

    fn write(&self) -> Self::Message {
        let (name, value) = (self.name.clone(), self.value.clone());
        message::ConfigChange { name, op: self.op as i32, value }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let op = ConfigOp::from_code(narrow(message.op, "operation")?)
            .ok_or(WireError::Invalid("operation"))?;
        Ok(Self { name: message.name, op, value: message.value })
    }
}

impl Wire for UpdateFeatures {
    type Message = message::UpdateFeatures;

    fn write(&self) -> Self::Message {
        let updates = write_all(&self.updates);
        message::UpdateFeatures { updates, validate_only: self.validate_only }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self { updates: read_all(message.updates)?, validate_only: message.validate_only })
    }
}

impl Wire for FeatureUpdate {
    type Message = message::FeatureUpdate;

    fn write(&self) -> Self::Message {
        message::FeatureUpdate {
            name: self.name.clone(),
            level: self.level.into(),
            upgrade_type: self.upgrade_type as i32,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            name: message.name,
            level: narrow(message.level, "level")?,
            upgrade_type: UpgradeType::from_code(narrow(message.upgrade_type, "upgrade type")?),
        })
    }
}

impl Wire for AlterPartition {
    type Message = message::AlterPartition;

    fn write(&self) -> Self::Message {
        message::AlterPartition {
            broker: self.broker.0,
            broker_epoch: self.broker_epoch,
            partitions: write_all(&self.partitions),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::AlterPartition { broker, broker_epoch, partitions } = message;
        Ok(Self { broker: BrokerId(broker), broker_epoch, partitions: read_all(partitions)? })
    }
}

impl Wire for PartitionAlteration {
    type Message = message::PartitionAlteration;

    fn write(&self) -> Self::Message {
        let in_sync = |&(broker, broker_epoch): &(BrokerId, i64)| message::InSyncReplica {
            broker: broker.0,
            broker_epoch,
        };
        message::PartitionAlteration {
            partition: Some(self.partition.write()),
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch,
            new_isr: self.new_isr.iter().map(in_sync).collect(),
            leader_recovering: self.leader_recovering,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let in_sync = |one: message::InSyncReplica| (BrokerId(one.broker), one.broker_epoch);
        Ok(Self {
            partition: required::<TopicPartition>(message.partition, "partition")?,
            leader_epoch: LeaderEpoch(message.leader_epoch),
            partition_epoch: message.partition_epoch,
            new_isr: message.new_isr.into_iter().map(in_sync).collect(),
            leader_recovering: message.leader_recovering,
        })
    }
}

impl Wire for AssignReplicasToDirs {
    type Message = message::AssignReplicasToDirs;

    fn write(&self) -> Self::Message {
        message::AssignReplicasToDirs {
            broker: self.broker.0,
            broker_epoch: self.broker_epoch,
            replicas: write_all(&self.replicas),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::AssignReplicasToDirs { broker, broker_epoch, replicas } = message;
        Ok(Self { broker: BrokerId(broker), broker_epoch, replicas: read_all(replicas)? })
    }
}

impl Wire for ReplicaDirectory {
    type Message = message::ReplicaDirectory;

    fn write(&self) -> Self::Message {
        let partition = Some(self.partition.write());
        message::ReplicaDirectory { partition, directory: self.directory.write() }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let partition = required(message.partition, "partition")?;
        Ok(Self { partition, directory: Uuid::read(message.directory)? })
    }
}

impl Wire for ReassignPartitions {
    type Message = message::ReassignPartitions;

    fn write(&self) -> Self::Message {
        message::ReassignPartitions {
            partitions: write_all(&self.partitions),
            allow_replication_factor_change: self.allow_replication_factor_change,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::ReassignPartitions { partitions, allow_replication_factor_change } = message;
        Ok(Self { partitions: read_all(partitions)?, allow_replication_factor_change })
    }
}

impl Wire for Reassignment {
    type Message = message::Reassignment;

    fn write(&self) -> Self::Message {
        message::Reassignment {
            topic: self.topic.clone(),
            partition: self.partition.0,
            replicas: write_all(self.replicas.as_deref().unwrap_or_default()),
            cancel: self.replicas.is_none(),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::Reassignment { topic, partition, replicas, cancel } = message;
        let replicas = (!cancel).then_some(read_all(replicas)?);
        Ok(Self { topic, partition: PartitionIndex(partition), replicas })
    }
}

impl Wire for ElectLeaders {
    type Message = message::ElectLeaders;

    fn write(&self) -> Self::Message {
        let partitions = self.partitions.as_ref();
        let partitions = partitions.map(|all| message::Partitions { partitions: write_all(all) });
        message::ElectLeaders { election: self.election as i32, partitions }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let election = match message.election {
            0 => ElectionType::Preferred,
            1 => ElectionType::Unclean,
            _ => return Err(WireError::Invalid("election type")),
        };
        let partitions = message.partitions.map(|all| read_all(all.partitions)).transpose()?;
        Ok(Self { election, partitions })
    }
}
