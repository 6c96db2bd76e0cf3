//! A partition's part in tiered storage. Start reading at [`tiering`].

pub(super) mod remote_reads;
pub(super) mod tiering;
pub(super) mod uploading;
