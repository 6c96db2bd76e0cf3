//! Encrypts and decrypts one connection's TLS traffic, on the worker's thread.
//!
//! rustls reads 4 KiB at a time. So the session reads the socket itself, in large pieces, into a buffer of its thread.
//! An idle connection keeps only the state of rustls.

use crate::receive::read_socket;
use crate::shared::{RefusalReason, Shared};
use crate::socket::{WRITE_PIECES_MAX, short_range_error};
use bytes::{Buf, Bytes, BytesMut};
use headwater_node::ReplyPart;
use headwater_security::tls::ListenerTls;
use rustls::{InvalidMessage, ServerConnection};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The number of bytes to decrypt or encrypt per system call. It is small enough to fit in the CPU cache.
const BATCH_BYTES: usize = 128 << 10;
/// The extra bytes that a socket read requests beyond the wanted plaintext, to cover the headers and authentication
/// tags of the TLS records.
const OVERHEAD_BYTES: usize = 4 << 10;
/// How long a rejected client has to read its TLS alert.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// The most bytes that the broker reads and discards during `LINGER_TIME`.
const LINGER_BYTES_MAX: u64 = 64 << 10;

thread_local! {
    static FROM_SOCKET: RefCell<BytesMut> = RefCell::new(BytesMut::with_capacity(BATCH_BYTES));
    static FROM_FILES: RefCell<Vec<u8>> = RefCell::new(vec![0; BATCH_BYTES]);
}

/// Performs the TLS handshake of a new connection. Failures are counted and logged.
pub(crate) async fn handshake(
    shared: &Shared,
    tls: &ListenerTls,
    stream: TcpStream,
    peer: IpAddr,
    time_max: Duration,
) -> Option<TlsStream<TcpStream>> {
    let refuse = |kind, reason| shared.report_refused(peer, &RefusalReason { kind, reason });
    let attempt = async {
        // A connection that closes without sending anything, such as a port probe, is not a failed handshake.
        stream.peek(&mut [0]).await.ok().filter(|count| *count > 0)?;
        Some(TlsAcceptor::from(tls.server_config()).accept(stream).into_fallible().await)
    };
    // Pin the future outside `timeout`, so that its socket stays open when the timeout fires. The failure is then
    // counted before the client sees the connection close.
    let attempt = std::pin::pin!(attempt);
    let Ok(outcome) = timeout(time_max, attempt).await else {
        refuse("slow clients", "the TLS handshake took too long".to_owned());
        return None;
    };
    let (error, mut stream) = match outcome? {
        Ok(stream) => return Some(stream),
        Err(failure) => failure,
    };
    // Do not count a plain disconnect as a failed handshake, because a peer that stops or restarts sends no TLS alert.
    if matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    ) {
        tracing::debug!(%peer, %error, "the peer left during the TLS handshake");
        return None;
    }
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            refuse("plain text", "plain text came to a listener with TLS".to_owned());
        }
        _ => refuse("failed TLS handshakes", format!("the TLS handshake failed: {error}")),
    }
    // Discard the client's remaining bytes before closing. Closing a socket with unread bytes resets it, and the client
    // would lose the TLS alert.
    let _ = stream.shutdown().await;
    let _ = timeout(
        LINGER_TIME,
        tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()),
    )
    .await;
    None
}

/// A connection's TLS session, after the handshake.
pub(crate) struct Session {
    tls: ServerConnection,
    /// Encrypted bytes that were read from the socket, but whose plaintext did not fit into the caller's buffer in the
    /// last `read`.
    undecrypted: Bytes,
}

impl Session {
    pub fn new(mut tls: ServerConnection) -> Session {
        // Disable rustls's send buffer limit, because `encrypt` adds only a bounded batch at a time.
        tls.set_buffer_limit(None);
        Session { tls, undecrypted: Bytes::new() }
    }

