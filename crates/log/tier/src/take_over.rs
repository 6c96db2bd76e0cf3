//! Changes the store's owner. Each change needs a permit, which the broker gives only if the owner is gone or the
//! operator forces it.
//!
//! A resume has three steps. It fences the owner with a token that no cluster has, prepares the manifests, and then
//! makes this cluster current. So no leader of either cluster works on a half-prepared store, and a resume that was
//! interrupted can be repeated on either of them.

use crate::error::{Error, ErrorKind, if_found};
use crate::owner::{
    BYTES_MAX, Identity, KEY, Metadata, Owner, Standing, TRIES_MAX, check_current, compare,
    contended, decode, missing, read, record_next, renew, write,
};
use crate::store::{Store, Version};
use headwater_types::Uuid;
use headwater_types::drill::is_drill;
use serde::{Deserialize, Serialize};

/// The number of former owners that `cluster.json` remembers.
const FORMER_OWNERS_MAX: usize = 16;

/// Fails unless the owner may be replaced now.
pub type Permit<'a> = dyn FnMut() -> Result<(), Error> + 'a;

/// The side that stays in the log where a resumed partition and the store differ. The other side is set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precedence {
    /// The log continues behind the store's end.
    Store,
    /// The log stays if it has records that the store lacks. Otherwise it continues behind the store's end.
    LocalRecords,
    /// The log stays, because all further records in the store come from a cluster that took the store from this one.
    LocalLog,
}

/// The commands with which a cluster can become the store's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Relation {
    /// It is the owner.
    Current,
    /// It can resume.
    OlderCopy,
    /// It can resume with a take-over.
    OtherStore,
    /// It can only restore with a take-over.
    Foreign,
}

/// The result of comparing a cluster with a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The commands that it can use.
    pub relation: Relation,
    /// Whether the store was taken from this cluster.
    pub is_former_owner: bool,
    /// Whether a restore must not take the store over, because the cluster's own partitions must resume first.
    pub must_resume: bool,
    /// The reason why the cluster cannot use the store.
    pub problem: Option<String>,
}

/// `cluster.json` and the metadata at one moment.
struct Comparison {
    /// `None` if the object is missing or damaged.
    owner: Option<Owner>,
    version: Option<Version>,
    identity: Identity,
    standing: Standing,
}

impl Comparison {
    fn read(store: &dyn Store, metadata: &dyn Metadata) -> Result<Self, Error> {
        let (found, identity, standing) = match compare(store, metadata) {
            Err(error) if error.kind == ErrorKind::Damaged => {
                let found = if_found(store.get(KEY, BYTES_MAX))?;
                if found.as_ref().is_some_and(|(bytes, _)| decode(bytes).is_ok()) {
                    return Err(contended());
                }
                let (version, identity) = (found.map(|it| it.1), metadata.identity()?);
                return Ok(Self {
                    owner: None,
                    version,
                    identity,
                    standing: Standing::OtherStore(error),
                });
            }
            compared => compared?,
        };
        let standing = match standing {
            _ if found.is_none() => Standing::OtherStore(missing()),
            Standing::Current => match metadata.check_original() {
                Err(error) if error.kind == ErrorKind::Outdated => Standing::OlderCopy(error),
                checked => checked.map(|()| Standing::Current)?,
            },
            other => other,
        };
        let (owner, version) = found.unzip();
        Ok(Self { owner, version, identity, standing })
    }

    fn is_former_owner(&self) -> bool {
        !matches!(self.standing, Standing::Current)
            && !is_drill(&self.identity.cluster_id)
            && self.owner.as_ref().is_some_and(|owner| owner.has_replaced(&self.identity))
    }

    fn must_resume(&self) -> bool {
        let error = self.error().filter(|error| error.kind == ErrorKind::Outdated);
        error.is_some() && self.identity.generation.is_some()
    }

    fn error(&self) -> Option<&Error> {
        match &self.standing {
            Standing::Current => None,
            Standing::OlderCopy(error) | Standing::OtherStore(error) | Standing::Foreign(error) => {
                Some(error)
            }
        }
    }

    /// The former owners, once the current one is replaced.
    fn replaced(&self) -> Vec<Uuid> {
        let Some(owner) = &self.owner else { return Vec::new() };
        let own = self.identity.generation.filter(|_| self.is_former_owner()).map(|it| it.token);
        let mut tokens = Vec::new();
        for token in own.into_iter().chain([owner.token]).chain(owner.replaced.iter().copied()) {
            if !token.is_zero() && !tokens.contains(&token) && tokens.len() < FORMER_OWNERS_MAX {
                tokens.push(token);
            }
        }
        tokens
    }
}

