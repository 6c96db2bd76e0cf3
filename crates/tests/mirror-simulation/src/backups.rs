//! The operator's commands for backups and buckets. Each success is checked against the data.

use crate::checks::{SETTLING_TIME, check_ledger, confirmed};
use crate::context::{self, Action, Checked, act, below, pause};
use crate::load::Ledger;
use crate::operator::Operator;
use crate::site::{Site, all_ok, retry};
use crate::store::with_bucket;
use crate::topics::{PASSING, PLAIN, TIERED};
use headwater_client::admin::DeleteRecords;
use headwater_operations::cluster::health;
use headwater_operations::{Error, tier};
use headwater_simulation::internal::SECOND;

pub const HEALTH_IS_TRUE: &str = "a healthy cluster has the records of its bucket";
const RESTORES_ALL: &str = "a restore brings back the records of the bucket";

pub struct Backup {
    /// The records that the backup has.
    ledger: Ledger,
}

/// Runs the command `cluster health` once.
pub async fn check_health(site: Site, brokers_only: bool) -> Result<bool, Error> {
    let options = health::Options { brokers_only, ..Default::default() };
    let report = health::check(&site.admin(), &options).await?;
    tracing::info!("OPERATOR finds {:?}", report.findings);
    // Simulated brokers do not describe their quorum, so that finding is always there.
    let mut findings = report.findings.iter().filter(|it| it.kind != "no_quorum");
    Ok(findings.all(|it| it.severity == health::Severity::Advice))
}

pub async fn is_healthy(site: Site, brokers_only: bool) -> Checked<bool> {
    let is_healthy = retry("check health", async || check_health(site, brokers_only).await).await?;
    context::count(if is_healthy { "healthy clusters" } else { "unhealthy clusters" });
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

impl Operator {
    pub async fn back_up(&mut self) -> Checked {
        self.stop_and_back_up(self.active).await;
        act(Action::Start(self.active.index)).await;
        Ok(())
    }

    /// Follows the manual for a backup, and leaves the site down.
    pub async fn stop_and_back_up(&mut self, site: Site) {
        if site.index == self.active.index {
            self.stop_load().await;
            self.backup = Some(Backup { ledger: self.history.borrow().ledger.clone() });
        }
        for action in [Action::Stop(site.index), Action::BackUp(site.index)] {
            act(action).await;
        }
        self.backed_up.insert(site.index);
        context::count("backups");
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
    pub fn uploaded(&self) -> Ledger {
        let (ledger, site) = (&self.history.borrow().ledger, self.active.index);
        let ends = with_bucket(site, |bucket| bucket.uploaded.clone());
        let uploaded = ends.into_iter().filter_map(|(key, end)| {
            let entries = ledger.get(&key)?.range(..end).map(|(at, entry)| (*at, *entry));
            Some((key, entries.collect()))
        });
        uploaded.collect()
    }

    pub async fn start_from_backup(&mut self) -> Checked {
        self.end_rival().await;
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
        if is_healthy(site, true).await? {
            repeat_deletions(site).await?;
            confirmed(async || check_ledger(HEALTH_IS_TRUE, &ledger, &site.read_all().await?))
                .await?;
        }
        with_bucket(site.index, |bucket| bucket.is_ahead = false);
        let resume = async || tier::resume(&site.admin(), tier::ResumeOptions::default()).await;
        retry("resume tiered storage", resume).await?;
        repeat_deletions(site).await?;
        // The bucket may have lost this topic since the backup.
        self.delete_passing().await?;
        context::count("starts from a backup");
        self.backup = None;
        self.adopt_records().await
    }

    /// Loses all disks of the active site, and builds a new cluster from its bucket.
    pub async fn restore_from_bucket(&mut self) -> Checked {
        self.end_rival().await;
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
        let was_taken = with_bucket(site.index, |bucket| bucket.ownership.was_taken);
        context::with(|context| context.has_restored_copy |= was_taken);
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
            plan.execute(&admin, true, None).await.map(drop)
        };
        retry("restore from the bucket", restore).await?;
        repeat_deletions(site).await?;
        confirmed(async || check_ledger(RESTORES_ALL, &ledger, &site.read_all().await?)).await?;
        context::count("restores from the bucket");
        self.adopt_records().await
    }
}
