//! A mock controller for testing gRPC connections.

use super::*;
use crate::driver::Incarnation;
use crate::first_start::{MetadataDirRecord, Profile, Report, Stage, Voter, VoterSet};
use crate::generated::controller::RaftAck;
use crate::generated::controller::quorum_server::{Quorum, QuorumServer};
use headwater_metadata::command::{CommandReply, encode_outcome};
use headwater_types::{BrokerId, Uuid};
use std::net::{Shutdown, SocketAddr};
use std::sync::{Arc, Mutex};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::StreamExt;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

fn voters(cluster: &str) -> VoterSet {
    let voters = vec![Voter { node: BrokerId(1), folder: Uuid([1; 16]) }];
    VoterSet { cluster_id: cluster.to_owned(), voters, recovered_term: 0 }
}

pub fn quorum_name(cluster: &str) -> String {
    voters(cluster).name()
}

/// Builds the report with which `node` introduces itself: as a member of `cluster`, or with an empty metadata directory
/// if `cluster` is `None`.
pub fn report(node: i32, cluster: Option<&str>) -> Report {
    let stage = cluster.map(voters).map_or(Stage::Empty, Stage::Committed);
    let record = MetadataDirRecord { folder: Uuid([1; 16]), cluster_id: String::new(), stage };
    let mut report = Report::new(BrokerId(node), record, Profile::default());
    report.view.members.extend(cluster.and(report.raft_id()));
    report
}

/// A mock controller that responds to introductions. After receiving its first command, it drops its connections
/// without a response.
pub struct MockController {
    pub report: Mutex<Report>,
    pub commands: Mutex<Vec<Vec<u8>>>,
    sockets: Mutex<Vec<std::net::TcpStream>>,
}

impl MockController {
    pub fn start(report: Report) -> (Arc<Self>, SocketAddr) {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap();
        let own = Arc::new(Self {
            report: report.into(),
            commands: Mutex::default(),
            sockets: Mutex::default(),
        });
        let accepting = Arc::clone(&own);
        let incoming = incoming.map(move |socket| accepting.accept(socket?));
        tokio::spawn(router(Arc::clone(&own)).serve_with_incoming(incoming));
        (own, address)
    }

    /// Keeps a clone of the accepted socket, so that `cut` can shut the connection down.
    fn accept(&self, socket: TcpStream) -> std::io::Result<TcpStream> {
        let socket = socket.into_std()?;
        self.sockets.lock().unwrap().push(socket.try_clone()?);
        TcpStream::from_std(socket)
    }

    pub fn cut(&self) {
        for socket in self.sockets.lock().unwrap().drain(..) {
            socket.shutdown(Shutdown::Both).unwrap();
        }
    }
}

/// A controller of a release before 0.1.4. It answers an introduction without an incarnation.
pub struct OldController(pub Report);

impl OldController {
    pub fn start(self) -> SocketAddr {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap();
        let router = tonic::transport::Server::builder().add_service(QuorumServer::new(self));
        tokio::spawn(router.serve_with_incoming(incoming));
        address
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Quorum for OldController {
    type SnapshotStream = server::ResponseStream<SnapshotChunk>;
    type FollowStream = server::ResponseStream<RaftMessage>;

    async fn introduce(&self, _: Request<VoterReport>) -> Answer<VoterReport> {
        Ok(Response::new(self.0.to_wire()))
    }

    async fn messages(&self, _: Request<Streaming<RaftMessage>>) -> Answer<RaftAck> {
        Err(Status::unimplemented("messages"))
    }

    async fn snapshot(&self, _: Request<SnapshotRequest>) -> Answer<Self::SnapshotStream> {
        Err(Status::unimplemented("snapshot"))
    }

    async fn follow(&self, _: Request<FollowRequest>) -> Answer<Self::FollowStream> {
        Err(Status::unimplemented("follow"))
    }
}

impl Service for MockController {
    fn incarnation(&self) -> Incarnation {
        Incarnation::new(1)
    }

    fn introduce(&self, _: Incarnation, asking: VoterReport, reply: Reply<VoterReport>) {
        assert!(Report::from_wire(asking).is_some());
        let _ = reply.send(Ok(self.report.lock().unwrap().to_wire()));
    }

    fn submit(&self, _: Incarnation, request: CommandRequest, reply: Reply<CommandResponse>) {
        let mut commands = self.commands.lock().unwrap();
        commands.push(request.command.into());
        if commands.len() == 1 {
            self.cut();
        }
        let done = encode_outcome(&Ok(CommandReply::Done)).into();
        let _ = reply.send(Ok(CommandResponse { reply: done, ..Default::default() }));
    }

    fn raft_message(&self, _: Incarnation, _: RaftMessage) -> bool {
        true
    }

    fn snapshot(
        &self,
        _: Incarnation,
        _: SnapshotRequest,
        _: mpsc::Sender<Result<SnapshotChunk, Status>>,
    ) {
    }

    fn register(&self, _: CommandRequest, _: Reply<CommandResponse>) {}

    fn heartbeat(&self, _: Incarnation, _: HeartbeatRequest, _: Reply<HeartbeatResponse>) {}

    fn metadata(&self, _: MetadataRequest, _: mpsc::Sender<Result<MetadataChunk, Status>>) {}
}
