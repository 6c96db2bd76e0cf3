//! A connection to a broker, and the fields of requests and responses. Only versions without tagged fields are used.

use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// How long a broker may be silent.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A buffer begins with room for a few acknowledgements, and grows to the largest response.
const BUFFER_BYTES_MIN: usize = 1024;
const RESPONSE_BYTES_MAX: usize = 100 << 20;

/// A request that is being written.
pub struct Request(Vec<u8>);

impl Request {
    pub fn new((key, version): (i16, i16)) -> Self {
        let mut request = Self(Vec::with_capacity(256));
        // The length follows in `frame`. Responses arrive in order, so one correlation id is enough.
        request.i32(0).i16(key).i16(version).i32(0).text("bench");
        request
    }

    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn i16(&mut self, value: i16) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    pub fn i32(&mut self, value: i32) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.bytes(&value.to_be_bytes())
    }

    /// A count, a size or the index of a partition.
    pub fn number(&mut self, value: usize) -> &mut Self {
        self.i32(value as i32)
    }

    pub fn text(&mut self, text: &str) -> &mut Self {
        self.i16(text.len() as i16).bytes(text.as_bytes())
    }

    fn frame(&mut self) -> &[u8] {
        let length = self.0.len() as u32 - 4;
        if let Some(prefix) = self.0.first_chunk_mut() {
            *prefix = length.to_be_bytes();
        }
        &self.0
    }
}

/// The unread part of a response.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub fn bytes(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).context("a response ends early")?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk().context("a response ends early")?;
        self.0 = rest;
        Ok(*taken)
    }

    pub fn i16(&mut self) -> Result<i16> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// A count, a size or the index of a partition. Null counts as 0.
    pub fn number(&mut self) -> Result<usize> {
        Ok(self.i32()?.max(0) as usize)
    }

    pub fn text(&mut self) -> Result<&'a [u8]> {
        let length = self.i16()?.max(0);
        self.bytes(length as usize)
    }

    /// Reads an error code, and fails unless it is 0.
    pub fn success(&mut self, request: &str) -> Result<()> {
        let code = self.i16()?;
        ensure!(code == 0, "{request} was answered with error {code}");
        Ok(())
    }

    /// Enters a list of at most one topic, and gives the number of its partitions.
    pub fn partitions(&mut self) -> Result<usize> {
        if self.number()? == 0 {
            return Ok(0);
        }
        self.text()?;
        self.number()
    }
}

/// A blocking connection.
pub struct Connection {
    pub stream: TcpStream,
    buffer: Vec<u8>,
    /// The received bytes that were not handed out: `start <= end <= buffer.len()`.
    start: usize,
    end: usize,
}

impl Connection {
    pub fn open(address: &str) -> Result<Self> {
        let stream =
            TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Self { stream, buffer: vec![0; BUFFER_BYTES_MIN], start: 0, end: 0 })
    }

    pub fn send(&mut self, request: &mut Request) -> Result<()> {
        Ok(self.stream.write_all(request.frame())?)
    }

    /// Sends a request, and waits for its response.
    pub fn call(&mut self, request: &mut Request) -> Result<Fields<'_>> {
        self.send(request)?;
        self.wait()
    }

    /// Waits for the next response.
    pub fn wait(&mut self) -> Result<Fields<'_>> {
        while !self.has_response() {
            self.receive()?;
        }
        self.response().context("a whole response")
    }

    /// Reads once, so it does not block if the socket is readable. The caller has taken all whole responses.
    pub fn receive(&mut self) -> Result<()> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
        }
        (self.start, self.end) = (0, self.end - self.start);
        let needed = self.frame_bytes().unwrap_or(0);
        ensure!(needed <= RESPONSE_BYTES_MAX, "a response claims {needed} bytes");
        if needed > self.buffer.len() {
            // Without optimisation, `resize` writes byte by byte.
            let mut larger = vec![0; needed * 2];
            larger.split_at_mut(self.buffer.len()).0.copy_from_slice(&self.buffer);
            self.buffer = larger;
        }
        let count = self.stream.read(self.buffer.split_at_mut(self.end).1)?;
        ensure!(count > 0, "the broker has closed a connection");
        self.end += count;
        Ok(())
    }

    /// Takes the next response, if all of it was received.
    pub fn response(&mut self) -> Option<Fields<'_>> {
        let end = self.start + self.frame_bytes()?;
        // The length and the correlation id come first.
        let body = self.buffer.get(..self.end)?.get(self.start + 8..end)?;
        self.start = end;
        Some(Fields(body))
    }

    fn has_response(&self) -> bool {
        self.frame_bytes().is_some_and(|bytes| bytes <= self.end - self.start)
    }

    fn frame_bytes(&self) -> Option<usize> {
        let prefix = self.buffer.get(self.start..self.end)?.first_chunk()?;
        Some(4 + u32::from_be_bytes(*prefix) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn responses_of_any_size_are_split_at_their_lengths() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut connection = Connection::open(&listener.local_addr().unwrap().to_string()).unwrap();
        let bodies = [1, BUFFER_BYTES_MIN - 19, 5_000, 0, 3].map(|size| vec![size as u8; size]);
        let mut peer = listener.accept().unwrap().0;
        for body in &bodies {
            let length = (body.len() as u32 + 4).to_be_bytes();
            peer.write_all(&[&length, &[0; 4], &body[..]].concat()).unwrap();
        }
        drop(peer);
        let mut received = Vec::new();
        while connection.receive().is_ok() {
            while let Some(response) = connection.response() {
                received.push(response.0.to_vec());
            }
        }
        assert_eq!(received, bodies);
    }
}
