//! The periodic check of all logs of a broker.

use super::Machine;
use crate::agenda::Micros;
use headwater_log::{Disk, Fate, LogConfig, LogIdentity};
use headwater_metadata::config::Durability;
use headwater_types::{EndOffset, PartitionIndex, TopicId};
use std::path::PathBuf;
use std::sync::Arc;

/// One log, as its broker reports it.
struct ReportedLog {
    topic: String,
    id: TopicId,
    partition: PartitionIndex,
    log_dir: PathBuf,
    high_watermark: EndOffset,
}

impl Machine {
    /// Checks the following invariants and returns the violations. Skips the topics for which `spared` returns true.
    ///
    /// * A log's start offset, last stable offset, high watermark and end offset are in order.
    /// * On a standalone broker, each log with `durability=fsync` would still reach its high watermark if power were
    ///   lost now. In a cluster, that is checked with [`Machine::replicas`].
    pub(crate) fn sweep(
        &mut self,
        spared: impl Fn(&str) -> bool,
        now: Micros,
    ) -> Vec<(&'static str, String)> {
        let mut broken = Vec::new();
        if self.has_failing_sync() {
            return broken;
        }
        let now_ms = self.clock.now(now).wall_ms;
        let Some(process) = &self.process else { return broken };
        let view = process.node().view();
        let mut reported = Vec::new();
        for (key, partition) in &view.partitions {
            let status = partition.status();
            let Some(ends) = status.ends.filter(|_| !status.is_damaged) else { continue };
            let Some(topic) = view.image.topic(key.topic) else { continue };
            let in_order = ends.log_start.0 <= ends.high_watermark.0
                && ends.last_stable <= ends.high_watermark
                && ends.high_watermark <= ends.log_end;
            if !in_order {
                let what = format!("{}-{}: {ends:?}", topic.name, key.partition);
                broken.push(("the ends of a log stand in their order", what));
            }
            // Check only leaders, because a follower may know a high watermark that it has not reached.
            let leader = topic.partition(key.partition).and_then(|partition| partition.leader);
            let is_led = leader == Some(self.config.server.node_id);
            let is_synced = partition.config().durability == Durability::Fsync;
            if is_led && is_synced && !spared(&topic.name) {
                reported.push(ReportedLog {
                    topic: topic.name.to_string(),
                    id: key.topic,
                    partition: key.partition,
                    log_dir: partition.log_dir().path().to_owned(),
                    high_watermark: ends.high_watermark,
                });
            }
        }
        // Only a single-machine simulation needs this check. In a cluster, comparing the replicas already verifies the
        // data on disk.
        if self.is_alone() {
            self.check_after_power_cut(&reported, now_ms, &mut broken);
        }
        broken
    }

    /// Checks that committed records would survive a power cut now, by opening every log on a copy of the disk that
    /// lacks all unsynced writes.
    fn check_after_power_cut(
        &self,
        reported: &[ReportedLog],
        now_ms: i64,
        broken: &mut Vec<(&'static str, String)>,
    ) {
        const RULE: &str = "what is committed is on the disk";
        let disk: Arc<dyn Disk> = Arc::new(self.disk.crash(|_| Fate::Lost));
        for path in &self.config.server.log_dirs {
            let log_dir = match self.open_copy(&disk, path) {
                Ok(log_dir) => log_dir,
                Err(error) => {
                    broken.push((RULE, error.to_string()));
                    continue;
                }
            };
            for log in reported.iter().filter(|log| log.log_dir == *path) {
                let identity = LogIdentity {
                    topic: log.topic.clone(),
                    topic_id: log.id,
                    partition: log.partition,
                };
                let name = identity.dir_name();
                let found = log_dir.open_log(identity, Arc::new(LogConfig::default()), now_ms);
                let end = match found {
                    Ok(found) if found.damage().is_none() => found.log_end(),
                    Ok(found) => {
                        broken.push((RULE, format!("{name}: {:?}", found.damage())));
                        continue;
                    }
                    Err(error) => {
                        broken.push((RULE, format!("{name}: {error}")));
                        continue;
                    }
                };
                if end < log.high_watermark {
                    let what = format!("{name}: up to {end} of {}", log.high_watermark);
                    broken.push((RULE, what));
                }
            }
        }
    }
}
