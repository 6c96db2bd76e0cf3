//! The store for all work that writes or deletes. It refuses both unless this cluster is the current owner.

use crate::error::Error;
use crate::owner::{Metadata, check_current, missing};
use crate::store::{Parts, Store, Version, WriteTimes};
use bytes::Bytes;
use std::ops::Range;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// A store for one short piece of work. It reads `cluster.json` before its first change, and again before each
/// conditional write, which may follow a long upload.
pub struct Guard<'a> {
    store: &'a dyn Store,
    metadata: &'a dyn Metadata,
    is_proved: AtomicBool,
    /// Set after each change, so that the broker renews the generation.
    has_changed: &'a AtomicBool,
}

impl<'a> Guard<'a> {
    /// Wraps `store`, without calling it.
    pub fn new(
        store: &'a dyn Store,
        metadata: &'a dyn Metadata,
        has_changed: &'a AtomicBool,
    ) -> Self {
        Self { store, metadata, is_proved: AtomicBool::new(false), has_changed }
    }

    /// Proves that this cluster is current, unless this guard has done so.
    pub fn prove(&self) -> Result<(), Error> {
        if !self.is_proved.load(Relaxed) {
            check_current(self.store, self.metadata)?.ok_or_else(missing)?;
            self.is_proved.store(true, Relaxed);
        }
        Ok(())
    }

    fn change<T>(&self, call: impl FnOnce(&dyn Store) -> Result<T, Error>) -> Result<T, Error> {
        self.prove()?;
        let result = call(self.store);
        // A call that fails may have taken effect too.
        self.has_changed.store(true, Relaxed);
        result
    }
}

impl Store for Guard<'_> {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        self.store.get(key, bytes_max)
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.store.get_range(key, range)
    }

    fn get_ranges(
        &self,
        key: &str,
        start: u64,
        lengths: &[u64],
        each: &mut dyn FnMut(Bytes),
    ) -> Result<(), Error> {
        self.store.get_ranges(key, start, lengths, each)
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        self.is_proved.store(false, Relaxed);
        self.change(|store| store.put_if(key, bytes, expected))
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        self.change(|store| store.upload(key, parts))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        self.store.list(dir)
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        self.store.write_times(dir)
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        self.change(|store| store.delete(key))
    }
}
