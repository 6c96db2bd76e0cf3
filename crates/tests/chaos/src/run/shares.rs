//! The share group that processes jobs while the brokers fail. Before each round one of its clients may be killed,
//! or frozen for that round. `crates/tests/foreign-clients/examples/chaos_shares.rs` has the clients.

use super::{PATIENCE, Run};
use crate::clients::ended;
use crate::queue::{DELIVERY_LIMIT, Queue};
use anyhow::{Context, Result, bail, ensure};
use headwater_harness::brokers;
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// Of the jobs and of their dead letters. With more members than that, each partition has two.
const PARTITIONS: i32 = 3;

const WRITERS: [&str; 2] = ["send", "transact"];
const MEMBERS: [&str; 4] = ["member-1", "member-2", "member-3", "work"];

/// The clients of one group.
pub(super) struct Shares {
    /// Also the group's id.
    topic: String,
    letters: String,
    queue: Queue,
    /// By their roles.
    processes: BTreeMap<&'static str, Child>,
    /// How many were started. Each has its own number.
    started: u32,
    frozen: Option<u32>,
}

impl Drop for Shares {
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Shares {
    fn is_running(&mut self, role: &str) -> bool {
        self.processes.get_mut(role).is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }
}

impl Run {
    pub(super) fn start_shares(&mut self) -> Result<Shares> {
        self.tally.share_groups += 1;
        let topic = format!("jobs-{}", self.tally.share_groups);
        let letters = format!("dlq.{topic}");
        self.create_topic(&letters, PARTITIONS, &["errors.deadletterqueue.group.enable=true"])?;
        let mut configure = self.programs.shares()?;
        configure.args(["configure", &self.cluster.bootstrap(), &topic]).args([
            "share.auto.offset.reset=earliest",
            "share.isolation.level=read_committed",
            "share.record.lock.duration.ms=3000",
            &format!("share.delivery.count.limit={DELIVERY_LIMIT}"),
            &format!("errors.deadletterqueue.topic.name={letters}"),
            "errors.deadletterqueue.copy.record.enable=true",
        ]);
        let output = configure.output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        // It comes last, so a broker that knows the topic also knows the group's settings.
        self.create_topic(&topic, PARTITIONS, &[])?;
        let queue = Queue::create(&self.programs.beside_log(&format!("{topic}.events")))?;
        let processes = BTreeMap::new();
        let mut all = Shares { topic, letters, queue, processes, started: 0, frozen: None };
        self.await_confirmation(&mut all)?;
        Ok(all)
    }

    /// Starts a process for each of these roles that has none, as a supervisor would.
    fn supervise_shares(&self, all: &mut Shares, roles: &[&'static str]) -> Result<()> {
        for &role in roles {
            if all.is_running(role) {
                continue;
            }
            all.started += 1;
            let last = if role == "watch" { all.letters.clone() } else { all.started.to_string() };
            let mut command = self.programs.shares()?;
            command.args([role, &self.cluster.bootstrap(), &all.topic, &last]);
            command.stdin(Stdio::piped()).stdout(all.queue.output()?);
            all.processes.insert(role, command.spawn().context("starting a share group's client")?);
        }
        Ok(())
    }

    pub(super) fn disturb_shares(&mut self, all: &mut Shares) -> Result<()> {
        let place = self.random.below(all.processes.len() as u64) as usize;
        let Some(child) = all.processes.values_mut().nth(place) else { return Ok(()) };
        // The id of a process that has ended may belong to another by now.
        if child.try_wait()?.is_none() {
            match self.random.below(3) {
                0 => {
                    child.kill()?;
                    child.wait()?;
                }
                1 => {
                    brokers::signal(child.id(), Signal::STOP)?;
                    all.frozen = Some(child.id());
                }
                _ => {}
            }
        }
        self.supervise_shares(all, &[WRITERS.as_slice(), &MEMBERS].concat())
    }

    /// Waits until a broker has confirmed another acknowledgement.
    pub(super) fn await_confirmation(&mut self, all: &mut Shares) -> Result<()> {
        all.frozen.take().map_or(Ok(()), |id| brokers::signal(id, Signal::CONT))?;
        all.queue.read(&mut self.tally.share_events)?;
        let before = all.queue.confirmed;
        self.await_shares(all, &[WRITERS.as_slice(), &MEMBERS].concat(), |all| {
            (all.queue.confirmed == before).then(|| "no acknowledgement is confirmed".to_owned())
        })
    }

    /// Stops the writers, and waits until each job is accepted or has its dead letter.
    pub(super) fn finish_shares(&mut self, mut all: Shares) -> Result<()> {
        for (_, child) in all.processes.iter_mut().filter(|(role, _)| WRITERS.contains(*role)) {
            drop(child.stdin.take());
        }
        self.await_shares(&mut all, &MEMBERS, |all| {
            let running = WRITERS.into_iter().find(|role| all.is_running(role));
            running.map(|role| format!("the writer `{role}` does not end"))
        })?;
        self.await_shares(&mut all, &[MEMBERS.as_slice(), &["watch"]].concat(), |all| {
            all.queue.unfinished().map(|anomaly| anomaly.to_string())
        })?;
        let topics = [all.topic.clone(), all.letters.clone()];
        drop(all);
        for topic in topics {
            let deletion = self.programs.delete(&self.cluster.bootstrap(), &topic)?;
            ensure!(ended(deletion)?, "{topic} cannot be deleted");
        }
        Ok(())
    }

    /// Keeps these roles running, and judges their events, until nothing is `missing`.
    fn await_shares(
        &mut self,
        all: &mut Shares,
        roles: &[&'static str],
        missing: impl Fn(&mut Shares) -> Option<String>,
    ) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            all.queue.read(&mut self.tally.share_events)?;
            let Some(missing) = missing(all) else { return Ok(()) };
            if Instant::now() > deadline {
                bail!("{} after {PATIENCE:?}: {missing}", all.topic);
            }
            self.supervise_shares(all, roles)?;
            self.pump_for(Duration::from_millis(100))?;
        }
    }
}
