//! Manages `cluster.json`, which tells whether a cluster is the current owner of the store.
//!
//! A backup has the cluster's id, so the file also has a generation with a random token. A cluster renews it in two
//! steps: it records the next token in its metadata beside the previous one, and then writes it to the store with a
//! conditional write. A cluster is current if the store has either token. So a crash between the steps does no harm, a
//! read is enough for the proof, and each renewal outdates all earlier copies of the metadata.
//!
//! No token is recorded while the store still has the previous one, because the pending write may yet arrive.

use crate::error::{Error, ErrorKind, if_found};
use crate::store::{Store, Version};
use bytes::Bytes;
use headwater_types::Uuid;
use serde_json::{Value, json};

const KEY: &str = "cluster.json";
/// The format with a token. Older brokers refuse it, so they cannot change the store from a backup.
const VERSION: u64 = 2;
const FIRST_VERSION: u64 = 1;
pub(crate) const BYTES_MAX: u64 = 64 << 10;
/// The limit of attempts while other brokers renew the generation too.
const TRIES_MAX: usize = 8;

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
}

/// The content of `cluster.json`. An absent id is zero.
#[derive(Clone, Debug, Default)]
struct Owner {
    cluster_id: String,
    store_id: Uuid,
    generation: u64,
    token: Uuid,
    /// The store's id before the last take-over.
    taken_from: Uuid,
}

impl Owner {
    /// A cluster records a generation before the store gets it, so it may be ahead by one.
    fn is_older_than(&self, known: Generation) -> bool {
        self.generation.saturating_add(1) < known.number
    }
}

type Found = Option<(Owner, Version)>;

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
                let next = Owner { generation: pending.number, token: pending.token, ..owner };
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

/// Makes this cluster the store's current owner in the place of a lost one. It does nothing if the cluster is current,
/// and refuses an older copy of the owner, whose partitions must resume first.
pub fn take_over_store(store: &dyn Store, metadata: &dyn Metadata) -> Result<(), Error> {
    match standing(store, metadata)? {
        Standing::Current => Ok(()),
        Standing::OlderCopy(error) if metadata.identity()?.generation.is_some() => Err(error),
        _ => replace_owner(store, metadata),
    }
}

/// Makes an older copy of the owner the current one. `prepare` runs before that, with whether the cluster is current
/// already. With `takes_over`, an empty store or another store of this cluster is accepted too.
pub fn resume_store(
    store: &dyn Store,
    metadata: &dyn Metadata,
    takes_over: bool,
    prepare: &mut dyn FnMut(bool) -> Result<(), Error>,
) -> Result<(), Error> {
    match standing(store, metadata)? {
        Standing::Current => return prepare(true),
        Standing::Foreign(error) => return Err(error),
        Standing::OtherStore(error) if !takes_over => return Err(error),
        Standing::OtherStore(_) => {
            return prepare(false).and_then(|()| replace_owner(store, metadata));
        }
        Standing::OlderCopy(_) => prepare(false)?,
    }
    for _ in 0..TRIES_MAX {
        let Some(known) = metadata.identity()?.generation else {
            return replace_owner(store, metadata);
        };
        let (owner, _) = read(store)?.ok_or_else(missing)?;
        if owner.store_id != known.store_id {
            break;
        }
        record_next(metadata, Some(known), &owner)?;
        match renew(store, metadata, known.number.max(owner.generation)) {
            // The other copy still runs, and has renewed the generation meanwhile.
            Err(error) if error.kind == ErrorKind::Outdated => {}
            renewed => return renewed.map(drop),
        }
    }
    Err(contended())
}

/// The store's id, if a later state of this cluster has used the store under that id.
pub fn newer_store(store: &dyn Store, metadata: &dyn Metadata) -> Result<Option<Uuid>, Error> {
    match compare(store, metadata) {
        Ok((
            Some((owner, _)),
            Identity { generation: Some(known), .. },
            Standing::OlderCopy(_),
        )) => Ok((!owner.is_older_than(known)).then_some(owner.store_id)),
        Err(error) if error.kind != ErrorKind::Damaged => Err(error),
        _ => Ok(None),
    }
}

/// A cluster's relation to a store. Each error explains it to the operator.
enum Standing {
    Current,
    OlderCopy(Error),
    /// The store is empty, has a damaged `cluster.json`, or is not the one in this cluster's metadata.
    OtherStore(Error),
    /// The store belongs to a cluster with another id.
    Foreign(Error),
}

