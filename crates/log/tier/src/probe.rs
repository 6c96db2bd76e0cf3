//! Verifies that a store takes writes and enforces their conditions.

use crate::error::Error;
use crate::owner::{BYTES_MAX, Metadata, adopt, check_current, unless_conflict};
use crate::store::{Store, Version};
use bytes::Bytes;
use std::sync::atomic::{AtomicU64, Ordering};

/// A counter that gives each `check_store` call its own test object, so that concurrent checks do not interfere.
static CHECKS: AtomicU64 = AtomicU64::new(0);

/// Verifies that the store enforces both kinds of conditional write: create-if-absent, and replace-if-version-matches.
/// This cluster must be the current owner, or becomes the owner of an empty store.
pub fn check_store(store: &dyn Store, metadata: &dyn Metadata, node_id: i32) -> Result<(), Error> {
    let is_empty = check_current(store, metadata)?.is_none();
    let key = format!("check-{node_id}-{}", CHECKS.fetch_add(1, Ordering::Relaxed));
    // An earlier process may have left an object with this key.
    store.delete(&key)?;
    let (tried, deleted) = (check_conditional_writes(store, &key), store.delete(&key));
    tried.and(deleted)?;
    // Check that listing is allowed, because it needs its own permission. The prefix `check/` has no objects, so this
    // costs one request.
    store.list("check/")?;
    if is_empty { adopt(store, metadata) } else { Ok(()) }
}

/// Verifies that the store takes a write now. Any cluster may call it, because it leaves no object behind.
pub fn check_writable(store: &dyn Store, metadata: &dyn Metadata) -> Result<(), Error> {
    let key = format!("check-{}", metadata.random_id());
    let written = store.put_if(&key, Bytes::from_static(b"first"), None);
    written.and(store.delete(&key))
}

fn check_conditional_writes(store: &dyn Store, key: &str) -> Result<(), Error> {
    let put = |text: &'static str, expected: Option<&Version>| {
        unless_conflict(store.put_if(key, Bytes::from_static(text.as_bytes()), expected))
    };
    let unfit = |fault: &str| {
        Error::misconfigured(format!(
            "the store {fault}. Tiered storage needs a store with conditional writes, such as \
             If-None-Match and If-Match in S3"
        ))
    };
    let first = put("first", None)?.ok_or_else(|| unfit("has refused to create an object"))?;
    if put("second", None)?.is_some() {
        return Err(unfit("has replaced an object that it was told only to create"));
    }
    put("third", Some(&first))?.ok_or_else(|| unfit("has refused an object's right version"))?;
    if put("fourth", Some(&first))?.is_some() {
        return Err(unfit("has accepted an object's outdated version"));
    }
    // Check that a version returned by a read works in a conditional write too, because a leader takes ownership of a
    // manifest that way.
    let (bytes, version) = store.get(key, BYTES_MAX)?;
    if bytes != "third" || put("fifth", Some(&version))?.is_none() {
        return Err(unfit("does not read back an object's last version"));
    }
    Ok(())
}
