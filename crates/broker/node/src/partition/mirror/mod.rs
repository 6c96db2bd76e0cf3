//! A partition's part in a mirror. Start reading at [`mirroring`].

pub(super) mod cutting;
pub(super) mod mirrored_batches;
pub(super) mod mirroring;
