//! Chooses the store by the cluster's id: a drill gets an overlay, and any other cluster the store itself.
//!
//! The broker opens its store before it knows its cluster. Until it does, all calls fail.

use crate::needs_store;
use bytes::Bytes;
use headwater_metadata::image::Image;
use headwater_tier::{Error, ErrorKind, Overlay, Parts, Store, StoreSettings, Version, WriteTimes};
use headwater_types::drill::is_drill;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

const SCRATCH_URL: &str = "remote.log.storage.scratch.url";

type Opened = Result<Arc<dyn Store>, Error>;

/// The store that all of a broker's work calls.
pub(crate) struct Gate {
    store: Arc<dyn Store>,
    scratch: Option<Arc<dyn Store>>,
    chosen: OnceLock<Opened>,
}

impl Gate {
    /// Opens the store and the scratch store, without sending a request.
    pub fn open(
        settings: &StoreSettings,
        scratch_url: Option<String>,
        open: impl Fn(&StoreSettings) -> Opened,
    ) -> Result<Arc<Self>, Error> {
        let store =
            open(&StoreSettings { is_read_only: scratch_url.is_some(), ..settings.clone() })?;
        let scratch = scratch_url.map(|url| {
            let [inner, outer] = [&url, &settings.url].map(|url| normalized(url));
            if inner.starts_with(&outer) || outer.starts_with(&inner) {
                let text = "must not contain remote.log.storage.url, or lie inside it";
                return Err(misconfigured(format!("{SCRATCH_URL} {text}")));
            }
            // The endpoint and the credentials fit only the same kind of store.
            let is_same_kind = url.split(':').next() == settings.url.split(':').next();
            let shared = if is_same_kind { settings.clone() } else { StoreSettings::default() };
            open(&StoreSettings { url, ..shared })
                .map_err(|error| misconfigured(format!("{SCRATCH_URL} cannot be opened: {error}")))
        });
        Ok(Arc::new(Self { store, scratch: scratch.transpose()?, chosen: OnceLock::new() }))
    }

    /// Lets calls through, once the broker has joined its cluster and has its current metadata.
    pub fn admit(&self, cluster_id: &str, image: &Image) {
        let store = Arc::clone(&self.store);
        self.chosen.get_or_init(|| match (is_drill(cluster_id), &self.scratch) {
            (false, None) => Ok(store),
            (true, Some(scratch)) => {
                let has_used_store = image.tier_store().is_some() || needs_store(image);
                Ok(Arc::new(Overlay::new(store, Arc::clone(scratch), cluster_id, has_used_store)))
            }
            (true, None) => Err(misconfigured(format!(
                "this cluster is a drill, which needs a store for its own changes. Set {SCRATCH_URL} to an empty \
                 directory or prefix that all its brokers share, and restart them"
            ))),
            // The operator takes this cluster for a drill, so it must not change the store.
            (false, Some(_)) => Err(misconfigured(format!(
                "{SCRATCH_URL} is set, but this cluster is not a drill. Remove the setting, or make the \
                 directories of a drill with `headwater drill prepare`"
            ))),
        });
    }

    fn chosen(&self) -> Result<&dyn Store, Error> {
        match self.chosen.get() {
            Some(Ok(store)) => Ok(&**store),
            Some(Err(error)) => Err(error.clone()),
            None => Err(Error::new(ErrorKind::Unavailable, "This broker is still starting.")),
        }
    }
}

impl Store for Gate {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        self.chosen()?.get(key, bytes_max)
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.chosen()?.get_range(key, range)
    }

    fn get_ranges(
        &self,
        key: &str,
        start: u64,
        lengths: &[u64],
        each: &mut dyn FnMut(Bytes),
    ) -> Result<(), Error> {
        self.chosen()?.get_ranges(key, start, lengths, each)
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        self.chosen()?.put_if(key, bytes, expected)
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        self.chosen()?.upload(key, parts)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        self.chosen()?.list(dir)
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        self.chosen()?.write_times(dir)
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        self.chosen()?.delete(key)
    }
}

/// A URL as a path, so that a comparison ignores spare slashes and follows symbolic links.
fn normalized(url: &str) -> PathBuf {
    match url.strip_prefix("file://") {
        Some(path) => std::fs::canonicalize(path).unwrap_or_else(|_| path.into()),
        None => url.into(),
    }
}

fn misconfigured(text: String) -> Error {
    Error::new(ErrorKind::Misconfigured, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_tier::open_file_store;
    use headwater_types::drill::cluster_id;

    fn open(url: &str, scratch_url: Option<&str>) -> Result<Arc<Gate>, Error> {
        let settings = StoreSettings { url: url.into(), ..StoreSettings::default() };
        Gate::open(&settings, scratch_url.map(str::to_owned), open_file_store)
    }

    #[test]
    fn a_scratch_store_lies_beside_the_store() {
        for url in ["file:///no/a", "file:///no//a/", "file:///no/a/b", "file:///no"] {
            assert!(open("file:///no/a", Some(url)).is_err(), "{url}");
        }
        assert!(open("file:///no/a", Some("file:///no/ab")).is_ok());
    }

    #[test]
    fn a_drill_needs_a_scratch_store_and_no_other_cluster_has_one() {
        for (id, scratch_url, advice) in [
            (cluster_id("original", "name"), None, "Set remote.log.storage.scratch.url"),
            ("original".to_owned(), Some("file:///no/b"), "headwater drill prepare"),
        ] {
            let gate = open("file:///no/a", scratch_url).unwrap();
            assert!(gate.delete("key").unwrap_err().message.contains("still starting"));
            gate.admit(&id, &Image::default());
            assert!(gate.delete("key").unwrap_err().message.contains(advice));
        }
    }
}
