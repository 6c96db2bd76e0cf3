//! Sends responses: bytes in memory with writev, and file ranges with sendfile.
//!
//! A short file range is copied into one buffer with the bytes before and after it. One write costs less than three,
//! and the client wakes only once.
//!
//! This module hides the Linux-only features (sendfile to a socket, `MSG_MORE`). On other systems a range is read into
//! memory and written.

use crate::security::Session;
use bytes::{Buf, Bytes};
use headwater_log::FileSlice;
use headwater_node::ReplyPart;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The maximum number of buffers in one writev call.
pub(crate) const WRITE_PIECES_MAX: usize = 64;
/// The chunk size for copying a file through memory when `sendfile` cannot be used.
const COPY_CHUNK_BYTES: usize = 256 * 1024;

/// File ranges up to this length are copied into a buffer instead of being sent with sendfile. `GATHERED_BYTES_MAX` is
/// the size of that buffer.
const SHORT_RANGE_BYTES_MAX: u32 = 32 * 1024;
const GATHERED_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// A per-thread scratch buffer that combines small response parts into one socket write.
    static GATHERED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The unsent response data of one connection.
#[derive(Default)]
pub(crate) struct SendQueue {
    parts: VecDeque<ReplyPart>,
    /// Roughly how many encrypted bytes the TLS session has not yet written to the socket. It is 0 only if there are
    /// none.
    encrypted_bytes: usize,
    /// The bytes in memory that were queued since `parts` was last empty. A partly sent part still holds all of its own.
    queued_memory_bytes: usize,
}

/// How far [`SendQueue::flush`] got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// Everything was written to the socket.
    All,
    /// The socket's send buffer is full.
    Blocked,
}

impl SendQueue {
    pub fn extend(&mut self, parts: Vec<ReplyPart>) {
        if self.parts.is_empty() {
            self.queued_memory_bytes = 0;
        }
        // For the usual single part, this is cheaper than a loop or `VecDeque::extend`.
        parts.into_iter().for_each(|part| {
            if let ReplyPart::Memory(bytes) = &part {
                self.queued_memory_bytes += bytes.len();
            }
            self.parts.push_back(part);
        });
    }

    /// The memory that the unsent responses hold.
    pub fn memory_bytes(&self) -> usize {
        let queued_bytes = if self.parts.is_empty() { 0 } else { self.queued_memory_bytes };
        queued_bytes + self.parts.len() * size_of::<ReplyPart>() + self.encrypted_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.encrypted_bytes == 0
    }

    /// Returns the number of unsent bytes, both in memory and in file ranges.
    pub fn bytes(&self) -> u64 {
        if self.is_empty() {
            return 0;
        }
        let bytes = |part: &ReplyPart| match part {
            ReplyPart::Memory(bytes) => bytes.len() as u64,
            ReplyPart::File(slice) => u64::from(slice.length),
        };
        self.parts.iter().map(bytes).sum::<u64>() + self.encrypted_bytes as u64
    }

    /// Writes as much as the socket accepts.
    pub fn flush(&mut self, stream: &TcpStream) -> io::Result<Flushed> {
        while !self.parts.is_empty() {
            let is_alone = self.parts.len() == 1;
            let gathered = self.parts_to_gather();
            let Some(front) = self.parts.front_mut() else { break };
            let sent = match front {
                // `send` has less kernel overhead than `writev`.
                ReplyPart::Memory(bytes) if is_alone => {
                    stream.try_write(bytes).map(|sent| self.advance(sent))
                }
                _ if gathered > 0 => self.send_gathered(stream, gathered),
                ReplyPart::Memory(_) => self.send_memory(stream),
                ReplyPart::File(slice) => match send_file(stream, slice) {
                    Ok(FileSent::Some) => {
                        if slice.length == 0 {
                            self.parts.pop_front();
                        }
                        Ok(())
                    }
                    Ok(FileSent::ReadInstead(bytes)) => {
                        if slice.length == 0 {
                            self.parts.pop_front();
                        }
                        self.parts.push_front(ReplyPart::Memory(bytes));
                        Ok(())
                    }
                    Err(error) => Err(error),
                },
            };
            match sent {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(Flushed::Blocked);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Flushed::All)
    }

    /// The number of leading parts to copy into one buffer for a single write. Returns 0 if they include no short file
    /// range.
    fn parts_to_gather(&self) -> usize {
        let (mut count, mut room, mut has_range) = (0, GATHERED_BYTES_MAX, false);
        for part in &self.parts {
            let length = match part {
                ReplyPart::File(slice) if slice.length > SHORT_RANGE_BYTES_MAX => break,
                ReplyPart::File(slice) => slice.length as usize,
                ReplyPart::Memory(bytes) => bytes.len(),
            };
            let Some(left) = room.checked_sub(length) else { break };
            has_range |= matches!(part, ReplyPart::File(_));
            (count, room) = (count + 1, left);
        }
        if has_range { count } else { 0 }
    }

    fn send_gathered(&mut self, stream: &TcpStream, count: usize) -> io::Result<()> {
        // Do not read the files if the socket is known to be full.
        stream.try_io(Interest::WRITABLE, || Ok(()))?;
        let sent = GATHERED.with_borrow_mut(|buffer| {
            buffer.resize(GATHERED_BYTES_MAX, 0);
            let mut room = buffer.as_mut_slice();
            for part in self.parts.iter().take(count) {
                let copied = copy_part(part, room)?;
                room = room.get_mut(copied..).unwrap_or_default();
            }
            let length = GATHERED_BYTES_MAX - room.len();
            stream.try_write(buffer.get(..length).unwrap_or_default())
        })?;
        self.advance(sent);
        Ok(())
    }

    /// Like `flush`, for a TLS connection. It encrypts more data only after the socket has accepted all earlier
    /// encrypted bytes.
    pub fn flush_encrypted(
        &mut self,
        stream: &TcpStream,
        tls: &mut Session,
    ) -> io::Result<Flushed> {
        loop {
            while tls.has_unsent() {
                match tls.send(stream) {
                    Ok(sent) => self.encrypted_bytes = self.encrypted_bytes.saturating_sub(sent),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        self.encrypted_bytes = self.encrypted_bytes.max(1);
                        return Ok(Flushed::Blocked);
                    }
                    Err(error) => return Err(error),
                }
            }
            if self.parts.is_empty() {
                self.encrypted_bytes = 0;
                return Ok(Flushed::All);
            }
            self.encrypted_bytes = tls.encrypt(&self.parts)?;
            self.advance(self.encrypted_bytes);
        }
    }