    /// Appends at most `capacity` decrypted bytes to `buffer`. Returns `WouldBlock` only if both the socket and the session
    /// are empty, and `Interrupted` if the socket's bytes did not complete a TLS record.
    pub fn read(
        &mut self,
        stream: &TcpStream,
        buffer: &mut BytesMut,
        capacity: usize,
    ) -> io::Result<usize> {
        let mut left = std::mem::take(&mut self.undecrypted);
        if let Some(count) = self.decrypt(&mut left, buffer, capacity)? {
            if !left.is_empty() {
                self.undecrypted = left;
            }
            return Ok(count);
        }
        FROM_SOCKET.with_borrow_mut(|bytes| {
            bytes.clear();
            if read_socket(stream, bytes, (capacity + OVERHEAD_BYTES).min(BATCH_BYTES))? == 0 {
                return Ok(0);
            }
            let mut left: &[u8] = bytes;
            let count = self.decrypt(&mut left, buffer, capacity)?;
            self.undecrypted = Bytes::copy_from_slice(left);
            count.ok_or(ErrorKind::Interrupted.into())
        })
    }

    /// Decrypts `input` into `buffer`, and returns the number of plaintext bytes. Returns `None` if `input` yielded no
    /// plaintext, and 0 if the peer has closed.
    fn decrypt(
        &mut self,
        input: &mut impl Buf,
        buffer: &mut BytesMut,
        capacity: usize,
    ) -> io::Result<Option<usize>> {
        let mut count = 0;
        while count < capacity {
            let mut reader = self.tls.reader();
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(plain) => {
                    let taken = plain.get(..capacity - count).unwrap_or(plain);
                    buffer.extend_from_slice(taken);
                    let taken = taken.len();
                    reader.consume(taken);
                    count += taken;
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                Err(_) if !input.has_remaining() => return Ok((count > 0).then_some(count)),
                Err(_) => {
                    self.tls.read_tls(&mut input.reader())?;
                    self.tls
                        .process_new_packets()
                        .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
                }
            }
        }
        Ok(Some(count))
    }

    /// Encrypts up to `BATCH_BYTES` from the front of `parts`, and returns the number of plaintext bytes taken. Small
    /// parts share a TLS record.
    pub fn encrypt(&mut self, parts: &VecDeque<ReplyPart>) -> io::Result<usize> {
        FROM_FILES.with_borrow_mut(|space| {
            let mut space = space.as_mut_slice();
            let mut pieces = [IoSlice::new(&[]); WRITE_PIECES_MAX];
            let (mut count, mut capacity) = (0, BATCH_BYTES);
            for (piece, part) in pieces.iter_mut().zip(parts) {
                *piece = IoSlice::new(match part {
                    ReplyPart::Memory(bytes) => bytes.get(..capacity).unwrap_or(bytes),
                    ReplyPart::File(slice) => {
                        let bytes = space
                            .split_off_mut(..capacity.min(slice.length as usize))
                            .unwrap_or_default();
                        if slice.file.read_at(bytes, slice.position).map_err(io::Error::other)?
                            < bytes.len()
                        {
                            return Err(short_range_error());
                        }
                        bytes
                    }
                });
                (count, capacity) = (count + 1, capacity - piece.len());
                if capacity == 0 {
                    break;
                }
            }
            self.tls.writer().write_vectored(pieces.get(..count).unwrap_or_default())
        })
    }

    pub fn has_unsent(&self) -> bool {
        self.tls.wants_write()
    }

    /// Writes pending encrypted bytes to the socket in a single call, and returns how many were written.
    pub fn send(&mut self, stream: &TcpStream) -> io::Result<usize> {
        self.tls.write_tls(&mut Socket(stream))
    }

    /// Sends the TLS `close_notify` alert if the socket's send buffer has room. Without that alert, OpenSSL clients
    /// report the close as an error.
    pub fn close(&mut self, stream: &TcpStream) {
        if !self.has_unsent() {
            self.tls.send_close_notify();
            let _ = self.send(stream);
        }
    }
}

struct Socket<'a>(&'a TcpStream);

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
