//! Makes a cluster the owner of a built-in table, if somebody has asked for that and the owner shows no life.
//!
//! A take-over has two commits. The first one names the new owner, which stops the former one, and stores a token. The
//! second one sets the offsets for the new owner's log, and removes the token. Any task completes it after a crash.

use super::BuiltIn;
use super::notes::{ByPartition, Notes};
use super::owner::{Addresses, Owner, Standing, Writer};
use crate::align;
use crate::append::ATTEMPTS_MAX;
use crate::metadata::Metadata;
use crate::random;
use crate::table::{Shared, Table};
use headwater_connector::internal::{Presence, REFUSED, TableSource, TakeOver, TakenOver};
use headwater_connector::{Error, Json, SinkContext};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A watch looks so often within the time of silence.
const LOOKS: u32 = 7;
/// An owner without signs of life is watched for one and a half commit intervals, but no longer than this.
const COMMITS_WATCH_MAX: Duration = Duration::from_secs(120);
/// The fact of a task that watches the owner.
const WAITING: &str = "waiting";

/// The reason why a cluster may not simply write.
struct Refusal {
    reason: String,
    standing: Standing,
    /// The log lacks records that the table has.
    is_behind: bool,
    /// The offsets from which it lacks them. The warehouse may not have them.
    noted: Result<ByPartition, Error>,
}

enum Watch {
    Silent,
    Alive,
    /// The owner has committed, or another task has taken the table over.
    Changed,
}

/// One attempt to own a table.
pub(crate) struct Claim<'a> {
    pub catalog: &'a BuiltIn,
    pub shared: &'a Shared,
    pub context: &'a SinkContext,
    /// It is `None` at the start of a task, which needs a request.
    pub asked: Option<TakeOver>,
}

