//! Rounds of a cluster: one broker is struck, or all are, and writes must go on or come back.

use super::{Chapter, Fault, Led as Standing, Run, Target};
use crate::cluster::SESSION;
use crate::outage::Outage;
use anyhow::{Context, Result, bail};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The time of day in UTC, as the brokers' logs have it.
fn time_of_day() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let (s, ms) = (now.as_secs(), now.subsec_millis());
    format!("{:02}:{:02}:{:02}.{ms:03}", s / 3600 % 24, s / 60 % 60, s % 60)
}

impl Run {
    /// Strikes at a moment of the seed's, and waits until every broker listens and every partition takes writes.
    pub(super) fn cluster_round(&mut self, chapter: &Chapter) -> Result<()> {
        let (fault, target) = self.plan.faults.next(&mut self.random);
        // Now and then a replica is still catching up. But the cluster promises to survive the loss of one replica, not
        // of two.
        if !self.random.one_in(3) || fault == Fault::Empty || self.plan.awaits_sync {
            self.check_monitoring().context("after the previous fault")?;
            self.await_in_sync()?;
        }
        let delay = self.delay();
        let errand = if self.random.one_in(3) { Some(self.errand()?) } else { None };
        let struck = self.choose(target)?;
        self.pump_for(delay)?;
        let broker = struck.map_or(String::new(), |id| format!(" (broker {id})"));
        let title = format!("{fault:?} {target:?}{broker} at {}", time_of_day());
        let began = Instant::now();
        self.outage = Outage::begin(began, chapter.partitions);
        self.inject_and_recover(fault, struck).with_context(|| title.clone())?;
        let outage = self.outage.longest();
        if self.is_loaded {
            self.tally.outages.entry((fault, target)).or_default().push(outage);
        }
        self.tally.rounds += 1;
        if let Some(errand) = errand {
            self.settle(errand)?;
        }
        println!(
            "round {} {}: {title} for {} ms, outage {} ms; {} acknowledged",
            self.tally.rounds,
            chapter.name,
            (self.listened - began).as_millis(),
            outage.as_millis(),
            self.tally.acknowledged_in_all()
        );
        Ok(())
    }

    fn inject_and_recover(&mut self, fault: Fault, struck: Option<i32>) -> Result<()> {
        match struck {
            Some(id) => self.inject_one(fault, id)?,
            None => self.inject_all(fault)?,
        }
        self.listened = self.cluster.listening()?;
        self.alive.clear();
        self.await_writes()
    }

    /// The partitions of the loaded topic, and their leaders.
    pub(super) fn standings(&self) -> Result<Vec<Standing>> {
        let mut topics = self.programs.topics(&self.cluster.bootstrap())?;
        Ok(topics.remove(&self.book()?.topic).unwrap_or_default())
    }

    /// The broker to strike; none stands for all.
    fn choose(&mut self, target: Target) -> Result<Option<i32>> {
        let id = match target {
            Target::All => return Ok(None),
            Target::Last => self.cluster.ids().pop(),
            Target::Controller => self.cluster.controller(),
            Target::Leader => {
                let standings = self.standings()?;
                let index = self.random.below(standings.len() as u64) as usize;
                standings.get(index).map(|one| one.leader).filter(|leader| *leader > 0)
            }
        };
        Ok(Some(id.unwrap_or_else(|| self.anyone())))
    }

    /// The node id of some broker.
    pub(super) fn anyone(&mut self) -> i32 {
        let count = self.cluster.len() as u64;
        1 + i32::try_from(self.random.below(count)).unwrap_or_default()
    }

