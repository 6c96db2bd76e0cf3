//! The transactional clients that work while the brokers are struck. Before each round one of them gets a successor with
//! the same id. It is killed first, or frozen for that round, or left running.

use super::{PATIENCE, Run};
use crate::clients::ended;
use crate::ledger::{PARTITIONS, TRANSFERS_EACH, find_fault, parse_reading};
use anyhow::{Context, Result, bail, ensure};
use headwater_harness::brokers;
use rustix::process::Signal;
use std::fs::{File, read_to_string};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// The transactional ids. The first two write, and are named after their clients; the others copy.
const IDS: [&str; 4] = ["headwater", "librdkafka", "copier-1", "copier-2"];
const WRITERS: usize = 2;

/// The clients of one ledger.
pub(super) struct Transactions {
    topic: String,
    /// The writers append their lines to it.
    lines: PathBuf,
    /// Each process that was started, with the index of its id. A process numbers its transfers by its place here.
    processes: Vec<(usize, Child)>,
    frozen: Option<usize>,
}

impl Drop for Transactions {
    fn drop(&mut self) {
        for (_, child) in &mut self.processes {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Transactions {
    /// The newest process of an id that still runs.
    fn running(&mut self, id: usize) -> Option<usize> {
        self.processes
            .iter_mut()
            .rposition(|(of, child)| *of == id && matches!(child.try_wait(), Ok(None)))
    }

    fn thaw(&mut self) -> Result<()> {
        let frozen = self.frozen.take().and_then(|place| self.processes.get(place));
        frozen.map_or(Ok(()), |(_, child)| brokers::signal(child.id(), Signal::CONT))
    }

    /// The number of commits of each writer.
    fn commits(&self) -> Result<[u64; WRITERS]> {
        let mut commits = [0; WRITERS];
        for line in read_to_string(&self.lines)?.lines() {
            ensure!(!line.starts_with("failed"), "{line}");
            let number =
                line.strip_prefix("committed ").and_then(|number| number.parse::<u64>().ok());
            let process =
                number.and_then(|number| self.processes.get((number / TRANSFERS_EACH) as usize));
            process
                .and_then(|(id, _)| commits.get_mut(*id))
                .into_iter()
                .for_each(|count| *count += 1);
        }
        Ok(commits)
    }
}

impl Run {
    pub(super) fn start_transactions(&mut self) -> Result<Transactions> {
        self.tally.ledgers += 1;
        let topic = format!("ledger-{}", self.tally.ledgers);
        self.create_topic(&topic, PARTITIONS.try_into()?, &[])?;
        self.create_topic(&format!("{topic}-copy"), PARTITIONS.try_into()?, &[])?;
        let lines = self.programs.beside_log(&format!("{topic}.lines"));
        File::create(&lines)?;
        let mut all = Transactions { topic, lines, processes: Vec::new(), frozen: None };
        self.await_commits(&mut all)?;
        Ok(all)
    }

    fn start_transactional(&mut self, all: &mut Transactions, id: usize) -> Result<()> {
        let (name, bootstrap) = (IDS.get(id).context("an id")?, self.cluster.bootstrap());
        let mut command = self.programs.transactional()?;
        if id < WRITERS {
            command.args([
                name,
                &*bootstrap,
                name,
                &all.topic,
                &(all.processes.len() as u64 * TRANSFERS_EACH).to_string(),
            ]);
        } else {
            let protocol =
                if self.tally.ledgers.is_multiple_of(2) { "classic" } else { "consumer" };
            command.args([
                "copy",
                &bootstrap,
                name,
                &all.topic,
                &format!("{}-copy", all.topic),
                protocol,
            ]);
        }
        command.stdin(Stdio::piped()).stdout(File::options().append(true).open(&all.lines)?);
        all.processes.push((id, command.spawn().context("starting a transactional client")?));
        self.tally.transactional_clients += 1;
        Ok(())
    }

    /// Starts a process for each of these ids that has none, as a supervisor would.
    fn supervise(&mut self, all: &mut Transactions, ids: std::ops::Range<usize>) -> Result<()> {
        for id in ids {
            if all.running(id).is_none() {
                self.start_transactional(all, id)?;
            }
        }
        Ok(())
    }

    pub(super) fn replace_transactional(&mut self, all: &mut Transactions) -> Result<()> {
        let id = self.random.below(IDS.len() as u64) as usize;
        let place = all.running(id);
        match (place.and_then(|place| all.processes.get_mut(place)), self.random.below(3)) {
            (Some((_, child)), 0) => child.kill()?,
            (Some((_, child)), 1) => {
                brokers::signal(child.id(), Signal::STOP)?;
                all.frozen = place;
            }
            _ => {}
        }
        self.start_transactional(all, id)
    }

    /// Waits until each writer has committed again.
    pub(super) fn await_commits(&mut self, all: &mut Transactions) -> Result<()> {
        all.thaw()?;
        let (before, deadline) = (all.commits()?, Instant::now() + PATIENCE);
        loop {
            self.supervise(all, 0..IDS.len())?;
            let now = all.commits()?;
            let Some((id, _)) =
                IDS.iter().zip(before.iter().zip(now)).find(|(_, (before, now))| *before == now)
            else {
                return Ok(());
            };
            ensure!(Instant::now() < deadline, "{id} has committed nothing for {PATIENCE:?}");
            self.pump_for(Duration::from_millis(50))?;
        }
    }

    /// Stops the writers, and waits until the ledger is as they were told and its copy is complete.
    pub(super) fn finish_transactions(&mut self, mut all: Transactions) -> Result<()> {
        all.processes
            .iter_mut()
            .filter(|(id, _)| *id < WRITERS)
            .for_each(|(_, child)| drop(child.stdin.take()));
        let deadline = Instant::now() + PATIENCE;
        while let Some(fault) = self.ledger_fault(&mut all)? {
            if Instant::now() > deadline {
                bail!("{}: {fault}", all.topic);
            }
            self.supervise(&mut all, WRITERS..IDS.len())?;
            self.pump_for(Duration::from_millis(500))?;
        }
        self.tally.transfers += all.commits()?.iter().sum::<u64>();
        let topics = [all.topic.clone(), format!("{}-copy", all.topic)];
        drop(all);
        for topic in topics {
            ensure!(
                ended(self.programs.delete(&self.cluster.bootstrap(), &topic)?)?,
                "{topic} cannot be deleted"
            );
        }
        Ok(())
    }

    fn ledger_fault(&self, all: &mut Transactions) -> Result<Option<String>> {
        if (0..WRITERS).any(|id| all.running(id).is_some()) {
            return Ok(Some("a writer does not end".to_owned()));
        }
        let read = |topic: &str| -> Result<_> {
            let output = self
                .programs
                .transactional()?
                .args(["read", &self.cluster.bootstrap(), topic])
                .output()?;
            Ok(parse_reading(&String::from_utf8(output.stdout)?))
        };
        match (read(&format!("{}-copy", all.topic))?, read(&all.topic)?) {
            (Some(copy), Some(ledger)) => find_fault(&read_to_string(&all.lines)?, &ledger, &copy),
            _ => Ok(Some("it cannot be read".to_owned())),
        }
    }
}
