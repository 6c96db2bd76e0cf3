//! A proxy between a mirror and its source, which removes the records from some fetch responses. Kafka answers like
//! that when a remote read is late or throttled.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_protocol::ApiKey;
use headwater_protocol::frame::PREFIX_BYTES;
use headwater_protocol::header::{RequestHeader, decode_response, encode_response};
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::wire::{Reader, Records, Writer};
use std::collections::BTreeMap;

/// The proxy's state for one connection.
#[derive(Default)]
pub struct Proxy {
    requests: BytesMut,
    responses: BytesMut,
    /// The version of each fetch in flight, by correlation id.
    fetches: BTreeMap<i32, i16>,
}

impl Proxy {
    pub fn observe_requests(&mut self, bytes: &[u8]) {
        self.requests.extend_from_slice(bytes);
        while let Some(frame) = take_frame(&mut self.requests) {
            if let Ok(header) = RequestHeader::decode(&mut Reader::new(frame))
                && ApiKey::from_code(header.api_key) == Some(ApiKey::Fetch)
            {
                self.fetches.insert(header.correlation_id, header.api_version);
            }
        }
    }

    /// Returns the bytes of all responses that are complete.
    pub fn forward_responses(&mut self, bytes: &[u8], removes_records: bool) -> Bytes {
        self.responses.extend_from_slice(bytes);
        let mut forwarded = BytesMut::new();
        while let Some(frame) = take_frame(&mut self.responses) {
            let id = frame.first_chunk().copied().map(i32::from_be_bytes);
            let version = id.and_then(|id| self.fetches.remove(&id)).filter(|_| removes_records);
            let emptied = version.and_then(|version| without_records(frame.clone(), version));
            let frame = emptied.unwrap_or(frame);
            forwarded.put_u32(u32::try_from(frame.len()).unwrap_or(u32::MAX));
            forwarded.extend_from_slice(&frame);
        }
        forwarded.freeze()
    }
}

fn without_records(frame: Bytes, version: i16) -> Option<Bytes> {
    let (id, mut response) =
        decode_response::<FetchRequest>(&mut Reader::new(frame), version).ok()?;
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.records = Some(Records::in_memory(Bytes::new()));
    }
    let mut writer = Writer::new();
    encode_response::<FetchRequest>(&mut writer, &response, version, id).ok()?;
    crate::context::count("empty fetches");
    writer.into_bytes().ok()
}

pub fn take_frame(bytes: &mut BytesMut) -> Option<Bytes> {
    let length = usize::try_from(u32::from_be_bytes(*bytes.first_chunk()?)).ok()?;
    (bytes.len() >= PREFIX_BYTES + length).then(|| {
        bytes.advance(PREFIX_BYTES);
        bytes.split_to(length).freeze()
    })
}
