//! Gives a former owner its uploaded segments back.
//!
//! A cluster that takes the store over with its own records cuts the segments that conflict with them. Their owner may
//! have no local copy any more. So the take-over saves the manifest as `former.json`, with the tokens of the clusters
//! that lose the store. That object has the manifest's format.

use crate::decide;
use crate::error::{Error, ErrorKind, if_found};
use crate::format::{MANIFEST_BYTES_MAX, decode, encode};
use crate::manifest::{Manifest, RemoteLocation, Segment};
use crate::owner::{self, Metadata};
use crate::store::Store;
use crate::take_over::Precedence;
use crate::topics::{resume_manifest, update};

const NAME: &str = "former.json";
/// The entry of the saved manifest's `configs` with the tokens, separated by commas.
const TOKENS_CONFIG: &str = "headwater.former.owners";

/// The tokens of the cluster that resumes, and of the store's other former owners.
#[derive(Debug)]
pub struct FormerOwners {
    own: Vec<String>,
    others: Vec<String>,
}

impl FormerOwners {
    /// Call it while a resume has fenced the owner. A damaged `cluster.json` names nobody.
    pub fn read(store: &dyn Store, metadata: &dyn Metadata) -> Result<Self, Error> {
        let replaced = match owner::read(store) {
            Err(error) if error.kind == ErrorKind::Damaged => Vec::new(),
            found => found?.map(|(owner, _)| owner.replaced).unwrap_or_default(),
        };
        let known = metadata.identity()?.generation.map(|it| [it.token, it.previous_token]);
        let own = Vec::from_iter(known.iter().flatten().map(ToString::to_string));
        let others = replaced.iter().map(ToString::to_string).filter(|it| !own.contains(it));
        Ok(Self { others: others.collect(), own })
    }

    /// Prepares a manifest for the cluster that resumes, and saves the other cluster's if a part of it may be cut.
    pub fn prepare(
        &self,
        store: &dyn Store,
        cluster_id: &str,
        location: &RemoteLocation,
        precedence: Precedence,
    ) -> Result<Manifest, Error> {
        let taken = resume_manifest(store, cluster_id, location, precedence)?;
        if precedence == Precedence::Store {
            return Ok(taken);
        }
        let key = location.prefix() + NAME;
        let (bytes, version) = if_found(store.get(&key, MANIFEST_BYTES_MAX))?.unzip();
        let former = bytes.and_then(|bytes| decode(&bytes, location).ok());
        let manifest = match former.filter(|it| self.is_own(it)) {
            Some(former) => update(store, location, |manifest| put_back(manifest, &former))?,
            None => taken.clone(),
        };
        let configs = [(TOKENS_CONFIG.to_owned(), self.others.join(","))].into();
        store.put_if(&key, encode(&Manifest { configs, ..taken }), version.as_ref())?;
        Ok(manifest)
    }

    fn is_own(&self, former: &Manifest) -> bool {
        let mut tokens = former.configs.get(TOKENS_CONFIG).into_iter().flat_map(|it| it.split(','));
        tokens.any(|token| self.own.iter().any(|own| own == token))
    }
}

/// Lists the cut segments of `former` again, and cuts those that have replaced them. Deleted segments stay deleted.
fn put_back(manifest: &mut Manifest, former: &Manifest) {
    let is_listed = |one: &&Segment| {
        manifest.segment_of(one.base).is_some_and(|it| (it.name(), it.end) == (one.name(), one.end))
    };
    let kept = former.segments.iter().filter(|one| one.end.covers(manifest.start));
    let cut = Vec::from_iter(kept.skip_while(is_listed).copied());
    let Some(first) = cut.first() else { return };
    if !cut.iter().all(|one| manifest.references(one.name())) {
        return;
    }
    decide::truncate(manifest, first.base.max(manifest.start));
    manifest.cut.retain(|one| cut.iter().all(|it| it.name() != one.name()));
    manifest.segments.extend(cut);
    manifest.epochs.clone_from(&former.epochs);
    // The other cluster may have lowered the start for its own records.
    decide::move_start(manifest, manifest.start.max(former.start));
}
