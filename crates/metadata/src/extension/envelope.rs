//! Carries extensions inside the released types, in fields that no client request can set this way.
//!
//! Only this module and the wire codec know that encoding. Code that interprets a command or a record matches on
//! [`OpenCommand`] or [`OpenKind`].
//!
//! In memory, a command and its reply are stored in the cluster id field. Between nodes, they have their own fields.
//!
//! A record is stored as a config of client metrics that has a topic id. An older Headwater can read that far enough to
//! say that `headwater.version` is too new. It would report an unknown kind of record as damage.

use super::{Extension, OpenCommand, OpenKind, Record, Reply};
use crate::command::wire::Wire;
use crate::command::{Command, CommandReply, InitializeCluster, WireError};
use crate::config::printable;
use crate::image::ConfigResourceKind;
use crate::record::{ConfigRecord, Id, Kind, MetadataEntry};
use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine as _};
use prost::Message;
use std::fmt;

/// The prefix of an encoded extension. No real cluster id begins with it.
const MARK: &str = "\0extension:";

const RECORD_TYPE: i32 = ConfigResourceKind::ClientMetrics as i32;
const RECORD_NAME: &str = "extension";

fn seal(bytes: &[u8]) -> String {
    MARK.to_owned() + &BASE64.encode(bytes)
}

/// Extracts the encoded extension or reply from a cluster id field.
pub(crate) fn open(cluster_id: &str) -> Option<Vec<u8>> {
    Some(BASE64.decode(cluster_id.strip_prefix(MARK)?).unwrap_or_default())
}

pub(crate) fn command(bytes: &[u8]) -> Command {
    Command::InitializeCluster(InitializeCluster { cluster_id: seal(bytes), features: Vec::new() })
}

pub(crate) fn reply(bytes: &[u8]) -> CommandReply {
    CommandReply::ClusterInitialized { cluster_id: seal(bytes) }
}

fn decode<T: Wire<Message: Message + Default>>(bytes: &[u8]) -> Result<T, WireError> {
    T::read(Message::decode(bytes)?)
}

impl From<Extension> for Command {
    fn from(extension: Extension) -> Self {
        command(&extension.write().encode_to_vec())
    }
}

impl From<Reply> for CommandReply {
    fn from(inner: Reply) -> Self {
        reply(&inner.write().encode_to_vec())
    }
}

impl<'a> OpenCommand<'a> {
    /// Fails for an extension that this version cannot read.
    pub fn read(command: &'a Command) -> Result<Self, WireError> {
        if let Command::InitializeCluster(outer) = command
            && let Some(extension) = Extension::inside(outer)
        {
            return extension.map(Self::Extension);
        }
        Ok(Self::Plain(command))
    }
}

impl<'a> OpenKind<'a> {
    /// Fails for an extension that this version cannot read.
    pub fn read(kind: &'a Kind) -> Result<Self, WireError> {
        if let Kind::Config(outer) = kind
            && let Some(record) = Record::inside(outer)
        {
            return record.map(Self::Extension);
        }
        Ok(Self::Plain(kind))
    }
}

impl Extension {
    /// Whether a command carries an extension.
    pub fn is_inside(command: &Command) -> bool {
        matches!(command, Command::InitializeCluster(outer) if outer.cluster_id.starts_with(MARK))
    }

    fn inside(outer: &InitializeCluster) -> Option<Result<Self, WireError>> {
        Some(decode(&open(&outer.cluster_id)?))
    }
}

impl Reply {
    pub(super) fn inside(outer: &CommandReply) -> Option<Self> {
        let CommandReply::ClusterInitialized { cluster_id } = outer else { return None };
        decode(&open(cluster_id)?).ok()
    }
}

impl Record {
    /// The record as the log and snapshots store it.
    pub fn wrap(&self) -> Kind {
        Kind::Config(ConfigRecord {
            resource_type: RECORD_TYPE,
            topic_id: Some(Id::default()),
            resource_name: String::new(),
            name: RECORD_NAME.to_owned(),
            value: Some(self.stored_value()),
        })
    }

    /// The value of the config that carries it. It may hold a secret.
    pub fn stored_value(&self) -> String {
        BASE64.encode(self.write().encode_to_vec())
    }

    fn inside(outer: &ConfigRecord) -> Option<Result<Self, WireError>> {
        (outer.resource_type == RECORD_TYPE && outer.topic_id.is_some()).then(|| {
            let bytes = outer.value.as_ref().and_then(|text| BASE64.decode(text).ok());
            decode(&bytes.ok_or(WireError::Invalid("value"))?)
        })
    }
}

/// If the bytes are an entry of the metadata log that may hold a secret, gives its records as text without secrets.
pub fn describe_if_secret(bytes: &[u8]) -> Option<String> {
    let entry = MetadataEntry::decode(bytes).ok()?;
    let kinds: Vec<_> = entry.records.into_iter().filter_map(|record| record.kind).collect();
    kinds
        .iter()
        .any(|kind| matches!(kind, Kind::Config(record) if may_be_secret(record)))
        .then(|| format!("{kinds:?}"))
}

fn may_be_secret(record: &ConfigRecord) -> bool {
    record.resource_type == ConfigResourceKind::Broker as i32 || record.name == RECORD_NAME
}

impl fmt::Debug for InitializeCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(extension) = Extension::inside(self) {
            return extension.fmt(f);
        }
        f.debug_struct("InitializeCluster")
            .field("cluster_id", &self.cluster_id)
            .field("features", &self.features)
            .finish()
    }
}

impl fmt::Debug for ConfigRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Ok(record)) = Record::inside(self) {
            return record.fmt(f);
        }
        let value = self
            .value
            .as_deref()
            .map(|text| if may_be_secret(self) { printable(&self.name, text) } else { text });
        f.debug_struct("ConfigRecord")
            .field("resource_type", &self.resource_type)
            .field("topic_id", &self.topic_id)
            .field("resource_name", &self.resource_name)
            .field("name", &self.name)
            .field("value", &value)
            .finish()
    }
}
