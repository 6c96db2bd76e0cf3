//! The store of a drill. It reads the original cluster's store, and keeps all changes in a scratch store.
//!
//! | in the scratch store | content |
//! |---|---|
//! | `drill.json` | the id of the one drill that uses it |
//! | `objects/KEY` | an object that the drill has written or copied. It hides the original's. |
//! | `deleted/KEY` | an empty marker, which hides the original's object. That of a manifest hides its whole directory. |
//!
//! The original keeps changing its manifests, its backup and `cluster.json`. So the first read of such an object copies
//! it, and all brokers of the drill see that copy from then on. Segments never change, and are not copied.

use crate::error::{Error, ErrorKind, if_found};
use crate::format::{MANIFEST_BYTES_MAX, decode, encode};
use crate::manifest::{MANIFEST_NAME, RemoteLocation, SegmentName, parse_object_name};
use crate::owner::{KEY as OWNER_KEY, unless_conflict};
use crate::read_only::ReadOnlyStore;
use crate::store::{Parts, Store, Version, WriteTimes};
use bytes::Bytes;
use headwater_types::PartitionIndex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The end of the error for a segment that the original's retention has deleted during the drill.
pub const DELETED_BY_ORIGINAL: &str = "the original cluster has deleted it since the drill began";

const CLAIM_KEY: &str = "drill.json";
const CLAIM_VERSION: u64 = 1;
const BACKUP_INDEX_NAME: &str = "index.json";

/// The size limit of a copied object. A manifest is the largest.
const COPY_BYTES_MAX: u64 = MANIFEST_BYTES_MAX;
/// The limit of attempts to copy a backup that the original keeps replacing.
const COPY_TRIES_MAX: usize = 8;

/// The content of `drill.json`.
#[derive(Deserialize, Serialize)]
struct Claim {
    version: u64,
    cluster_id: String,
    /// Whether the copies name the drill in the place of the original. A drill from a backup is then an older copy of
    /// the store's owner, as the backup itself would be.
    replaces_owner: bool,
}

/// A store that never changes the original's.
pub struct Overlay {
    original: ReadOnlyStore,
    scratch: Arc<dyn Store>,
    cluster_id: String,
    has_used_store: bool,
    claim: OnceLock<Claim>,
}

impl Overlay {
    /// Calls neither store. `has_used_store` tells whether the drill's metadata knows a store or a tiered topic.
    pub fn new(
        original: Arc<dyn Store>,
        scratch: Arc<dyn Store>,
        cluster_id: &str,
        has_used_store: bool,
    ) -> Self {
        let (original, cluster_id) = (ReadOnlyStore::new(original), cluster_id.to_owned());
        Self { original, scratch, cluster_id, has_used_store, claim: OnceLock::new() }
    }

    /// Proves that the scratch store belongs to this drill, and takes an empty one. Each call begins with this.
    fn claim(&self) -> Result<&Claim, Error> {
        if let Some(claim) = self.claim.get() {
            return Ok(claim);
        }
        let refuse = |reason: &str| {
            Error::misconfigured(format!(
                "the scratch store {reason}; give this drill an empty one in remote.log.storage.scratch.url"
            ))
        };
        if self.scratch.list("")?.is_empty() {
            // A restore takes a store over only with a topic.
            let replaces_owner = self.has_used_store || self.original.list("topics/")?.is_empty();
            let cluster_id = self.cluster_id.clone();
            let claim = Claim { version: CLAIM_VERSION, cluster_id, replaces_owner };
            let bytes = Bytes::from(serde_json::json!(claim).to_string());
            unless_conflict(self.scratch.put_if(CLAIM_KEY, bytes, None))?;
        }
        let found = if_found(self.scratch.get(CLAIM_KEY, COPY_BYTES_MAX))?;
        let (bytes, _) = found.ok_or_else(|| refuse("holds other objects"))?;
        match serde_json::from_slice::<Claim>(&bytes) {
            Ok(claim) if claim.version != CLAIM_VERSION => {
                Err(Error::newer_format(CLAIM_KEY, claim.version))
            }
            Ok(claim) if claim.cluster_id == self.cluster_id => {
                Ok(self.claim.get_or_init(|| claim))
            }
            Ok(claim) => Err(refuse(&format!("belongs to the drill {}", claim.cluster_id))),
            Err(_) => Err(refuse(&format!("has a damaged {CLAIM_KEY}"))),
        }
    }

    /// Reads an object from the scratch store with `own`. Returns `None` for a segment that only the original may have.
    fn read<T>(
        &self,
        key: &str,
        mut own: impl FnMut(&str) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        self.claim()?;
        let own_key = object_key(key);
        if let Some(found) = if_found(own(&own_key))? {
            return Ok(Some(found));
        } else if self.is_deleted(key)? {
            return Err(missing(key));
        } else if segment_of(key).is_some() {
            return Ok(None);
        }
        self.copy(key)?;
        if_found(own(&own_key))?.map(Some).ok_or_else(|| missing(key))
    }

    fn is_deleted(&self, key: &str) -> Result<bool, Error> {
        Ok(if_found(self.scratch.get(&marker_key(key), 0))?.is_some())
    }

    /// Copies an object of the original, unless another broker has done so.
    fn copy(&self, key: &str) -> Result<(), Error> {
        let mut bytes = match key.strip_suffix(BACKUP_INDEX_NAME) {
            Some(dir) => self.copy_pages(dir, key)?,
            None => self.original.get(key, COPY_BYTES_MAX)?.0,
        };
        if self.claim()?.replaces_owner {
            // A damaged object stays as it is, so that the drill reports it.
            bytes = self.with_own_id(key, &bytes).unwrap_or(bytes);
        }
        let is_new = unless_conflict(self.scratch.put_if(&object_key(key), bytes, None))?.is_some();
        // Another broker may have deleted the object meanwhile.
        if is_new && self.is_deleted(key)? {
            self.scratch.delete(&object_key(key))?;
        }
        Ok(())
    }

