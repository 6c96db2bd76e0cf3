//! The changes of one key, and their records in a repartition topic.

use super::Outcome;
use super::operator::{Budget, Operator};
use crate::data::{decode, encode};
use headwater_formats::Value;
use headwater_streams::Context;
use headwater_streams::typed::{Deserialize, Encoded, FormatError, Serialize};

/// A record takes further rows up to this size.
const RECORD_BYTES_MAX: usize = 64 << 10;
/// A row's length and count in a record.
const FRAME_BYTES: usize = 32;

/// Encoded rows with the changes of their counts. No row occurs twice.
pub(super) type Delta = Vec<(Vec<u8>, i64)>;

/// Changes of one side. The bytes are a row of a boolean for the side, and then each row's bytes and its count.
#[derive(Clone)]
pub(super) struct Part {
    pub is_right: bool,
    pub rows: Delta,
}

/// Takes as many changes as fit into a record, from 1 to `rows_max`.
pub(super) fn take_record(delta: &mut Delta, rows_max: usize) -> Delta {
    let mut bytes = 0;
    let fitting = delta.iter().rev().take(rows_max).take_while(|(row, _)| {
        bytes += row.len() + FRAME_BYTES;
        bytes <= RECORD_BYTES_MAX
    });
    let count = fitting.count().max(1);
    delta.split_off(delta.len().saturating_sub(count))
}

/// Packs the changes of a key into records.
pub(super) struct Sender;

impl Operator for Sender {
    type Key = Vec<u8>;
    type Value = Part;

    fn apply(
        &self,
        context: &mut Context<'_, Vec<u8>, Part>,
        key: &[u8],
        sides: &mut [Delta; 2],
        _: &mut Budget,
    ) -> Outcome {
        for (is_right, delta) in [false, true].into_iter().zip(sides) {
            while !delta.is_empty() {
                context.forward(
                    key.to_vec(),
                    Part { is_right, rows: take_record(delta, usize::MAX) },
                )?;
            }
        }
        Ok(())
    }
}

/// Each row's bytes, and then its count.
pub(super) fn to_values(rows: &Delta) -> impl Iterator<Item = Value> {
    rows.iter().flat_map(|(row, count)| [Value::Bytes(row.clone().into()), (*count).into()])
}

pub(super) fn from_values(values: &[Value]) -> Result<Delta, FormatError> {
    let change = |pair: &[Value]| match pair {
        [Value::Bytes(row), Value::Int64(count)] => Ok((row.to_vec(), *count)),
        _ => Err(FormatError::new("the stored changes are damaged")),
    };
    values.chunks(2).map(change).collect()
}

impl Serialize for Part {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        Ok(encode(&Vec::from_iter([self.is_right.into()].into_iter().chain(to_values(&self.rows))))
            .into())
    }
}

impl Deserialize<'_> for Part {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        match decode(bytes.unwrap_or_default())?.as_slice() {
            [Value::Boolean(is_right), rows @ ..] => {
                Ok(Self { is_right: *is_right, rows: from_values(rows)? })
            }
            _ => Err(FormatError::new("the record names no side")),
        }
    }
}
