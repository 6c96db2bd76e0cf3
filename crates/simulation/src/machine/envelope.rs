//! Encodes the messages between simulated controllers. Real controllers use gRPC.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_controller::driver::Incarnation;
use headwater_controller::first_start::Report;
use headwater_controller::messages::{RaftMessage, SnapshotChunk, SnapshotRequest};
use headwater_controller::{Heartbeat, SessionState};
use headwater_metadata::command::{
    Command, CommandError, CommandOutcome, decode_outcome, encode_outcome,
};
use headwater_types::{BrokerId, EndOffset, ErrorCode};
use prost::Message as _;

/// The size of a message's length prefix, in bytes.
const LENGTH_BYTES: usize = 4;

/// A message from one controller to another.
#[derive(Debug)]
pub struct Envelope {
    /// The correlation id of a request and its response, or 0 if no response is expected.
    pub correlation_id: u64,
    /// The process that has sent the message.
    pub sender: Incarnation,
    /// The message's payload.
    pub body: Body,
}

/// The content of an [`Envelope`].
#[derive(Debug)]
pub enum Body {
    /// A Raft message.
    Raft(RaftMessage),
    /// Sent by a node that is not a voter yet. It describes the sender's metadata directory, and asks the receiver to
    /// describe its own.
    ReportRequest(Report),
    /// The response to `ReportRequest`.
    ReportResponse(Report),
    /// A voter requests a snapshot chunk.
    SnapshotRequest(SnapshotRequest),
    /// The response to `SnapshotRequest`.
    SnapshotResponse(SnapshotChunk),
    /// A command for the active controller.
    Submit(Command),
    /// The response to `Submit`, and the metadata log offset that a node must reach to see the command's effect.
    Outcome(CommandOutcome, EndOffset),
    /// A broker's heartbeat for the active controller.
    HeartbeatRequest(Heartbeat),
    /// The response to `HeartbeatRequest`.
    HeartbeatResponse(Result<SessionState, CommandError>),
}

impl Envelope {
    /// Encodes the message with its length prefix.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_u64(self.correlation_id);
        bytes.put_u64(self.sender.get());
        let kind = match &self.body {
            Body::Raft(message) => {
                bytes.put_u8(0);
                message.encode_to_vec()
            }
            Body::ReportRequest(report) => {
                bytes.put_u8(1);
                report.encode()
            }
            Body::ReportResponse(report) => {
                bytes.put_u8(2);
                report.encode()
            }
            Body::SnapshotRequest(request) => {
                bytes.put_u8(3);
                request.encode_to_vec()
            }
            Body::SnapshotResponse(piece) => {
                bytes.put_u8(4);
                piece.encode_to_vec()
            }
            Body::Submit(command) => {
                bytes.put_u8(5);
                command.encode()
            }
            Body::Outcome(outcome, end) => {
                bytes.put_u8(6);
                bytes.put_i64(end.0);
                encode_outcome(outcome)
            }
            Body::HeartbeatRequest(heartbeat) => {
                bytes.put_u8(7);
                bytes.put_i32(heartbeat.broker.0);
                bytes.put_i64(heartbeat.epoch);
                bytes.put_i64(heartbeat.applied.0);
                Vec::new()
            }
            Body::HeartbeatResponse(state) => {
                bytes.put_u8(8);
                bytes.put_i16(match state {
                    Ok(SessionState::Active) => ACTIVE,
                    Ok(SessionState::Fenced) => FENCED,
                    Err(error) => error.code.code(),
                });
                Vec::new()
            }
        };
        bytes.put_slice(&kind);
        let mut framed = BytesMut::with_capacity(LENGTH_BYTES + bytes.len());
        framed.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
        framed.put_slice(&bytes);
        framed.freeze()
    }

    /// Takes the first message from `received`, if it is complete. Returns `Some(None)` for a malformed message, which
    /// a correct peer never sends.
    pub fn take(received: &mut BytesMut) -> Option<Option<Self>> {
        let length = u32::from_be_bytes(*received.first_chunk::<LENGTH_BYTES>()?) as usize;
        if received.len() < LENGTH_BYTES + length {
            return None;
        }
        received.advance(LENGTH_BYTES);
        Some(Self::decode(received.split_to(length).freeze()))
    }

    fn decode(mut bytes: Bytes) -> Option<Self> {
        let number = bytes.try_get_u64().ok()?;
        let sender = Incarnation::new(bytes.try_get_u64().ok()?);
        let body = match bytes.try_get_u8().ok()? {
            0 => Body::Raft(RaftMessage::decode(bytes).ok()?),
            1 => Body::ReportRequest(Report::decode(&bytes)?),
            2 => Body::ReportResponse(Report::decode(&bytes)?),
            3 => Body::SnapshotRequest(SnapshotRequest::decode(bytes).ok()?),
            4 => Body::SnapshotResponse(SnapshotChunk::decode(bytes).ok()?),
            5 => Body::Submit(Command::decode(&bytes).ok()?),
            6 => {
                let end = EndOffset(bytes.try_get_i64().ok()?);
                Body::Outcome(decode_outcome(&bytes).ok()?, end)
            }
            7 => Body::HeartbeatRequest(Heartbeat {
                broker: BrokerId(bytes.try_get_i32().ok()?),
                epoch: bytes.try_get_i64().ok()?,
                applied: EndOffset(bytes.try_get_i64().ok()?),
            }),
            8 => Body::HeartbeatResponse(match bytes.try_get_i16().ok()? {
                ACTIVE => Ok(SessionState::Active),
                FENCED => Ok(SessionState::Fenced),
                code => Err(CommandError::bare(ErrorCode::from_code(code)?)),
            }),
            _ => return None,
        };
        Some(Self { correlation_id: number, sender, body })
    }
}

/// The wire codes of the session states. A heartbeat response holds either one of these or a Kafka error code, in the
/// same field.
const ACTIVE: i16 = 0;
const FENCED: i16 = i16::MAX;
