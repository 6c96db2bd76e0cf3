//! The controller's bounded input queue, and the counts of rejected input.

use super::handle::{PendingCommand, Shared, lock};
use crate::core::overloaded;
use crate::driver::{EndedJob, Incarnation};
use crate::first_start::Report;
use crate::grpc::{
    CommandRequest, CommandResponse, FollowRequest, HeartbeatRequest, HeartbeatResponse,
    MESSAGE_BYTES_MAX, MetadataChunk, MetadataRequest, RaftMessage, Reply, Service, SnapshotChunk,
    SnapshotRequest, VoterReport,
};
use crate::sessions::Heartbeat;
use headwater_metadata::command::{CommandError, encode_outcome};
use headwater_types::{BrokerId, EndOffset};
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tonic::Status;

/// The maximum number of inputs queued for the controller's thread, from all peers together.
const INPUTS_MAX: usize = 4_096;

/// The maximum total size of the queued Raft messages and commands.
const INPUT_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;

/// The maximum size of a snapshot or follow request. The largest one lists every member.
const REQUEST_BYTES_MAX: usize = 32 * 1024;

/// The maximum logged length of a rejection's detail. It is limited because it may quote a peer.
const DETAIL_CHARS_MAX: usize = 300;

/// Counts the rejected inputs from peers, by reason.
#[derive(Debug, Default)]
pub(super) struct RefusalCounts(Mutex<BTreeMap<&'static str, u64>>);

impl RefusalCounts {
    /// Counts a rejected input. Only the first rejection for each reason is logged.
    pub(super) fn record(&self, reason: &'static str, detail: impl std::fmt::Display) {
        let mut counts = lock(&self.0);
        let count = counts.entry(reason).or_default();
        *count += 1;
        if *count == 1 {
            let detail: String = detail.to_string().chars().take(DETAIL_CHARS_MAX).collect();
            tracing::warn!(
                reason,
                detail,
                "the controller refused input of a peer; further cases are only counted"
            );
        }
    }

    pub(super) fn contains(&self, reason: &str) -> bool {
        lock(&self.0).contains_key(reason)
    }

    pub(super) fn total(&self) -> u64 {
        lock(&self.0).values().sum()
    }
}

/// An event for the controller's thread, from a peer or a disk job. The semaphore permit in a variant counts its bytes
/// against the queue's size limit. The incarnation is that of the peer's process.
pub(super) enum Input {
    /// A Raft message.
    Message(Incarnation, RaftMessage, OwnedSemaphorePermit),
    /// A Raft message on a stream that this node has opened, so its sender needs no check.
    Followed(RaftMessage, OwnedSemaphorePermit),
    /// An observer that has no controller listener opens a stream to receive its Raft messages.
    Follow(Incarnation, FollowRequest, mpsc::Sender<Result<RaftMessage, Status>>),
    /// A peer requests a snapshot chunk.
    ChunkRequest(Incarnation, SnapshotRequest, mpsc::Sender<Result<SnapshotChunk, Status>>),
    /// A requested snapshot chunk, with the Raft id of its sender.
    Chunk(u64, SnapshotChunk),
    /// A node introduces itself.
    Introduction(Incarnation, Box<Report>, Reply<VoterReport>),
    /// Another node forwards a command.
    Command(Incarnation, CommandRequest, Reply<CommandResponse>, OwnedSemaphorePermit),
    /// A forwarded command that the other node did not accept.
    NotAccepted(PendingCommand),
    /// A broker heartbeat, sent to this node because the broker considers it the active controller.
    Heartbeat(Incarnation, Heartbeat, Reply<HeartbeatResponse>),
    /// The controller port at this address has refused a connection.
    ConnectionRefused(String),
    /// The client port of the broker with this Raft id has refused a connection.
    BrokerGone(u64),
    /// Another controller's address, and its response to this node's introduction.
    Report(String, Incarnation, Box<Report>),
    /// Disk work has ended.
    JobEnded(EndedJob),
}

/// Puts the gRPC server's input into the controller's queue.
#[derive(Clone)]
pub(super) struct InputQueue {
    pub(super) inputs: mpsc::Sender<Input>,
    bytes: Arc<Semaphore>,
    shared: Arc<Shared>,
    /// The `Report` that identifies this node, with `view` left unset. It is set once the node belongs to a quorum.
    identity: Arc<OnceLock<Report>>,
    /// This process.
    incarnation: Incarnation,
}

impl InputQueue {
    pub(super) fn open(
        shared: Arc<Shared>,
        incarnation: Incarnation,
    ) -> (Self, mpsc::Receiver<Input>) {
        let (inputs, receiver) = mpsc::channel(INPUTS_MAX);
        (
            Self {
                inputs,
                bytes: Arc::new(Semaphore::new(INPUT_BYTES_MAX)),
                shared,
                identity: Arc::default(),
                incarnation,
            },
            receiver,
        )
    }

    /// Stores this node's `Report`, so that the network thread can answer when a new connection asks which node this
    /// is. Otherwise that check, and the heartbeats behind it, would wait for the controller's thread.
    pub(super) fn identify_as(&self, report: Report) {
        self.identity.get_or_init(|| report);
    }

    fn identity_response(&self, request: &Report) -> Option<Report> {
        let mut own = self.identity.get().filter(|_| *request == Report::anonymous())?.clone();
        let quorum = lock(&self.shared.quorum);
        (own.view.leader, own.view.members) = (quorum.leader, quorum.members().collect());
        drop(quorum);
        let image = Arc::clone(&lock(&self.shared.image));
        let known =
            image.members().filter_map(|one| Some((one.node, one.endpoint.as_ref()?.address())));
        own.view.controllers = known.collect();
        Some(own)
    }

    /// Reserves queue space for an input of this size.
    fn reserve(&self, bytes: usize) -> Option<(mpsc::Permit<'_, Input>, OwnedSemaphorePermit)> {
        let bytes = Arc::clone(&self.bytes)
            .try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        let room = self.inputs.try_reserve().ok().zip(bytes.ok());
        if room.is_none() && !self.inputs.is_closed() {
            self.shared.refused.record("flood", "too much input waits");
        }
        room
    }

    /// Queues a message from a stream that this node has opened. If the queue is full, Raft resends the message.
    pub(super) fn followed_message(&self, message: RaftMessage) {
        if let Some((permit, bytes)) = self.reserve(message.encoded_len()) {
            permit.send(Input::Followed(message, bytes));
        }
    }

    /// Queues a small input. If the queue is full, the response channel closes and the peer retries.
    fn offer(&self, input: Input) {
        if let Some((permit, _)) = self.reserve(0) {
            permit.send(input);
        }
    }
}

impl Service for InputQueue {
    fn raft_message(&self, caller: Incarnation, message: RaftMessage) -> bool {
        let Some((permit, bytes)) = self.reserve(message.encoded_len()) else { return false };
        permit.send(Input::Message(caller, message, bytes));
        true
    }

    fn malformed(&self, status: &Status) {
        self.shared.refused.record("malformed", status.message());
    }

    fn follow(
        &self,
        caller: Incarnation,
        request: FollowRequest,
        out: mpsc::Sender<Result<RaftMessage, Status>>,
    ) {
        match request.encoded_len() <= REQUEST_BYTES_MAX {
            true => self.offer(Input::Follow(caller, request, out)),
            false => self.shared.refused.record("malformed", "a request for messages"),
        }
    }

    fn snapshot(
        &self,
        caller: Incarnation,
        request: SnapshotRequest,
        out: mpsc::Sender<Result<SnapshotChunk, Status>>,
    ) {
        match request.encoded_len() <= REQUEST_BYTES_MAX {
            true => self.offer(Input::ChunkRequest(caller, request, out)),
            false => self.shared.refused.record("malformed", "a request for a snapshot"),
        }
    }

    fn introduce(&self, caller: Incarnation, report: VoterReport, reply: Reply<VoterReport>) {
        match Report::from_wire(report) {
            Some(report) => match self.identity_response(&report) {
                Some(own) => drop(reply.send(Ok(own.to_wire()))),
                None => self.offer(Input::Introduction(caller, Box::new(report), reply)),
            },
            None => self.shared.refused.record("malformed", "an introduction"),
        }
    }

    fn register(&self, _: CommandRequest, reply: Reply<CommandResponse>) {
        let _ = reply.send(Err(Status::unimplemented("brokers register by Submit")));
    }

    fn heartbeat(
        &self,
        caller: Incarnation,
        request: HeartbeatRequest,
        reply: Reply<HeartbeatResponse>,
    ) {
        let heartbeat = Heartbeat {
            broker: BrokerId(request.broker_id),
            epoch: request.broker_epoch,
            applied: EndOffset(request.applied_offset),
        };
        self.offer(Input::Heartbeat(caller, heartbeat, reply));
    }

    fn submit(&self, caller: Incarnation, request: CommandRequest, reply: Reply<CommandResponse>) {
        match self.reserve(request.encoded_len()) {
            Some((permit, bytes)) => permit.send(Input::Command(caller, request, reply, bytes)),
            None => refuse(reply, overloaded()),
        }
    }

    fn metadata(&self, _: MetadataRequest, out: mpsc::Sender<Result<MetadataChunk, Status>>) {
        let _ = out.try_send(Err(Status::unimplemented("observers copy the metadata by Follow")));
    }

    fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    fn too_old(&self, status: &Status) {
        self.shared.refused.record("from a release that is too old", status.message());
    }
}

/// Rejects a forwarded command.
pub(super) fn refuse(reply: Reply<CommandResponse>, error: CommandError) {
    let outcome = encode_outcome(&Err(error)).into();
    let _ = reply.send(Ok(CommandResponse { reply: outcome, ..Default::default() }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::RaftEntry;
    use crate::grpc::mock::report;

    const PEER: Incarnation = Incarnation(2);

    #[test]
    fn the_check_of_a_connection_does_not_wait_for_the_controller() {
        let (input_queue, _inputs) = InputQueue::open(Arc::default(), Incarnation::new(1));
        input_queue.identify_as(report(1, Some("ours")));
        let answer_to = |request: Report| {
            let (reply, mut answer) = tokio::sync::oneshot::channel();
            input_queue.introduce(PEER, request.to_wire(), reply);
            Report::from_wire(answer.try_recv().ok()?.ok()?)
        };
        assert_eq!(answer_to(Report::anonymous()).unwrap().record, report(1, Some("ours")).record);
        assert_eq!(answer_to(report(2, None)), None, "the controller judges a real introduction");
    }

    #[test]
    fn a_flood_is_refused_and_counted_until_there_is_room() {
        let shared = Arc::new(Shared::default());
        let (input_queue, mut inputs) = InputQueue::open(Arc::clone(&shared), Incarnation::new(1));
        let entry = RaftEntry { data: vec![0; INPUT_BYTES_MAX / 100].into(), ..Default::default() };
        let large = RaftMessage { entries: vec![entry], ..Default::default() };
        assert_eq!((0..110).filter(|_| input_queue.raft_message(PEER, large.clone())).count(), 99);
        assert_eq!(shared.refused.total(), 11);
        drop(inputs.try_recv());
        assert!(input_queue.raft_message(PEER, large));
        let small =
            (0..INPUTS_MAX).filter(|_| input_queue.raft_message(PEER, RaftMessage::default()));
        assert_eq!(small.count(), INPUTS_MAX - 99);
    }
}
