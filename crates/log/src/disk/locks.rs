//! Locks a file against other brokers and against Java programs, on local and on network file systems.
//!
//! `flock` excludes other brokers, including those in this process. Java programs use `fcntl` record locks instead. On
//! a local Linux file system the two kinds are independent, so a broker takes both. NFS and SMB implement `flock` as a
//! record lock. There `flock` alone excludes Java, and it makes the broker's own `fcntl` call fail.

use rustix::fs::FlockOperation::{self, NonBlockingLockExclusive, NonBlockingUnlock};
use rustix::io::{Errno, Result};

/// Locks the file with `flock` and, where the file system allows both, with `fcntl`. On success the caller always holds
/// the `flock`.
pub(super) fn acquire(
    flock: impl Fn(FlockOperation) -> Result<()>,
    fcntl: impl Fn(FlockOperation) -> Result<()>,
) -> Result<()> {
    let try_both = || {
        flock(NonBlockingLockExclusive)?;
        match fcntl(NonBlockingLockExclusive) {
            Err(Errno::WOULDBLOCK | Errno::ACCESS) => Ok(false),
            locked => locked.map(|()| true),
        }
    };
    if try_both()? {
        return Ok(());
    }
    // The conflict may be with our own `flock`, as on NFS. Release it and retry `fcntl`: success shows that no other
    // program holds the record lock.
    flock(NonBlockingUnlock)?;
    fcntl(NonBlockingLockExclusive)?;
    fcntl(NonBlockingUnlock)?;
    try_both().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const FLOCK: u8 = 1;
    const RECORD: u8 = 2;

    /// Runs `acquire` against fake file locks, of which another program holds those in the bit mask `foreign`. Returns
    /// the bit mask of the acquired locks.
    fn held(is_network: bool, foreign: u8) -> Result<u8> {
        let own = Cell::new(0);
        let call = |kind: u8, operation| {
            let rivals = if is_network { foreign | own.get() & !kind } else { foreign & kind };
            match operation {
                NonBlockingUnlock => own.set(own.get() & !kind),
                _ if rivals != 0 => return Err(Errno::WOULDBLOCK),
                _ => own.set(own.get() | kind),
            }
            Ok(())
        };
        acquire(|operation| call(FLOCK, operation), |operation| call(RECORD, operation))?;
        Ok(own.get())
    }

    #[test]
    fn only_a_lock_of_another_program_blocks_the_broker() {
        assert_eq!((held(false, 0), held(true, 0)), (Ok(FLOCK | RECORD), Ok(FLOCK)));
        for foreign in [FLOCK, RECORD, FLOCK | RECORD] {
            assert_eq!([held(false, foreign), held(true, foreign)], [Err(Errno::WOULDBLOCK); 2]);
        }
    }
}
