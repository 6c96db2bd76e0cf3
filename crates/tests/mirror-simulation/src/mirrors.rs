//! The operator's commands for mirrors. Each success is checked against the data.

use crate::backups::is_healthy;
use crate::checks::{SETTLING_TIME, check_equal, check_ledger, check_saved, confirmed};
use crate::context::{self, Action, Checked, act, below, chance, ensure, pause};
use crate::load::Ledger;
use crate::operator::{Operator, definite};
use crate::site::{Entry, Site, retry};
use crate::store::with_bucket;
use crate::topics::{self, AGING, CONSUMED, LASTING, PASSING, PLAIN, TIERED};
use headwater_operations::Error;
use headwater_operations::mirror::{
    self, Finding, MirrorReport, State, StopOptions, StopReport, VerifyOptions, VerifyReport,
};
use headwater_protocol::extension::mirror::finding;
use headwater_simulation::internal::{MS, SECOND};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The name of each site's mirror.
pub const NAME: &str = "other";

/// The time after which the operator calls a cut-over off.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(7);

const CUTOVER_IS_EQUAL: &str = "after a cut-over the target equals the source";
const VERIFY_IS_TRUE: &str = "a verified copy equals its source";
const REPEAT_IS_TRUE: &str = "a repeated stop succeeds only with all records of the source";
const HEALTH_COVERS: &str = "a cluster with a failed mirror is not healthy";
const SURVIVES: &str = "a normal event does not fail a mirror";

/// The result of a cut-over. The error lists its blockers.
type Cutover = Result<(), Vec<String>>;

async fn stop(
    site: Site,
    topics: &[String],
    is_forced: bool,
) -> Checked<Result<StopReport, Error>> {
    let mut options = StopOptions::default();
    (options.topics, options.is_forced) = (topics.to_vec(), is_forced);
    options.timeout = Some(STOP_TIMEOUT);
    let stop = async || {
        let admin = site.admin();
        mirror::plan_stop(&admin, NAME, options.clone()).await?.execute(&admin, |_| {}).await
    };
    definite(if is_forced { "force a stop" } else { "stop" }, stop).await
}

/// Forces a stop until it is complete. Returns false if it is refused.
async fn force(site: Site, topics: &[String]) -> Checked<bool> {
    let attempt = async || match stop(site, topics, true).await {
        Ok(Ok(report)) if !report.is_complete => Err("it is not complete"),
        outcome => Ok(outcome),
    };
    Ok(retry("force a stop", attempt).await??.is_ok())
}

async fn verify(site: Site, is_deep: bool) -> Result<VerifyReport, Error> {
    let mut options = VerifyOptions::default();
    (options.is_deep, options.wait) = (is_deep, Some(Duration::from_secs(3)));
    let outcome = mirror::verify(&site.admin(), NAME, options, |_, _| {}).await;
    tracing::info!("OPERATOR verifies: {outcome:?}");
    outcome
}

fn blockers(findings: &[Finding]) -> Vec<String> {
    let blockers = findings.iter().filter(|finding| finding.is_blocker);
    blockers.map(|finding| format!("{}: {}", finding.kind, finding.message)).collect()
}

impl Operator {
    pub async fn create(&mut self) -> Checked {
        let mut settings = BTreeMap::from([
            ("bootstrap.servers".to_owned(), self.active.bootstrap()),
            ("mirror.cutover.quiet.ms".to_owned(), "2000".to_owned()),
            ("mirror.sync.interval.ms".to_owned(), "1000".to_owned()),
        ]);
        if self.has_switched {
            settings.insert("mirror.reverse".to_owned(), "true".to_owned());
        }
        let create = async || mirror::create(&self.standby.admin(), NAME, &settings).await;
        if definite("create", create).await?.is_ok() {
            self.is_mirror_stopped = false;
            context::count("mirrors created");
        }
        Ok(())
    }

    pub async fn pause(&self) -> Checked {
        definite("pause", async || mirror::pause(&self.standby.admin(), NAME, &[]).await)
            .await
            .map(drop)
    }

