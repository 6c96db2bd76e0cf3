//! The errors between a caller and a broker, from the socket up to the result for one topic. Each error names the
//! broker, the API and the resource. It says whether a retry can help ([`Disposition`]), and suggests a fix if one is
//! known (`remedy`).

use super::route::Unroutable;
use super::versions::{Unsupported, VersionRange};
use headwater_protocol::ApiKey;
use headwater_protocol::frame::FrameError;
use headwater_types::{BrokerId, ErrorCode, TopicId};
use std::fmt;

/// Whether trying again can help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Disposition {
    /// The same call may succeed later, for example after a broker outage, a leader change or a timeout.
    Retriable,
    /// The transaction must be aborted. The same call may succeed in a new one.
    Abortable,
    /// The same call will fail again. The call, the configuration or the permissions must change.
    Fatal,
}

/// Identifies a broker in an error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    /// The broker id. `None` for a bootstrap address whose broker id is not known.
    pub id: Option<BrokerId>,
    /// Host and port. Empty if only the id is known.
    pub address: String,
}

impl fmt::Display for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Some(id) if self.address.is_empty() => write!(f, "broker {id}"),
            Some(id) => write!(f, "broker {id} at {}", self.address),
            None => f.write_str(&self.address),
        }
    }
}

/// The reason why a connection is no longer usable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// A frame's length is invalid.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// A response is too short for its header, or its header is malformed.
    #[error("an answer has a malformed header: {reason}")]
    MalformedHeader {
        /// The decoder's error message.
        reason: String,
    },
    /// A response's correlation id does not match the oldest in-flight request.
    #[error("an answer carries correlation id {got} where {expected} was due")]
    WrongCorrelation {
        /// The correlation id of the oldest in-flight request.
        expected: i32,
        /// The correlation id in the response.
        got: i32,
    },
    /// A response arrived while no request was in flight.
    #[error("an answer with correlation id {got} came unasked")]
    Unasked {
        /// The correlation id in the response.
        got: i32,
    },
    /// The broker's ApiVersions response cannot be decoded.
    #[error("the ApiVersions answer (version {version}) is malformed: {reason}")]
    MalformedApiVersions {
        /// The requested version.
        version: i16,
        /// The decoder's error message.
        reason: String,
    },
    /// The broker and this client have no version of ApiVersions in common.
    #[error("the broker takes ApiVersions in version {theirs}, this client sends version {ours}")]
    NoCommonApiVersions {
        /// The versions that this client supports.
        ours: VersionRange,
        /// The versions that the broker supports.
        theirs: VersionRange,
    },
    /// The broker rejected ApiVersions with an error.
    #[error("the broker refused ApiVersions: {}", code_text(*.code))]
    NegotiationRefused {
        /// The error code.
        code: i16,
    },
    /// A response did not arrive in time. All other in-flight requests fail too, because responses arrive in order.
    #[error("no answer to {} within {waited_ms} ms", .api.name())]
    TimedOut {
        /// The API of the overdue response.
        api: ApiKey,
        /// How long the client waited.
        waited_ms: u64,
    },
    /// The peer closed the connection.
    #[error("the broker closed the connection")]
    ClosedByPeer,
    /// The operating system reported a socket error.
    #[error("{message}")]
    Io {
        /// The operating system's error message.
        message: String,
    },
    /// This side closed the connection.
    #[error("the connection was closed by this client")]
    Closed,
    /// One side rejected the other's certificate, or only one side uses TLS.
    #[error("TLS: {reason}")]
    #[non_exhaustive]
    Tls {
        /// The cause.
        reason: String,
        /// A hint that tells the user which settings to check.
        remedy: &'static str,
    },
    /// The broker or the token server rejected the credentials, or only one side uses SASL.
    #[error("login: {reason}")]
    #[non_exhaustive]
    Login {
        /// The cause.
        reason: String,
        /// Advice on which settings the user should check.
        remedy: &'static str,
    },
}

/// The ApiVersions error of a broker that is not the expected one (KIP-1242).
const OTHER_BROKER: i16 = ErrorCode::RebootstrapRequired.code();