    fn send_memory(&mut self, stream: &TcpStream) -> io::Result<()> {
        let mut pieces = [IoSlice::new(&[]); WRITE_PIECES_MAX];
        let mut count = 0;
        let mut file_follows = false;
        for (piece, part) in pieces.iter_mut().zip(&self.parts) {
            match part {
                ReplyPart::Memory(bytes) => *piece = IoSlice::new(bytes),
                ReplyPart::File(_) => {
                    file_follows = true;
                    break;
                }
            }
            count += 1;
        }
        let pieces = pieces.get(..count).unwrap_or_default();
        let sent = if file_follows && count == 1 {
            send_more(stream, pieces)?
        } else {
            stream.try_write_vectored(pieces)?
        };
        self.advance(sent);
        Ok(())
    }

    fn advance(&mut self, mut sent: usize) {
        while let Some(part) = self.parts.front_mut() {
            sent -= match part {
                ReplyPart::Memory(bytes) if sent < bytes.len() => return bytes.advance(sent),
                ReplyPart::File(slice) if sent < slice.length as usize => {
                    return slice.consume(sent);
                }
                ReplyPart::Memory(bytes) => bytes.len(),
                ReplyPart::File(slice) => slice.length as usize,
            };
            self.parts.pop_front();
        }
    }
}

/// Copies a whole part to the front of `room`, and returns its length.
fn copy_part(part: &ReplyPart, room: &mut [u8]) -> io::Result<usize> {
    let no_room = || io::Error::other("a part of an answer is larger than its buffer");
    match part {
        ReplyPart::Memory(bytes) => {
            room.get_mut(..bytes.len()).ok_or_else(no_room)?.copy_from_slice(bytes);
            Ok(bytes.len())
        }
        ReplyPart::File(slice) => {
            let into = room.get_mut(..slice.length as usize).ok_or_else(no_room)?;
            let read = slice.file.read_at(into, slice.position).map_err(io::Error::other)?;
            if read < into.len() { Err(short_range_error()) } else { Ok(read) }
        }
    }
}

/// Sends a header with `MSG_MORE`, so that it shares packets with the file range that follows.
#[cfg(target_os = "linux")]
fn send_more(stream: &TcpStream, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
    let Some(first) = pieces.first() else { return Ok(0) };
    stream.try_io(Interest::WRITABLE, || {
        Ok(rustix::net::send(stream, first, rustix::net::SendFlags::MORE)?)
    })
}

#[cfg(not(target_os = "linux"))]
fn send_more(stream: &TcpStream, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
    stream.try_write_vectored(pieces)
}

enum FileSent {
    /// sendfile has sent some bytes, and the file slice has been advanced past them.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only for sendfile"))]
    Some,
    /// sendfile could not be used, so these bytes were read from the front of the file slice. The caller must send them
    /// from memory.
    ReadInstead(Bytes),
}

#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only for sendfile"))]
fn send_file(stream: &TcpStream, slice: &mut FileSlice) -> io::Result<FileSent> {
    #[cfg(target_os = "linux")]
    if slice.fd().is_some() {
        let mut position = slice.position;
        let sent = stream.try_io(Interest::WRITABLE, || {
            let Some(file) = slice.fd() else { return Ok(0) };
            Ok(rustix::fs::sendfile(stream, file, Some(&mut position), slice.length as usize)?)
        })?;
        if sent == 0 {
            return Err(short_range_error());
        }
        slice.consume(sent);
        return Ok(FileSent::Some);
    }
    let wanted = (slice.length as usize).min(COPY_CHUNK_BYTES);
    let bytes = slice.read(wanted).map_err(io::Error::other)?;
    if bytes.is_empty() {
        return Err(short_range_error());
    }
    slice.consume(bytes.len());
    Ok(FileSent::ReadInstead(bytes))
}

/// The error for a file range that ends early. The response's length has already been announced, so the connection must
/// close.
pub(crate) fn short_range_error() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a log file is shorter than it was")
}
