//! Reads the watermark header of a repartition record, and copies the record for a reorder buffer.

use crate::Header;
use crate::data::{Reader, put_sized};
use crate::internal::RawRecord;
use crate::net::header_name::header_name;
use crate::runtime::reorder::Held;
use crate::runtime::stamp::{HEADER, Stamp, Stamps};
use headwater_consumer::Record;

/// The stamps, and the number of the record's own headers.
pub(super) fn stamps_of(record: &Record) -> (Stamps, usize) {
    let Some((index, last)) = record.headers().enumerate().last() else { return (Stamps::NONE, 0) };
    let stamps = last.value.filter(|_| last.key == HEADER.as_bytes()).and_then(Stamps::parse);
    stamps.map_or((Stamps::NONE, index + 1), |stamps| (stamps, index))
}

pub(super) fn pack(record: &Record, stamp: Stamp, headers: usize, buffer: &mut Vec<u8>) -> Held {
    buffer.clear();
    put_sized(buffer, record.key());
    put_sized(buffer, record.value());
    for header in record.headers().take(headers) {
        put_sized(buffer, Some(header.key));
        put_sized(buffer, header.value);
    }
    let bytes = buffer.as_slice().into();
    Held { stamp, offset: record.offset(), timestamp: record.timestamp(), bytes }
}

pub(super) fn unpack<'a>(held: &'a Held, headers: &'a mut Vec<Header>) -> RawRecord<'a> {
    let mut reader = Reader(&held.bytes);
    let mut field = || if reader.0.is_empty() { None } else { reader.sized().ok().flatten() };
    let (key, value) = (field(), field());
    while let Some(name) = field() {
        headers.push(Header { name: header_name(name), value: field().map(Vec::from) });
    }
    RawRecord { key, value, timestamp: held.timestamp, headers }
}
