//! Manages `cluster.json`, which tells whether a cluster is the current owner of the store.
//!
//! A backup has the cluster's id, so the file also has a generation with a random token. A cluster renews it in two
//! steps: it records the next token in its metadata beside the previous one, and then writes it to the store with a
//! conditional write. A cluster is current if the store has either token. So a crash between the steps does no harm, a
//! read is enough for the proof, and each renewal outdates all earlier copies of the metadata.
//!
//! `take_over.rs` changes the owner, and `heartbeat.rs` recognizes a copy that has the current token.
//!
//! No token is recorded while the store still has the previous one, because the pending write may yet arrive.

use crate::error::{Error, ErrorKind, if_found};
use crate::store::{Store, Version};
use bytes::Bytes;
use headwater_types::Uuid;
use serde_json::{Value, json};

pub(crate) const KEY: &str = "cluster.json";
/// The format with a token. Older brokers refuse it, so they cannot change the store from a backup.
const VERSION: u64 = 2;
const FIRST_VERSION: u64 = 1;
pub(crate) const BYTES_MAX: u64 = 64 << 10;
/// The limit of attempts while other brokers renew the generation too.
pub(crate) const TRIES_MAX: usize = 8;

/// The store's generation, as the cluster's metadata has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Generation {
    /// The store's random id.
    pub store_id: Uuid,
    /// It rises with each renewal.
    pub number: u64,
    /// The generation's random id.
    pub token: Uuid,
    /// The token that the store has until `token` is written there, or zero.
    pub previous_token: Uuid,
}

/// The part of a cluster's metadata that is compared with the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's id.
    pub cluster_id: String,
    /// `None` until the first renewal, which needs all nodes to be upgraded.
    pub generation: Option<Generation>,
    /// Whether any partition has uploaded a segment.
    pub has_uploads: bool,
}

/// A broker's access to its cluster's metadata. The calls may block.
pub trait Metadata: Send + Sync {
    /// The identity in this broker's copy of the metadata, which may lag behind the controller's.
    fn identity(&self) -> Result<Identity, Error>;

    /// Waits until this broker has all metadata that was committed before the call.
    fn catch_up(&self) -> Result<(), Error>;

    /// Records `next`, unless the recorded token is no longer `replaces`, and catches up. Zero stands for no token.
    fn record_generation(&self, replaces: Uuid, next: Generation) -> Result<(), Error>;

    /// A new random id.
    fn random_id(&self) -> Uuid;

    /// Fails with `Outdated` if this broker may run on a copy of the owner's disks, which has the owner's generation.
    fn check_original(&self) -> Result<(), Error> {
        Ok(())
    }
}

/// The content of `cluster.json`. An absent id is zero.
#[derive(Clone, Debug, Default)]
pub(crate) struct Owner {
    pub cluster_id: String,
    pub store_id: Uuid,
    pub generation: u64,
    pub token: Uuid,
    /// The store's id before the last take-over.
    pub taken_from: Uuid,
    /// The last tokens of the former owners. Brokers without a heartbeat ignore and drop this field and the next.
    pub replaced: Vec<Uuid>,
    /// Whether the broker that wrote the token also writes a heartbeat.
    pub has_heartbeat: bool,
}

impl Owner {
    /// A cluster records a generation before the store gets it, so it may be ahead by one.
    pub fn is_older_than(&self, known: Generation) -> bool {
        self.generation.saturating_add(1) < known.number
    }

    /// Whether the last take-over was from this cluster, or from another state of it.
    fn is_taken_from(&self, identity: &Identity) -> bool {
        let known = identity.generation;
        known.is_some_and(|it| it.store_id == self.taken_from && it.store_id != self.store_id)
    }

    /// Whether this cluster was the current owner when the store was taken over. Its backups were not.
    pub fn has_replaced(&self, identity: &Identity) -> bool {
        let is_known = |token: &Uuid| {
            identity.generation.is_some_and(|it| [it.token, it.previous_token].contains(token))
        };
        self.replaced.iter().any(is_known)
            || (self.replaced.is_empty() && self.is_taken_from(identity))
    }
}

pub(crate) type Found = Option<(Owner, Version)>;

/// The id of the cluster that owns the store's prefix.
pub fn owner(store: &dyn Store) -> Result<Option<String>, Error> {
    Ok(read(store)?.map(|(owner, _)| owner.cluster_id))
}

/// Proves by a read that this cluster is the store's current owner. Returns the store's generation, or `None` for an
/// empty store that this cluster may begin to use.
pub fn check_current(store: &dyn Store, metadata: &dyn Metadata) -> Result<Option<u64>, Error> {
    Ok(read_current(store, metadata)?.0.map(|(owner, _)| owner.generation))
}

