//! The gRPC client.

use super::{
    CommandRequest, CommandResponse, FollowRequest, HeartbeatRequest, HeartbeatResponse,
    MESSAGE_BYTES_MAX, MetadataChunk, MetadataRequest, RaftMessage, STREAM_QUEUE_MAX,
    SnapshotChunk, SnapshotRequest, VoterReport, incarnation,
};
use crate::driver::Incarnation;
use crate::generated::controller::cluster_client::ClusterClient;
use crate::generated::controller::quorum_client::QuorumClient;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::Stream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

/// How long connecting may take.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval of keep-alive pings on an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// The timeout of a keep-alive ping. After it, the connection closes and all its pending calls fail.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

// A dead connection must close within 3 s. By then another controller leads (an election takes up to 2 s), and calls
// must go there.
const _: () = assert!(KEEP_ALIVE.as_millis() + KEEP_ALIVE_TIMEOUT.as_millis() <= 3_000);

/// A client for another controller of the cluster. It connects on first use, and reconnects when needed.
#[derive(Clone, Debug)]
pub struct Peer {
    quorum: QuorumClient<Channel>,
    /// The client for broker heartbeats.
    sessions: ClusterClient<Channel>,
    /// The client for commands. It has its own connection, because a connection carries a limited number of concurrent
    /// calls, and commands may wait for long.
    cluster: ClusterClient<Channel>,
    /// The calling process.
    caller: Incarnation,
}

/// A stream of the messages sent into a channel.
struct Messages(mpsc::Receiver<RaftMessage>);

impl Stream for Messages {
    type Item = RaftMessage;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<RaftMessage>> {
        self.0.poll_recv(context)
    }
}

impl Peer {
    /// Creates a client for the controller at an address like `http://host:9093`, without checking that node's
    /// identity. Must be called within a tokio runtime.
    ///
    /// # Errors
    ///
    /// The address is invalid.
    pub fn new(address: String) -> Result<Self, tonic::transport::Error> {
        let endpoint = endpoint(address)?.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true);
        Ok(Self::over(endpoint.connect_lazy(), endpoint.connect_lazy(), Incarnation::default()))
    }

    pub(super) fn over(channel: Channel, for_commands: Channel, caller: Incarnation) -> Self {
        let quorum = QuorumClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let sessions = ClusterClient::new(channel);
        let cluster = ClusterClient::new(for_commands)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        Self { quorum, sessions, cluster, caller }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        incarnation::write(request.metadata_mut(), self.caller);
        request
    }

    /// Checks that `address` is a valid gRPC endpoint URI, without connecting to it.
    ///
    /// # Errors
    ///
    /// The address is invalid.
    pub(crate) fn check(address: &str) -> Result<(), tonic::transport::Error> {
        Endpoint::from_shared(address.to_owned()).map(|_| ())
    }

    /// Opens a stream of Raft messages. Messages may be dropped if the channel is full, because Raft resends them. The
    /// future ends with the stream.
    pub fn messages(
        &self,
    ) -> (mpsc::Sender<RaftMessage>, impl Future<Output = Result<(), Status>> + Send + use<>) {
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE_MAX);
        let (mut quorum, request) = (self.quorum.clone(), self.request(Messages(receiver)));
        let stream = async move { quorum.messages(request).await.map(|_| ()) };
        (sender, stream)
    }

    /// Opens a stream on which the peer sends its Raft messages to this node.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached.
    pub async fn follow(&self, request: FollowRequest) -> Result<Streaming<RaftMessage>, Status> {
        Ok(self.quorum.clone().follow(self.request(request)).await?.into_inner())
    }

    /// Requests a metadata snapshot from the peer, and returns the stream of its chunks.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached or refuses.
    pub async fn snapshot(
        &self,
        request: SnapshotRequest,
    ) -> Result<Streaming<SnapshotChunk>, Status> {
        Ok(self.quorum.clone().snapshot(self.request(request)).await?.into_inner())
    }

    /// Sends this node's report to a listed voter, and returns that voter's report.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached. The code is `FailedPrecondition` if its release is too old.
    pub async fn introduce(&self, report: VoterReport) -> Result<VoterReport, Status> {
        Ok(self.exchange_reports(report).await?.1)
    }

    /// Like [`Peer::introduce`], but also returns the incarnation of the process that has answered.
    pub(crate) async fn exchange_reports(
        &self,
        report: VoterReport,
    ) -> Result<(Incarnation, VoterReport), Status> {
        let response = self.quorum.clone().introduce(self.request(report)).await?;
        match incarnation::read(response.metadata()) {
            Some(responder) => Ok((responder, response.into_inner())),
            None => Err(Status::failed_precondition(incarnation::TOO_OLD)),
        }
    }

    /// Registers a broker.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached.
    pub async fn register(&self, request: CommandRequest) -> Result<CommandResponse, Status> {
        Ok(self.cluster.clone().register(self.request(request)).await?.into_inner())
    }

    /// Keeps a broker's session alive.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached.
    pub async fn heartbeat(&self, request: HeartbeatRequest) -> Result<HeartbeatResponse, Status> {
        Ok(self.sessions.clone().heartbeat(self.request(request)).await?.into_inner())
    }

    /// Forwards a command.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached.
    pub async fn submit(&self, request: CommandRequest) -> Result<CommandResponse, Status> {
        Ok(self.cluster.clone().submit(self.request(request)).await?.into_inner())
    }

    /// Opens a stream of metadata updates.
    ///
    /// # Errors
    ///
    /// The peer cannot be reached or refuses.
    pub async fn metadata(
        &self,
        request: MetadataRequest,
    ) -> Result<Streaming<MetadataChunk>, Status> {
        Ok(self.cluster.clone().metadata(self.request(request)).await?.into_inner())
    }
}

/// The URL of the controller at `host:port`.
pub(crate) fn url(address: &str) -> String {
    format!("http://{address}")
}

/// Builds an endpoint with the HTTP/2 keep-alive settings that all controller connections use.
pub(super) fn endpoint(url: String) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(url)?
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}
