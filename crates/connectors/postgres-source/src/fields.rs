//! The fields of PostgreSQL's messages. A short message gives an error.

use bytes::{Buf, Bytes};
use bytestring::ByteString;
use headwater_connector::Error;

pub(crate) fn malformed() -> Error {
    Error::fatal("PostgreSQL sent a message that breaks its protocol")
}

/// Reads the fields of a message.
pub(crate) struct Fields(pub Bytes);

impl Fields {
    pub(crate) fn u8(&mut self) -> Result<u8, Error> {
        self.0.try_get_u8().map_err(|_| malformed())
    }

    pub(crate) fn u16(&mut self) -> Result<u16, Error> {
        self.0.try_get_u16().map_err(|_| malformed())
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Error> {
        self.0.try_get_u32().map_err(|_| malformed())
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Error> {
        self.0.try_get_u64().map_err(|_| malformed())
    }

    pub(crate) fn bytes(&mut self, count: usize) -> Result<Bytes, Error> {
        if count <= self.0.len() { Ok(self.0.split_to(count)) } else { Err(malformed()) }
    }

    pub(crate) fn text(&mut self, count: usize) -> Result<ByteString, Error> {
        ByteString::try_from(self.bytes(count)?).map_err(|_| malformed())
    }

    /// A text that ends with a zero.
    pub(crate) fn name(&mut self) -> Result<String, Error> {
        let end = self.0.iter().position(|byte| *byte == 0).ok_or_else(malformed)?;
        let name = String::from_utf8_lossy(&self.bytes(end)?).into_owned();
        self.u8().map(|_| name)
    }
}

/// The value of one column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cell {
    Null,
    /// A large value that an update did not change. The log lacks it.
    Unchanged,
    Text(ByteString),
}

impl Cell {
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}
