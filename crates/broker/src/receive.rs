//! Splits a connection's bytes into frames, without copying small ones.
//!
//! Bytes are read into a buffer that all connections of a worker share, and complete frames are split off it. Only an
//! incomplete frame is copied to a per-connection buffer, sized for exactly that frame. An idle connection holds no
//! buffer.

use crate::security::Session;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_protocol::frame::{FrameError, FrameLen, PREFIX_BYTES};
use std::io;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The size of one read into the shared buffer.
const READ_BYTES: usize = 64 * 1024;
/// The bytes of a frame that must arrive before the rest is read into a dedicated buffer: its length and its API key.
const FRAME_HEAD_BYTES: usize = PREFIX_BYTES + 2;

/// The unfinished frame of one connection.
#[derive(Debug, Default)]
pub(crate) struct Receiver {
    /// The bytes received so far, including the length prefix. Empty between frames.
    partial: BytesMut,
    /// The size of the whole frame, including the prefix. 0 until [`FRAME_HEAD_BYTES`] have arrived.
    expected_bytes: usize,
    /// Whether the last read filled the shared buffer, which suggests that the socket has more bytes to read.
    is_behind: bool,
    /// Whether the last read emptied the socket. The next one is then skipped, and the caller waits for readiness.
    is_drained: bool,
}

/// The result of one read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// Bytes were read. They may have completed some frames, and more bytes may be waiting.
    Some,
    /// No bytes are available now.
    Blocked,
    /// The peer has closed its side.
    End,
}

/// The reason why reading from a connection failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
}

impl Receiver {
    /// The length of the partly received frame, or 0 if unknown.
    pub fn frame_bytes(&self) -> usize {
        self.expected_bytes
    }

    /// The bytes of the current frame received so far, without the length prefix. They include the API key once
    /// [`frame_bytes`](Self::frame_bytes) is known.
    pub fn partial_frame(&self) -> &[u8] {
        self.partial.get(PREFIX_BYTES..).unwrap_or_default()
    }

    /// How many of [`frame_bytes`](Self::frame_bytes) have been received.
    pub fn arrived_bytes(&self) -> usize {
        self.partial.len()
    }

    /// The memory of the partly received frame.
    pub fn memory_bytes(&self) -> usize {
        self.partial.capacity()
    }

