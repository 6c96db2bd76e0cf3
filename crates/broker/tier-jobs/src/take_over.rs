//! Lets this cluster take the store only from an owner that is gone, unless the operator forces it.
//!
//! No request waits for the watch. Each one reads the store once, and the client repeats it.

use super::Tier;
use super::watch::{Read, Watch};
use headwater_protocol::extension::tier::store_tag;
use headwater_protocol::messages::tier::TierRequest;
use headwater_tier::{
    Error, ErrorKind, Liveness, OwnerDescription, OwnerReport, Relation, Signs, check_writable,
    name_owner, position,
};

impl Tier {
    /// Answers `DESCRIBE_OWNER`.
    pub(super) fn report_owner(&self, request: &TierRequest) -> Result<OwnerReport, Error> {
        let position = position(&**self.store()?, self).inspect_err(|_| self.end_watch())?;
        let watches = request.takes_over && position.relation != Relation::Current;
        let (owner, liveness) = self.look_at_owner(watches)?;
        Ok(OwnerReport { position, owner, liveness })
    }

    /// Fails unless `request` may replace the store's owner now. A `Conflict` asks the client to repeat it.
    pub(super) fn permit_take_over(&self, request: &TierRequest) -> Result<(), Error> {
        let is_forced = request.unknown_tagged_fields.get(store_tag::FORCE).is_some();
        let (Some(owner), liveness) = self.look_at_owner(!is_forced)? else { return Ok(()) };
        let OwnerDescription { cluster_id, addresses, topics, topic_count, silence_ms, .. } = owner;
        let owner = name_owner(&cluster_id, &addresses, &topics, topic_count);
        if is_forced || liveness == Liveness::Gone {
            // The take-over changes the signs itself.
            self.end_watch();
            tracing::warn!(url = self.url(), owner, is_forced, "this cluster takes the store over");
            return Ok(());
        }
        let (kind, text) = match liveness {
            Liveness::Running => (
                ErrorKind::Misconfigured,
                format!(
                    "The store's owner still runs, so nothing was changed: {owner}. Stop it first."
                ),
            ),
            _ => (
                ErrorKind::Conflict,
                format!(
                    "The broker watches for {} s whether the store's owner still runs: {owner}. Repeat the command.",
                    silence_ms / 1_000
                ),
            ),
        };
        Err(Error::new(kind, text))
    }

    fn look_at_owner(&self, watches: bool) -> Result<(Option<OwnerDescription>, Liveness), Error> {
        let look = || {
            let (store, began_ms) = (&**self.store()?, self.now_ms());
            let signs = Signs::read(store)?;
            let read = Read { began_ms, ended_ms: self.now_ms() };
            let owner = signs.describe(store)?;
            if !watches {
                return Ok((owner, Liveness::Unknown));
            }
            let needed_ms = owner.as_ref().map_or(0, |it| it.silence_ms);
            let liveness = self.owner_watch.lock().liveness(signs, read, needed_ms);
            if liveness.is_none() {
                check_writable(store, self)?;
                self.owner_watch.lock().wrote(self.now_ms());
            }
            Ok((owner, liveness.unwrap_or_default()))
        };
        look().inspect_err(|_| self.end_watch())
    }

    fn end_watch(&self) {
        *self.owner_watch.lock() = Watch::default();
    }
}
