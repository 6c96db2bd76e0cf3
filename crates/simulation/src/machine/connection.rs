//! The broker's side of a connection: frames out of bytes, bytes out of replies.

use crate::network::PipeId;
use bytes::{Buf, Bytes, BytesMut};
use headwater_log::DiskError;
use headwater_node::{Reply, ReplyPart};
use headwater_protocol::frame::{FrameError, FrameLen, PREFIX_BYTES};
use std::collections::VecDeque;

/// Longest request that is taken, in bytes.
const FRAME_BYTES_MAX: usize = 8 << 20;

/// One connection.
#[derive(Debug)]
pub struct ServerConnection {
    pipe: PipeId,
    received: BytesMut,
    /// Answers that the socket has not taken yet.
    outgoing: VecDeque<Reply>,
    /// Whether the socket takes nothing now, and somebody will look again.
    blocked: bool,
    /// Whether another broker has opened it.
    pub(super) is_of_broker: bool,
}

impl ServerConnection {
    /// A connection on which nothing has come yet.
    pub fn new(pipe: PipeId) -> Self {
        Self {
            pipe,
            received: BytesMut::new(),
            outgoing: VecDeque::new(),
            blocked: false,
            is_of_broker: false,
        }
    }

    /// On which pipe it is.
    pub fn pipe(&self) -> PipeId {
        self.pipe
    }

    /// Takes bytes in.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
    }

    /// Takes an answer that is to be sent.
    pub fn push(&mut self, reply: Reply) {
        self.outgoing.push_back(reply);
    }

    /// Whether there is something to be sent.
    pub fn has_outgoing(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether the socket takes nothing now.
    pub fn is_blocked(&self) -> bool {
        self.blocked
    }

    /// The socket takes nothing for a while, or takes it again.
    pub fn block(&mut self, blocked: bool) {
        self.blocked = blocked;
    }

    /// All that is to be sent, as it goes over the wire. Ranges of files are read only here.
    ///
    /// # Errors
    /// A file cannot be read, or is shorter than it was said to be.
    pub fn take_outgoing(&mut self) -> Result<Vec<Bytes>, DiskError> {
        self.outgoing.drain(..).map(Self::bytes_of).collect()
    }

    /// The next request, if all of it has come and it may begin.
    ///
    /// # Errors
    /// The bytes are no frame.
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

/// Takes the first frame out of `bytes`, if it is complete and wanted.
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
