//! The gRPC server.

use super::{
    CommandRequest, CommandResponse, FollowRequest, HeartbeatRequest, HeartbeatResponse,
    MESSAGE_BYTES_MAX, MetadataChunk, MetadataRequest, RaftMessage, STREAM_QUEUE_MAX,
    SnapshotChunk, SnapshotRequest, VoterReport, incarnation,
};
use crate::driver::Incarnation;
use crate::generated::controller::RaftAck;
use crate::generated::controller::cluster_server::{Cluster, ClusterServer};
use crate::generated::controller::quorum_server::{Quorum, QuorumServer};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tonic::codegen::tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

/// The maximum number of concurrent calls on one connection. The client queues further calls.
const STREAMS_MAX: u32 = 256;

/// The maximum size of one call's headers, in bytes.
const HEADER_BYTES_MAX: u32 = 8 * 1024;

/// The interval and the timeout of keep-alive pings to an idle caller.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

/// The channel for a response. Dropping it responds with "unavailable".
pub type Reply<T> = oneshot::Sender<Result<T, Status>>;

/// The calls that a controller serves to its peers. Each method passes its argument to the controller's thread and
/// returns at once. `caller` is the calling process.
pub trait Service: Send + Sync + 'static {
    /// Handles a Raft message. Returns `false` if the queue is full. The stream then ends, and the peer's Raft resends.
    fn raft_message(&self, caller: Incarnation, message: RaftMessage) -> bool;

    /// Handles a peer's request for a snapshot, by sending the snapshot's chunks to `out`.
    fn snapshot(
        &self,
        caller: Incarnation,
        request: SnapshotRequest,
        out: mpsc::Sender<Result<SnapshotChunk, Status>>,
    );

    /// Handles a configured voter's introductory report. The reply describes this node's metadata directory.
    fn introduce(&self, _caller: Incarnation, report: VoterReport, reply: Reply<VoterReport>) {
        drop((report, reply));
    }

    /// An observer that has no listener requests its Raft messages as a response stream. Send them into `out`.
    fn follow(
        &self,
        _caller: Incarnation,
        request: FollowRequest,
        out: mpsc::Sender<Result<RaftMessage, Status>>,
    ) {
        drop((request, out));
    }

    /// Called when a stream of Raft messages ends because a message is too large or cannot be decoded.
    fn malformed(&self, _status: &Status) {}

    /// Handles a broker's registration.
    fn register(&self, request: CommandRequest, reply: Reply<CommandResponse>);

    /// A broker sends a heartbeat.
    fn heartbeat(
        &self,
        caller: Incarnation,
        request: HeartbeatRequest,
        reply: Reply<HeartbeatResponse>,
    );

    /// Handles a command that a broker has forwarded.
    fn submit(&self, caller: Incarnation, request: CommandRequest, reply: Reply<CommandResponse>);

    /// Handles a broker's subscription to the metadata log. Entries are streamed to `out` until the broker stops
    /// listening.
    fn metadata(&self, request: MetadataRequest, out: mpsc::Sender<Result<MetadataChunk, Status>>);

    /// This process's incarnation, which the response to an introduction carries.
    fn incarnation(&self) -> Incarnation;

    /// Called when a call is refused, because the caller's release is too old.
    fn too_old(&self, _status: &Status) {}
}

/// Returns a router that serves the `Quorum` and `Cluster` gRPC services.
pub fn router<S: Service>(service: Arc<S>) -> tonic::transport::server::Router {
    let shared = Shared(service);
    tonic::transport::Server::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .add_service(QuorumServer::new(shared.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(ClusterServer::new(shared).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

struct Shared<S>(Arc<S>);

impl<S: Service> Shared<S> {
    /// Identifies the calling process, or refuses the call.
    fn caller<T>(&self, request: &Request<T>) -> Result<Incarnation, Status> {
        incarnation::read(request.metadata()).ok_or_else(|| {
            let status = Status::failed_precondition(incarnation::TOO_OLD);
            self.0.too_old(&status);
            status
        })
    }
}

impl<S> Clone for Shared<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// The items of a streaming response.
#[derive(Debug)]
pub struct ResponseStream<T>(mpsc::Receiver<Result<T, Status>>);

impl<T> Stream for ResponseStream<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context)
    }
}

async fn await_response<T>(
    answer: oneshot::Receiver<Result<T, Status>>,
) -> Result<Response<T>, Status> {
    let unavailable = |_| Status::unavailable("the controller has stopped");
    answer.await.map_err(unavailable)?.map(Response::new)
}

#[tonic::async_trait]
impl<S: Service> Quorum for Shared<S> {
    type SnapshotStream = ResponseStream<SnapshotChunk>;
    type FollowStream = ResponseStream<RaftMessage>;

    async fn follow(
        &self,
        request: Request<FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE_MAX);
        self.0.follow(self.caller(&request)?, request.into_inner(), sender);
        Ok(Response::new(ResponseStream(receiver)))
    }

    async fn messages(
        &self,
        request: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<RaftAck>, Status> {
        let caller = self.caller(&request)?;
        let mut messages = request.into_inner();
        // Report an error as malformed input only if its `source()` is `None`. An error with an underlying cause comes
        // from a broken connection.
        let note = |status: &Status| {
            if std::error::Error::source(status).is_none() {
                self.0.malformed(status);
            }
        };
        while let Some(message) = messages.message().await.inspect_err(note)? {
            if !self.0.raft_message(caller, message) {
                return Err(Status::resource_exhausted("too many messages wait"));
            }
        }
        Ok(Response::new(RaftAck {}))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let (sender, receiver) = mpsc::channel(2);
        self.0.snapshot(self.caller(&request)?, request.into_inner(), sender);
        Ok(Response::new(ResponseStream(receiver)))
    }

    async fn introduce(
        &self,
        request: Request<VoterReport>,
    ) -> Result<Response<VoterReport>, Status> {
        let (reply, answer) = oneshot::channel();
        self.0.introduce(self.caller(&request)?, request.into_inner(), reply);
        let mut response = await_response(answer).await?;
        incarnation::write(response.metadata_mut(), self.0.incarnation());
        Ok(response)
    }
}

#[tonic::async_trait]
impl<S: Service> Cluster for Shared<S> {
    type MetadataStream = ResponseStream<MetadataChunk>;

    async fn register(
        &self,
        request: Request<CommandRequest>,
    ) -> Result<Response<CommandResponse>, Status> {
        let (reply, answer) = oneshot::channel();
        self.caller(&request)?;
        self.0.register(request.into_inner(), reply);
        await_response(answer).await
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let (reply, answer) = oneshot::channel();
        self.0.heartbeat(self.caller(&request)?, request.into_inner(), reply);
        await_response(answer).await
    }

    async fn submit(
        &self,
        request: Request<CommandRequest>,
    ) -> Result<Response<CommandResponse>, Status> {
        let (reply, answer) = oneshot::channel();
        self.0.submit(self.caller(&request)?, request.into_inner(), reply);
        await_response(answer).await
    }

    async fn metadata(
        &self,
        request: Request<MetadataRequest>,
    ) -> Result<Response<Self::MetadataStream>, Status> {
        let (sender, receiver) = mpsc::channel(STREAM_QUEUE_MAX);
        self.caller(&request)?;
        self.0.metadata(request.into_inner(), sender);
        Ok(Response::new(ResponseStream(receiver)))
    }
}