impl ConnectionError {
    /// Classifies the error by whether a retry on a new connection may succeed.
    pub fn disposition(&self) -> Disposition {
        match self {
            Self::TimedOut { .. } | Self::ClosedByPeer | Self::Io { .. } => Disposition::Retriable,
            Self::NegotiationRefused { code: OTHER_BROKER } => Disposition::Retriable,
            Self::Frame(_)
            | Self::MalformedHeader { .. }
            | Self::WrongCorrelation { .. }
            | Self::Unasked { .. }
            | Self::MalformedApiVersions { .. }
            | Self::NoCommonApiVersions { .. }
            | Self::NegotiationRefused { .. }
            | Self::Tls { .. }
            | Self::Login { .. }
            | Self::Closed => Disposition::Fatal,
        }
    }

    /// A suggested fix for the user, if one is known.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Frame(_) | Self::MalformedHeader { .. } | Self::MalformedApiVersions { .. } => {
                Some(
                    "check that the address is a PLAINTEXT listener of a Kafka broker, not TLS, HTTP or a controller",
                )
            }
            Self::Tls { remedy, .. } | Self::Login { remedy, .. } => Some(remedy),
            Self::ClosedByPeer => Some(
                "a broker closes a connection when the listener expects TLS or SASL, or when a request is too large; its log says which",
            ),
            Self::NegotiationRefused { code: OTHER_BROKER } => Some(
                "another broker has this address; check advertised.listeners, or set metadata.cluster.check.enable=false behind a proxy that changes ids",
            ),
            Self::NoCommonApiVersions { .. } | Self::NegotiationRefused { .. } => {
                Some("Kafka 2.1 or newer is needed")
            }
            Self::TimedOut { .. } => Some("check that the broker is alive, or allow more time"),
            Self::WrongCorrelation { .. }
            | Self::Unasked { .. }
            | Self::Io { .. }
            | Self::Closed => None,
        }
    }
}

/// The reason why a connection did not accept a request. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The connection has not negotiated API versions yet.
    #[error("the connection is not ready yet")]
    NotReady,
    /// The connection has reached its limit of in-flight requests.
    #[error("{in_flight} requests wait for their answers already")]
    Full {
        /// The number of in-flight requests.
        in_flight: usize,
    },
    /// The broker does not support the request's API version.
    #[error("{0}")]
    Unsupported(Unsupported),
    /// The request cannot be encoded in that version.
    #[error("{} version {version} cannot carry the request: {reason}", .api.name())]
    Encode {
        /// The API.
        api: ApiKey,
        /// The API version chosen for the request.
        version: i16,
        /// The encoder's error message.
        reason: String,
    },
    /// The connection is closed.
    #[error("{0}")]
    Closed(ConnectionError),
}

/// The reason why a request got no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The connection could not be established.
    #[error("cannot connect to {broker}: {reason}")]
    Connect {
        /// The broker that the client tried to reach.
        broker: Broker,
        /// The cause for each address that the host name resolves to.
        reason: String,
    },
    /// None of the bootstrap addresses can be reached.
    #[error("cannot connect to any bootstrap server: {reasons}")]
    NoBootstrap {
        /// Each bootstrap address with its connection error.
        reasons: String,
    },
    /// The connection broke before the response arrived. The broker may have acted on the request.
    #[error("{} to {broker} failed: {cause}", failed_step(*.api, .cause))]
    Connection {
        /// The broker.
        broker: Broker,
        /// The API.
        api: ApiKey,
        /// The connection's error.
        cause: ConnectionError,
    },
    /// The connection did not accept the request.
    #[error("{} was not sent to {broker}: {cause}", .api.name())]
    Send {
        /// The broker.
        broker: Broker,
        /// The API.
        api: ApiKey,
        /// The cause.
        cause: SendError,
    },
    /// The response cannot be decoded.
    #[error("{broker} answered {} version {version} with bytes that cannot be read: {reason}", .api.name())]
    Decode {
        /// The broker.
        broker: Broker,
        /// The API.
        api: ApiKey,
        /// The API version of the request and its response.
        version: i16,
        /// The decoder's error message.
        reason: String,
    },
    /// The broker requires a rebootstrap (KIP-1102), so the client's cached metadata is no longer valid.
    #[error("{broker} asks to begin again at the bootstrap servers")]
    Rebootstrap {
        /// The broker.
        broker: Broker,
    },
    /// The metadata has no broker for the request.
    #[error("{0}")]
    Unroutable(#[from] Unroutable),
    /// The call's timeout has expired.
    #[error("no result for {} within {waited_ms} ms{}", .api.name(), last_text(.last))]
    TimedOut {
        /// The API.
        api: ApiKey,
        /// How long the call took.
        waited_ms: u64,
        /// The last error before the timeout.
        last: Option<Box<AdminError>>,
    },
    /// The request cannot be expressed in the version that the broker supports.
    #[error("{} version {version} of the broker cannot express the request: {reason}", .api.name())]
    Inexpressible {
        /// The API.
        api: ApiKey,
        /// The API version chosen for the request.
        version: i16,
        /// Describes what the request needs that this API version cannot express.
        reason: &'static str,
    },
}

