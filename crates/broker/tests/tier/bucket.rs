//! An object store for tests, backed by a local directory. A test can make its calls fail or block.

use crate::mirror::support;
use bytes::Bytes;
use headwater_broker::internal::testing::open_stores_with;
use headwater_broker::testing::{TestBroker, TestCluster};
use headwater_tier::{
    Error, ErrorKind, Parts, Store, StoreSettings, Version, WriteTimes, open_file_store,
};
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The test object stores, by URL.
static STORES: Mutex<BTreeMap<String, Arc<FaultyStore>>> = Mutex::new(BTreeMap::new());

pub struct Bucket {
    folder: tempfile::TempDir,
    url: String,
    store: Arc<FaultyStore>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Up,
    /// Every call to the object store fails.
    Down,
    /// Every write fails.
    Full,
    /// Each call blocks until the state changes.
    Hanging,
    /// The next conditional write of a manifest blocks until the test sets the state to [`State::Up`].
    FreezingManifest,
    /// A manifest write is blocked. All other calls run normally.
    Frozen,
    /// The blocked manifest write has resumed, with this result.
    Thawed(Result<(), ErrorKind>),
}

struct FaultyStore {
    inner: Arc<dyn Store>,
    state: Mutex<State>,
    changed: Condvar,
    /// The number of test writes that a full bucket has refused.
    refused_tests: Mutex<usize>,
}

impl Bucket {
    pub fn create() -> Self {
        open_stores_with(
            |settings| Ok(Arc::clone(&STORES.lock()[&settings.url]) as Arc<dyn Store>),
        );
        let dir = tempfile::tempdir().unwrap();
        let [url, file] = ["test", "file"].map(|it| format!("{it}://{}", dir.path().display()));
        let inner = open_file_store(&StoreSettings { url: file, ..Default::default() }).unwrap();
        let (state, changed, refused_tests) = Default::default();
        let store = Arc::new(FaultyStore { inner, state, changed, refused_tests });
        STORES.lock().insert(url.clone(), Arc::clone(&store));
        Self { folder: dir, url, store }
    }

    fn settings(&self) -> [(&str, &str); 7] {
        [
            ("remote.log.storage.system.enable", "true"),
            ("remote.log.storage.url", self.url.as_str()),
            ("remote.log.manager.task.interval.ms", "20"),
            ("remote.log.manager.task.retry.backoff.ms", "20"),
            ("remote.log.manager.task.retry.backoff.max.ms", "100"),
            ("remote.log.reader.cache.bytes", "16777216"),
            ("metrics.listener", "127.0.0.1:0"),
        ]
    }

    pub fn broker(&self, cluster_id: &str) -> TestBroker {
        support::broker(cluster_id, &self.settings())
    }

    pub fn broker_with(&self, cluster_id: &str, more: &[(&str, &str)]) -> TestBroker {
        support::broker(cluster_id, &[&self.settings()[..], more].concat())
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn three_brokers(&self) -> TestCluster {
        support::three_brokers(&self.settings())
    }

    pub fn set(&self, state: State) {
        *self.store.state.lock() = state;
        self.store.changed.notify_all();
    }

    pub fn state(&self) -> State {
        *self.store.state.lock()
    }

    pub fn refused_tests(&self) -> usize {
        *self.store.refused_tests.lock()
    }

    /// The sorted keys below `dir` that end in `suffix`.
    pub fn keys(&self, dir: &str, suffix: &str) -> Vec<String> {
        let names = self.store.inner.list(dir).unwrap().into_iter();
        let keys = names.map(|name| format!("{dir}{name}"));
        let keys = keys
            .flat_map(|key| if key.ends_with('/') { self.keys(&key, suffix) } else { vec![key] });
        keys.filter(|key| key.ends_with(suffix)).collect()
    }

    pub fn path(&self, key: impl AsRef<Path>) -> PathBuf {
        self.folder.path().join(key)
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        self.set(State::Down);
    }
}

impl FaultyStore {
    fn writable(&self) -> Result<&dyn Store, Error> {
        let is_full = *self.state.lock() == State::Full;
        if is_full {
            Err(Error::new(ErrorKind::Unavailable, "The bucket is full."))
        } else {
            self.up()
        }
    }

    fn up(&self) -> Result<&dyn Store, Error> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| *state == State::Hanging);
        match *state {
            State::Down => Err(Error::new(ErrorKind::Unavailable, "The bucket is down.")),
            _ => Ok(&*self.inner),
        }
    }
}

impl Store for FaultyStore {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        self.up()?.get(key, bytes_max)
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.up()?.get_range(key, range)
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let mut state = self.state.lock();
        let is_frozen = *state == State::FreezingManifest && key.ends_with("manifest.json");
        if is_frozen {
            *state = State::Frozen;
            self.changed.wait_while(&mut state, |state| *state == State::Frozen);
        }
        *self.refused_tests.lock() +=
            usize::from(*state == State::Full && key.starts_with("check-"));
        drop(state);
        let written = self.writable()?.put_if(key, bytes, expected);
        if is_frozen {
            let outcome = written.as_ref().map(|_| ()).map_err(|error| error.kind);
            *self.state.lock() = State::Thawed(outcome);
        }
        written
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        self.writable()?.upload(key, parts)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        self.up()?.list(dir)
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        self.up()?.write_times(dir)
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        self.up()?.delete(key)
    }
}
