//! Reads the numbers and texts of an event. A short event gives an error.

use headwater_connector::Error;

pub(crate) fn malformed() -> Error {
    Error::fatal(
        "the binary log has an event that cannot be read: reset the offsets for a new snapshot, which loses the \
         deletes since the last offset",
    )
}

#[derive(Clone, Copy)]
pub(crate) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..count).ok_or_else(malformed)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Error> {
        self.0.split_off_first().copied().ok_or_else(malformed)
    }

    /// A number whose lowest byte comes first.
    pub(crate) fn little(&mut self, bytes: usize) -> Result<u64, Error> {
        Ok(self.take(bytes)?.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    pub(crate) fn big(&mut self, bytes: usize) -> Result<u64, Error> {
        Ok(self.take(bytes)?.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)))
    }

    /// A number of 1, 3, 4 or 9 bytes.
    pub(crate) fn packed(&mut self) -> Result<usize, Error> {
        let number = match self.byte()? {
            252 => self.little(2)?,
            253 => self.little(3)?,
            254 => self.little(8)?,
            small => small.into(),
        };
        usize::try_from(number).map_err(|_| malformed())
    }

    /// The bytes after a packed length.
    pub(crate) fn counted(&mut self) -> Result<&'a [u8], Error> {
        let count = self.packed()?;
        self.take(count)
    }

    /// The bytes after a length of `length_bytes`.
    pub(crate) fn sized(&mut self, length_bytes: usize) -> Result<&'a [u8], Error> {
        let count = self.little(length_bytes)?;
        self.take(usize::try_from(count).map_err(|_| malformed())?)
    }
}

/// A bit of a map whose lowest bits come first.
pub(crate) fn bit(map: &[u8], index: usize) -> bool {
    map.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

/// Extends the sign of a number that had so many bytes, from 1 to 8.
pub(crate) fn signed(number: u64, bytes: usize) -> i64 {
    let shift = 64 - 8 * bytes;
    (number << shift).cast_signed() >> shift
}
