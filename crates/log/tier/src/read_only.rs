//! A store without any method that writes. It has its own module, so that no other code can reach the inner store.

use crate::error::Error;
use crate::store::{Store, Version, WriteTimes};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

/// The reading half of a [`Store`].
pub(crate) struct ReadOnlyStore(Arc<dyn Store>);

impl ReadOnlyStore {
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self(store)
    }

    pub fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        self.0.get(key, bytes_max)
    }

    pub fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.0.get_range(key, range)
    }

    pub fn get_ranges(
        &self,
        key: &str,
        start: u64,
        lengths: &[u64],
        each: &mut dyn FnMut(Bytes),
    ) -> Result<(), Error> {
        self.0.get_ranges(key, start, lengths, each)
    }

    pub fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        self.0.list(dir)
    }

    pub fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        self.0.write_times(dir)
    }
}