    /// Copies the pages of a backup, because the original deletes them with its next index. Returns their index.
    fn copy_pages(&self, dir: &str, index_key: &str) -> Result<Bytes, Error> {
        let mut index = self.original.get(index_key, COPY_BYTES_MAX)?.0;
        for _ in 0..COPY_TRIES_MAX {
            for name in self.original.list(dir)? {
                if !name.ends_with(BACKUP_INDEX_NAME) && !name.ends_with('/') {
                    if_found(self.get(&format!("{dir}{name}"), COPY_BYTES_MAX))?;
                }
            }
            let latest = self.original.get(index_key, COPY_BYTES_MAX)?.0;
            if std::mem::replace(&mut index, latest) == index {
                return Ok(index);
            }
        }
        Err(Error::new(ErrorKind::Unavailable, format!("the original keeps changing {index_key}")))
    }

    fn with_own_id(&self, key: &str, bytes: &[u8]) -> Option<Bytes> {
        if key == OWNER_KEY {
            let mut owner: Value = serde_json::from_slice(bytes).ok()?;
            *owner.get_mut("cluster_id")? = self.cluster_id.as_str().into();
            return Some(owner.to_string().into());
        }
        let (location, _) = locate(key).filter(|(_, name)| *name == MANIFEST_NAME)?;
        let mut manifest = decode(bytes, &location).ok()?;
        manifest.cluster_id.clone_from(&self.cluster_id);
        Some(encode(&manifest))
    }

    /// Tells a segment that the original has deleted from one that its store has lost.
    fn explain(&self, key: &str, error: Error) -> Error {
        let Some((location, name)) = segment_of(key).filter(|_| error.kind == ErrorKind::NotFound)
        else {
            return error;
        };
        let is_deleted = match self.original.get(&location.manifest_key(), COPY_BYTES_MAX) {
            Ok((bytes, _)) => decode(&bytes, &location).is_ok_and(|it| !it.references(name)),
            Err(error) => error.kind == ErrorKind::NotFound,
        };
        match is_deleted {
            true => Error::new(error.kind, format!("{error}, because {DELETED_BY_ORIGINAL}")),
            false => error,
        }
    }
}

impl Store for Overlay {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        match self.read(key, |own| self.scratch.get(own, bytes_max))? {
            Some(found) => Ok(found),
            None => self.original.get(key, bytes_max).map_err(|error| self.explain(key, error)),
        }
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        match self.read(key, |own| self.scratch.get_range(own, range.clone()))? {
            Some(found) => Ok(found),
            None => self.original.get_range(key, range).map_err(|error| self.explain(key, error)),
        }
    }

    fn get_ranges(
        &self,
        key: &str,
        start: u64,
        lengths: &[u64],
        each: &mut dyn FnMut(Bytes),
    ) -> Result<(), Error> {
        if self.read(key, |own| self.scratch.get_ranges(own, start, lengths, each))?.is_some() {
            return Ok(());
        }
        let read = self.original.get_ranges(key, start, lengths, each);
        read.map_err(|error| self.explain(key, error))
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        self.claim()?;
        // The read copies the original's object, so that the scratch store alone decides the condition.
        if expected.is_none() && if_found(self.get(key, COPY_BYTES_MAX))?.is_some() {
            return Err(Error::new(ErrorKind::Conflict, format!("{key} already exists")));
        }
        self.scratch.put_if(&object_key(key), bytes, expected)
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        self.claim()?;
        self.scratch.upload(&object_key(key), parts)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        self.claim()?;
        let mut names = BTreeSet::from_iter(self.scratch.list(&object_key(dir))?);
        let deleted = BTreeSet::from_iter(self.scratch.list(&marker_key(dir))?);
        // The original may still upload to a partition that the drill has deleted.
        if !deleted.contains(MANIFEST_NAME) {
            for name in self.original.list(dir)? {
                let is_hidden = deleted.contains(&name)
                    && !names.contains(&name)
                    && (!name.ends_with('/') || self.list(&format!("{dir}{name}"))?.is_empty());
                names.extend((!is_hidden).then_some(name));
            }
        }
        Ok(names.into_iter().collect())
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        // A drill dates only the segments that it has inherited.
        self.original.write_times(dir)
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        self.claim()?;
        // The marker comes first, or a crash would bring the original's object back.
        self.scratch.upload(&marker_key(key), &mut || Ok(None))?;
        self.scratch.delete(&object_key(key))
    }
}

fn object_key(key: &str) -> String {
    format!("objects/{key}")
}

fn marker_key(key: &str) -> String {
    format!("deleted/{key}")
}

fn missing(key: &str) -> Error {
    Error::new(ErrorKind::NotFound, format!("the object {key} is missing"))
}

/// The partition that a key belongs to, and the object's name.
fn locate(key: &str) -> Option<(RemoteLocation, &str)> {
    let mut parts = key.strip_prefix("topics/")?.splitn(4, '/');
    let (topic, tier_id) = (parts.next()?.into(), parts.next()?.parse().ok()?);
    let partition = PartitionIndex(parts.next()?.parse().ok()?);
    Some((RemoteLocation { topic, tier_id, partition }, parts.next()?))
}

fn segment_of(key: &str) -> Option<(RemoteLocation, SegmentName)> {
    let (location, name) = locate(key)?;
    Some((location, parse_object_name(name)?))
}
