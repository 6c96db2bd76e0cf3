//! The operator's steps with a second cluster beside a site, and with a site that moves to other addresses.
//!
//! `world/isolation.rs` and `ownership.rs` check the copy's effects as they happen.

use crate::addresses::COPY;
use crate::checks::SETTLING_TIME;
use crate::context::{self, Action, Checked, act, below, chance, pause, pick};
use crate::copy_operator::restore;
use crate::load::Ledger;
use crate::operator::Operator;
use crate::ownership::{resume, wait_for};
use crate::site::Site;
use crate::store::with_bucket;
use crate::topics::CONSUMED;
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, SECOND};
use std::time::Duration;
use tokio::time::timeout;

/// The time after which the operator interrupts a take-over.
const TAKE_OVER_TIME: Micros = 30 * SECOND;

/// The way in which a copy is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The files of a backup, as they are.
    Files,
    /// A snapshot of the disks' blocks, whose file systems keep their identity.
    Blocks,
    DrillFromBackup,
    DrillFromBucket,
    /// Empty disks, and the original's bucket.
    NewCluster,
}

const KINDS: [Kind; 8] = [
    Kind::Files,
    Kind::Files,
    Kind::Blocks,
    Kind::Blocks,
    Kind::DrillFromBackup,
    Kind::DrillFromBackup,
    Kind::DrillFromBucket,
    Kind::NewCluster,
];

impl Kind {
    pub fn is_drill(self) -> bool {
        matches!(self, Self::DrillFromBackup | Self::DrillFromBucket)
    }