/// Makes this cluster the owner of an empty store. It fails for any other store that this cluster does not own.
pub(crate) fn adopt(store: &dyn Store, metadata: &dyn Metadata) -> Result<(), Error> {
    if let (None, Identity { cluster_id, .. }) = read_current(store, metadata)? {
        write(store, &Owner { cluster_id, ..Owner::default() }, None)?;
        check_current(store, metadata)?.ok_or_else(missing)?;
    }
    Ok(())
}

/// Raises the store's generation beyond `above`, unless another broker has done so. Returns the generation.
pub fn renew(store: &dyn Store, metadata: &dyn Metadata, above: u64) -> Result<u64, Error> {
    for _ in 0..TRIES_MAX {
        let (found, identity) = read_current(store, metadata)?;
        let (owner, version) = found.ok_or_else(missing)?;
        match identity.generation {
            _ if owner.generation > above => return Ok(owner.generation),
            Some(pending) if pending.token != owner.token => {
                let next = Owner {
                    generation: pending.number,
                    token: pending.token,
                    has_heartbeat: true,
                    ..owner
                };
                if write(store, &next, Some(&version))? && pending.number > above {
                    return Ok(pending.number);
                }
            }
            // The store gets its id before the metadata does. Otherwise brokers with different URLs would give the
            // same id to two stores.
            _ if owner.store_id.is_zero() => {
                write(store, &Owner { store_id: metadata.random_id(), ..owner }, Some(&version))?;
            }
            known => record_next(metadata, known, &owner)?,
        }
    }
    Err(contended())
}

/// A cluster's relation to a store. Each error explains it to the operator.
pub(crate) enum Standing {
    Current,
    OlderCopy(Error),
    /// The store is empty, has a damaged `cluster.json`, was taken over, or is not the one in this cluster's metadata.
    OtherStore(Error),
    /// The store belongs to a cluster with another id, which has not taken it from this one.
    Foreign(Error),
}

fn read_current(store: &dyn Store, metadata: &dyn Metadata) -> Result<(Found, Identity), Error> {
    match compare(store, metadata)? {
        (found, identity, Standing::Current) => Ok((found, identity)),
        (
            ..,
            Standing::OlderCopy(error) | Standing::OtherStore(error) | Standing::Foreign(error),
        ) => Err(error),
    }
}

/// Reads `cluster.json` and compares it with the metadata. A mismatch counts only if the generation in the metadata was
/// the same before the read and after catching up, because another broker may renew it at any time.
pub(crate) fn compare(
    store: &dyn Store,
    metadata: &dyn Metadata,
) -> Result<(Found, Identity, Standing), Error> {
    for _ in 0..TRIES_MAX {
        let (before, found) = (metadata.identity()?, read(store)?);
        let owner = found.as_ref().map(|(owner, _)| owner);
        let standing = judge(owner, &before);
        if matches!(standing, Standing::Current) {
            return Ok((found, before, standing));
        }
        // Without the controller the mismatch stands, which is the safe side.
        let _ = metadata.catch_up();
        if metadata.identity()?.generation == before.generation {
            return Ok((found, before, standing));
        }
    }
    Err(contended())
}

fn judge(owner: Option<&Owner>, identity: &Identity) -> Standing {
    let known = identity.generation;
    let Some(owner) = owner else {
        let is_new = known.is_none() && !identity.has_uploads;
        return if is_new { Standing::Current } else { Standing::OtherStore(missing()) };
    };
    let outdated = |text: String| Error::new(ErrorKind::Outdated, text);
    let taken = || {
        outdated(format!(
            "another cluster, with the id {}, has taken the store over. To take it back with this \
             cluster's records, stop that cluster and run `headwater tier resume --take-over`",
            owner.cluster_id
        ))
    };
    let is_former = owner.has_replaced(identity);
    let is_same_cluster = owner.cluster_id == identity.cluster_id;
    let is_same_store = is_same_cluster && known.is_some_and(|it| it.store_id == owner.store_id);
    if !is_same_store && (is_former || owner.is_taken_from(identity)) {
        return Standing::OtherStore(taken());
    }
    if !is_same_cluster {
        return Standing::Foreign(Error::misconfigured(format!(
            "the store belongs to the cluster {}, as its {KEY} says; give each cluster a prefix of \
             its own in remote.log.storage.url, or run `headwater tier restore` if that cluster is lost",
            owner.cluster_id
        )));
    }
    match known {
        None if owner.token.is_zero() => Standing::Current,
        None => Standing::OlderCopy(outdated(
            "a later state of a cluster with this id has used the store. If that cluster is gone, run \
             `headwater tier resume` on a restored backup, or `headwater tier restore` on a new cluster"
                .to_owned(),
        )),
        Some(known) if known.store_id != owner.store_id => {
            Standing::OtherStore(wrong_store(&format!("its {KEY} has another id")))
        }
        Some(known) if [known.token, known.previous_token].contains(&owner.token) => Standing::Current,
        Some(_) if is_former => Standing::OlderCopy(taken()),
        Some(known) => {
            let (ours, stored) = (known.number, owner.generation);
            let cause = match owner.is_older_than(known) {
                true => "the store is an older copy of this cluster's. If the newer one is gone",
                false => "this cluster is a backup or another older copy. If the original is gone",
            };
            Standing::OlderCopy(outdated(format!(
                "the store's generation {stored} is not this cluster's generation {ours}, so {cause}, \
                 run `headwater tier resume`. Add --take-over if this cluster is the original"
            )))
        }
    }
}

