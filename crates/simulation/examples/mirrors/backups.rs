//! The operator's commands for backups and buckets. Each success is checked against the data.

use crate::checks::{SETTLING_TIME, check_ledger, confirmed};
use crate::context::{self, Action, Checked, act, below, ensure, pause};
use crate::load::{Ledger, SharedHistory, write_once};
use crate::operator::Operator;
use crate::site::{Site, all_ok, retry};
use crate::store::with_bucket;
use crate::topics::{PASSING, PLAIN, TIERED};
use headwater_client::admin::DeleteRecords;
use headwater_operations::cluster::health;
use headwater_operations::{Error, tier};
use headwater_simulation::agenda::SECOND;

const HEALTH_IS_TRUE: &str = "a healthy cluster has the records of its bucket";
const RESTORES_ALL: &str = "a restore brings back the records of the bucket";

pub struct Backup {
    /// The records that the backup has.
    ledger: Ledger,
}

async fn is_healthy(site: Site) -> Checked<bool> {
    let mut options = health::Options::default();
    options.brokers_only = true;
    let report =
        retry("check health", async || health::check(&site.admin(), &options).await).await?;
    tracing::info!("OPERATOR finds {:?}", report.findings);
    // Simulated brokers do not describe their quorum, so that finding is always there.
    let mut findings = report.findings.iter().filter(|it| it.kind != "no_quorum");
    let is_healthy = findings.all(|it| it.severity == health::Severity::Advice);
    context::count(if is_healthy { "healthy backups" } else { "unhealthy backups" });
    Ok(is_healthy)
}

/// Follows the manual for a cluster that was lost while its bucket was full.
async fn repeat_deletions(site: Site) -> Checked {
    let starts = with_bucket(site.index, |bucket| std::mem::take(&mut bucket.unwritten_starts));
    let before = starts.into_iter().map(|(key, start)| (key, Some(start))).collect();
    let call = DeleteRecords { before, timeout_ms: 0 };
    let delete = async || all_ok(site.admin().delete_records(call.clone()).await, None);
    retry("delete records again", delete).await
}

/// The client of a cluster that runs from an old backup, beside its original.
pub async fn use_copy(site: Site) -> Checked {
    pause(5 * SECOND).await;
    let is_healthy = is_healthy(site).await?;
    ensure(!is_healthy, HEALTH_IS_TRUE, || {
        "an old copy beside its original is healthy".to_owned()
    })?;
    write_once(site, &SharedHistory::default(), TIERED).await;
    Ok(())
}

impl Operator {
    pub async fn back_up(&mut self) -> Checked {
        self.stop_load().await;
        let site = self.active.index;
        for action in [Action::Stop(site), Action::BackUp(site)] {
            act(action).await;
        }
        with_bucket(site, |bucket| bucket.has_grown = false);
        self.backup = Some(Backup { ledger: self.history.borrow().ledger.clone() });
        act(Action::Start(site)).await;
        context::count("backups");
        Ok(())
    }

    /// Makes sure that there is a backup, which may be older than the bucket.
    async fn ensure_backup(&mut self) -> Checked {
        if self.backup.is_none() {
            self.back_up().await?;
            self.start_load();
            pause(below(12 * SECOND)).await;
        }
        Ok(())
    }

    /// The acknowledged records that the active site has uploaded.
    fn uploaded(&self) -> Ledger {
        let (ledger, site) = (&self.history.borrow().ledger, self.active.index);
        let ends = with_bucket(site, |bucket| bucket.uploaded.clone());
        let uploaded = ends.into_iter().filter_map(|(key, end)| {
            let entries = ledger.get(&key)?.range(..end).map(|(at, entry)| (*at, *entry));
            Some((key, entries.collect()))
        });
        uploaded.collect()
    }

    pub async fn start_from_backup(&mut self) -> Checked {
        self.ensure_backup().await?;
        let site = self.active;
        self.kill_load();
        act(Action::PowerOff(site.index)).await;
        context::calm(2 * SETTLING_TIME);
        // The store may still carry out late calls, and the network may still deliver requests.
        pause(SETTLING_TIME / 2).await;
        let mut ledger = self.backup.as_ref().map(|it| it.ledger.clone()).unwrap_or_default();
        ledger.retain(|key, _| key.topic != PASSING);
        for (key, entries) in self.uploaded() {
            ledger.entry(key).or_default().extend(entries);
        }
        self.history.borrow_mut().ledger = ledger.clone();
        (self.may_diverge, self.was_restored) = (true, true);
        context::with(|context| context.has_reused_epochs = true);
        // The standby may have the last copy of the newer records.
        for (key, log) in self.standby.read_topics(|topic| topic == PLAIN).await? {
            self.abandoned.entry(key).or_default().extend(log.entries);
        }
        with_bucket(site.index, |bucket| {
            bucket.is_ahead = bucket.has_grown;
            // An earlier failback is no reason to cut a bucket that has grown since.
            bucket.may_cut &= !bucket.has_grown;
        });
        act(Action::RollBack(site.index)).await;
        act(Action::Start(site.index)).await;
        pause(SETTLING_TIME / 2).await;
        if is_healthy(site).await? {
            repeat_deletions(site).await?;
            confirmed(async || check_ledger(HEALTH_IS_TRUE, &ledger, &site.read_all().await?))
                .await?;
        }
        with_bucket(site.index, |bucket| bucket.is_ahead = false);
        retry("resume tiered storage", async || tier::resume(&site.admin(), false).await).await?;
        repeat_deletions(site).await?;
        // The bucket may have lost this topic since the backup.
        self.delete_passing().await?;
        context::count("starts from a backup");
        self.backup = None;
        self.adopt_records().await
    }

    pub async fn start_beside_original(&mut self) -> Checked {
        self.ensure_backup().await?;
        // Until the original writes to the bucket again, nothing tells the copy from the original.
        if with_bucket(self.active.index, |bucket| bucket.has_grown) {
            // A fault could hold up the copy's first look at the store.
            context::calm(SETTLING_TIME / 2);
            act(Action::StartCopy(self.active.index)).await;
            pause(SETTLING_TIME).await;
            act(Action::StopCopy).await;
            context::count("copies beside their original");
        }
        Ok(())
    }

    /// Loses all disks of the active site, and builds a new cluster from its bucket.
    pub async fn restore_from_bucket(&mut self) -> Checked {
        let site = self.active;
        // An operator would not know which of two stored topics with one name to choose.
        if with_bucket(site.index, |bucket| bucket.may_delete || bucket.uploaded.is_empty()) {
            return Ok(());
        }
        self.kill_load();
        act(Action::PowerOff(site.index)).await;
        pause(SETTLING_TIME / 2).await;
        let ledger = self.uploaded();
        self.history.borrow_mut().ledger = ledger.clone();
        (self.may_diverge, self.was_restored, self.backup) = (true, true, None);
        act(Action::Wipe(site.index)).await;
        act(Action::Start(site.index)).await;
        let restore = async || -> Result<(), Error> {
            let admin = site.admin();
            let plan = match tier::plan_restore(&admin, &[]).await {
                // The bucket may still have a deleted topic beside its successor.
                Err(Error::SeveralStored(_)) => {
                    tier::plan_restore(&admin, &[TIERED.to_owned()]).await?
                }
                plan => plan?,
            };
            plan.execute(&admin, true, None).await
        };
        retry("restore from the bucket", restore).await?;
        repeat_deletions(site).await?;
        confirmed(async || check_ledger(RESTORES_ALL, &ledger, &site.read_all().await?)).await?;
        context::count("restores from the bucket");
        self.adopt_records().await
    }
}