    pub async fn resume(&self) -> Checked<Result<(), Error>> {
        definite("resume", async || mirror::resume(&self.standby.admin(), NAME, &[]).await).await
    }

    pub async fn delete(&self, site: Site) -> Checked {
        definite("delete", async || mirror::delete(&site.admin(), NAME).await).await.map(drop)
    }

    pub async fn recover(&mut self) -> Checked {
        if self.may_diverge {
            with_bucket(self.standby.index, |it| {
                it.may_cut = true;
                // Without leader epochs that show the divergence, the topic is replaced.
                it.may_delete |= self.was_restored;
            });
        }
        let recover = async || mirror::recover(&self.standby.admin(), NAME, &[]).await;
        definite("recover", recover).await.map(drop)
    }

    pub async fn verify(&mut self) -> Checked {
        if self.describe().await?.is_none() || self.is_mirror_stopped {
            return Ok(());
        }
        self.stop_load().await;
        let outcome = verify(self.standby, chance(500)).await;
        if outcome.is_ok_and(|report| report.is_equal) {
            // The mirror goes on, so a repeated check could miss a false success.
            if self.compare(VERIFY_IS_TRUE).await.is_err() {
                act(Action::Separate(2 * SETTLING_TIME)).await;
                confirmed(async || self.compare(VERIFY_IS_TRUE).await).await?;
            }
            context::count("copies verified");
        }
        Ok(())
    }

    async fn compare(&self, rule: &'static str) -> Checked {
        let is_exempt = |topic: &str| self.accepted.contains(topic);
        check_equal(rule, self.active, self.standby, self.may_abort, is_exempt).await
    }

    /// Accepts differences, except in the topics that groups read, and the transactions that hang after a restore.
    pub async fn accept(&mut self) -> Checked {
        for Finding { id, kind, subject, .. } in std::mem::take(&mut self.blockers) {
            let Some(id) = id else { continue };
            if kind == finding::OPEN_TRANSACTION && self.was_restored {
                self.may_abort = true;
            } else if topics::is_known(&subject) && !CONSUMED.contains(&&*subject) {
                self.accepted.insert(subject);
            } else {
                continue;
            }
            let ids = [id];
            drop(
                definite("accept", async || {
                    mirror::accept(&self.standby.admin(), NAME, &ids).await
                })
                .await?,
            );
            context::count("differences accepted");
        }
        Ok(())
    }

    /// Repeats the stop of a site's mirror. It may succeed only if the site has the other's records.
    pub async fn stop_again(&mut self) -> Checked {
        let (site, other) = match self.is_mirror_stopped && chance(500) {
            true => (self.standby, self.active),
            false => (self.active, self.standby),
        };
        self.stop_load().await;
        let Ok(report) = stop(site, &[], false).await? else { return Ok(()) };
        if !report.is_complete || report.findings.iter().any(|it| it.kind == finding::NOT_COMPARED)
        {
            return Ok(());
        }
        let check = async || {
            let originals = other.read_topics(|topic| CONSUMED.contains(&topic)).await?;
            let mut ledger: Ledger =
                originals.into_iter().map(|(key, log)| (key, log.entries)).collect();
            for entries in ledger.values_mut() {
                entries.retain(|_, entry| matches!(entry, Entry::Record { .. }));
            }
            check_ledger(REPEAT_IS_TRUE, &ledger, &site.read_all().await?)
        };
        context::count("stops repeated");
        confirmed(check).await
    }

    /// Removes the standby's mirror and its topics.
    pub async fn discard_copies(&mut self) -> Checked {
        force(self.standby, &[]).await?;
        (self.has_switched, self.is_mirror_stopped) = (true, true);
        self.delete(self.standby).await?;
        for topic in LASTING.into_iter().chain([PASSING]) {
            self.delete_copy(topic).await?;
        }
        Ok(())
    }

    /// Follows the manual for a topic that the source has deleted.
    pub async fn remove_copy(&mut self, topic: &str) -> Checked {
        if force(self.standby, &[topic.to_owned()]).await? {
            self.delete_copy(topic).await?;
        }
        Ok(())
    }

