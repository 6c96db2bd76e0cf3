//! Cuts the server's messages into events, and decompresses a transaction while it arrives. It does no I/O.

use crate::event::Header;
use crate::input::{Input, malformed};
use bytes::{Buf, Bytes, BytesMut};
use headwater_connector::Error;
use zstd::stream::raw::{Decoder, Operation};

const HEADER_BYTES: usize = 19;
const CHECKSUM_BYTES: usize = 4;
/// The greatest event that a server writes, with room for its header.
const EVENT_BYTES_MAX: usize = (1 << 30) + (1 << 20);
/// The fields before a compressed transaction take fewer bytes.
const PAYLOAD_FIELDS_BYTES_MAX: usize = 128;
const INFLATE_BYTES: usize = 32 << 10;
const FORMAT: u8 = 15;
const PAYLOAD: u8 = 40;

pub(crate) enum Frame {
    /// The data has no checksum. A compressed transaction has no data, and its events follow.
    Event(Header, Bytes),
    /// An error, or the end of the log.
    Other(Bytes),
}

#[derive(Default)]
pub(crate) struct Frames {
    /// The bytes of the current message that are not used yet.
    message: BytesMut,
    is_whole: bool,
    payload: Option<Payload>,
    has_checksums: bool,
}

struct Payload {
    /// A server may also leave a payload uncompressed.
    decoder: Option<Decoder<'static>>,
    /// The bytes that the message still has for it.
    left: usize,
    events: BytesMut,
}

impl Frames {
    /// Takes more of a message, after [`next`](Self::next) has returned `None`.
    pub(crate) fn push(&mut self, piece: &[u8], is_last: bool) -> Result<(), Error> {
        self.message.extend_from_slice(piece);
        self.is_whole = is_last;
        if self.message.len() > EVENT_BYTES_MAX { Err(malformed()) } else { Ok(()) }
    }

    pub(crate) fn next(&mut self) -> Result<Option<Frame>, Error> {
        if let Some(payload) = &mut self.payload {
            let event = payload.next(&mut self.message)?;
            if event.is_none() && self.is_whole {
                (payload.left == 0 && payload.events.is_empty())
                    .then_some(())
                    .ok_or_else(malformed)?;
                *self = Self { has_checksums: self.has_checksums, ..Self::default() };
            }
            return Ok(event);
        }
        let is_event = self.message.first() == Some(&0);
        if is_event
            && self.message.get(5) == Some(&PAYLOAD)
            && (self.is_whole || self.message.len() > HEADER_BYTES + PAYLOAD_FIELDS_BYTES_MAX)
        {
            let mut input = Input(self.message.get(1..).unwrap_or_default());
            let header = header(&mut input)?;
            self.payload = Some(Payload::new(&mut input)?);
            self.message.advance(self.message.len() - input.0.len());
            return Ok(Some(Frame::Event(header, Bytes::new())));
        }
        if !std::mem::take(&mut self.is_whole) {
            return Ok(None);
        }
        let message = std::mem::take(&mut self.message).freeze();
        if !is_event {
            return Ok(Some(Frame::Other(message)));
        }
        let mut input = Input(message.get(1..).unwrap_or_default());
        let header = header(&mut input)?;
        if header.code == FORMAT {
            // The first event of a file names the algorithm before its own checksum.
            self.has_checksums = input.0.iter().nth_back(CHECKSUM_BYTES) == Some(&1);
        }
        let size =
            input.0.len().saturating_sub(if self.has_checksums { CHECKSUM_BYTES } else { 0 });
        Ok(Some(Frame::Event(header, message.slice_ref(input.take(size)?))))
    }
}

fn header(input: &mut Input<'_>) -> Result<Header, Error> {
    Ok(Header {
        seconds: input.little(4)? as u32,
        code: input.byte()?,
        server: input.little(4)? as u32,
        size: input.little(4)? as u32,
        end: input.little(4)? as u32,
        flags: input.little(2)? as u16,
    })
}

