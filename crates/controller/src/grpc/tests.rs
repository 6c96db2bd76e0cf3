//! Tests the client and the server over a real socket.

use super::*;
use crate::driver::Incarnation;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Status};

#[derive(Default)]
struct Fake {
    messages: Mutex<Vec<u64>>,
    /// The errors with which streams of Raft messages have ended.
    malformed: Mutex<Vec<Code>>,
    /// The reply handles of commands that this fake deliberately leaves unanswered.
    held: Mutex<Vec<Reply<CommandResponse>>>,
}

impl Service for Fake {
    fn incarnation(&self) -> Incarnation {
        Incarnation::new(1)
    }

    fn raft_message(&self, _: Incarnation, message: RaftMessage) -> bool {
        let mut messages = self.messages.lock().unwrap();
        messages.push(message.index);
        messages.len() < 3
    }

    fn snapshot(
        &self,
        _: Incarnation,
        request: SnapshotRequest,
        out: mpsc::Sender<Result<SnapshotChunk, Status>>,
    ) {
        let chunk = SnapshotChunk { position: request.position, ..SnapshotChunk::default() };
        let _ = out.try_send(Ok(chunk));
    }

    fn malformed(&self, status: &Status) {
        self.malformed.lock().unwrap().push(status.code());
    }

    fn register(&self, request: CommandRequest, reply: Reply<CommandResponse>) {
        let response = CommandResponse { reply: request.command, ..CommandResponse::default() };
        let _ = reply.send(Ok(response));
    }

    fn heartbeat(
        &self,
        _: Incarnation,
        request: HeartbeatRequest,
        reply: Reply<HeartbeatResponse>,
    ) {
        if request.broker_id > 0 {
            let _ = reply.send(Ok(HeartbeatResponse::default()));
        }
    }

    fn submit(&self, _: Incarnation, request: CommandRequest, reply: Reply<CommandResponse>) {
        if request.command.is_empty() {
            return self.held.lock().unwrap().push(reply);
        }
        let _ = reply.send(Err(Status::aborted("no")));
    }

    fn metadata(&self, request: MetadataRequest, out: mpsc::Sender<Result<MetadataChunk, Status>>) {
        for offset in request.from_offset..request.from_offset + 3 {
            let _ = out.try_send(Ok(MetadataChunk { offset, ..MetadataChunk::default() }));
        }
    }
}

#[test]
fn every_call_gets_through() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap();
        let service = Arc::new(Fake::default());
        let server = tokio::spawn(router(Arc::clone(&service)).serve_with_incoming(incoming));
        let peer = Peer::new(format!("http://{address}")).unwrap();

        let command = CommandRequest { command: vec![1, 2].into(), ..CommandRequest::default() };
        assert_eq!(peer.register(command.clone()).await.unwrap().reply, [1u8, 2][..]);
        assert_eq!(peer.submit(command).await.unwrap_err().code(), tonic::Code::Aborted);
        let dropped = peer.heartbeat(HeartbeatRequest::default()).await.unwrap_err();
        assert_eq!(dropped.code(), tonic::Code::Unavailable);

        let request = MetadataRequest { from_offset: 5, ..MetadataRequest::default() };
        let mut chunks = peer.metadata(request).await.unwrap();
        let mut offsets = Vec::new();
        while let Some(chunk) = chunks.message().await.unwrap() {
            offsets.push(chunk.offset);
        }
        assert_eq!(offsets, [5, 6, 7]);
        let request = SnapshotRequest { position: 9, ..SnapshotRequest::default() };
        let mut chunks = peer.snapshot(request).await.unwrap();
        assert_eq!(chunks.message().await.unwrap().unwrap().position, 9);

        let (sender, stream) = peer.messages();
        for index in 1..=3 {
            sender.send(RaftMessage { index, ..RaftMessage::default() }).await.unwrap();
        }
        let refused = stream.await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        assert_eq!(*service.messages.lock().unwrap(), [1, 2, 3]);
        server.abort();
    });
}