    async fn delete_copy(&mut self, topic: &str) -> Checked {
        self.abandoned.retain(|key, _| key.topic != topic);
        self.standby.delete_topic(topic).await
    }

    /// Describes the standby's mirror, and checks that its topics have not failed without a reason.
    async fn describe(&self) -> Checked<Option<MirrorReport>> {
        let describe = async || mirror::describe(&self.standby.admin(), NAME).await;
        let report = definite("describe", describe).await?.ok();
        for topic in report.iter().flat_map(|report| &report.topics) {
            // A stopped topic keeps the failures from before its stop.
            let must_work = !self.may_diverge
                && topic.state != State::Stopped
                && [PLAIN, TIERED, AGING].contains(&&*topic.name);
            let failure = topic.partitions.iter().find_map(|partition| partition.failure.as_ref());
            ensure(!must_work || failure.is_none(), SURVIVES, || {
                format!("{}: {failure:?}", topic.name)
            })?;
        }
        let failed = |report: &MirrorReport| {
            let topics = report.topics.iter().filter(|topic| topic.state == State::Failed);
            topics.map(|topic| topic.name.clone()).collect::<BTreeSet<_>>()
        };
        let before = report.as_ref().map(failed).unwrap_or_default();
        if !before.is_empty() && is_healthy(self.standby, false).await? {
            let after =
                definite("describe", describe).await?.as_ref().map(failed).unwrap_or_default();
            ensure(before.is_disjoint(&after), HEALTH_COVERS, || format!("{after:?} have failed"))?;
        }
        Ok(report)
    }

    /// Waits until the mirror counts the groups as stopped, which commit without members. They must have missed two
    /// commits, and no pause between their commits was longer than the run.
    pub async fn wait_for_jobs(&self) -> Checked {
        let deadline = 3 * context::now();
        let is_job = |it: &Finding| it.is_blocker && it.kind == finding::ACTIVE_JOB;
        while context::now() < deadline
            && self.describe().await?.is_some_and(|report| report.findings.iter().any(is_job))
        {
            pause(2 * SECOND).await;
        }
        Ok(())
    }

    /// Follows the manual to make the standby a current copy.
    pub async fn repair(&mut self) -> Checked {
        let source_id = self.active.cluster_id().await?;
        if let Some(report) = self.describe().await? {
            if report.source_cluster_id != source_id {
                force(self.standby, &[]).await?;
                (self.has_switched, self.is_mirror_stopped) = (true, true);
                self.delete(self.standby).await?;
            } else if report.state == State::Stopped && chance(500) {
                self.delete(self.standby).await?;
            }
        }
        self.create().await?;
        if self.is_mirror_stopped {
            self.delete(self.standby).await?;
            self.create().await?;
        }
        if self.describe().await?.is_some_and(|report| report.state == State::Paused) {
            drop(self.resume().await?);
        }
        pause(3 * SECOND).await;
        let Some(report) = self.describe().await? else { return Ok(()) };
        tracing::info!("OPERATOR finds {:?}", blockers(&report.findings));
        let listed = retry("list topics", async || self.active.admin().list_topics().await).await?;
        let mut has_failure = false;
        for topic in &report.topics {
            let is_stuck =
                matches!(topic.state, State::Failed | State::Recovering | State::Deleted);
            if is_stuck && listed.iter().all(|original| original.name != topic.name) {
                self.remove_copy(&topic.name).await?;
            } else {
                has_failure |= topic.state == State::Failed;
            }
        }
        for finding in report.findings.iter().filter(|finding| finding.kind == finding::CONFLICT) {
            if finding.message.ends_with("Add the missing partitions there.") {
                self.add_partition(&finding.subject).await?;
            } else if !finding.subject.is_empty() {
                self.delete_copy(&finding.subject).await?;
            }
        }
        if has_failure {
            self.recover().await?;
        }
        for _ in 0..20 {
            pause(500 * MS).await;
            let topics = self.describe().await?.map(|report| report.topics).unwrap_or_default();
            if topics.iter().all(|topic| topic.state != State::Recovering) {
                break;
            }
        }
        Ok(())
    }

