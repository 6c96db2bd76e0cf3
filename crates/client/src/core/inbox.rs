//! Splits a connection's bytes into whole frames.
//!
//! A frame is returned as a slice of the receive buffer, so the records in a Fetch response are never copied. A frame's
//! declared length is checked against a limit before any memory is reserved.

use super::limits::{READ_BYTES, RESERVED_BYTES_MAX};
use bytes::{Buf, Bytes, BytesMut};
use headwater_protocol::frame::{FrameError, FrameLen, PREFIX_BYTES};

/// The most bytes of a read while the next frame's length is unknown.
const FIRST_READ_BYTES_MAX: usize = 64 * 1024;

/// The receive buffer, with the bytes that do not yet form a whole frame.
#[derive(Debug)]
pub struct Inbox {
    buffer: BytesMut,
    /// The length of the incomplete frame, once its length prefix has been read.
    expected: Option<usize>,
    limit_bytes: usize,
    /// The size of the next frame's first read. It follows the last frame's size, so that one read is usually enough.
    read_bytes: usize,
}

impl Inbox {
    /// An empty inbox that rejects frames of more than `limit_bytes`. Between frames it keeps space for one read of at
    /// most 64 KiB.
    pub fn new(limit_bytes: usize) -> Self {
        Self { buffer: BytesMut::new(), expected: None, limit_bytes, read_bytes: READ_BYTES }
    }

    /// The buffer that the shell reads into, with space for the rest of the current frame or for the start of the next one.
    pub fn space(&mut self) -> &mut BytesMut {
        let missing = match self.expected {
            Some(length) => length.saturating_sub(self.buffer.len()).min(RESERVED_BYTES_MAX),
            None => self.read_bytes,
        };
        // Reserve only when there is little room, else each small read would move the buffer.
        if self.buffer.capacity() - self.buffer.len() < missing.max(PREFIX_BYTES) {
            self.buffer.reserve(missing.max(PREFIX_BYTES));
        }
        &mut self.buffer
    }

    /// Appends received bytes by copying them from the caller's buffer.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next complete frame without its length prefix, if it has arrived.
    ///
    /// # Errors
    /// If the length is negative or above the limit. The connection is then unusable.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let length = match self.expected {
            Some(length) => length,
            None => {
                let Some(prefix) = self.buffer.first_chunk::<PREFIX_BYTES>() else {
                    return Ok(None);
                };
                let length = FrameLen::parse(*prefix, self.limit_bytes)?.bytes();
                self.buffer.advance(PREFIX_BYTES);
                self.expected = Some(length);
                length
            }
        };
        if self.buffer.len() < length {
            return Ok(None);
        }
        self.expected = None;
        self.read_bytes = length.saturating_mul(2).clamp(READ_BYTES, FIRST_READ_BYTES_MAX);
        let frame = self.buffer.split_to(length).freeze();
        if self.buffer.is_empty() {
            // Drop this reference to the frame's memory, so that an idle connection holds no buffer.
            self.buffer = BytesMut::new();
        }
        Ok(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(body: &[u8]) -> Vec<u8> {
        let mut bytes = i32::try_from(body.len()).unwrap().to_be_bytes().to_vec();
        bytes.extend_from_slice(body);
        bytes
    }

    #[test]
    fn frames_come_out_whole_wherever_the_bytes_are_split() {
        let bytes = [frame(b"first"), frame(b""), frame(b"third one")].concat();
        for split in 0..=bytes.len() {
            let mut inbox = Inbox::new(64);
            let mut frames = Vec::new();
            let (head, tail) = bytes.split_at(split);
            for part in [head, tail] {
                inbox.push(part);
                while let Some(frame) = inbox.next_frame().unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, [&b"first"[..], b"", b"third one"], "split at {split}");
            assert_eq!(inbox.buffer.len(), 0);
        }
    }

    #[test]
    fn negative_lengths_and_lengths_above_the_limit_are_rejected() {
        let claim = |length: i32| {
            let mut inbox = Inbox::new(10);
            inbox.push(&length.to_be_bytes());
            inbox.next_frame()
        };
        assert_eq!(claim(10), Ok(None));
        assert_eq!(claim(11), Err(FrameError::TooLarge { claimed_bytes: 11, limit_bytes: 10 }));
        assert_eq!(
            claim(i32::MAX),
            Err(FrameError::TooLarge { claimed_bytes: 0x7fff_ffff, limit_bytes: 10 })
        );
        assert_eq!(claim(-1), Err(FrameError::Negative { claimed: -1 }));
        assert_eq!(claim(i32::MIN), Err(FrameError::Negative { claimed: i32::MIN }));
    }

    #[test]
    fn the_first_read_has_room_for_a_frame_like_the_last_one() {
        let mut inbox = Inbox::new(1 << 20);
        for (length, room) in [(16_000, 32_000), (500_000, FIRST_READ_BYTES_MAX), (1, READ_BYTES)] {
            inbox.push(&frame(&vec![7; length]));
            assert!(inbox.next_frame().unwrap().is_some());
            assert_eq!(inbox.space().capacity(), room);
        }
    }

    #[test]
    fn a_huge_declared_length_reserves_little_memory() {
        let mut inbox = Inbox::new(1 << 30);
        inbox.push(&(1i32 << 30).to_be_bytes());
        assert_eq!(inbox.next_frame(), Ok(None));
        assert!(inbox.space().capacity() <= 2 * RESERVED_BYTES_MAX);
    }

    #[test]
    fn a_frame_is_a_slice_of_what_was_read() {
        let mut inbox = Inbox::new(1 << 20);
        let body = vec![7; 100_000];
        inbox.push(&frame(&body));
        let before = inbox.space().as_ptr() as usize;
        let out = inbox.next_frame().unwrap().unwrap();
        assert_eq!(out.as_ptr() as usize, before + PREFIX_BYTES);
        assert_eq!(inbox.space().len(), 0);
    }
}
