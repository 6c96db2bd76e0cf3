//! Lists, deletes and takes ownership of whole topics in the object store.

use crate::decide::drop_snapshots;
use crate::error::{Error, ErrorKind, if_found};
use crate::format::{load, load_with_version, save};
use crate::manifest::{Manifest, RemoteLocation, Segment, parse_object_name};
use crate::reconcile::{set_precedence, take_precedence};
use crate::store::Store;
use crate::take_over::Precedence;
use headwater_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use std::collections::BTreeMap;

/// The maximum attempts to take over a manifest from a leader that still writes it.
const TAKE_OVER_TRIES_MAX: usize = 5;

/// A recreated manifest begins so many terms after each one that it knows of. Brokers may have cached the objects of the
/// deleted manifest, so no new object may get one of their names.
const TERM_HEADROOM: u64 = 1_000_000;

/// A manifest's configs have the id of the cluster that a topic was first restored from under this name.
pub const ORIGIN_CONFIG: &str = "headwater.restored.from";

/// The names and tier ids of the topics in the store. It only lists object keys, and reads no manifest.
pub fn stored_topics(store: &dyn Store) -> Result<Vec<(String, Uuid)>, Error> {
    let mut topics = Vec::new();
    for name in list_dirs(store, "topics/")? {
        for dir in list_dirs(store, &format!("topics/{name}/"))? {
            topics.extend(dir.parse::<Uuid>().ok().map(|tier_id| (name.clone(), tier_id)));
        }
    }
    Ok(topics)
}

/// Loads the manifest of each of a topic's partitions. Fails if a partition has objects in the store but no manifest.
/// Skips a partition that has no objects.
pub fn stored_manifests(
    store: &dyn Store,
    name: &str,
    tier_id: Uuid,
) -> Result<Vec<Manifest>, Error> {
    let mut manifests = Vec::new();
    for location in partition_locations(store, name, tier_id)? {
        match if_found(load(store, &location))? {
            Some(manifest) => manifests.push(manifest),
            None if store.list(&location.prefix())?.is_empty() => {}
            None => {
                let message = format!("the manifest {} is missing", location.manifest_key());
                return Err(Error::new(ErrorKind::NotFound, message));
            }
        }
    }
    Ok(manifests)
}

/// The segments that the partition's manifest lists, but whose objects are missing.
pub fn missing_segments(store: &dyn Store, manifest: &Manifest) -> Result<Vec<Segment>, Error> {
    let (location, prefix) = (&manifest.location, manifest.location.prefix());
    let keys: Vec<_> = store.list(&prefix)?.iter().map(|name| format!("{prefix}{name}")).collect();
    let is_whole = |one: &Segment| {
        ["log", "chunks"].iter().all(|kind| keys.binary_search(&location.key(one, kind)).is_ok())
    };
    let mut missing =
        Vec::from_iter(manifest.segments.iter().copied().filter(|one| !is_whole(one)));
    if !missing.is_empty() {
        // A running owner may have deleted them meanwhile.
        let later = if_found(load(store, location))?;
        missing.retain(|one| later.as_ref().is_some_and(|it| it.references(one.name())));
    }
    Ok(missing)
}

/// Makes this cluster the owner of each of a topic's manifests, which fences the old cluster's leaders. `store` must
/// be a `Guard`. The call is safe to repeat until the topic has been created.
pub fn take_over_topic(
    store: &dyn Store,
    cluster_id: &str,
    name: &str,
    tier_id: Uuid,
) -> Result<Vec<Manifest>, Error> {
    // Read all manifests first, so that nothing is written if one of them is unreadable.
    let manifests = stored_manifests(store, name, tier_id)?;
    let take_over = |manifest: &mut Manifest| {
        let lost = std::mem::replace(&mut manifest.cluster_id, cluster_id.to_owned());
        manifest.configs.entry(ORIGIN_CONFIG.to_owned()).or_insert(lost);
        manifest.term += 1;
        manifest.leader_epoch = LeaderEpoch(manifest.leader_epoch.0.saturating_add(1));
        take_precedence(manifest);
        drop_snapshots(manifest);
    };
    manifests.iter().map(|manifest| update(store, &manifest.location, take_over)).collect()
}

