//! Gives a former owner its uploaded segments back.
//!
//! A cluster that takes the store over with its own records cuts the segments that conflict with them. Their owner may
//! have no local copy any more. So the take-over saves the manifest as `former-TOKEN.json`, under the last token of each
//! cluster that has lost the store. That object has the manifest's format, and stays until its cluster returns.

use crate::decide;
use crate::error::{Error, ErrorKind, if_found};
use crate::format::{MANIFEST_BYTES_MAX, decode, encode};
use crate::manifest::{Manifest, RemoteLocation, Segment};
use crate::owner::{self, Metadata, unless_conflict};
use crate::store::Store;
use crate::take_over::Precedence;
use crate::topics::{resume_manifest, update};
use headwater_types::Uuid;

/// The tokens of the cluster that resumes, and of the store's other former owners.
#[derive(Debug)]
pub struct FormerOwners {
    own: Vec<Uuid>,
    others: Vec<Uuid>,
}

impl FormerOwners {
    /// Call it while a resume has fenced the owner. A damaged `cluster.json` names nobody.
    pub fn read(store: &dyn Store, metadata: &dyn Metadata) -> Result<Self, Error> {
        let replaced = match owner::read(store) {
            Err(error) if error.kind == ErrorKind::Damaged => Vec::new(),
            found => found?.map(|(owner, _)| owner.replaced).unwrap_or_default(),
        };
        let known = metadata.identity()?.generation;
        let is_own =
            |token: &Uuid| known.is_some_and(|it| [it.token, it.previous_token].contains(token));
        let (own, others) = replaced.into_iter().partition(is_own);
        Ok(Self { own, others })
    }

    /// Prepares a manifest for the cluster that resumes. It first saves the manifest, if a part of it may be cut.
    pub fn prepare(
        &self,
        store: &dyn Store,
        cluster_id: &str,
        location: &RemoteLocation,
        precedence: Precedence,
    ) -> Result<Manifest, Error> {
        let mut manifest = resume_manifest(store, cluster_id, location, precedence)?;
        if precedence == Precedence::Store {
            return Ok(manifest);
        }
        let key = |token: &Uuid| format!("{}former-{token}.json", location.prefix());
        for key in self.others.iter().map(key) {
            // An existing object is from the moment at which that cluster lost the store.
            unless_conflict(store.put_if(&key, encode(&manifest), None))?;
        }
        for key in self.own.iter().map(key) {
            let Some((bytes, _)) = if_found(store.get(&key, MANIFEST_BYTES_MAX))? else { continue };
            match decode(&bytes, location) {
                Ok(former) => manifest = update(store, location, |it| put_back(it, &former))?,
                // The segments stay set aside.
                Err(error) if error.kind == ErrorKind::Damaged => {}
                Err(error) => return Err(error),
            }
            store.delete(&key)?;
        }
        Ok(manifest)
    }
}

/// Lists the cut segments of `former` again, and cuts those that have replaced them. Deleted records stay deleted,
/// whichever cluster has deleted them.
fn put_back(manifest: &mut Manifest, former: &Manifest) {
    let is_listed = |one: &&Segment| {
        manifest.segment_of(one.base).is_some_and(|it| (it.name(), it.end) == (one.name(), one.end))
    };
    let start = manifest.start.max(former.start);
    let kept = former.segments.iter().filter(|one| one.end.covers(start));
    let cut = Vec::from_iter(kept.skip_while(is_listed).copied());
    if let Some(first) = cut.first()
        && cut.iter().all(|one| manifest.references(one.name()))
    {
        decide::truncate(manifest, first.base.max(manifest.start));
        manifest.cut.retain(|one| cut.iter().all(|it| it.name() != one.name()));
        manifest.segments.extend(cut);
        manifest.epochs.clone_from(&former.epochs);
    }
    decide::move_start(manifest, start);
}