    /// Whether only part of a frame has been received so far.
    pub fn is_within_frame(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Reads once, and appends each completed frame to `frames`, without its prefix. The buffer of a partly received
    /// frame grows to `buffer_bytes`, which must exceed the bytes that have arrived.
    pub fn read(
        &mut self,
        stream: &TcpStream,
        tls: Option<&mut Session>,
        shared: &mut BytesMut,
        (frame_bytes_max, buffer_bytes): (usize, usize),
        frames: &mut Vec<Bytes>,
    ) -> Result<Received, ReceiveError> {
        if std::mem::take(&mut self.is_drained) {
            return Ok(Received::Blocked);
        }
        // If more bytes are waiting, read the rest of a short frame together with the following frames, to save a read.
        let goes_on = std::mem::take(&mut self.is_behind) && self.expected_bytes <= READ_BYTES / 2;
        if self.expected_bytes > 0 && !goes_on {
            let missing = buffer_bytes.saturating_sub(self.partial.len());
            if self.partial.capacity() < buffer_bytes {
                // `reserve` could double the capacity beyond what is counted.
                let arrived =
                    std::mem::replace(&mut self.partial, BytesMut::with_capacity(buffer_bytes));
                self.partial.extend_from_slice(&arrived);
            }
            return match read_once(stream, tls, &mut self.partial, missing) {
                Ok(0) => Ok(Received::End),
                Ok(_) => {
                    if self.partial.len() == self.expected_bytes {
                        self.expected_bytes = 0;
                        let mut frame = std::mem::take(&mut self.partial);
                        frame.advance(PREFIX_BYTES);
                        frames.push(frame.freeze());
                    }
                    Ok(Received::Some)
                }
                Err(error) => blocked_or(error),
            };
        }
        shared.clear();
        shared.reserve(READ_BYTES);
        shared.extend_from_slice(&self.partial);
        let capacity = READ_BYTES.saturating_sub(shared.len());
        // A TLS session may hold further bytes, which make no socket ready.
        let is_plain = tls.is_none();
        match read_once(stream, tls, shared, capacity) {
            Ok(0) => return Ok(Received::End),
            Ok(count) if count == capacity => self.is_behind = true,
            Ok(_) => self.is_drained = is_plain,
            Err(error) => return blocked_or(error),
        }
        self.expected_bytes = 0;
        self.split_frames(shared, frame_bytes_max, frames)?;
        Ok(Received::Some)
    }

    fn split_frames(
        &mut self,
        shared: &mut BytesMut,
        frame_bytes_max: usize,
        frames: &mut Vec<Bytes>,
    ) -> Result<(), FrameError> {
        while let Some(&prefix) = shared.first_chunk::<PREFIX_BYTES>() {
            let length = FrameLen::parse(prefix, frame_bytes_max)?.bytes();
            let whole = PREFIX_BYTES + length;
            if shared.len() < whole {
                if shared.len() >= FRAME_HEAD_BYTES {
                    self.expected_bytes = whole;
                }
                break;
            }
            let mut frame = shared.split_to(whole);
            frame.advance(PREFIX_BYTES);
            frames.push(frame.freeze());
        }
        if !shared.is_empty() || !self.partial.is_empty() {
            self.partial = BytesMut::from(&**shared);
        }
        Ok(())
    }
}

fn read_once(
    stream: &TcpStream,
    tls: Option<&mut Session>,
    buffer: &mut BytesMut,
    capacity: usize,
) -> io::Result<usize> {
    match tls {
        None => read_socket(stream, buffer, capacity),
        Some(tls) => tls.read(stream, buffer, capacity),
    }
}

/// Reads up to `capacity` bytes. `buffer` must have capacity for them.
///
/// A short read means that the socket is drained, so this function then clears tokio's readiness flag. Otherwise the
/// next read would waste a system call, on top of the three that a small request needs. No readiness event can be lost
/// before the flag is cleared, because only this thread polls for such events.
pub(crate) fn read_socket(
    stream: &TcpStream,
    buffer: &mut BytesMut,
    capacity: usize,
) -> io::Result<usize> {
    let count = stream.try_read_buf(&mut buffer.limit(capacity))?;
    if (1..capacity).contains(&count) {
        let emptied = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
        let _ = stream.try_io(Interest::READABLE, emptied);
    }
    Ok(count)
}

/// Whether a socket holds `bytes` of a frame, with a margin for the overhead of TLS.
pub(crate) fn has_waiting(stream: &TcpStream, bytes: usize, has_tls: bool) -> bool {
    let needed = if has_tls { bytes + bytes / 1_000 } else { bytes };
    rustix::io::ioctl_fionread(stream).is_ok_and(|waiting| waiting >= needed as u64)
}

fn blocked_or(error: io::Error) -> Result<Received, ReceiveError> {
    match error.kind() {
        io::ErrorKind::WouldBlock => Ok(Received::Blocked),
        io::ErrorKind::Interrupted => Ok(Received::Some),
        _ => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(body: &[u8]) -> Vec<u8> {
        let mut bytes = (body.len() as i32).to_be_bytes().to_vec();
        bytes.extend_from_slice(body);
        bytes
    }

    /// Simulates socket reads of `piece` bytes each, and returns the frames that the receiver extracts from `bytes`.
    fn frames_by_pieces(bytes: &[u8], piece: usize) -> Vec<Bytes> {
        let mut receiver = Receiver::default();
        let mut frames = Vec::new();
        for chunk in bytes.chunks(piece) {
            let mut chunk = chunk;
            while !chunk.is_empty() {
                if receiver.expected_bytes > 0 {
                    let missing = receiver.expected_bytes - receiver.partial.len();
                    let (now, later) = chunk.split_at(missing.min(chunk.len()));
                    receiver.partial.extend_from_slice(now);
                    chunk = later;
                    if receiver.partial.len() == receiver.expected_bytes {
                        receiver.expected_bytes = 0;
                        let mut frame = std::mem::take(&mut receiver.partial);
                        frame.advance(PREFIX_BYTES);
                        frames.push(frame.freeze());
                    }
                } else {
                    let mut shared = std::mem::take(&mut receiver.partial);
                    shared.extend_from_slice(chunk);
                    chunk = &[];
                    receiver.split_frames(&mut shared, 1 << 20, &mut frames).expect("good frames");
                }
            }
        }
        frames
    }

    #[test]
    fn frames_are_found_wherever_the_reads_end() {
        let bodies: [&[u8]; 4] = [b"first", b"", b"third, a longer one", b"x"];
        let bytes: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        for piece in 1..=bytes.len() {
            assert_eq!(frames_by_pieces(&bytes, piece), bodies, "in pieces of {piece}");
        }
    }

    #[test]
    fn a_frames_length_is_reported_only_once_its_api_key_has_arrived() {
        let bytes = framed(&[0, 18, 0, 0, 0]);
        for came in 1..bytes.len() {
            let mut receiver = Receiver::default();
            let mut shared = BytesMut::from(&bytes[..came]);
            receiver.split_frames(&mut shared, 100, &mut Vec::new()).expect("a good frame");
            let told = (receiver.frame_bytes(), receiver.partial_frame().first_chunk());
            let expected = if came < 6 { (0, None) } else { (9, Some(&[0, 18])) };
            assert_eq!(told, expected, "{came} bytes have come");
            assert!(receiver.is_within_frame());
        }
    }

    #[test]
    fn a_wrong_length_is_an_error() {
        let mut receiver = Receiver::default();
        for prefix in [-1i32, 101] {
            let mut shared = BytesMut::from(&prefix.to_be_bytes()[..]);
            assert!(receiver.split_frames(&mut shared, 100, &mut Vec::new()).is_err(), "{prefix}");
        }
    }
}
