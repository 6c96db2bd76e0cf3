//! The wire encoding of the field `extension` in commands and outcomes, and of extension records.

use super::{Wire, WireError, message, narrow, read_all, required, write_all};
use crate::command::{Command, CommandReply};
use crate::extension::{
    AutomaticMove, DelegationToken, QuotaChange, QuotaEntity, QuotaKey, Record, ScramChange,
};
use headwater_security::acl::{Acl, AclFilter, Fields};
use headwater_security::sasl::{ScramCredential, ScramHash};
use headwater_types::{BrokerId, PartitionIndex};
use message::extension::Kind;
use message::extension_record::Kind as RecordKind;
use message::extension_reply::Kind as ReplyKind;
use prost::Message as _;

/// Nests a command in the field `extension`.
pub(super) fn nest_command(kind: Kind) -> message::command::Kind {
    message::command::Kind::Extension(message::Extension { kind: Some(kind) }.encode_to_vec())
}

/// Decodes the field `extension` of a command.
pub(super) fn read_command(bytes: &[u8]) -> Result<Command, WireError> {
    Ok(match message::Extension::decode(bytes)?.kind.ok_or(WireError::Invalid("kind"))? {
        Kind::CreateAcls(acls) => Command::CreateAcls(Wire::read(acls)?),
        Kind::DeleteAcls(filters) => Command::DeleteAcls(Wire::read(filters)?),
        Kind::AlterScram(all) => Command::AlterScram(read_all(all.changes)?),
        Kind::AlterQuotas(message::AlterQuotas { changes, validate_only }) => {
            Command::AlterQuotas { changes: read_all(changes)?, validate_only }
        }
        Kind::CreateToken(message::CreateToken {
            owner,
            requester,
            renewers,
            lifetime_ms,
            period_ms,
        }) => Command::CreateToken { owner, requester, renewers, lifetime_ms, period_ms },
        Kind::RenewToken(message::ChangeToken { id, by, period_ms }) => {
            Command::RenewToken { id, by, period_ms }
        }
        Kind::ExpireToken(message::ChangeToken { id, by, period_ms }) => {
            Command::ExpireToken { id, by, period_ms }
        }
        Kind::RemoveExpiredTokens(_) => Command::RemoveExpiredTokens,
        Kind::Mirror(message::ChangeMirror { name, kind }) => {
            Command::Mirror { name, change: required(kind, "change")? }
        }
        Kind::UnregisterController(node) => Command::UnregisterController(BrokerId(node)),
        Kind::Tier(change) => Command::Tier(required(change.kind, "change")?),
        Kind::Balance(message::Balance { moves, moves_per_broker_max }) => {
            Command::Balance { moves: read_all(moves)?, moves_per_broker_max }
        }
        Kind::ReassignPlanned(message::ReassignPlanned { command, unpins }) => {
            Command::ReassignPlanned { command: required(command, "command")?, unpins }
        }
    })
}

/// Nests a reply in the field `extension`.
pub(super) fn nest_reply(kind: ReplyKind) -> message::outcome::Kind {
    message::outcome::Kind::Extension(message::ExtensionReply { kind: Some(kind) }.encode_to_vec())
}

/// Decodes the field `extension` of an outcome.
pub(super) fn read_reply(bytes: &[u8]) -> Result<CommandReply, WireError> {
    Ok(match message::ExtensionReply::decode(bytes)?.kind.ok_or(WireError::Invalid("kind"))? {
        ReplyKind::Items(all) => CommandReply::Items(read_all(all.items)?),
        ReplyKind::Acls(all) => CommandReply::Acls(read_all(all.lists)?),
        ReplyKind::Token(token) => CommandReply::Token(Wire::read(token)?),
    })
}

impl Wire for Record {
    type Message = message::ExtensionRecord;