impl CallError {
    /// Whether trying again can help.
    pub fn disposition(&self) -> Disposition {
        match self {
            Self::Connect { .. }
            | Self::NoBootstrap { .. }
            | Self::Rebootstrap { .. }
            | Self::TimedOut { .. } => Disposition::Retriable,
            Self::Connection { cause, .. } => cause.disposition(),
            Self::Send { cause, .. } => match cause {
                SendError::NotReady | SendError::Full { .. } => Disposition::Retriable,
                SendError::Closed(cause) => match cause {
                    // This client closed the connection after the caller obtained it, but before the request was sent.
                    // A retry opens a new one.
                    ConnectionError::Closed => Disposition::Retriable,
                    other => other.disposition(),
                },
                SendError::Unsupported(_) | SendError::Encode { .. } => Disposition::Fatal,
            },
            Self::Unroutable(cause) => match cause {
                Unroutable::NoController | Unroutable::NoLeader { .. } => Disposition::Retriable,
                Unroutable::NoCoordinator { code, .. } => match code {
                    Some(code) if super::coordinator::is_final(*code) => Disposition::Fatal,
                    Some(_) | None => Disposition::Retriable,
                },
                Unroutable::NoBroker
                | Unroutable::UnknownBroker { .. }
                | Unroutable::UnknownTopic { .. }
                | Unroutable::UnknownPartition { .. } => Disposition::Fatal,
            },
            Self::Decode { .. } | Self::Inexpressible { .. } => Disposition::Fatal,
        }
    }

    /// A suggested fix for the user, if one is known.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            // Point to `advertised.listeners`, because the address of a broker with a known id came from the cluster's
            // metadata, not from the bootstrap list.
            Self::Connect { broker: Broker { id: Some(_), .. }, .. } => Some(
                "start the broker; if it runs, its advertised.listeners must name an address that can be reached from here",
            ),
            Self::Connect { .. } | Self::NoBootstrap { .. } => {
                Some("start the broker, or name its listener as the bootstrap server")
            }
            Self::Connection { cause, .. } => cause.remedy(),
            Self::Send { cause: SendError::Closed(cause), .. } => cause.remedy(),
            Self::Send { cause: SendError::Unsupported(Unsupported { api, .. }), .. }
                if *api == ApiKey::Metadata =>
            {
                Some("this is no broker's listener, perhaps a controller's; name a broker's")
            }
            Self::Send { cause: SendError::Unsupported(_), .. } | Self::Inexpressible { .. } => {
                Some("a newer broker is needed for it")
            }
            Self::Send { .. } | Self::Decode { .. } | Self::Rebootstrap { .. } => None,
            Self::TimedOut { last, .. } => match last {
                Some(last) => last.remedy(),
                None => Some("check that the broker is alive, or allow more time"),
            },
            Self::Unroutable(cause) => cause.remedy(),
        }
    }

    /// Whether the TLS handshake or SASL authentication has failed. Retrying is useless without different settings or
    /// credentials.
    pub fn is_authentication(&self) -> bool {
        let (Self::Connection { cause, .. } | Self::Send { cause: SendError::Closed(cause), .. }) =
            self
        else {
            return false;
        };
        matches!(cause, ConnectionError::Tls { .. } | ConnectionError::Login { .. })
    }

    /// Whether no broker could be reached, or none answered in time.
    pub fn is_unreachable(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::NoBootstrap { .. } => true,
            Self::TimedOut { .. } => true,
            Self::Connection { cause, .. } | Self::Send { cause: SendError::Closed(cause), .. } => {
                cause.disposition() == Disposition::Retriable
            }
            Self::Send { .. }
            | Self::Decode { .. }
            | Self::Rebootstrap { .. }
            | Self::Unroutable(_)
            | Self::Inexpressible { .. } => false,
        }
    }
}

