//! Brings the changes of each key to one task. The CRC-32 of the key chooses its partition.
//!
//! A record has many changes, because records cost more than bytes. It is a version, and then for each change the side
//! (1 byte), the count (8), the lengths of the key and the row (4 each), the key and the row.

use super::changes::{Buffer, KeyedRow};
use super::{Keyed, Outcome};
use bytes::{Buf, BufMut};
use headwater_streams::internal::Buffered;
use headwater_streams::{Context, Processor};
use std::collections::BTreeMap;

const VERSION: u8 = 1;
/// A record takes further changes up to this size.
const RECORD_BYTES_MAX: usize = 64 << 10;

/// Sends all inputs through the topic `NAME-repartition`.
pub(super) fn exchange(first: &Keyed, others: &[Keyed], name: &str, partitions: i32) -> Keyed {
    let send = |(index, input): (usize, &Keyed)| {
        let make = move || Sender {
            partitions: partitions.unsigned_abs().max(1),
            buffer: Buffer::default(),
        };
        input.process_buffered(&format!("{name}-input-{index}"), &[], make)
    };
    let others = Vec::from_iter((1..).zip(others).map(send));
    send((0, first)).shuffle(&others, name, partitions).process(
        &format!("{name}-input"),
        &[],
        || Receiver,
    )
}

struct Sender {
    partitions: u32,
    buffer: Buffer,
}

impl Processor<KeyedRow, i64> for Sender {
    type Key = i32;
    type Value = Vec<u8>;

    fn process(
        &mut self,
        context: &mut Context<'_, i32, Vec<u8>>,
        row: KeyedRow,
        count: i64,
    ) -> Outcome {
        self.buffer.add(row, count)?;
        if self.buffer.is_full() {
            self.flush(context)?;
        }
        context.set_buffered(self.buffer.bytes);
        Ok(())
    }
}

impl Buffered<KeyedRow, i64> for Sender {
    fn flush(&mut self, context: &mut Context<'_, i32, Vec<u8>>) -> Outcome {
        let mut records = BTreeMap::<i32, Vec<u8>>::new();
        for (KeyedRow { key, is_right, row }, count) in self.buffer.take() {
            let partition = i32::try_from(crc32fast::hash(&key) % self.partitions)?;
            let record = records.entry(partition).or_insert_with(|| vec![VERSION]);
            if record.len() > 1 && record.len() + key.len() + row.len() > RECORD_BYTES_MAX {
                context.forward(partition, std::mem::replace(record, vec![VERSION]))?;
            }
            record.put_u8(is_right.into());
            record.put_i64(count);
            record.put_u32(key.len().try_into()?);
            record.put_u32(row.len().try_into()?);
            record.extend_from_slice(&key);
            record.extend_from_slice(&row);
        }
        Ok(records
            .into_iter()
            .try_for_each(|(partition, record)| context.forward(partition, record))?)
    }
}

struct Receiver;

impl Processor<i32, Vec<u8>> for Receiver {
    type Key = KeyedRow;
    type Value = i64;

    fn process(
        &mut self,
        context: &mut Context<'_, KeyedRow, i64>,
        _: i32,
        record: Vec<u8>,
    ) -> Outcome {
        let Some((&VERSION, mut rest)) = record.split_first() else {
            return Err(format!("the record does not have version {VERSION}").into());
        };
        while !rest.is_empty() {
            let (row, count) = take_change(&mut rest).ok_or("the record is damaged")?;
            context.forward(row, count)?;
        }
        Ok(())
    }
}

fn take_change(rest: &mut &[u8]) -> Option<(KeyedRow, i64)> {
    let (is_right, count) = (rest.try_get_u8().ok()? == 1, rest.try_get_i64().ok()?);
    let lengths = [rest.try_get_u32().ok()?, rest.try_get_u32().ok()?];
    let [key, row] = lengths.map(|length| rest.split_off(..length as usize).map(Vec::from));
    Some((KeyedRow { key: key?, is_right, row: row? }, count))
}
