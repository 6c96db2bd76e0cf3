//! The smallest client there is: it produces to one partition and fetches from it, over one connection, by hand.
//!
//! A client library would add its own waits and requests. The project's own codec would make a chore that writes that
//! codec depend on it.

use anyhow::{Context, Result, bail};
use crc_fast::CrcParams;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

const METADATA: (i16, i16) = (3, 4);
const PRODUCE: (i16, i16) = (0, 3);
const FETCH: (i16, i16) = (1, 4);
/// Not there yet, or not led yet: ask again.
const RETRY: [i16; 3] = [3, 5, 6];

/// Connects, lets the topic be created, produces one record with acks=1, and returns when it is
/// acknowledged. Asks again at once whatever is not ready. Gives the connection.
///
/// # Errors
///
/// It takes over `patience`, or the broker refuses.
pub fn produce_one(port: u16, topic: &str, patience: Duration) -> Result<TcpStream> {
    let deadline = Instant::now() + patience;
    let mut stream = loop {
        match TcpStream::connect(("127.0.0.1", port)) {
            Ok(stream) => break stream,
            Err(_) if Instant::now() < deadline => std::thread::yield_now(),
            Err(error) => return Err(error).context("connecting"),
        }
    };
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(patience))?;
    loop {
        // One topic, created when it is not there.
        let mut body = 1_i32.to_be_bytes().to_vec();
        text(&mut body, topic);
        body.push(1);
        call(&mut stream, METADATA, &body)?;

        match produce(&mut stream, topic, 0, Acks::Leader, &batch(1, 5))? {
            0 => return Ok(stream),
            code if RETRY.contains(&code) && Instant::now() < deadline => {}
            code => bail!("produce was answered with error {code}"),
        }
    }
}

/// The replicas that must have a batch before it is acknowledged.
#[derive(Clone, Copy)]
pub enum Acks {
    Leader = 1,
    All = -1,
}

/// Produces a batch, and gives the error code.
pub fn produce(
    stream: &mut TcpStream,
    topic: &str,
    partition: i32,
    acks: Acks,
    batch: &[u8],
) -> Result<i16> {
    let mut body = Vec::new();
    body.extend((-1_i16).to_be_bytes()); // no transaction
    body.extend((acks as i16).to_be_bytes());
    body.extend(60_000_i32.to_be_bytes()); // timeout
    one_partition(&mut body, topic, partition);
    body.extend(u32::try_from(batch.len())?.to_be_bytes());
    body.extend(batch);
    let answer = call(stream, PRODUCE, &body)?;
    // Topics, name, partitions, index, then the error.
    let code = answer.get(4 + 2 + topic.len() + 4 + 4..).and_then(<[u8]>::first_chunk);
    Ok(i16::from_be_bytes(*code.context("an answer to produce")?))
}

/// Fetches without waiting, and gives the size of the answer.
pub fn fetch(stream: &mut TcpStream, topic: &str, offset: i64, bytes_max: i32) -> Result<usize> {
    // No replica, no wait, at least one byte, at most so many.
    let mut body: Vec<u8> = [-1, 0, 1, bytes_max].into_iter().flat_map(i32::to_be_bytes).collect();
    body.push(0); // read_uncommitted
    one_partition(&mut body, topic, 0);
    body.extend(offset.to_be_bytes());
    body.extend(bytes_max.to_be_bytes());
    Ok(call(stream, FETCH, &body)?.len())
}

/// Begins a list of one topic with one partition.
fn one_partition(out: &mut Vec<u8>, topic: &str, partition: i32) {
    out.extend(1_i32.to_be_bytes());
    text(out, topic);
    out.extend(1_i32.to_be_bytes());
    out.extend(partition.to_be_bytes());
}

fn call(stream: &mut TcpStream, (key, version): (i16, i16), body: &[u8]) -> Result<Vec<u8>> {
    let mut frame = Vec::new();
    frame.extend(key.to_be_bytes());
    frame.extend(version.to_be_bytes());
    frame.extend(7_i32.to_be_bytes());
    text(&mut frame, "bench");
    frame.extend(body);
    let length = i32::try_from(frame.len())?;
    stream.write_all(&[&length.to_be_bytes(), frame.as_slice()].concat())?;
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix)?;
    let mut answer = vec![0; usize::try_from(i32::from_be_bytes(prefix))?];
    stream.read_exact(&mut answer)?;
    // The correlation id comes first.
    Ok(answer.split_off(4.min(answer.len())))
}

/// A batch of format 2, whose records have no keys and no headers.
pub fn batch(records: u16, value_bytes: u16) -> Vec<u8> {
    keyed_batch(records, None, value_bytes)
}

/// The same with one key for all records.
pub fn keyed_batch(records: u16, key: Option<&[u8]>, value_bytes: u16) -> Vec<u8> {
    let mut checked = Vec::new();
    checked.extend(0_i16.to_be_bytes()); // attributes
    checked.extend((i32::from(records) - 1).to_be_bytes()); // last offset delta
    checked.extend(1_700_000_000_000_i64.to_be_bytes()); // first timestamp
    checked.extend(1_700_000_000_000_i64.to_be_bytes()); // last timestamp
    checked.extend((-1_i64).to_be_bytes()); // producer id
    checked.extend((-1_i16).to_be_bytes()); // producer epoch
    checked.extend((-1_i32).to_be_bytes()); // sequence
    checked.extend(i32::from(records).to_be_bytes());
    for offset in 0..records {
        let mut record = vec![0, 0]; // attributes, timestamp delta
        zigzag(&mut record, offset.into());
        match key {
            Some(key) => {
                zigzag(&mut record, key.len());
                record.extend(key);
            }
            None => record.push(1),
        }
        zigzag(&mut record, value_bytes.into());
        record.resize(record.len() + usize::from(value_bytes), b'x');
        record.push(0); // no headers
        zigzag(&mut checked, record.len());
        checked.extend(record);
    }
    let mut batch = Vec::new();
    batch.extend(0_i64.to_be_bytes()); // base offset
    let rest = 4 + 1 + 4 + checked.len();
    batch.extend(u32::try_from(rest).unwrap_or(0).to_be_bytes());
    batch.extend((-1_i32).to_be_bytes()); // leader epoch
    batch.push(2);
    batch.extend(crc32c(&checked).to_be_bytes());
    batch.extend(checked);
    batch
}

fn zigzag(out: &mut Vec<u8>, value: usize) {
    let mut bits = value << 1;
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

fn text(out: &mut Vec<u8>, text: &str) {
    out.extend(u16::try_from(text.len()).unwrap_or(0).to_be_bytes());
    out.extend(text.as_bytes());
}

/// `crc_fast::crc32_iscsi` would be inlined into this unoptimised program, and take 30 times as long.
pub fn crc32c(bytes: &[u8]) -> u32 {
    static CASTAGNOLI: LazyLock<CrcParams> = LazyLock::new(|| {
        CrcParams::new("CRC-32C", 32, 0x1EDC_6F41, 0xFFFF_FFFF, true, 0xFFFF_FFFF, 0xE306_9283)
    });
    crc_fast::checksum_with_params(*CASTAGNOLI, bytes) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_castagnolis() {
        assert_eq!(crc32c(b"123456789"), 0xE306_9283);
    }

    #[test]
    fn the_batch_states_its_own_length() {
        let batch = batch(1, 5);
        let stated = u32::from_be_bytes(batch[8..12].try_into().unwrap());
        assert_eq!(stated as usize + 12, batch.len());
        assert_eq!(batch[61], 22, "a record of 11 bytes");
        assert_eq!(batch.len(), 61 + 1 + 11);
    }
}