/// Prepares a manifest for a cluster that resumes. Its next leader then resolves a difference by `precedence`.
pub(crate) fn resume_manifest(
    store: &dyn Store,
    cluster_id: &str,
    location: &RemoteLocation,
    precedence: Precedence,
) -> Result<Manifest, Error> {
    update(store, location, |manifest| {
        cluster_id.clone_into(&mut manifest.cluster_id);
        set_precedence(manifest, precedence);
    })
}

/// Gives a partition that has lost its manifest an empty one, so that its log goes on with the local records. Returns
/// false if the partition still has objects that the operator may want back, together with their manifest.
pub fn recreate_manifest(
    store: &dyn Store,
    cluster_id: &str,
    location: &RemoteLocation,
    leader_epoch: LeaderEpoch,
    precedence: Precedence,
) -> Result<bool, Error> {
    let objects = store.list(&location.prefix())?;
    // After a take-over they are the rest of a topic that the other cluster was deleting.
    if !objects.is_empty() && precedence != Precedence::LocalLog {
        return Ok(false);
    }
    let terms = objects.iter().filter_map(|name| parse_object_name(name)).map(|(_, term)| term);
    let term =
        terms.fold(leader_epoch.0.unsigned_abs().into(), u64::max).saturating_add(TERM_HEADROOM);
    let mut manifest = Manifest {
        location: location.clone(),
        cluster_id: cluster_id.to_owned(),
        leader_epoch,
        term,
        revision: term,
        start: Offset(0),
        segments: Vec::new(),
        epochs: Vec::new(),
        cut: Vec::new(),
        partitions: location.partition.0.saturating_add(1),
        configs: BTreeMap::new(),
    };
    set_precedence(&mut manifest, precedence);
    save(store, &mut manifest, None).map(|_| true)
}

/// Changes a manifest that a leader may still write. It writes nothing if `change` changes nothing.
pub(crate) fn update(
    store: &dyn Store,
    location: &RemoteLocation,
    change: impl Fn(&mut Manifest),
) -> Result<Manifest, Error> {
    let mut tries = 1;
    loop {
        let (stored, version) = load_with_version(store, location)?;
        let mut manifest = stored.clone();
        change(&mut manifest);
        if manifest == stored {
            return Ok(manifest);
        }
        match save(store, &mut manifest, Some(&version)) {
            Err(error) if error.kind == ErrorKind::Conflict && tries < TAKE_OVER_TRIES_MAX => {
                tries += 1;
            }
            saved => return saved.map(|_| manifest),
        }
    }
}

/// Deletes all manifests of a topic, and then at most `objects_max` other objects. True if nothing is left.
/// `store` must be a `Guard`.
pub fn delete_topic(
    store: &dyn Store,
    name: &str,
    tier_id: Uuid,
    objects_max: usize,
) -> Result<bool, Error> {
    let locations = partition_locations(store, name, tier_id)?;
    // Delete the manifests first. That fences the leaders, and ensures that no manifest ever names a deleted object.
    locations.iter().try_for_each(|location| store.delete(&location.manifest_key()))?;
    let mut deleted = 0;
    for dir in locations.iter().map(RemoteLocation::prefix) {
        for object in store.list(&dir)?.iter().filter(|name| !name.ends_with('/')) {
            if deleted == objects_max {
                return Ok(false);
            }
            store.delete(&format!("{dir}{object}"))?;
            deleted += 1;
        }
    }
    Ok(true)
}

/// The partitions that have a directory in the store, in order.
pub fn partition_locations(
    store: &dyn Store,
    name: &str,
    tier_id: Uuid,
) -> Result<Vec<RemoteLocation>, Error> {
    // Validate the topic name before using it in a key, because it may come from a request.
    if matches!(name, "" | "." | "..") || name.contains('/') {
        return Err(Error::misconfigured(format!("{name:?} is no name of a topic")));
    }
    let mut locations = Vec::new();
    for dir in list_dirs(store, &format!("topics/{name}/{tier_id}/"))? {
        let index = dir.parse::<i32>().ok();
        if let Some(index) = index.filter(|index| *index >= 0 && index.to_string() == dir) {
            locations.push(RemoteLocation {
                topic: name.into(),
                tier_id,
                partition: PartitionIndex(index),
            });
        }
    }
    locations.sort();
    Ok(locations)
}

fn list_dirs(store: &dyn Store, parent: &str) -> Result<Vec<String>, Error> {
    let names = store.list(parent)?;
    Ok(names.iter().filter_map(|name| name.strip_suffix('/')).map(str::to_owned).collect())
}