    /// Runs a cut-over, and calls it off if it does not finish in time.
    async fn try_stop(&mut self) -> Checked<Cutover> {
        if self.is_mirror_stopped {
            return Ok(Err(vec!["the mirror has stopped before".to_owned()]));
        }
        let blockers = match stop(self.standby, &[], false).await? {
            Ok(report) if report.is_complete => return Ok(Ok(())),
            // An earlier forced stop has taken effect, although it has returned an error.
            Ok(report) if report.had_stopped => {
                (self.is_mirror_stopped, self.has_switched, self.may_diverge) = (true, true, true);
                return Ok(Err(blockers(&report.findings)));
            }
            Ok(report) => {
                self.blockers = report.findings;
                blockers(&self.blockers)
            }
            Err(error) => vec![error.to_string()],
        };
        tracing::info!("OPERATOR is blocked by {blockers:?}");
        context::count("cut-overs blocked");
        Ok(match self.resume().await? {
            // The cut-over has finished meanwhile.
            Err(Error::Admin(error)) if error.error_code() == Some(ErrorCode::InvalidRequest) => {
                Ok(())
            }
            _ => Err(blockers),
        })
    }

    pub async fn cut_over(&mut self) -> Checked<Cutover> {
        self.stop_load().await;
        if let Err(blockers) = self.try_stop().await? {
            return Ok(Err(blockers));
        }
        confirmed(async || self.compare(CUTOVER_IS_EQUAL).await).await?;
        if !self.abandoned.is_empty() {
            confirmed(async || check_saved(self.standby, &self.abandoned).await).await?;
            context::count("failbacks after a failover");
        }
        context::count(if self.has_switched { "failbacks" } else { "first cut-overs" });
        self.may_diverge = !self.accepted.is_empty();
        self.switch().await.map(Ok)
    }

    /// The source may take records after this cut-over. The target must have those from before the command.
    pub async fn cut_over_under_load(&mut self) -> Checked {
        let mut ledger = self.history.borrow().ledger.clone();
        if self.try_stop().await?.is_err() {
            return Ok(());
        }
        self.kill_load();
        ledger.retain(|key, _| !self.accepted.contains(&key.topic));
        confirmed(async || {
            check_ledger(CUTOVER_IS_EQUAL, &ledger, &self.standby.read_all().await?)
        })
        .await?;
        self.history.borrow_mut().ledger = ledger;
        self.may_diverge = true;
        self.switch().await
    }

    /// Fails over, often with lag, and often after the active site has lost its power.
    pub async fn fail_over(&mut self) -> Checked {
        if self.is_mirror_stopped {
            return Ok(());
        }
        if chance(700) {
            act(Action::Separate(5 * SECOND)).await;
            pause(below(4 * SECOND)).await;
        }
        let (old, is_lost) = (self.active, chance(500));
        if is_lost {
            act(Action::PowerOff(old.index)).await;
        }
        if force(self.standby, &[]).await? {
            self.kill_load();
            let abandoned = std::mem::take(&mut self.history.borrow_mut().ledger);
            self.may_diverge = true;
            context::count("failovers");
            self.switch().await?;
            self.abandoned = abandoned;
        }
        if is_lost {
            act(Action::Start(old.index)).await;
        }
        Ok(())
    }

    /// Moves the applications to the standby.
    async fn switch(&mut self) -> Checked {
        std::mem::swap(&mut self.active, &mut self.standby);
        self.is_mirror_stopped = true;
        (self.has_switched, self.backup) = (true, None);
        self.abandoned.clear();
        self.blockers.clear();
        self.may_abort = false;
        let accepted = std::mem::take(&mut self.accepted);
        self.history.borrow_mut().ledger.retain(|key, _| !accepted.contains(&key.topic));
        self.adopt_records().await
    }
}