    fn write(&self) -> Self::Message {
        let kind = match self {
            Self::Acl(acl) => RecordKind::Acl(acl.write()),
            Self::RemoveAcl(acl) => RecordKind::RemoveAcl(acl.write()),
            Self::Scram(change) => RecordKind::Scram(change.write()),
            Self::Quota(change) => RecordKind::Quota(change.write()),
            Self::Token(token) => RecordKind::Token(token.write()),
            Self::RemoveToken(id) => RecordKind::RemoveToken(id.clone()),
            Self::Mirror(mirror) => RecordKind::Mirror(mirror.write()),
            Self::RemoveMirror(name) => RecordKind::RemoveMirror(name.clone()),
            Self::MirrorTopic(topic) => RecordKind::MirrorTopic(topic.write()),
            Self::RemoveMirrorTopic(name) => RecordKind::RemoveMirrorTopic(name.clone()),
            Self::MirrorMark { mirror, key, is_set } => {
                RecordKind::MirrorMark(message::MirrorMark {
                    mirror: mirror.clone(),
                    key: key.clone(),
                    is_set: *is_set,
                })
            }
            Self::EarlyProducerIds(end) => RecordKind::EarlyProducerIds(*end),
            Self::Cut(cut) => RecordKind::Cut(cut.write()),
            Self::TierStore(store) => RecordKind::TierStore(store.write()),
            Self::TierPartition(key, one) => RecordKind::TierPartition((*key, *one).write()),
            Self::TierTopic(topic) => RecordKind::TierTopic(topic.write()),
            Self::RemoveTierTopic(id) => RecordKind::RemoveTierTopic(id.write()),
            Self::TierDeletion(deletion) => RecordKind::TierDeletion(deletion.write()),
            Self::RemoveTierDeletion(id) => RecordKind::RemoveTierDeletion(id.write()),
            Self::MoveMark { partition, is_set } => RecordKind::MoveMark(message::MoveMark {
                partition: Some(partition.write()),
                is_set: *is_set,
            }),
            Self::Placement { partition, replicas } => RecordKind::Placement(message::Placement {
                partition: Some(partition.write()),
                replicas: replicas.iter().map(|id| id.0).collect(),
            }),
            Self::GrowthMark { topic, is_set } => RecordKind::GrowthMark(message::GrowthMark {
                topic: topic.write(),
                is_set: *is_set,
            }),
            Self::Pins { topic, partitions, is_set } => RecordKind::Pins(message::Pins {
                topic: topic.write(),
                partitions: partitions.iter().map(|index| index.0).collect(),
                is_set: *is_set,
            }),
        };
        message::ExtensionRecord { kind: Some(kind) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(match message.kind.ok_or(WireError::Invalid("kind"))? {
            RecordKind::Acl(acl) => Self::Acl(Wire::read(acl)?),
            RecordKind::RemoveAcl(acl) => Self::RemoveAcl(Wire::read(acl)?),
            RecordKind::Scram(change) => Self::Scram(Wire::read(change)?),
            RecordKind::Quota(change) => Self::Quota(Wire::read(change)?),
            RecordKind::Token(token) => Self::Token(Wire::read(token)?),
            RecordKind::RemoveToken(id) => Self::RemoveToken(id),
            RecordKind::Mirror(mirror) => Self::Mirror(Wire::read(mirror)?),
            RecordKind::RemoveMirror(name) => Self::RemoveMirror(name),
            RecordKind::MirrorTopic(topic) => Self::MirrorTopic(Wire::read(topic)?),
            RecordKind::RemoveMirrorTopic(name) => Self::RemoveMirrorTopic(name),
            RecordKind::MirrorMark(message::MirrorMark { mirror, key, is_set }) => {
                Self::MirrorMark { mirror, key, is_set }
            }
            RecordKind::EarlyProducerIds(end) => Self::EarlyProducerIds(end),
            RecordKind::Cut(cut) => Self::Cut(Wire::read(cut)?),
            RecordKind::TierStore(store) => Self::TierStore(Wire::read(store)?),
            RecordKind::TierPartition(one) => {
                let (key, one) = Wire::read(one)?;
                Self::TierPartition(key, one)
            }
            RecordKind::TierTopic(topic) => Self::TierTopic(Wire::read(topic)?),
            RecordKind::RemoveTierTopic(id) => Self::RemoveTierTopic(Wire::read(id)?),
            RecordKind::TierDeletion(deletion) => Self::TierDeletion(Wire::read(deletion)?),
            RecordKind::RemoveTierDeletion(id) => Self::RemoveTierDeletion(Wire::read(id)?),
            RecordKind::MoveMark(message::MoveMark { partition, is_set }) => {
                Self::MoveMark { partition: required(partition, "partition")?, is_set }
            }
            RecordKind::Placement(message::Placement { partition, replicas }) => Self::Placement {
                partition: required(partition, "partition")?,
                replicas: replicas.into_iter().map(BrokerId).collect(),
            },
            RecordKind::GrowthMark(message::GrowthMark { topic, is_set }) => {
                Self::GrowthMark { topic: Wire::read(topic)?, is_set }
            }
            RecordKind::Pins(message::Pins { topic, partitions, is_set }) => Self::Pins {
                topic: Wire::read(topic)?,
                partitions: partitions.into_iter().map(PartitionIndex).collect(),
                is_set,
            },
        })
    }
}

fn write_fields<'a>(fields: Fields<impl Into<Option<&'a str>>>) -> message::Acl {
    message::Acl {
        resource_type: fields.resource_type.into(),
        name: fields.name.into().map(Into::into),
        pattern: fields.pattern.into(),
        principal: fields.principal.into().map(Into::into),
        host: fields.host.into().map(Into::into),
        operation: fields.operation.into(),
        permission: fields.permission.into(),
    }
}