/// The resource that a result or an error refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Subject {
    /// The request as a whole.
    Request,
    /// The cluster.
    Cluster,
    /// A topic by name.
    Topic(String),
    /// A topic by id.
    TopicId(TopicId),
    /// A partition.
    Partition {
        /// The topic's name.
        topic: String,
        /// The partition index.
        partition: i32,
    },
    /// A broker.
    Broker(BrokerId),
    /// A group of consumers.
    Group(String),
    /// A member of a group.
    Member(String),
    /// A transactional id.
    TransactionalId(String),
    /// A log directory of a broker.
    LogDir {
        /// The broker.
        broker: BrokerId,
        /// The directory's path on that broker.
        path: String,
    },
    /// A config resource, e.g. `topic orders` or `broker 1`.
    Resource(String),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request => f.write_str("the request"),
            Self::Cluster => f.write_str("the cluster"),
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::TopicId(id) => write!(f, "topic id {id}"),
            Self::Partition { topic, partition } => write!(f, "partition {topic}-{partition}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Group(id) => write!(f, "group {id}"),
            Self::Member(id) => write!(f, "member {id}"),
            Self::TransactionalId(id) => write!(f, "transactional id {id}"),
            Self::LogDir { broker, path } => write!(f, "log directory {path} of broker {broker}"),
            Self::Resource(text) => f.write_str(text),
        }
    }
}

/// An error code from a broker's response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Refusal {
    /// The API.
    pub api: ApiKey,
    /// The broker that responded, if known.
    pub broker: Option<Broker>,
    /// The resource that the error refers to.
    pub subject: Subject,
    /// Kafka's error code.
    pub code: i16,
    /// The broker's error message.
    pub message: Option<String>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.subject)?;
        let name = ErrorCode::from_code(self.code).map(ErrorCode::name);
        match (&self.message, name) {
            (Some(message), Some(name)) => write!(f, "{message} [{name}]")?,
            (Some(message), None) => write!(f, "{message} [error {}]", self.code)?,
            (None, _) => f.write_str(&code_text(self.code))?,
        }
        write!(f, " ({}", self.api.name())?;
        if let Some(broker) = &self.broker {
            write!(f, ", {broker}")?;
        }
        f.write_str(")")
    }
}

impl Refusal {
    /// Builds the error from a response's code and message. Returns `None` if the code means success.
    pub fn from_code(
        api: ApiKey,
        subject: impl FnOnce() -> Subject,
        code: i16,
        message: Option<&str>,
    ) -> Option<Self> {
        if code == ErrorCode::None.code() {
            return None;
        }
        // Treat an empty message as missing. A broker that has no details sends either an empty message or the error
        // code's generic text.
        let message = message.filter(|text| !text.is_empty()).map(str::to_owned);
        Some(Self { api, broker: None, subject: subject(), code, message })
    }

    /// Kafka's error code, if this client knows it.
    pub fn error_code(&self) -> Option<ErrorCode> {
        ErrorCode::from_code(self.code)
    }

    /// Whether trying again can help.
    pub fn disposition(&self) -> Disposition {
        if self.error_code() == Some(ErrorCode::TransactionAbortable) {
            return Disposition::Abortable;
        }
        match super::retry::advice_for(self.code) {
            super::retry::Advice::GiveUp => Disposition::Fatal,
            super::retry::Advice::Again | super::retry::Advice::RefreshAndAgain => {
                Disposition::Retriable
            }
        }
    }