fn standing(store: &dyn Store, metadata: &dyn Metadata) -> Result<Standing, Error> {
    match compare(store, metadata) {
        Ok((None, _, _)) => Ok(Standing::OtherStore(missing())),
        Ok((_, _, standing)) => Ok(standing),
        Err(error) if error.kind == ErrorKind::Damaged => Ok(Standing::OtherStore(error)),
        Err(error) => Err(error),
    }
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
fn compare(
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
    let is_taken =
        known.is_some_and(|it| it.store_id == owner.taken_from && it.store_id != owner.store_id);
    let outdated = |text: String| Error::new(ErrorKind::Outdated, text);
    if owner.cluster_id != identity.cluster_id {
        let text = format!(
            "the store belongs to the cluster {}, as its {KEY} says; give each cluster a prefix of \
             its own in remote.log.storage.url, or run `headwater tier restore` if that cluster is lost",
            owner.cluster_id
        );
        return Standing::Foreign(if is_taken {
            outdated(text)
        } else {
            Error::misconfigured(text)
        });
    }
    match known {
        None if owner.token.is_zero() => Standing::Current,
        None => Standing::OlderCopy(outdated(
            "a later state of a cluster with this id has used the store. If that cluster is gone, run \
             `headwater tier resume` on a restored backup, or `headwater tier restore` on a new cluster"
                .to_owned(),
        )),
        Some(_) if is_taken => Standing::OtherStore(outdated(
            "another cluster with this id has taken the store over. If it is gone, run `headwater tier \
             resume --take-over`"
                .to_owned(),
        )),
        Some(known) if known.store_id != owner.store_id => {
            Standing::OtherStore(wrong_store(&format!("its {KEY} has another id")))
        }
        Some(known) if [known.token, known.previous_token].contains(&owner.token) => Standing::Current,
        Some(known) => {
            let (ours, stored) = (known.number, owner.generation);
            let cause = match owner.is_older_than(known) {
                true => "the store is an older copy of this cluster's. If the newer one is gone",
                false => "this cluster is a backup or another older copy. If the original is gone",
            };
            Standing::OlderCopy(outdated(format!(
                "the store's generation {stored} is not this cluster's generation {ours}, so {cause}, \
                 run `headwater tier resume`"
            )))
        }
    }
}

fn record_next(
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

/// Writes this cluster's identity over any other. The store's id changes, so the former owner is no longer current even
/// if it has the same cluster id.
fn replace_owner(store: &dyn Store, metadata: &dyn Metadata) -> Result<(), Error> {
    let found = if_found(store.get(KEY, BYTES_MAX))?;
    let former = found.as_ref().and_then(|(bytes, _)| decode(bytes).ok());
    let Identity { cluster_id, generation: known, .. } = metadata.identity()?;
    let owner = Owner {
        cluster_id,
        store_id: known.map_or_else(|| metadata.random_id(), |it| it.store_id),
        generation: known.map_or(0, |it| it.number),
        token: known.map_or(Uuid::ZERO, |it| it.token),
        taken_from: former.map_or(Uuid::ZERO, |former| former.store_id),
    };
    write(store, &owner, found.as_ref().map(|(_, version)| version))?;
    check_current(store, metadata).map(drop)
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

fn contended() -> Error {
    Error::new(ErrorKind::Conflict, format!("other brokers keep changing {KEY}"))
}

fn read(store: &dyn Store) -> Result<Found, Error> {
    let found = if_found(store.get(KEY, BYTES_MAX))?;
    found.map(|(bytes, version)| Ok((decode(&bytes)?, version))).transpose()
}

/// Returns false if the condition has failed.
fn write(store: &dyn Store, owner: &Owner, expected: Option<&Version>) -> Result<bool, Error> {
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

fn decode(bytes: &[u8]) -> Result<Owner, Error> {
    let json: Value = serde_json::from_slice(bytes).map_err(|error| Error::damaged(KEY, error))?;
    let version = json.get("version").and_then(Value::as_u64).unwrap_or(0);
    if version > VERSION {
        return Err(Error::newer_format(KEY, version));
    }
    let id = |name: &str| json.get(name).map_or(Some(Uuid::ZERO), |id| id.as_str()?.parse().ok());
    let parse = || {
        Some(Owner {
            cluster_id: json.get("cluster_id")?.as_str()?.to_owned(),
            store_id: id("store_id")?,
            generation: json.get("generation").map_or(Some(0), Value::as_u64)?,
            token: id("token")?,
            taken_from: id("taken_from")?,
        })
    };
    let expected = |owner: &Owner| if owner.token.is_zero() { FIRST_VERSION } else { VERSION };
    let owner = parse().filter(|owner| version == expected(owner));
    owner.ok_or_else(|| Error::damaged(KEY, "a field is missing or malformed"))
}
