//! Manages `cluster.json`, which names the only cluster that may use an object store prefix, and verifies that the
//! store supports conditional writes.

use crate::error::{Error, ErrorKind, if_found};
use crate::store::{Store, Version};
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU64, Ordering};

const KEY: &str = "cluster.json";
const VERSION: u64 = 1;
const BYTES_MAX: u64 = 64 << 10;

/// A counter that gives each `check_store` call its own test object, so that concurrent checks do not interfere.
static CHECKS: AtomicU64 = AtomicU64::new(0);

/// The id of the cluster that owns the store's prefix.
pub fn owner(store: &dyn Store) -> Result<Option<String>, Error> {
    if_found(store.get(KEY, BYTES_MAX))?.map(|(bytes, _)| decode(&bytes)).transpose()
}

/// Checks that this cluster owns the object store's prefix. The check takes a single read.
pub fn check_owner(store: &dyn Store, cluster_id: &str) -> Result<(), Error> {
    match owner(store)? {
        Some(found) if found == cluster_id => Ok(()),
        Some(found) => Err(wrong_owner_error(&found)),
        None => Err(Error::misconfigured(format!(
            "the store has no {KEY}; check remote.log.storage.url, and that the store was not emptied"
        ))),
    }
}

/// Creates or checks `cluster.json`, and verifies that the store enforces both kinds of conditional write:
/// create-if-absent, and replace-if-version-matches.
pub fn check_store(store: &dyn Store, cluster_id: &str, node_id: i32) -> Result<(), Error> {
    let found = owner(store)?;
    if let Some(other) = found.as_deref().filter(|found| *found != cluster_id) {
        return Err(wrong_owner_error(other));
    }
    let key = format!("check-{node_id}-{}", CHECKS.fetch_add(1, Ordering::Relaxed));
    // An earlier process may have left an object with this key.
    store.delete(&key)?;
    let (tried, deleted) = (check_conditional_writes(store, &key), store.delete(&key));
    tried.and(deleted)?;
    // Check that listing is allowed, because it needs its own permission. The prefix `check/` has no objects, so this
    // costs one request.
    store.list("check/")?;
    if found.is_some() || unless_conflict(store.put_if(KEY, encode(cluster_id), None))?.is_some() {
        return Ok(());
    }
    check_owner(store, cluster_id)
}

/// Makes this cluster the owner of the store's key prefix, replacing any previous owner.
pub fn take_over_store(store: &dyn Store, cluster_id: &str) -> Result<(), Error> {
    let found = if_found(store.get(KEY, BYTES_MAX))?;
    match found.as_ref().map(|(bytes, _)| decode(bytes)) {
        Some(Ok(owner)) if owner == cluster_id => return Ok(()),
        Some(Err(error)) if error.kind != ErrorKind::Damaged => return Err(error),
        _ => {}
    }
    let version = found.map(|(_, version)| version);
    unless_conflict(store.put_if(KEY, encode(cluster_id), version.as_ref()))?;
    check_owner(store, cluster_id)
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

/// Returns `None` instead of an error if a conditional write failed its precondition.
fn unless_conflict(written: Result<Version, Error>) -> Result<Option<Version>, Error> {
    match written {
        Err(error) if error.kind == ErrorKind::Conflict => Ok(None),
        other => other.map(Some),
    }
}

fn wrong_owner_error(owner: &str) -> Error {
    Error::misconfigured(format!(
        "the store belongs to the cluster {owner}, as its {KEY} says; give each cluster a prefix \
         of its own in remote.log.storage.url, or run `headwater tier restore` if that cluster is lost"
    ))
}

fn encode(cluster_id: &str) -> Bytes {
    Bytes::from(json!({ "version": VERSION, "cluster_id": cluster_id }).to_string())
}

fn decode(bytes: &[u8]) -> Result<String, Error> {
    let json: Value = serde_json::from_slice(bytes).map_err(|error| Error::damaged(KEY, error))?;
    let version = json.get("version").and_then(Value::as_u64);
    match (version, json.get("cluster_id").and_then(Value::as_str)) {
        (Some(VERSION), Some(cluster_id)) => Ok(cluster_id.to_owned()),
        (Some(newer), _) if newer > VERSION => Err(Error::newer_format(KEY, newer)),
        _ => Err(Error::damaged(KEY, "it names no version or no cluster")),
    }
}