/// Compares this cluster with the store, and changes nothing.
pub fn position(store: &dyn Store, metadata: &dyn Metadata) -> Result<Position, Error> {
    let found = Comparison::read(store, metadata)?;
    let relation = match found.standing {
        Standing::Current => Relation::Current,
        Standing::OlderCopy(_) => Relation::OlderCopy,
        Standing::OtherStore(_) => Relation::OtherStore,
        Standing::Foreign(_) => Relation::Foreign,
    };
    // A new cluster begins to use an empty store by itself.
    let is_new = found.version.is_none() && check_current(store, metadata).is_ok();
    Ok(Position {
        relation,
        is_former_owner: found.is_former_owner(),
        must_resume: found.must_resume(),
        problem: found.error().filter(|_| !is_new).map(Error::to_string),
    })
}

/// Makes this cluster the store's current owner in the place of another one. It does nothing if the cluster is current.
/// It refuses a former owner and an older copy of the owner, whose partitions must resume first.
pub fn take_over_store(
    store: &dyn Store,
    metadata: &dyn Metadata,
    permit: &mut Permit<'_>,
) -> Result<(), Error> {
    for _ in 0..TRIES_MAX {
        let found = Comparison::read(store, metadata)?;
        match found.error() {
            None => return Ok(()),
            Some(error) if found.must_resume() => return Err(error.clone()),
            Some(_) => permit()?,
        }
        let former =
            found.owner.as_ref().map(|owner| Owner { replaced: found.replaced(), ..owner.clone() });
        if replace_owner(store, metadata, former, found.version.as_ref())? {
            return Ok(());
        }
    }
    Err(contended())
}

/// Makes an older copy of the owner the current one. With `takes_over`, an empty store, another store of this cluster
/// and a store that was taken from it are accepted too. `prepare` runs while no cluster is current, or with `None` if
/// this one is current already.
pub fn resume_store(
    store: &dyn Store,
    metadata: &dyn Metadata,
    takes_over: bool,
    permit: &mut Permit<'_>,
    prepare: &mut dyn FnMut(Option<Precedence>) -> Result<(), Error>,
) -> Result<(), Error> {
    for _ in 0..TRIES_MAX {
        let found = Comparison::read(store, metadata)?;
        match &found.standing {
            Standing::Current => return prepare(None),
            Standing::Foreign(error) => return Err(error.clone()),
            Standing::OtherStore(error) if !takes_over => return Err(error.clone()),
            Standing::OtherStore(_) | Standing::OlderCopy(_) => permit()?,
        }
        let fence = found.owner.clone().map(|owner| Owner {
            token: metadata.random_id(),
            replaced: found.replaced(),
            ..owner
        });
        if let Some(fence) = &fence
            && !write(store, fence, found.version.as_ref())?
        {
            continue;
        }
        prepare(Some(match takes_over && !is_drill(&found.identity.cluster_id) {
            false => Precedence::Store,
            true if found.is_former_owner() => Precedence::LocalLog,
            true => Precedence::LocalRecords,
        }))?;
        return become_current(store, metadata, &found, fence);
    }
    Err(contended())
}

/// The last step of a resume. It fails if another cluster has replaced the fence.
fn become_current(
    store: &dyn Store,
    metadata: &dyn Metadata,
    before: &Comparison,
    fence: Option<Owner>,
) -> Result<(), Error> {
    let version = match &fence {
        Some(fence) => {
            let found = read(store)?.filter(|(owner, _)| owner.token == fence.token);
            Some(found.ok_or_else(contended)?.1)
        }
        None => before.version.clone(),
    };
    if let (Standing::OlderCopy(_), Some(known), Some(fence)) =
        (&before.standing, metadata.identity()?.generation, &fence)
    {
        record_next(metadata, Some(known), fence)?;
        return renew(store, metadata, known.number.max(fence.generation)).map(drop);
    }
    replace_owner(store, metadata, fence, version.as_ref())?.then_some(()).ok_or_else(contended)
}

/// Writes this cluster's identity over `former`. The store's id changes, so the former owner is no longer current even
/// if it has the same cluster id. Returns false if `cluster.json` has changed meanwhile.
fn replace_owner(
    store: &dyn Store,
    metadata: &dyn Metadata,
    former: Option<Owner>,
    expected: Option<&Version>,
) -> Result<bool, Error> {
    let Identity { cluster_id, generation: known, .. } = metadata.identity()?;
    let Owner { store_id: taken_from, mut replaced, .. } = former.unwrap_or_default();
    replaced.retain(|token| known.is_none_or(|it| ![it.token, it.previous_token].contains(token)));
    let owner = Owner {
        cluster_id,
        store_id: known.map_or_else(|| metadata.random_id(), |it| it.store_id),
        generation: known.map_or(0, |it| it.number),
        token: known.map_or(Uuid::ZERO, |it| it.token),
        taken_from,
        replaced,
        has_heartbeat: true,
    };
    write(store, &owner, expected)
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