    /// A suggested fix for the user, if one is known.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self.error_code()? {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
                "`headwater topic list` shows which topics exist"
            }
            ErrorCode::TopicAlreadyExists | ErrorCode::KafkaStorageError
                if self.api == ApiKey::Tier =>
            {
                return None;
            }
            ErrorCode::TopicAlreadyExists => "choose another name, or pass --if-not-exists",
            ErrorCode::InvalidReplicationFactor => {
                "ask for at most as many replicas as there are live brokers (`headwater cluster describe`)"
            }
            // Do not suggest the naming rules for a well-formed name. The broker also rejects names that are reserved
            // or collide with others.
            ErrorCode::InvalidTopicException if self.subject.has_valid_topic_name() => return None,
            ErrorCode::InvalidTopicException => {
                "a topic's name has 1 to 249 letters, digits, dots, underscores and hyphens"
            }
            ErrorCode::InvalidConfig if matches!(self.api, ApiKey::Mirror | ApiKey::Tier) => {
                return None;
            }
            ErrorCode::InvalidConfig => "`headwater config list` shows the names and defaults",
            ErrorCode::SecurityDisabled => {
                "set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer on every node"
            }
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::DelegationTokenAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed => {
                "use a principal with the permission, or grant it by an ACL"
            }
            ErrorCode::NotController
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::ThrottlingQuotaExceeded => "try again in a moment",
            ErrorCode::OffsetOutOfRange => "give an offset between the log's start and its end",
            ErrorCode::GroupIdNotFound => "`headwater group list` shows which groups exist",
            ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
                "stop the group's members first; `headwater group members GROUP` shows them"
            }
            ErrorCode::GroupSubscribedToTopic => {
                "stop the members that are subscribed to the topic first"
            }
            ErrorCode::TransactionalIdNotFound => {
                "`headwater transaction list` shows which ids exist"
            }
            ErrorCode::InvalidTransactionTimeout => {
                "transaction.timeout.ms must not be above the brokers' transaction.max.timeout.ms"
            }
            ErrorCode::DelegationTokenAuthDisabled => {
                "set delegation.token.secret.key on all nodes"
            }
            ErrorCode::DelegationTokenRequestNotAllowed => {
                "log in with SASL or a certificate, and not with a token"
            }
            ErrorCode::TopicDeletionDisabled => "set delete.topic.enable=true on the brokers",
            _ => return None,
        })
    }
}

/// The reason why an admin call failed for one of its items.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The request got no usable response.
    #[error("{0}")]
    Call(#[from] CallError),
    /// The broker returned an error code.
    #[error("{0}")]
    Refused(#[from] Refusal),
    /// The broker's response omits the item.
    #[error("{subject}: the broker's answer to {} does not mention it", .api.name())]
    NotAnswered {
        /// The API.
        api: ApiKey,
        /// The requested item that is missing from the response.
        subject: Subject,
    },
}

impl AdminError {
    /// Whether trying again can help.
    pub fn disposition(&self) -> Disposition {
        match self {
            Self::Call(error) => error.disposition(),
            Self::Refused(refusal) => refusal.disposition(),
            Self::NotAnswered { .. } => Disposition::Fatal,
        }
    }

    /// A suggested fix for the user, if one is known.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Call(error) => error.remedy(),
            Self::Refused(refusal) => refusal.remedy(),
            Self::NotAnswered { .. } => None,
        }
    }

    /// Kafka's error code, if a broker sent one that this client knows.
    pub fn error_code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(refusal) => refusal.error_code(),
            Self::Call(CallError::TimedOut { last: Some(last), .. }) => last.error_code(),
            Self::Call(CallError::Unroutable(Unroutable::NoCoordinator { code, .. })) => {
                code.and_then(ErrorCode::from_code)
            }
            Self::Call(_) | Self::NotAnswered { .. } => None,
        }
    }

    /// Whether no broker could be reached, or none answered in time.
    pub fn is_unreachable(&self) -> bool {
        matches!(self, Self::Call(error) if error.is_unreachable())
    }
}

fn code_text(code: i16) -> String {
    match ErrorCode::from_code(code) {
        // Add "does not exist", which is clearer than the code's name to a user who has just typed the topic name.
        Some(known @ (ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)) => {
            format!("does not exist [{}]", known.name())
        }
        Some(known) => known.name().to_owned(),
        None => format!("error {code}, which this client does not know"),
    }
}

fn failed_step(api: ApiKey, cause: &ConnectionError) -> &'static str {
    match cause {
        ConnectionError::Tls { .. } | ConnectionError::Login { .. } => "the connection",
        _ => api.name(),
    }
}

fn last_text(last: &Option<Box<AdminError>>) -> String {
    match last {
        Some(error) => format!("; last failure: {error}"),
        None => String::new(),
    }
}

impl Subject {
    fn has_valid_topic_name(&self) -> bool {
        let (Self::Topic(name) | Self::Partition { topic: name, .. }) = self else { return false };
        (1..=249).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_for_names_is_given_only_for_names_that_break_it() {
        for (name, breaks) in [("a b", true), ("", true), ("__transaction_state", false)] {
            let refusal = Refusal {
                api: ApiKey::CreateTopics,
                broker: None,
                subject: Subject::Topic(name.to_owned()),
                code: ErrorCode::InvalidTopicException.code(),
                message: None,
            };
            assert_eq!(refusal.remedy().is_some(), breaks, "{name}");
        }
    }
}
