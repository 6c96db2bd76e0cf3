//! The ordered map of bytes below every store.

use crate::error::StoreError;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Gets a key and its value, and returns false to end the scan.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// An ordered map of bytes. Reads see earlier writes. Keys and values may be empty.
pub trait ByteStore {
    /// Appends the key's value to the empty `value`, and says whether the key exists.
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError>;

    /// `None` deletes the key.
    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError>;

    /// Visits `from <= key < to` in ascending order. The caller ensures `from < to`.
    fn scan(&mut self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<(), StoreError>;

    /// The caller never uses smaller keys again, so the store may delete them at any time.
    fn expire(&mut self, below: &[u8]) -> Result<(), StoreError>;
}

/// A plain map in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(BTreeMap<Vec<u8>, Vec<u8>>);

impl ByteStore for MemoryStore {
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError> {
        Ok(self.0.get(key).map(|found| value.extend_from_slice(found)).is_some())
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        match value {
            Some(value) => self.0.insert(key.to_vec(), value.to_vec()),
            None => self.0.remove(key),
        };
        Ok(())
    }

    fn scan(&mut self, from: &[u8], to: Option<&[u8]>, visit: Visit<'_>) -> Result<(), StoreError> {
        let range = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        self.0.range::<[u8], _>(range).all(|(key, value)| visit(key, value));
        Ok(())
    }

    fn expire(&mut self, below: &[u8]) -> Result<(), StoreError> {
        self.0 = self.0.split_off(below);
        Ok(())
    }
}