impl Payload {
    /// Reads the fields before the compressed bytes.
    fn new(input: &mut Input<'_>) -> Result<Self, Error> {
        let (mut left, mut algorithm) = (0, 0);
        while let field @ 1.. = input.packed()? {
            let mut value = Input(input.counted()?);
            match field {
                1 => left = value.packed()?,
                2 => algorithm = value.packed()?,
                _ => {}
            }
        }
        let decoder = match algorithm {
            0 => Some(Decoder::new().map_err(Error::fatal)?),
            255 => None,
            _ => return Err(malformed()),
        };
        Ok(Self { decoder, left, events: BytesMut::new() })
    }

    /// Decompresses no more than the next event needs.
    fn next(&mut self, message: &mut BytesMut) -> Result<Option<Frame>, Error> {
        loop {
            if self.events.len() >= HEADER_BYTES {
                let header = header(&mut Input(&self.events))?;
                let size = header.size as usize;
                if header.code == PAYLOAD || !(HEADER_BYTES..=EVENT_BYTES_MAX).contains(&size) {
                    return Err(malformed());
                }
                if self.events.len() >= size {
                    let data = self.events.split_to(size).split_off(HEADER_BYTES);
                    return Ok(Some(Frame::Event(header, data.freeze())));
                }
            }
            let (input, before) = (message.get(..self.left).unwrap_or(message), self.events.len());
            let used = match &mut self.decoder {
                Some(decoder) => {
                    self.events.resize(before + INFLATE_BYTES, 0);
                    let output = self.events.get_mut(before..).unwrap_or_default();
                    let status = decoder.run_on_buffers(input, output).map_err(|_| malformed())?;
                    self.events.truncate(before + status.bytes_written);
                    status.bytes_read
                }
                None => {
                    self.events.extend_from_slice(input);
                    input.len()
                }
            };
            message.advance(used);
            self.left -= used;
            if used == 0 && self.events.len() == before {
                return Ok(None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(code: u8, data: &[u8]) -> Vec<u8> {
        let size = (HEADER_BYTES + data.len()) as u32;
        [&[0, 0, 0, 0, code, 0, 0, 0, 0][..], &size.to_le_bytes()[..], &[0; 6], data].concat()
    }

    fn message(events: &[u8]) -> Vec<u8> {
        let compressed = zstd::bulk::compress(events, 1).unwrap();
        let size = (compressed.len() as u16).to_le_bytes();
        let data = [&[2, 1, 0, 1, 3, 252][..], &size[..], &[0], &compressed, b"crc!"].concat();
        [vec![0], event(PAYLOAD, &data)].concat()
    }

    /// The size of each event's data, and the most bytes that were decompressed ahead.
    fn read(message: &[u8], piece_bytes: usize) -> Result<(Vec<usize>, usize), Error> {
        let (mut frames, mut sizes, mut most) = (Frames::default(), Vec::new(), 0);
        for (index, piece) in message.chunks(piece_bytes).enumerate() {
            frames.push(piece, (index + 1) * piece_bytes >= message.len())?;
            while let Some(Frame::Event(_, data)) = frames.next()? {
                sizes.push(data.len());
                most = frames.payload.as_ref().map_or(most, |it| it.events.len().max(most));
            }
        }
        assert!(frames.payload.is_none() && frames.message.is_empty());
        Ok((sizes, most))
    }

    #[test]
    fn a_large_transaction_is_decompressed_one_event_at_a_time() {
        let message = message(&event(30, &[7; 8000]).repeat(2000));
        for piece_bytes in [1, 100, message.len()] {
            let (sizes, most) = read(&message, piece_bytes).unwrap();
            assert_eq!(sizes, [vec![0], vec![8000; 2000]].concat());
            assert!(most <= INFLATE_BYTES, "{most}");
        }
    }

    #[test]
    fn a_damaged_transaction_is_an_error() {
        let (whole, short) = (message(&event(30, &[7; 80])), message(&event(30, &[7; 80])[..50]));
        for message in
            [&whole[..whole.len() - 9], &short, &message(&[0; 40]), &message(&event(PAYLOAD, &[]))]
        {
            assert!(read(message, 1000).is_err());
        }
    }
}
