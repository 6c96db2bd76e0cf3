//! Reassignments under load, by our command line.

use super::Run;
use crate::cluster::REPLICAS;
use anyhow::Result;
use headwater_harness::commands::output;
use serde_json::json;

/// Partitions that one round moves.
const MOVED_MAX: usize = 20;

/// The new replicas of the loaded topic's first partitions.
pub struct Moves(Vec<Vec<i32>>);

impl Run {
    /// Begins to move replicas to other brokers.
    pub(super) fn begin_moves(&mut self) -> Result<Moves> {
        if self.cluster.len() == REPLICAS {
            // Every broker has a replica, so one must go before another can come.
            let fewer = self.reassign(REPLICAS - 1)?;
            self.await_moves(&fewer)?;
        }
        self.reassign(REPLICAS)
    }

    pub(super) fn await_moves(&mut self, moves: &Moves) -> Result<()> {
        self.await_cluster(|run| {
            let standings = run.standings()?;
            Ok(moves.0.iter().enumerate().find_map(|(partition, wanted)| {
                let found = standings.get(partition);
                let is_done = found.is_some_and(|one| one.replicas == *wanted && one.is_in_sync());
                (!is_done).then(|| format!("partition {partition} is not on {wanted:?}: {found:?}"))
            }))
        })
    }

    fn reassign(&mut self, replicas: usize) -> Result<Moves> {
        let mut moves = Vec::new();
        for _ in (0..self.book()?.partitions).take(MOVED_MAX) {
            let mut ids = self.cluster.ids();
            self.random.shuffle(&mut ids);
            ids.truncate(replicas);
            moves.push(ids);
        }
        let topic = &self.book()?.topic;
        let entry = |(index, ids)| json!({ "topic": topic, "partition": index, "replicas": ids });
        let partitions: Vec<_> = moves.iter().enumerate().map(entry).collect();
        let plan = tempfile::NamedTempFile::new()?;
        std::fs::write(&plan, json!({ "version": 1, "partitions": partitions }).to_string())?;
        output(self.cli("partition reassign --execute --no-wait --file").arg(plan.path()))?;
        Ok(Moves(moves))
    }
}
