//! Copies of data that outlives its request.
//!
//! A request's strings and bytes are slices of the receive buffer, so storing one keeps the whole buffer alive.

use bytes::Bytes;
use headwater_protocol::wire::Str;

/// Copies a string into its own allocation.
pub(crate) fn copy_str(text: &str) -> Str {
    Str::from(text)
}

/// Copies bytes into their own allocation.
pub(crate) fn copy_bytes(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
