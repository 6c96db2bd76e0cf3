//! Checks that health and lag tell the truth during and after faults.
//!
//! Only this module writes to the topic `witness`, and its groups never move. So the true lag follows from counting
//! acknowledged records, and cannot change while it is read.

use super::{Fault, Run};
use crate::cluster::{REPLICAS, SESSION};
use anyhow::{Context, Result, ensure};
use headwater_harness::brokers;
use headwater_harness::commands::output;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

const TOPIC: &str = "witness";
const PARTITIONS: i32 = 9;

/// Each group, with the offset that it has committed in every partition.
const GROUPS: [(&str, i64); 3] = [("witness-a", 0), ("witness-b", 1), ("witness-c", 0)];

/// How often in a row health may say "healthy" while librdkafka sees the same replica out of sync. They ask different
/// brokers, whose metadata may differ for up to a session.
const DISAGREEMENTS_MAX: u32 = 10;

impl Run {
    pub(super) fn start_witness(&mut self) -> Result<()> {
        self.create_topic(TOPIC, PARTITIONS, &[])?;
        self.await_in_sync()?;
        self.write_witness()?;
        for (group, offset) in GROUPS {
            let words = format!("group reset-offsets {group} --topic {TOPIC} --to-offset {offset}");
            output(self.cli(&words).arg("--execute"))?;
        }
        Ok(())
    }

    /// While a fault lasts, health must not say "healthy", and each lag is right or unknown.
    pub(super) fn check_monitoring_during(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::KillForLong | Fault::FreezeForLong | Fault::CutOff | Fault::CutFromPeers => self
                .await_cluster(|run| {
                    let report = run.health()?;
                    // A broker without peers still answers clients, so the controller must notice first.
                    let may_be_early = fault == Fault::CutFromPeers;
                    ensure!(may_be_early || !is_healthy(&report), "a broker is away: {report}");
                    let is_reported = report.get("ok") == Some(&Value::Bool(false));
                    Ok((!is_reported).then(|| format!("health misses the fault: {report}")))
                })?,
            // Retention may make room at any moment.
            Fault::Fill => self.await_cluster(|run| {
                let report = run.health()?.to_string();
                let is_missed =
                    !report.contains("\"disk_full\"") && run.cluster.disk()?.is_full()?;
                Ok(is_missed.then(|| format!("health misses a full disk: {report}")))
            })?,
            // The other faults must stay short, or need not harm any partition.
            _ => return Ok(()),
        }
        self.tally.unhealthy += 1;
        if fault == Fault::KillForLong {
            // The broker returns with stale log ends, which must not reach any lag.
            self.write_witness()?;
        }
        self.missing_lag_metric().map(drop)
    }

    /// After a fault, each lag is right or unknown, and "healthy" means that partitions take writes and have their replicas.
    pub(super) fn check_monitoring(&mut self) -> Result<()> {
        self.missing_lag_metric()?;
        self.missing_described_lag()?;
        let (began, mut lagging, mut disagreements) = (Instant::now(), self.out_of_sync()?, 0);
        while is_healthy(&self.health()?) {
            if !lagging.is_empty() {
                lagging = &lagging & &self.out_of_sync()?;
            }
            if lagging.is_empty() {
                self.tally.healthy += 1;
                return self.write_witness().context("although health says \"healthy\"");
            }
            disagreements += 1;
            ensure!(
                disagreements <= DISAGREEMENTS_MAX || began.elapsed() < SESSION,
                "health says \"healthy\", but these partitions lack replicas: {lagging:?}"
            );
            self.pump_for(Duration::ZERO)?;
        }
        self.tally.unhealthy += 1;
        Ok(())
    }

    /// Without faults, the cluster must become healthy and every lag known.
    pub(super) fn await_monitoring(&mut self) -> Result<()> {
        self.await_cluster(|run| {
            let report = run.health()?;
            if !is_healthy(&report) {
                return Ok(Some(format!("the cluster is not healthy: {report}")));
            }
            Ok(run.missing_lag_metric()?.or(run.missing_described_lag()?))
        })
    }

    /// Fails if a broker reports a wrong total. Names a group for which none reports one.
    fn missing_lag_metric(&self) -> Result<Option<String>> {
        let (pages, mut missing) = (self.cluster.metrics_pages(), None);
        for (group, offset) in GROUPS {
            let name = format!("kafka_consumergroup_lag_sum{{consumergroup=\"{group}\"}} ");
            let reported: Vec<_> = pages.lines().filter_map(|it| it.strip_prefix(&name)).collect();
            let lag = self.true_lag(offset).to_string();
            ensure!(reported.iter().all(|it| *it == lag), "{name}is {reported:?}, not {lag}");
            if reported.is_empty() {
                missing = Some(format!("no broker reports the lag of {group}"));
            }
        }
        Ok(missing)
    }

    /// The same for `group describe`.
    fn missing_described_lag(&self) -> Result<Option<String>> {
        let report = self.json(&format!("group describe {}", GROUPS.map(|it| it.0).join(" ")))?;
        for (index, (group, offset)) in GROUPS.into_iter().enumerate() {
            let number = |name| report.pointer(&format!("/groups/{index}/{name}"))?.as_i64();
            let (Some(reported), Some(0)) = (number("lag"), number("lag_unknown_partitions"))
            else {
                return Ok(Some(format!("the lag of {group} is unknown: {report}")));
            };
            let lag = self.true_lag(offset);
            ensure!(
                reported == lag,
                "`group describe {group}` shows a lag of {reported}, not {lag}"
            );
        }
        Ok(None)
    }

    fn true_lag(&self, committed: i64) -> i64 {
        i64::from(PARTITIONS) * (self.witness_end - committed)
    }

    /// Writes one record to each partition, with acks=all and idempotence.
    fn write_witness(&mut self) -> Result<()> {
        let line = |partition| json!({ "partition": partition, "value": "x" }).to_string() + "\n";
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, (0..PARTITIONS).map(line).collect::<String>())?;
        output(self.cli(&format!("produce {TOPIC} --json-lines")).arg(file.path()))?;
        self.witness_end += 1;
        Ok(())
    }

    /// The partitions that lack a leader or a replica, as librdkafka sees them.
    fn out_of_sync(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for (topic, partitions) in self.programs.topics(&self.cluster.bootstrap())? {
            // A running reassignment adds replicas that the partition does not need yet.
            let lagging = partitions
                .iter()
                .enumerate()
                .filter(|(_, one)| !one.is_in_sync() && one.in_sync < REPLICAS);
            names.extend(lagging.map(|(index, _)| format!("{topic}-{index}")));
        }
        Ok(names)
    }

    fn health(&self) -> Result<Value> {
        self.json("cluster health --brokers-only")
    }

    /// The document that a command prints whatever its exit code, or else its error text.
    fn json(&self, words: &str) -> Result<Value> {
        let said = self.cli(words).args(["-o", "json"]).output().context("the command line")?;
        let errors = || String::from_utf8_lossy(&said.stderr).into();
        Ok(serde_json::from_slice(&said.stdout).unwrap_or_else(|_| errors()))
    }

    pub(super) fn cli(&self, words: &str) -> Command {
        let mut command = Command::new(&self.plan.cli);
        brokers::remove_variables(&mut command);
        command.args(["-b", &self.cluster.bootstrap(), "--timeout", "1m"]).args(words.split(' '));
        command
    }
}

fn is_healthy(report: &Value) -> bool {
    report.get("ok") == Some(&Value::Bool(true))
}
