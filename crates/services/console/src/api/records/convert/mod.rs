//! The decoders that need no registry. Each converts bytes to JSON, or gives the reason why it cannot.

pub(super) mod envelope;
pub(super) mod internal;
pub(super) mod message_pack;
pub(super) mod protobuf;
pub(super) mod scalar;
