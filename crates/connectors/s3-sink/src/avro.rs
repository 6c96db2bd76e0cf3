//! Writes the header and the blocks of Avro's object container file.

use headwater_formats::put_long;

/// The most that a block has beside its records: two numbers and the marker.
const BLOCK_FRAME_BYTES: usize = 36;

/// Appends Avro's `bytes` or `string`.
pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

/// The start of a file. `properties` must name its schema.
pub fn header(properties: &[(&str, &str)], marker: &[u8; 16]) -> Vec<u8> {
    let mut out = b"Obj\x01".to_vec();
    put_long(properties.len() as i64, &mut out);
    for (name, value) in properties {
        put_bytes(name.as_bytes(), &mut out);
        put_bytes(value.as_bytes(), &mut out);
    }
    put_long(0, &mut out);
    out.extend_from_slice(marker);
    out
}

/// Appends a block of `count` records, which are already compressed with the file's codec.
pub fn put_block(count: usize, records: &[u8], marker: &[u8; 16], out: &mut Vec<u8>) {
    out.reserve(records.len() + BLOCK_FRAME_BYTES);
    put_long(count as i64, out);
    put_bytes(records, out);
    out.extend_from_slice(marker);
}
