//! A cluster's metadata in memory.

use crate::{Error, Generation, Guard, Identity, Metadata, Store};
use headwater_types::Uuid;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The source of ids, which no two copies of a cluster share.
static IDS: AtomicU64 = AtomicU64::new(1);

#[derive(Default)]
pub struct MemoryMetadata {
    pub committed: Mutex<Identity>,
    /// This broker's copy, while it lags.
    pub lagging: Mutex<Option<Identity>>,
    has_changed: AtomicBool,
}

impl MemoryMetadata {
    pub fn of(cluster_id: &str) -> Self {
        let identity = Identity { cluster_id: cluster_id.to_owned(), ..Identity::default() };
        Self { committed: Mutex::new(identity), ..Self::default() }
    }

    pub fn backup(&self) -> Self {
        Self { committed: Mutex::new(self.committed.lock().clone()), ..Self::default() }
    }

    pub fn generation(&self) -> u64 {
        self.committed.lock().generation.map_or(0, |it| it.number)
    }

    pub fn guard<'a>(&'a self, store: &'a dyn Store) -> Guard<'a> {
        Guard::new(store, self, &self.has_changed)
    }
}

impl Metadata for MemoryMetadata {
    fn identity(&self) -> Result<Identity, Error> {
        Ok(self.lagging.lock().clone().unwrap_or_else(|| self.committed.lock().clone()))
    }

    fn catch_up(&self) -> Result<(), Error> {
        *self.lagging.lock() = None;
        Ok(())
    }

    fn record_generation(&self, replaces: Uuid, next: Generation) -> Result<(), Error> {
        let mut committed = self.committed.lock();
        if committed.generation.map_or(Uuid::ZERO, |it| it.token) == replaces {
            committed.generation = Some(next);
        }
        self.catch_up()
    }

    fn random_id(&self) -> Uuid {
        Uuid(u128::from(IDS.fetch_add(1, Ordering::Relaxed)).to_be_bytes())
    }
}