    fn needs_backup(self) -> bool {
        !matches!(self, Self::DrillFromBucket | Self::NewCluster)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct CopyPlan {
    pub kind: Kind,
    pub original: Site,
    /// The other site, which may be the source of the copy's mirror.
    pub other: Site,
    pub size: usize,
    pub has_voter_list: bool,
    /// Whether the bucket has segments that the backup does not know.
    pub is_outdated: bool,
    /// Whether it is a drill whose nodes all start, and whose restore is checked before any other command.
    pub is_checked: bool,
    /// The number of copies before this one.
    pub serial: u64,
}

impl CopyPlan {
    pub fn site(self) -> Site {
        Site { index: COPY, size: self.size }
    }
}

/// Starts machines, each after its delay.
async fn start_all(mut starts: Vec<(Micros, usize, usize)>) {
    starts.sort_unstable();
    let began = context::now();
    for (delay, cluster, index) in starts {
        pause((began + delay).saturating_sub(context::now())).await;
        act(Action::StartBroker(cluster, index)).await;
    }
}

/// Draws the start times of a cluster's machines. They start together, or some are late.
fn draw_starts(site: Site) -> Vec<(Micros, usize, usize)> {
    let first = if chance(500) { 0 } else { below(8 * SECOND) };
    let delay = || first + if chance(600) { below(100 * MS) } else { below(6 * SECOND) };
    (0..site.size).map(|index| (delay(), site.index, index)).collect()
}

impl Operator {
    pub async fn start_copy(&mut self) -> Checked {
        self.end_copy().await;
        let (original, other) =
            if chance(750) { (self.active, self.standby) } else { (self.standby, self.active) };
        let is_active = original.index == self.active.index;
        let kind = pick(&KINDS).unwrap_or(Kind::Files);
        let (mut starts, mut ledger) = (Vec::new(), Ledger::new());
        match below(4) {
            _ if !kind.needs_backup() => ledger = self.uploaded(),
            0 if self.backed_up.contains(&original.index) => {}
            1 => {
                // The manual allows no snapshot of running nodes, but a copy from one must do no harm either.
                ledger = self.history.borrow().ledger.clone();
                act(Action::BackUp(original.index)).await;
                self.backup.take_if(|_| is_active);
                self.backed_up.insert(original.index);
                pause(below(3) * below(4 * SECOND)).await;
            }
            _ => {
                self.stop_and_back_up(original).await;
                ledger = self.history.borrow().ledger.clone();
                starts = draw_starts(original);
            }
        }
        ledger.retain(|key, _| is_active && CONSUMED.contains(&&*key.topic));
        context::with(|context| context.drill_ledger = ledger);
        let size = if kind.needs_backup() { original.size } else { pick(&[1, 1, 3]).unwrap_or(1) };
        let is_outdated = matches!(kind, Kind::Files | Kind::Blocks)
            && with_bucket(original.index, |bucket| bucket.has_grown);
        let (has_voter_list, is_checked) = (chance(200), kind.is_drill() && chance(500));
        let serial = context::with(|context| {
            context.is_checking_drill = is_checked;
            context.copies += 1;
            context.copies - 1
        });
        let plan = CopyPlan {
            kind,
            original,
            other,
            size,
            has_voter_list,
            is_outdated,
            is_checked,
            serial,
        };
        act(Action::CreateCopy(plan)).await;
        self.copy = Some(plan);
        // The copy's operator may start the missing machines later.
        let missing = below(2 * size as u64);
        let is_present = |start: &(Micros, usize, usize)| {
            is_checked || (start.2 as u64 != missing && chance(900))
        };
        starts.extend(draw_starts(plan.site()).into_iter().filter(is_present));
        self.start_load();
        start_all(starts).await;
        pause(below(SETTLING_TIME)).await;
        while context::with(|context| context.is_checking_drill) {
            pause(SECOND).await;
        }
        context::count(if kind.is_drill() { "drills" } else { "copies beside their original" });
        Ok(())
    }

    /// Lets the copy take the store over: by force, while its owner is down, or neither. The owner then takes it back.
    pub async fn take_over(&mut self) -> Checked {
        let Some(plan) = self.copy else { return Ok(()) };
        let (site, owner) = (plan.site(), plan.original);
        let (force, is_owner_down) = (chance(500), chance(300));
        act(Action::Start(COPY)).await;
        if is_owner_down {
            act(Action::PowerOff(owner.index)).await;
        }
        if force {
            let until = context::now() + TAKE_OVER_TIME + SETTLING_TIME;
            with_bucket(owner.index, |bucket| bucket.ownership.forced_until = until);
        }
        let restores = !plan.kind.needs_backup() || chance(300);
        let command = async {
            if restores {
                restore(site, true, force).await
            } else {
                resume(site, true, force).await
            }
        };
        let outcome = timeout(Duration::from_micros(TAKE_OVER_TIME), command).await;
        tracing::info!("OPERATOR takes over with force {force}: {outcome:?}");
        if let Ok(Ok(())) = outcome {
            with_bucket(owner.index, |bucket| bucket.ownership.forced_until = 0);
        }
        pause(below(6 * SECOND)).await;
        if is_owner_down {
            act(Action::Start(owner.index)).await;
        }
        wait_for(owner).await;
        self.check().await.map(drop)
    }

    /// Removes the copy, unless it is a drill. A site that has lost its disks has no better claim to the bucket.
    pub async fn end_rival(&mut self) {
        if self.copy.is_some_and(|copy| !copy.kind.is_drill()) {
            self.end_copy().await;
        }
    }

    pub async fn end_copy(&mut self) {
        let Some(plan) = self.copy.take() else { return };
        act(Action::RemoveCopy).await;
        // The store may still carry out late calls.
        pause(2 * SECOND).await;
        wait_for(plan.original).await;
    }

    /// Gives a site's machines new addresses, all at once or in turn. They keep their disks.
    pub async fn move_site(&mut self) -> Checked {
        let site = if chance(700) { self.active } else { self.standby };
        // A running node does not read a changed list of voters.
        if self.plan.site(site.index).has_voter_list || chance(500) {
            act(if chance(500) { Action::Stop(site.index) } else { Action::PowerOff(site.index) })
                .await;
            for index in 0..site.size {
                act(Action::Move(site.index, index)).await;
            }
            start_all(draw_starts(site)).await;
        } else {
            let waits = chance(500);
            for index in 0..site.size {
                for action in [Action::StopBroker, Action::Move, Action::StartBroker] {
                    act(action(site.index, index)).await;
                }
                pause(below(6 * SECOND)).await;
                if waits {
                    site.wait_for_broker(index).await?;
                }
            }
        }
        context::count("moves");
        Ok(())
    }
}