impl Claim<'_> {
    /// Without `asked`, a refusal is an error.
    pub async fn run(&self, table: &mut Table) -> Result<TakenOver, Error> {
        let TakeOver { is_forced, is_plan, is_for_offsets, .. } = self.asked.unwrap_or_default();
        let (mut taken, mut was_watched) = (TakenOver::default(), false);
        for _ in 0..ATTEMPTS_MAX {
            let (owner, refusal) = self.judge(table).await?;
            let writer = self.writer(refusal.is_some()).await?;
            let mut needs_offsets = writer.needs_offsets(&owner) && owner.token == 0;
            if let Some(refusal) = &refusal {
                taken.owner = Some(owner.describe());
                let Some((requests, is_move)) =
                    self.grounds(table, &writer, &owner, refusal).await?
                else {
                    return Err(self.refuse(table, &refusal.reason));
                };
                let watch = match (is_forced, std::mem::replace(&mut was_watched, true)) {
                    (true, _) => Watch::Silent,
                    (false, true) => Watch::Alive,
                    (false, false) => self.watch(table, &owner).await?,
                };
                match watch {
                    Watch::Changed => continue,
                    Watch::Alive if self.asked.is_some() => {
                        return Ok(TakenOver { is_refused: true, ..taken });
                    }
                    Watch::Alive => self.catalog.warehouse.void(&table.name, &requests).await?,
                    Watch::Silent => {}
                }
                // Another task may have seen a sign of life.
                if self.asked.is_none()
                    && self.catalog.warehouse.are_void(&table.name, &requests).await?
                {
                    return Err(self.refuse(table, &refusal.reason));
                }
                needs_offsets = !is_move;
            }
            // Without these offsets, the table could report too small a gap.
            let noted = refusal.map(|it| it.noted).transpose()?.unwrap_or_default();
            let token = if needs_offsets { (random()? as u64).max(1) } else { 0 };
            let mut next = writer.claim(&owner, token);
            // A failure between the two commits would leave the table without a writer.
            if next.token != 0
                && let Err(error) = align::check_offsets(table, self.shared, is_forced)
            {
                if !is_for_offsets {
                    return Err(error);
                }
                // A person repairs the offsets next.
                next.token = 0;
            }
            if !is_plan && !self.catalog.set_owner(table, &next, is_forced).await? {
                table.reload(self.shared).await?;
                continue;
            }
            if next.token != 0 {
                taken.offsets = self.set_offsets(table, &owner, &next, noted).await?;
            }
            if let Some(former) = taken.owner.as_ref().filter(|_| !is_plan) {
                let (table, offsets) = (&*table.name, &taken.offsets);
                tracing::warn!(table, former, ?offsets, "this cluster has taken the table over");
            }
            self.context.progress.set(REFUSED, Json::Null);
            return Ok(taken);
        }
        Err(table.interrupted("its owner keeps changing"))
    }

    /// Records new addresses and requests of a running owner, so that no later backup of it can use those requests.
    pub async fn renew(&self, table: &mut Table) -> Result<(), Error> {
        let writer = self.writer(false).await?;
        let Ok(owner) = self.catalog.writer.admit(&table.metadata, 0) else { return Ok(()) };
        let next = writer.claim(&owner, 0);
        if next != owner {
            // The log may have changed with a request.
            table.check_owner(self.shared).await?;
            self.catalog.set_owner(table, &next, false).await?;
        }
        match self.catalog.writer.addresses.matches(&writer.addresses) {
            true => Ok(()),
            false => Err(table.interrupted("the brokers have other addresses")),
        }
    }

    async fn judge(&self, table: &Table) -> Result<(Owner, Option<Refusal>), Error> {
        let owner = match Owner::of(&table.metadata) {
            Ok(Some(owner)) => owner,
            Ok(None) => return Ok((self.catalog.writer.claim(&Owner::default(), 0), None)),
            Err(reason) if self.asked.is_none() => return Err(self.refuse(table, &reason)),
            Err(_) => Owner::default(),
        };
        let standing = self.catalog.writer.standing(&owner);
        // Any task may complete a take-over that has begun.
        if standing == Standing::Owner && owner.token != 0 {
            return Ok((owner, None));
        }
        let (seen, lost) =
            self.catalog.missing_records(&owner, &table.metadata, false).await?.unzip();
        let noted = match self.update_notes(table, &owner, lost.unwrap_or_default()).await {
            // The refusal tells more, and the task's next start tries again.
            Err(error) if seen.is_some() || standing == Standing::Foreign => {
                tracing::warn!(%error, "the warehouse has no exact note of the records that this cluster lacks");
                Err(error)
            }
            noted => Ok(noted?.offsets),
        };
        let lacks =
            |(&at, &from)| BuiltIn::lacks_records(&align::key_of(self.shared, at), Some(from));
        let missing = seen.or_else(|| noted.as_ref().ok()?.first_key_value().map(lacks));
        let (is_behind, belongs) =
            (missing.is_some(), format!("it belongs to {}", owner.describe()));
        let reason = if standing == Standing::Owner { missing } else { Some(belongs) };
        Ok((owner, reason.map(|reason| Refusal { reason, standing, is_behind, noted })))
    }

    /// The requests that allow a take-over, and whether the owner itself seems to have moved.
    async fn grounds(
        &self,
        table: &Table,
        writer: &Writer,
        owner: &Owner,
        refusal: &Refusal,
    ) -> Result<Option<(Vec<String>, bool)>, Error> {
        if self.asked.is_some() {
            return Ok(Some((Vec::new(), false)));
        }
        let (warehouse, mut requests) = (&self.catalog.warehouse, writer.open_requests(owner));
        let is_move = requests.is_empty();
        let may_be_owner = is_move
            && !refusal.is_behind
            && match refusal.standing {
                Standing::Elsewhere => warehouse.has_moved(owner, &self.presence().await?).await?,
                Standing::OtherTopic => true,
                Standing::Owner | Standing::Foreign => false,
            };
        if may_be_owner {
            requests.push(serde_json::json!([writer.source, writer.addresses]).to_string());
        }
        let are_void = warehouse.are_void(&table.name, &requests).await?;
        Ok((!are_void).then_some((requests, is_move && !writer.needs_offsets(owner))))
    }

    async fn watch(&self, table: &mut Table, owner: &Owner) -> Result<Watch, Error> {
        let (warehouse, silence) = (&self.catalog.warehouse, self.presence().await?.silence);
        let time = match owner.addresses.is_some() || self.asked.is_some_and(|it| it.is_for_offsets)
        {
            true => silence,
            false => (self.shared.config.interval * 3 / 2).min(COMMITS_WATCH_MAX).max(silence),
        };
        let version = |it: &Metadata| (it.last_updated_ms, it.last_sequence_number, Owner::of(it));
        let text =
            format!("it waits {} s for a sign of life from {}", time.as_secs(), owner.describe());
        self.context.progress.set(WAITING, text);
        let watching = async {
            let (before, mut tags) = (version(&table.metadata), warehouse.tags(owner).await?);
            let began = Instant::now();
            loop {
                tokio::time::sleep(silence / LOOKS).await;
                let (is_last, own) = (began.elapsed() >= time, self.presence().await?);
                let is_alive =
                    warehouse.has_shown_life(owner, &table.name, &own, &mut tags).await?;
                table.reload(self.shared).await?;
                if version(&table.metadata) != before {
                    return Ok(Watch::Changed);
                } else if is_alive || is_last {
                    return Ok::<_, Error>(if is_alive { Watch::Alive } else { Watch::Silent });
                }
            }
        };
        let outcome = watching.await;
        self.context.progress.set(WAITING, Json::Null);
        outcome
    }

    async fn set_offsets(
        &self,
        table: &mut Table,
        former: &Owner,
        owner: &Owner,
        noted: ByPartition,
    ) -> Result<ByPartition, Error> {
        let TakeOver { is_forced, is_plan, .. } = self.asked.unwrap_or_default();
        let (writer, notes) = (&self.catalog.writer, self.catalog.read_notes(table).await?);
        let mut limits = notes.offsets(writer);
        limits.extend(noted);
        let (context, logs) = (self.context, align::source(self.context)?.logs().await?);
        let offsets =
            align::find(table, self.shared, context, logs, &owner.ends, &limits, is_forced).await?;
        if is_plan {
            return Ok(offsets);
        }
        self.catalog.token.store(owner.token, Ordering::Relaxed);
        let stored = align::store(table, self.shared, self.context, &offsets).await;
        self.catalog.token.store(0, Ordering::Relaxed);
        // Another task of this cluster may have been faster.
        stored.or_else(|error| table.check_ids(self.shared).map_err(|_| error))?;
        if !notes.all.is_empty() {
            let mark = |it: &mut Notes| {
                it.sequence = notes.sequence;
                it.mark_used(writer, former)
            };
            self.catalog.change_notes(table, mark).await;
        }
        Ok(offsets)
    }

    pub(super) fn source(&self) -> Option<&dyn TableSource> {
        self.context.table_source.as_deref()
    }

    async fn presence(&self) -> Result<Presence, Error> {
        let Some(source) = self.source() else { return Ok(Presence::default()) };
        source.presence().await
    }

    /// The task's writer, with today's addresses and requests.
    async fn writer(&self, needs_requests: bool) -> Result<Writer, Error> {
        let mut writer = self.catalog.writer.clone();
        if let Some(source) = self.source() {
            let presence = source.presence().await?;
            if writer.source.as_ref().is_some_and(|it| it.cluster_id != presence.cluster_id) {
                return Err(Error::transient("the brokers belong to another cluster now"));
            }
            writer.addresses = Addresses::new(&presence.brokers);
            writer.requests = source.requests(needs_requests).await?;
        }
        Ok(writer)
    }

    fn refuse(&self, table: &Table, reason: &str) -> Error {
        let error = self.catalog.not_ours(&table.metadata, reason);
        self.context.progress.set(REFUSED, error.to_string());
        error
    }
}