    fn inject_one(&mut self, fault: Fault, id: i32) -> Result<()> {
        match fault {
            Fault::Kill => {
                self.cluster.member(id)?.kill()?;
                self.cluster.member(id)?.spawn()?;
                if self.random.one_in(4) {
                    let delay = Duration::from_millis(self.random.below(60));
                    self.pump_for(delay)?;
                    self.cluster.member(id)?.kill()?;
                    self.cluster.member(id)?.spawn()?;
                    self.tally.second_kills += 1;
                }
            }
            Fault::KillForLong => {
                self.cluster.member(id)?.kill()?;
                self.endure(fault)?;
                self.cluster.member(id)?.spawn()?;
            }
            Fault::Freeze | Fault::FreezeForLong => {
                self.cluster.member(id)?.freeze()?;
                self.endure(fault)?;
                self.cluster.member(id)?.thaw()?;
            }
            Fault::Restart => {
                let member = self.cluster.member(id)?;
                member.terminate()?;
                member.ended()?;
                member.spawn()?;
            }
            Fault::Empty => {
                let member = self.cluster.member(id)?;
                member.kill()?;
                std::fs::remove_dir_all(member.data())?;
                member.spawn()?;
            }
            Fault::Fill => {
                self.cluster.disk()?.fill()?;
                self.endure(fault)?;
                self.cluster.disk()?.make_room()?;
            }
            Fault::MoveAndKill => {
                let moves = self.begin_moves()?;
                self.inject_one(Fault::Kill, id)?;
                self.await_moves(&moves)?;
            }
            _ if fault.is_cut() => {
                let cuts = fault.cuts(id, &self.cluster.ids(), &mut self.random);
                self.cluster.cut(&cuts)?;
                self.endure(fault)?;
                self.cluster.heal(&cuts)?;
            }
            _ => bail!("{fault:?} does not strike one broker"),
        }
        Ok(())
    }

    /// Restarts one broker after the other, each when the last one is in sync again.
    fn roll(&mut self) -> Result<()> {
        for id in self.cluster.ids() {
            self.await_in_sync()?;
            self.inject_one(Fault::Restart, id).with_context(|| format!("broker {id}"))?;
            self.await_writes()?;
            self.cluster.member(id)?.listening()?;
        }
        Ok(())
    }

    fn inject_all(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::Roll => self.roll(),
            Fault::Move => {
                let moves = self.begin_moves()?;
                self.await_moves(&moves)
            }
            Fault::Kill => {
                self.cluster.kill()?;
                self.cluster.spawn()
            }
            Fault::Freeze => {
                self.cluster.freeze()?;
                self.endure(fault)?;
                self.cluster.thaw()
            }
            Fault::Restart => {
                self.cluster.stop()?;
                self.cluster.spawn()
            }
            _ => bail!("{fault:?} does not strike all brokers"),
        }
    }

    /// Lets a fault last. If a broker is wholly away, the others must take over meanwhile.
    fn endure(&mut self, fault: Fault) -> Result<()> {
        let most = match fault {
            Fault::KillForLong => {
                self.await_writes().context("while it is away")?;
                return self.check_monitoring_during(fault);
            }
            Fault::FreezeForLong | Fault::CutOff | Fault::CutFromPeers => {
                self.pump_for(SESSION)?;
                self.await_writes().context("while it is away")?;
                SESSION / 2
            }
            Fault::Freeze => SESSION / 2,
            _ => SESSION * 3,
        };
        let time = self.random.below(u64::try_from(most.as_millis())?);
        self.pump_for(Duration::from_millis(time))?;
        self.check_monitoring_during(fault)
    }

    /// Waits until every partition has taken a new write.
    pub(super) fn await_writes(&mut self) -> Result<()> {
        self.outage.expect_writes(Instant::now());
        self.await_clients(|run| {
            let waiting = run.outage.waiting();
            (run.is_loaded && !waiting.is_empty())
                .then(|| format!("these partitions take no writes: {waiting:?}"))
        })
    }

    /// Waits until every replica of every partition is in sync.
    pub(super) fn await_in_sync(&mut self) -> Result<()> {
        if self.cluster.is_alone() {
            return Ok(());
        }
        self.await_cluster(|run| {
            let topics = run.programs.topics(&run.cluster.bootstrap())?;
            Ok(topics.iter().find_map(|(topic, partitions)| {
                let (index, one) =
                    partitions.iter().enumerate().find(|(_, one)| !one.is_in_sync())?;
                Some(format!("not all replicas are in sync: {topic}-{index}: {one:?}"))
            }))
        })
    }
}