#[test]
fn heartbeats_do_not_wait_for_commands() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap();
        let service = Arc::new(Fake::default());
        let server = tokio::spawn(router(Arc::clone(&service)).serve_with_incoming(incoming));
        let peer = Peer::new(format!("http://{address}")).unwrap();
        // Send more commands than one connection can have in flight. The heartbeat below must still get through.
        for _ in 0..1_000 {
            let peer = peer.clone();
            tokio::spawn(async move { peer.submit(CommandRequest::default()).await });
        }
        while service.held.lock().unwrap().len() < 100 {
            tokio::task::yield_now().await;
        }
        let heartbeat = HeartbeatRequest { broker_id: 1, ..HeartbeatRequest::default() };
        peer.heartbeat(heartbeat).await.unwrap();
        server.abort();
    });
}

#[test]
fn a_peer_that_falls_silent_loses_its_connection() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        // This listener accepts the connection and never responds.
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = Peer::new(format!("http://{}", silent.local_addr().unwrap())).unwrap();
        let (_sender, stream) = peer.messages();
        assert!(stream.await.is_err());
    });
}

#[tokio::test]
async fn a_malformed_and_an_oversized_message_are_refused_and_the_listener_goes_on() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let service = Arc::new(Fake::default());
    let (metadata, places) = (Arc::new(Arc::default), tokio::sync::Semaphore::new(8).into());
    let acls = Arc::new(Arc::default);
    let incoming =
        Acceptor { guard: None, metadata, acls, permits: places, on_refused: |_, _: &str| {} }
            .open(listener);
    tokio::spawn(router(Arc::clone(&service)).serve_with_incoming(incoming));
    let mut client =
        tonic::client::Grpc::new(Endpoint::from_shared(address).unwrap().connect_lazy());
    // `send` encodes raw bytes as Protobuf field 1. In both request types that field is the cluster id, so bytes that
    // are not UTF-8 make the request malformed.
    let mut send = async |path, cluster_id: bytes::Bytes| {
        client.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<bytes::Bytes, ()>::default();
        let path = PathAndQuery::from_static(path);
        let mut request = tonic::Request::new(cluster_id);
        incarnation::write(request.metadata_mut(), Incarnation::new(2));
        let answer = client.unary(request, path, codec).await;
        answer.map(drop).map_err(|status| status.code())
    };
    // Subtract five bytes for the protobuf field's tag and length prefix.
    let oversized = bytes::Bytes::from(vec![b'c'; MESSAGE_BYTES_MAX - 5 + 1]);
    assert_eq!(prost::Message::encoded_len(&oversized), MESSAGE_BYTES_MAX + 1);
    for path in ["/headwater.controller.Quorum/Messages", "/headwater.controller.Cluster/Register"]
    {
        assert_eq!(send(path, vec![0xff].into()).await, Err(Code::Internal), "{path}");
        assert_eq!(send(path, oversized.clone()).await, Err(Code::OutOfRange), "{path}");
        assert_eq!(send(path, "c".into()).await, Ok(()), "{path}");
    }
    assert_eq!(*service.malformed.lock().unwrap(), [Code::Internal, Code::OutOfRange]);
    assert_eq!(service.messages.lock().unwrap().len(), 1, "only the sound one has arrived");
}

#[tokio::test]
async fn every_call_without_an_incarnation_is_refused_with_the_upgrade_step() {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = format!("http://{}", incoming.local_addr().unwrap());
    let service = Arc::new(Fake::default());
    tokio::spawn(router(Arc::clone(&service)).serve_with_incoming(incoming));
    let mut client =
        tonic::client::Grpc::new(Endpoint::from_shared(address).unwrap().connect_lazy());
    let quorum = ["Messages", "Snapshot", "Follow", "Introduce"].map(|call| ("Quorum", call));
    let cluster = ["Register", "Heartbeat", "Submit", "Metadata"].map(|call| ("Cluster", call));
    for (name, call) in quorum.into_iter().chain(cluster) {
        client.ready().await.unwrap();
        let path = format!("/headwater.controller.{name}/{call}").parse().unwrap();
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        let refusal = client.unary(tonic::Request::new(()), path, codec).await.unwrap_err();
        assert_eq!(refusal.code(), Code::FailedPrecondition, "{call}");
        assert!(refusal.message().contains("upgrade all nodes to 0.1.4 first"), "{refusal}");
    }
    assert!(service.messages.lock().unwrap().is_empty() && service.held.lock().unwrap().is_empty());
}
