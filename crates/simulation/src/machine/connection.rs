//! The broker's side of a connection. It splits received bytes into frames, and serializes responses.

use crate::network::PipeId;
use bytes::{Buf, Bytes, BytesMut};
use headwater_log::DiskError;
use headwater_node::{Reply, ReplyPart};
use headwater_protocol::frame::{FrameError, FrameLen, PREFIX_BYTES};
use std::collections::VecDeque;

/// The maximum request size, in bytes.
const FRAME_BYTES_MAX: usize = 8 << 20;

/// The broker's end of one simulated connection.
#[derive(Debug)]
pub struct ServerConnection {
    pipe: PipeId,
    received: BytesMut,
    /// Responses that have not been written to the socket yet.
    outgoing: VecDeque<Reply>,
    /// Whether the socket's send buffer is full. If so, a retry of the write is scheduled.
    blocked: bool,
    /// Whether the peer that opened this connection is another broker.
    pub(super) is_of_broker: bool,
}

impl ServerConnection {
    /// Creates a connection on `pipe`, with empty buffers.
    pub fn new(pipe: PipeId) -> Self {
        Self {
            pipe,
            received: BytesMut::new(),
            outgoing: VecDeque::new(),
            blocked: false,
            is_of_broker: false,
        }
    }

    /// The connection's pipe.
    pub fn pipe(&self) -> PipeId {
        self.pipe
    }

    /// Buffers received bytes.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
    }

    /// Queues a response.
    pub fn push(&mut self, reply: Reply) {
        self.outgoing.push_back(reply);
    }

    /// Whether there is something to be sent.
    pub fn has_outgoing(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether the socket's send buffer is full.
    pub fn is_blocked(&self) -> bool {
        self.blocked
    }

    /// Marks the socket as full, or as writable again.
    pub fn block(&mut self, blocked: bool) {
        self.blocked = blocked;
    }

    /// Takes all queued responses as wire bytes. File ranges are read only at this point.
    ///
    /// # Errors
    /// A file cannot be read, or is shorter than the response expects.
    pub fn take_outgoing(&mut self) -> Result<Vec<Bytes>, DiskError> {
        self.outgoing.drain(..).map(Self::bytes_of).collect()
    }

    /// The next request, if it is complete and `may_begin` admits it.
    ///
    /// # Errors
    /// The bytes are not a valid frame.
    pub fn next_frame(
        &mut self,
        may_begin: impl FnOnce(&[u8]) -> bool,
    ) -> Result<Option<Bytes>, FrameError> {
        take_frame(&mut self.received, FRAME_BYTES_MAX, may_begin)
    }

    fn bytes_of(reply: Reply) -> Result<Bytes, DiskError> {
        let mut bytes = BytesMut::new();
        for part in reply.into_parts() {
            match part {
                ReplyPart::Memory(part) => bytes.extend_from_slice(&part),
                ReplyPart::File(slice) => {
                    let part = slice.read(slice.length as usize)?;
                    if part.len() < slice.length as usize {
                        let cause = std::io::ErrorKind::UnexpectedEof;
                        return Err(DiskError::new("read", slice.file.path(), cause));
                    }
                    bytes.extend_from_slice(&part);
                }
            }
        }
        Ok(bytes.freeze())
    }
}

/// Takes the first frame out of `bytes`, if the frame is complete and `is_wanted` returns true for it.
pub(crate) fn take_frame(
    bytes: &mut BytesMut,
    bytes_max: usize,
    is_wanted: impl FnOnce(&[u8]) -> bool,
) -> Result<Option<Bytes>, FrameError> {
    let Some(prefix) = bytes.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let length = FrameLen::parse(*prefix, bytes_max)?.bytes();
    if !bytes.get(PREFIX_BYTES..PREFIX_BYTES + length).is_some_and(is_wanted) {
        return Ok(None);
    }
    bytes.advance(PREFIX_BYTES);
    Ok(Some(bytes.split_to(length).freeze()))
}