fn read_fields<'a, T>(
    message: &'a message::Acl,
    text: fn(Option<&'a str>) -> T,
) -> Result<Fields<T>, WireError> {
    Ok(Fields {
        resource_type: narrow(message.resource_type, "resource type")?,
        name: text(message.name.as_deref()),
        pattern: narrow(message.pattern, "pattern type")?,
        principal: text(message.principal.as_deref()),
        host: text(message.host.as_deref()),
        operation: narrow(message.operation, "operation")?,
        permission: narrow(message.permission, "permission")?,
    })
}

impl Wire for Acl {
    type Message = message::Acl;

    fn write(&self) -> Self::Message {
        write_fields(self.fields())
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Self::from_fields(read_fields(&message, Option::unwrap_or_default)?)
            .map_err(|_| WireError::Invalid("ACL"))
    }
}

impl Wire for AclFilter {
    type Message = message::Acl;

    fn write(&self) -> Self::Message {
        write_fields(self.fields())
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Self::from_fields(read_fields(&message, |text| text)?)
            .map_err(|_| WireError::Invalid("ACL filter"))
    }
}

impl<T: Wire<Message = message::Acl>> Wire for Vec<T> {
    type Message = message::Acls;

    fn write(&self) -> Self::Message {
        message::Acls { acls: write_all(self) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        read_all(message.acls)
    }
}

impl Wire for ScramChange {
    type Message = message::ScramChange;

    fn write(&self) -> Self::Message {
        let credential = self.credential.as_ref().map(|one| message::ScramCredential {
            salt: one.salt.clone(),
            stored_key: one.stored_key.expose().to_vec(),
            server_key: one.server_key.expose().to_vec(),
            iterations: one.iterations,
        });
        message::ScramChange {
            user: self.user.clone(),
            mechanism: self.hash.code().into(),
            credential,
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let hash = ScramHash::from_code(narrow(message.mechanism, "mechanism")?)
            .ok_or(WireError::Invalid("mechanism"))?;
        let credential = message.credential.map(|one| {
            ScramCredential::new(
                one.salt,
                one.stored_key.into(),
                one.server_key.into(),
                one.iterations,
            )
        });
        Ok(Self { user: message.user, hash, credential })
    }
}

impl Wire for QuotaChange {
    type Message = message::QuotaChange;

    fn write(&self) -> Self::Message {
        let QuotaEntity { user, client_id, ip } = &self.entity;
        let [user, client_id, ip] =
            [user, client_id, ip].map(|name| name.as_deref().map(Into::into));
        message::QuotaChange { user, client_id, ip, values: write_all(&self.values) }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::QuotaChange { user, client_id, ip, values } = message;
        let [user, client_id, ip] = [user, client_id, ip].map(|name| name.map(Into::into));
        Ok(Self { entity: QuotaEntity { user, client_id, ip }, values: read_all(values)? })
    }
}

impl Wire for (QuotaKey, Option<f64>) {
    type Message = message::QuotaValue;

    fn write(&self) -> Self::Message {
        message::QuotaValue { key: self.0.name().to_owned(), value: self.1 }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok((QuotaKey::from_name(&message.key).ok_or(WireError::Invalid("quota"))?, message.value))
    }
}

impl Wire for DelegationToken {
    type Message = message::Token;

    fn write(&self) -> Self::Message {
        let Self { id, owner, requester, renewers, issued_ms, expiry_ms, max_ms } = self.clone();
        message::Token { id, owner, requester, renewers, issued_ms, expiry_ms, max_ms }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        let message::Token { id, owner, requester, renewers, issued_ms, expiry_ms, max_ms } =
            message;
        Ok(Self { id, owner, requester, renewers, issued_ms, expiry_ms, max_ms })
    }
}

impl Wire for AutomaticMove {
    type Message = message::AutomaticMove;

    fn write(&self) -> Self::Message {
        message::AutomaticMove {
            partition: Some(self.partition.write()),
            partition_epoch: self.partition_epoch,
            replicas: write_all(&self.replicas),
        }
    }

    fn read(message: Self::Message) -> Result<Self, WireError> {
        Ok(Self {
            partition: required(message.partition, "partition")?,
            partition_epoch: message.partition_epoch,
            replicas: read_all(message.replicas)?,
        })
    }
}
