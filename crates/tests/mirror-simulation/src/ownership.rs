//! Judges whether a copy may change the bucket of its original, and takes the bucket back afterwards. The judge knows
//! what really happens to the machines, and uses none of the product's signs of life.

use crate::context::{self, Checked, draw, pause, violation};
use crate::site::{Attempt, Site, retry};
use crate::store::with_bucket;
use crate::topics::{LASTING, PARTITIONS, PASSING, may_be_tiered};
use headwater_client::admin::PartitionKey;
use headwater_operations::tier::{self, ResumeOptions};
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, SECOND};

const ONLY_OWNER: &str = "a copy changes the bucket only by force, or while its owner is down";

/// An owner that has changed the bucket within this time is not down.
const SILENCE_MIN: Micros = 4 * SECOND;
/// The time that a cluster may need to use its bucket again after a fault or an outage. A moved one first watches it.
const RECOVERY_TIME: Micros = 20 * SECOND;
/// The time in which a call that was decided earlier may still reach the store.
const CALL_TIME_MAX: Micros = 3 * SECOND;
/// The time in which a former owner notices that it has lost the bucket.
const NOTICE_TIME: Micros = 10 * SECOND;

/// The relation of a site and its copy to the site's bucket.
#[derive(Default)]
pub struct Ownership {
    is_drill: bool,
    /// A forced take-over by the copy may take effect until this time.
    pub forced_until: Micros,
    /// Whether the copy has changed the bucket by right, and the site has not begun to take it back.
    is_taken: bool,
    is_taking_back: bool,
    /// The copy may finish its calls until this time, although it has lost the bucket.
    tolerated_until: Micros,
    /// Whether the copy's operator has deleted records or a topic that the bucket may have.
    pub has_copy_deleted: bool,
    /// Whether any copy has owned the bucket, and whether it may have deleted records then.
    pub was_taken: bool,
    pub was_purged: bool,
    /// Whether the operator keeps a machine of the site down.
    has_outage: bool,
    /// The end of the last fault or outage of the site.
    disturbed_until: Micros,
    /// The time of the site's last change in the bucket, and of the last one after a silence.
    changed_at: Micros,
    returned_at: Micros,
}

impl Ownership {
    pub fn begin_copy(&mut self, is_drill: bool) {
        (self.is_drill, self.has_copy_deleted) = (is_drill, false);
        self.disturb_until(self.tolerated_until);
        (self.forced_until, self.tolerated_until) = (0, 0);
    }

    pub fn disturb_until(&mut self, time: Micros) {
        self.disturbed_until = self.disturbed_until.max(time);
    }

    /// Whether no fault, outage or take-over excuses the site for a request that began at `time`.
    pub fn is_undisturbed_since(&self, time: Micros) -> bool {
        let end = self.disturbed_until.max(self.tolerated_until).max(self.forced_until);
        !(self.has_outage || self.is_taken || self.is_taking_back) && time >= end + RECOVERY_TIME
    }

    pub fn set_outage(&mut self, has_outage: bool, now: Micros) {
        if std::mem::replace(&mut self.has_outage, has_outage) {
            self.disturb_until(now);
        }
    }

    pub fn record_change_by_site(&mut self, now: Micros) {
        if now >= std::mem::replace(&mut self.changed_at, now) + SILENCE_MIN {
            self.returned_at = now;
        }
    }

    /// Records a change by the copy. The error says why the copy has no right to it.
    fn record_change_by_copy(&mut self, key: &str, now: Micros) -> Result<(), &'static str> {
        let is_disturbed = self.has_outage || now < self.disturbed_until + RECOVERY_TIME;
        let is_silent =
            now >= self.changed_at + SILENCE_MIN || now < self.returned_at + CALL_TIME_MAX;
        let may_take = self.is_taken || now < self.forced_until || (is_disturbed && is_silent);
        let is_late = self.is_taking_back || now < self.tolerated_until;
        if self.is_drill {
            return Err("a drill");
        } else if !may_take && !is_late {
            return Err("a copy of a running owner");
        }
        if !is_probe(key) {
            self.is_taken |= !is_late || key == "cluster.json";
            self.was_taken = true;
            self.was_purged |= self.has_copy_deleted;
        }
        Ok(())
    }
}

/// A probe shows whether the bucket takes writes, and is deleted at once.
fn is_probe(key: &str) -> bool {
    key.starts_with("check-")
}

fn with<T>(site: usize, work: impl FnOnce(&mut Ownership) -> T) -> T {
    with_bucket(site, |bucket| work(&mut bucket.ownership))
}

pub fn check_change_by_copy(site: usize, verb: &str, key: &str) -> Checked {
    let now = context::now();
    let right = with(site, |it| it.record_change_by_copy(key, now));
    right.map_err(|who| violation(ONLY_OWNER, format!("{who} {verb} {key}")))?;
    if !is_probe(key) {
        context::with(|context| context.former_owners.extend(context.copies.checked_sub(1)));
    }
    if with(site, |it| it.was_purged) {
        // The owner of a bucket may delete its records.
        for topic in LASTING.into_iter().chain([PASSING]).filter(|topic| may_be_tiered(topic)) {
            let all = (0..=PARTITIONS).map(|index| (PartitionKey::new(topic, index), i64::MAX));
            context::with(|context| context.deleted_before.extend(all));
        }
    }
    Ok(())
}

/// Runs the command `tier resume`.
pub async fn resume(site: Site, takes_over: bool, force: bool) -> Attempt {
    tier::resume(&site.admin(), ResumeOptions { takes_over, force, accepts_losses: false }).await?;
    Ok(())
}

/// Takes a site's bucket back some time after each take-over by a copy. It runs beside the operator's steps.
pub async fn guard(site: Site) {
    loop {
        pause(500 * MS).await;
        if with(site.index, |it| it.is_taken) {
            context::count("stores taken over");
            pause(draw(|random| random.below(15 * SECOND))).await;
            take_back(site).await.unwrap_or_else(context::report);
        }
    }
}

async fn take_back(site: Site) -> Checked {
    while with(site.index, |it| it.has_outage) {
        pause(500 * MS).await;
    }
    with(site.index, |it| (it.is_taken, it.is_taking_back) = (false, true));
    tracing::info!("OPERATOR takes the store of site {} back", site.index);
    // The product refuses without force while the copy shows life.
    let mut force = draw(|random| random.per_mille(500));
    retry("take the store back", async || {
        resume(site, true, std::mem::replace(&mut force, true)).await
    })
    .await?;
    let until = context::now() + NOTICE_TIME;
    with(site.index, |it| (it.is_taking_back, it.tolerated_until) = (false, until));
    context::count("stores taken back");
    Ok(())
}

/// Waits until the site owns its bucket.
pub async fn wait_for(site: Site) {
    while with(site.index, |it| it.is_taken || it.is_taking_back) {
        pause(500 * MS).await;
    }
}
