//! Reports damage, discards a replica's log, and saves records that may have no other copy. Start reading at
//! [`discarding`].

pub(super) mod damage;
pub(super) mod discarding;
pub(super) mod removal;
pub(super) mod truncation_backup;