pub(crate) fn record_next(
    metadata: &dyn Metadata,
    known: Option<Generation>,
    owner: &Owner,
) -> Result<(), Error> {
    let next = Generation {
        store_id: owner.store_id,
        number: known.map_or(0, |it| it.number).max(owner.generation).saturating_add(1),
        token: metadata.random_id(),
        previous_token: owner.token,
    };
    metadata.record_generation(known.map_or(Uuid::ZERO, |it| it.token), next)
}

/// Its kind is not `Misconfigured`, because a directory may only be unmounted, and topics can still be created.
fn wrong_store(reason: &str) -> Error {
    let text = format!(
        "this is not the store that the cluster has used: {reason}. Check remote.log.storage.url. To \
         give the old store up, run `headwater tier resume --take-over`"
    );
    Error::new(ErrorKind::NotFound, text)
}

pub(crate) fn missing() -> Error {
    wrong_store(&format!("it has no {KEY}"))
}

pub(crate) fn contended() -> Error {
    Error::new(ErrorKind::Conflict, format!("other brokers keep changing {KEY}"))
}

pub(crate) fn read(store: &dyn Store) -> Result<Found, Error> {
    let found = if_found(store.get(KEY, BYTES_MAX))?;
    found.map(|(bytes, version)| Ok((decode(&bytes)?, version))).transpose()
}

/// Returns false if the condition has failed.
pub(crate) fn write(
    store: &dyn Store,
    owner: &Owner,
    expected: Option<&Version>,
) -> Result<bool, Error> {
    let mut json = json!({
        "version": if owner.token.is_zero() { FIRST_VERSION } else { VERSION },
        "cluster_id": owner.cluster_id,
    });
    let ids =
        [("store_id", owner.store_id), ("token", owner.token), ("taken_from", owner.taken_from)];
    if let Some(fields) = json.as_object_mut() {
        let ids = ids.into_iter().filter(|(_, id)| !id.is_zero());
        fields.extend(ids.map(|(name, id)| (name.to_owned(), id.to_string().into())));
        fields.extend(
            (owner.generation > 0).then(|| ("generation".to_owned(), owner.generation.into())),
        );
        if !owner.replaced.is_empty() {
            fields.insert(
                "replaced".to_owned(),
                owner.replaced.iter().map(Uuid::to_string).collect(),
            );
        }
        fields.extend(owner.has_heartbeat.then(|| ("heartbeat".to_owned(), true.into())));
    }
    Ok(unless_conflict(store.put_if(KEY, Bytes::from(json.to_string()), expected))?.is_some())
}

/// Returns `None` instead of an error if a conditional write failed its precondition.
pub(crate) fn unless_conflict(written: Result<Version, Error>) -> Result<Option<Version>, Error> {
    match written {
        Err(error) if error.kind == ErrorKind::Conflict => Ok(None),
        other => other.map(Some),
    }
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Owner, Error> {
    let json: Value = serde_json::from_slice(bytes).map_err(|error| Error::damaged(KEY, error))?;
    let version = json.get("version").and_then(Value::as_u64).unwrap_or(0);
    if version > VERSION {
        return Err(Error::newer_format(KEY, version));
    }
    let id = |name: &str| json.get(name).map_or(Some(Uuid::ZERO), |id| id.as_str()?.parse().ok());
    let parse = || {
        let replaced = json.get("replaced").and_then(Value::as_array).into_iter().flatten();
        Some(Owner {
            cluster_id: json.get("cluster_id")?.as_str()?.to_owned(),
            store_id: id("store_id")?,
            generation: json.get("generation").map_or(Some(0), Value::as_u64)?,
            token: id("token")?,
            taken_from: id("taken_from")?,
            replaced: replaced.map(|it| it.as_str()?.parse().ok()).collect::<Option<_>>()?,
            has_heartbeat: json.get("heartbeat") == Some(&Value::Bool(true)),
        })
    };
    let expected = |owner: &Owner| if owner.token.is_zero() { FIRST_VERSION } else { VERSION };
    let owner = parse().filter(|owner| version == expected(owner));
    owner.ok_or_else(|| Error::damaged(KEY, "a field is missing or malformed"))
}
