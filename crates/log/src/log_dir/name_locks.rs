//! Locks on the names of partition directories. A thread holds a name's lock while it changes which directory has that
//! name, including during disk I/O. Other names are not blocked.

use parking_lot::{Condvar, Mutex};
use std::collections::BTreeSet;

/// The currently locked names.
#[derive(Debug, Default)]
pub(super) struct NameLocks {
    locked: Mutex<BTreeSet<String>>,
    released: Condvar,
}

/// Unlocks the name when it is dropped.
#[derive(Debug)]
pub(super) struct NameGuard<'a> {
    locks: &'a NameLocks,
    name: &'a str,
}

impl NameLocks {
    /// Waits until the name is free, and locks it.
    pub fn lock<'a>(&'a self, name: &'a str) -> NameGuard<'a> {
        let mut held = self.locked.lock();
        while !held.insert(name.to_owned()) {
            self.released.wait(&mut held);
        }
        NameGuard { locks: self, name }
    }
}

impl Drop for NameGuard<'_> {
    fn drop(&mut self) {
        self.locks.locked.lock().remove(self.name);
        self.locks.released.notify_all();
    }
}
