//! Locks on the names of partition directories. A thread that changes what a name refers to holds its lock, even while
//! it waits for the disk. Other names are not blocked.

use parking_lot::{Condvar, Mutex};
use std::collections::BTreeSet;

/// The currently locked names.
#[derive(Debug, Default)]
pub(super) struct HeldNames {
    held: Mutex<BTreeSet<String>>,
    given_back: Condvar,
}

/// Unlocks the name when it is dropped.
#[derive(Debug)]
pub(super) struct HeldName<'a> {
    of: &'a HeldNames,
    name: &'a str,
}

impl HeldNames {
    /// Waits until the name is free, and locks it.
    pub fn hold<'a>(&'a self, name: &'a str) -> HeldName<'a> {
        let mut held = self.held.lock();
        while !held.insert(name.to_owned()) {
            self.given_back.wait(&mut held);
        }
        HeldName { of: self, name }
    }
}

impl Drop for HeldName<'_> {
    fn drop(&mut self) {
        self.of.held.lock().remove(self.name);
        self.of.given_back.notify_all();
    }
}
