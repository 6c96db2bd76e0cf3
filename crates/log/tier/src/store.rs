//! The interface to an object store.

use crate::error::Error;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// Identifies the content of an object for a conditional write. Each store uses the fields that it needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// The object's ETag.
    pub tag: Option<String>,
    /// The object's generation number or version id, depending on the store.
    pub id: Option<String>,
}

/// Returns the next bytes of an upload, and `None` at the end.
pub type Parts<'a> = dyn FnMut() -> Result<Option<Bytes>, Error> + 'a;

/// The names of objects, each with the time of its last write, in ms since 1970.
pub type WriteTimes = BTreeMap<String, i64>;

/// A throttling callback that gets the size of each chunk, index or snapshot that is uploaded or verified. It may
/// block, and its error aborts the work.
pub(crate) type ThrottleFn<'a> = dyn FnMut(usize) -> Result<(), Error> + 'a;

/// An object store below one prefix. Keys are relative, with `/` between their parts.
///
/// Each call blocks, so no async task may make one. A write is atomic, and durable when it returns.
pub trait Store: Send + Sync {
    /// Reads a whole object. An object larger than `bytes_max` is reported as damaged.
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error>;

    /// Reads exactly this range. An object that is too short counts as damaged.
    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error>;

    /// Reads adjacent ranges from `start` on, and passes each to `each` as soon as it arrives. A store uses a single
    /// request if it can.
    fn get_ranges(
        &self,
        key: &str,
        mut start: u64,
        lengths: &[u64],
        each: &mut dyn FnMut(Bytes),
    ) -> Result<(), Error> {
        for length in lengths {
            each(self.get_range(key, start..start + length)?);
            start += length;
        }
        Ok(())
    }

    /// Writes an object only if its current version is `expected`, or, with `None`, only if it does not exist.
    /// Otherwise it fails with a conflict.
    fn put_if(&self, key: &str, bytes: Bytes, expected: Option<&Version>)
    -> Result<Version, Error>;

    /// Writes an object of any size. If `parts` yields an error, the upload stops and returns that error.
    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error>;

    /// Lists the names directly below `dir`, in sorted order. `dir` must be the empty string or end in `/`.
    /// Subdirectory names in the result end in `/`.
    fn list(&self, dir: &str) -> Result<Vec<String>, Error>;

    /// Lists the objects directly below `dir` with their modification times. `dir` must end in `/`.
    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error>;

    /// Deletes an object. A missing object is not an error.
    fn delete(&self, key: &str) -> Result<(), Error>;
}

/// The broker's settings that begin with `remote.log.storage.`.
#[derive(Clone, Default)]
pub struct StoreSettings {
    /// `remote.log.storage.url`.
    pub url: String,
    /// `remote.log.storage.endpoint`.
    pub endpoint: Option<String>,
    /// The object store's region.
    pub region: Option<String>,
    /// `access.key.id`.
    pub access_key_id: Option<String>,
    /// `secret.access.key`.
    pub secret_access_key: Option<String>,
    /// `remote.log.storage.options`, which may contain secrets.
    pub options: Option<String>,
    /// Whether the store is another cluster's. A read must then clean nothing up.
    pub is_read_only: bool,
}

impl fmt::Debug for StoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreSettings").finish_non_exhaustive()
    }
}

/// A function that creates an object store's client, without contacting the store.
pub type OpenStore = fn(&StoreSettings) -> Result<Arc<dyn Store>, Error>;
