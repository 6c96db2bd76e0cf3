//! Gives the checks of `cluster.json` access to the cluster's metadata.

use super::health::UNPROVEN;
use super::{Tier, stopping};
use headwater_metadata::extension::{TierChange, TierStore};
use headwater_tier::{Error, ErrorKind, Generation, Identity, Metadata};
use headwater_types::Uuid;

impl Metadata for Tier {
    fn identity(&self) -> Result<Identity, Error> {
        let image =
            self.with_node(|shared| shared.node.view().image.clone()).ok_or_else(stopping)?;
        let generation = image.tier_store().map(|store| Generation {
            store_id: store.id,
            number: store.generation,
            token: store.token,
            previous_token: store.previous_token,
        });
        let has_uploads = image.tier_topics().any(|topic| !topic.uploaded.is_empty());
        Ok(Identity { cluster_id: self.cluster_id().to_owned(), generation, has_uploads })
    }

    fn catch_up(&self) -> Result<(), Error> {
        // The command changes nothing, and its reply follows all earlier metadata.
        self.require(TierChange::Uploaded(Vec::new()))
    }

    fn record_generation(&self, replaces: Uuid, next: Generation) -> Result<(), Error> {
        let Generation { store_id: id, number: generation, token, previous_token } = next;
        let store = TierStore { id, generation, token, previous_token };
        self.require(TierChange::Renew { replaces, store })
    }

    fn random_id(&self) -> Uuid {
        let random = u128::from(self.runtime.seed()) << 64 | u128::from(self.runtime.seed());
        Uuid::from_random(random.to_be_bytes())
    }

    fn check_original(&self) -> Result<(), Error> {
        self.is_original()?.then_some(()).ok_or_else(|| Error::new(ErrorKind::Outdated, UNPROVEN))
    }
}

impl Tier {
    /// Like `record`, but a failure is an error.
    pub(super) fn require(&self, change: TierChange) -> Result<(), Error> {
        let text = "The controller has not recorded a change of tiered storage.";
        self.record(change).then_some(()).ok_or_else(|| Error::new(ErrorKind::Unavailable, text))
    }
}
