//! A broker as the cluster knows it.

use super::ApplyError;
use crate::record::EndpointRecord;
use headwater_types::{BrokerId, DirectoryId, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A listener's security protocol. The discriminants are Kafka's protocol ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i16)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    Plaintext = 0,
    /// TLS.
    Ssl = 1,
    /// SASL over plain TCP.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// Kafka's numeric id for this protocol.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// Looks up a protocol by Kafka's numeric id.
    pub const fn from_code(code: i32) -> Option<Self> {
        match code {
            0 => Some(Self::Plaintext),
            1 => Some(Self::Ssl),
            2 => Some(Self::SaslPlaintext),
            3 => Some(Self::SaslSsl),
            _ => None,
        }
    }
}

/// Where one listener of a broker can be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name.
    pub name: Arc<str>,
    /// The advertised host.
    pub host: Arc<str>,
    /// The advertised port.
    pub port: u16,
    /// The listener's security protocol.
    pub security_protocol: SecurityProtocol,
}

impl Endpoint {
    /// `host:port`, with an IPv6 address in brackets.
    pub fn address(&self) -> String {
        crate::config::VoterAddress { host: self.host.to_string(), port: self.port }.to_string()
    }

    pub(super) fn to_record(&self) -> EndpointRecord {
        EndpointRecord {
            name: self.name.to_string(),
            host: self.host.to_string(),
            port: self.port.into(),
            security_protocol: self.security_protocol.code().into(),
        }
    }

    /// Converts an endpoint record. `record` is the name of the enclosing record type, for error messages.
    pub(super) fn from_record(
        endpoint: &EndpointRecord,
        record: &'static str,
    ) -> Result<Self, ApplyError> {
        let out = |field, value| ApplyError::OutOfRange { record, field, value };
        Ok(Self {
            name: endpoint.name.as_str().into(),
            host: endpoint.host.as_str().into(),
            port: u16::try_from(endpoint.port).map_err(|_| out("port", endpoint.port.into()))?,
            security_protocol: SecurityProtocol::from_code(endpoint.security_protocol)
                .ok_or_else(|| out("security protocol", endpoint.security_protocol.into()))?,
        })
    }
}

/// Levels of a feature that a node supports, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureRange {
    /// The lowest level.
    pub min_level: i16,
    /// The highest level; `min_level <= max_level`.
    pub max_level: i16,
}

impl FeatureRange {
    /// Whether the node supports a level; 0 means that the feature is off.
    pub const fn contains(self, level: i16) -> bool {
        self.min_level <= level && level <= self.max_level
    }
}

/// A broker's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerImage {
    /// The broker's node id.
    pub id: BrokerId,
    /// The broker epoch, from a cluster-wide counter of incarnations. It fences late requests from an earlier
    /// incarnation.
    pub epoch: i64,
    /// A random id that the broker process generates at startup.
    pub incarnation_id: Uuid,
    /// Its listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that it supports.
    pub features: BTreeMap<Arc<str>, FeatureRange>,
    /// Its rack, where one is configured.
    pub rack: Option<Arc<str>>,
    /// The ids of its log directories.
    pub log_dirs: Vec<DirectoryId>,
    /// Whether the broker is fenced. A fenced broker cannot lead a partition or join an ISR.
    pub fenced: bool,
    /// Whether the broker has requested a controlled shutdown.
    pub in_controlled_shutdown: bool,
}

impl BrokerImage {
    /// Whether the broker may lead partitions and join ISRs.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// The broker's endpoint for the named listener.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| &*endpoint.name == listener)
    }

    /// The log directory of a new replica on this broker: its only one, or [`DirectoryId::ZERO`] if the broker must
    /// choose among several.
    pub fn default_directory(&self) -> DirectoryId {
        match self.log_dirs.as_slice() {
            [only] => *only,
            _ => DirectoryId::ZERO,
        }
    }
}
