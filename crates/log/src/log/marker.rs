//! Parses the single record of a control batch, such as a transaction marker.

use super::head::{HEAD_BYTES, i16_at, i32_at};
use super::varint::{take_bytes, take_varint};

/// A parsed control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    /// 0 for abort, 1 for commit. Other types do not affect producer state.
    pub kind: i16,
    /// Epoch of the coordinator that wrote it, or -1.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// Parses a whole control batch; `None` if its record is missing or malformed.
    pub fn parse(batch: &[u8]) -> Option<Self> {
        let mut rest = batch.get(HEAD_BYTES..)?;
        let _length = take_varint(&mut rest)?;
        let _attributes = rest.split_off_first()?;
        let _timestamp_delta = take_varint(&mut rest)?;
        let _offset_delta = take_varint(&mut rest)?;
        let key = take_bytes(&mut rest)??;
        let value = take_bytes(&mut rest)?.unwrap_or_default();
        let kind = i16_at(key, 2)?;
        Some(Self { kind, coordinator_epoch: i32_at(value, 2).unwrap_or(-1) })
    }

    /// Returns `Some(true)` for an abort marker, `Some(false)` for a commit marker, and `None` for other control
    /// records.
    pub fn ends_transaction(self) -> Option<bool> {
        match self.kind {
            0 => Some(true),
            1 => Some(false),
            _ => None,
        }
    }
}
