//! An in-memory object store for tests, and a wrapper that injects failures into its calls.

use crate::{Error, ErrorKind, Parts, Store, Version, WriteTimes};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

type Write = Box<dyn FnOnce(&MemoryStore) + Send>;

#[derive(Default)]
pub struct MemoryStore {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
    pub ignores_absence: bool,
    pub ignores_versions: bool,
    /// The modification time of all objects.
    pub written_ms: i64,
    pub late: Mutex<Vec<Write>>,
}

impl MemoryStore {
    pub fn set(&self, key: &str, bytes: impl Into<Bytes>) {
        self.objects.lock().insert(key.to_owned(), bytes.into());
    }

    pub fn object(&self, key: &str) -> Result<Bytes, Error> {
        let found = self.objects.lock().get(key).cloned();
        found.ok_or_else(|| Error::new(ErrorKind::NotFound, format!("{key} is missing")))
    }

    pub fn snapshot(&self) -> BTreeMap<String, Bytes> {
        self.objects.lock().clone()
    }

    pub fn apply_late_writes(&self) {
        let late = std::mem::take(&mut *self.late.lock());
        for write in late {
            write(self);
        }
    }
}

/// Derives an object's version from its contents, like an S3 ETag.
fn version_of(bytes: &[u8]) -> Version {
    Version { tag: Some(String::from_utf8_lossy(bytes).into_owned()), id: None }
}

fn collect(parts: &mut Parts<'_>) -> Result<Vec<u8>, Error> {
    let mut all = Vec::new();
    while let Some(bytes) = parts()? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

impl Store for MemoryStore {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        let bytes = self.object(key)?;
        let version = version_of(&bytes);
        match bytes.len() as u64 > bytes_max {
            true => Err(Error::damaged(key, "it is too large")),
            false => Ok((bytes, version)),
        }
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let bytes = self.object(key)?;
        match range.end > bytes.len() as u64 {
            true => Err(Error::damaged(key, "it is too short")),
            false => Ok(bytes.slice(range.start as usize..range.end as usize)),
        }
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let mut objects = self.objects.lock();
        let ignores = if expected.is_some() { self.ignores_versions } else { self.ignores_absence };
        if !ignores && objects.get(key).map(|bytes| version_of(bytes)).as_ref() != expected {
            return Err(Error::new(ErrorKind::Conflict, key));
        }
        let version = version_of(&bytes);
        objects.insert(key.to_owned(), bytes);
        Ok(version)
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        collect(parts).map(|bytes| self.set(key, bytes))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        let objects = self.objects.lock();
        let below = objects.keys().filter_map(|key| key.strip_prefix(dir));
        let names: BTreeSet<_> = below.filter_map(|key| key.split_inclusive('/').next()).collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        let names = self.list(dir)?.into_iter().filter(|name| !name.ends_with('/'));
        Ok(names.map(|name| (name, self.written_ms)).collect())
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        self.objects.lock().remove(key);
        Ok(())
    }
}

/// The injected outcome of an object store call: whether it reports an error, and whether and when it takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Succeeds,
    FailsWithoutEffect,
    FailsAfterEffect,
    /// The call fails, but takes effect later, when [`MemoryStore::apply_late_writes`] runs.
    ActsLate,
}

type Hook<'a> = Box<dyn FnMut() -> Outcome + Send + 'a>;

/// A store for fault injection. A hook decides whether each call fails, and whether it takes effect anyway.
pub struct HookedStore<'a> {
    store: &'a MemoryStore,
    hook: Mutex<Hook<'a>>,
}

impl<'a> HookedStore<'a> {
    pub fn new(store: &'a MemoryStore, hook: impl FnMut() -> Outcome + Send + 'a) -> Self {
        let hook: Hook<'a> = Box::new(hook);
        Self { store, hook: Mutex::new(hook) }
    }

    fn call<T: 'static>(
        &self,
        key: &str,
        call: impl FnOnce(&MemoryStore, &str) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let outcome = self.hook.lock().as_mut()();
        let key = key.to_owned();
        match outcome {
            Outcome::Succeeds => return call(self.store, &key),
            Outcome::FailsWithoutEffect => {}
            Outcome::FailsAfterEffect => drop(call(self.store, &key)),
            Outcome::ActsLate => {
                let write: Write = Box::new(move |store: &MemoryStore| drop(call(store, &key)));
                self.store.late.lock().push(write);
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "no answer"))
    }
}

impl Store for HookedStore<'_> {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        self.call(key, move |store, key| store.get(key, bytes_max))
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.call(key, move |store, key| store.get_range(key, range))
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let expected = expected.cloned();
        self.call(key, move |store, key| store.put_if(key, bytes, expected.as_ref()))
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        let mut rest = Some(Bytes::from(collect(parts)?));
        self.call(key, move |store, key| store.upload(key, &mut || Ok(rest.take())))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        self.call(dir, |store, dir| store.list(dir))
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        self.call(dir, |store, dir| store.write_times(dir))
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        self.call(key, |store, key| store.delete(key))
    }
}
