//! Checks the files after the clean stop at the end of a run, as `headwater log verify --deep` does.

use super::Simulation;
use crate::invariants::{Observation, PartitionView};
use crate::network::MachineId;
use headwater_log::Fate;
use headwater_log::check::check_whole_log_dir;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Tracks which logs must pass file verification after the final clean stop.
#[derive(Debug, Default)]
pub(super) struct Verification {
    /// The files in which faults have changed bits, on any machine.
    pub flipped: Vec<PathBuf>,
    /// The partition directories to check after each machine's next stop.
    due: BTreeMap<MachineId, Vec<PathBuf>>,
}

impl Simulation {
    /// Chooses the logs to verify after the next clean stop: those that are open now and were never damaged. Unopened
    /// logs are left out, because a clean stop does not repair what an earlier crash left in them.
    pub(super) fn plan_verification(&mut self) {
        for (id, machine) in self.machine_ids().zip(&self.machines) {
            let Some(node) = machine.node().filter(|_| !machine.decays()) else { continue };
            let view = node.view();
            let sound = PartitionView::all(&view.image).filter_map(|partition| {
                let replica = view.partitions.get(&partition.id)?;
                let name = format!("{}-{}", partition.topic, partition.id.partition);
                // Match damaged files by partition name in any log directory, because moving a replica between log
                // directories copies the damage.
                let mut damaged = self.verification.flipped.iter().filter_map(|file| file.parent());
                (replica.status().ends.is_some() && !damaged.any(|one| one.ends_with(&name)))
                    .then(|| replica.log_dir().path().join(name))
            });
            let sound = sound.collect();
            self.verification.due.insert(id, sound);
        }
    }

    /// Verifies the logs that `plan_verification` chose, after their broker has stopped.
    pub(super) fn verify_files(&mut self, id: MachineId) {
        let due = self.verification.due.remove(&id);
        let Some((logs, machine)) = due.zip(self.machines.get(id.0)) else { return };
        let disk = machine.disk().crash(|_| Fate::Lost);
        for path in &machine.config().server.log_dirs {
            let findings = check_whole_log_dir(&disk, path).unwrap_or_else(|error| {
                self.oracle.violated("every replica can be read", error.to_string());
                Vec::new()
            });
            for finding in &findings {
                if logs.iter().any(|log| finding.file.starts_with(log)) {
                    self.oracle.observe(&Observation::Found { broker: id.broker(), finding });
                }
            }
        }
    }
}
