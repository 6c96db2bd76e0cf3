//! Plans long simulation runs, in which one lightly loaded cluster goes through many different mixes of faults.
//!
//! An ordinary run ends after about twenty faults. A long run finds bugs that build up over time: state that one fault
//! leaves behind and a later fault hits, and resource leaks. It also has more faults per second of processor time.

use super::{FAULTS_START, Plan, draw_faults, hazard_of};
use crate::agenda::SECOND;
use crate::faults::{Fault, FaultKind};
use crate::random::Random;
use headwater_metadata::config::ServerConfigError;

/// The number of ordinary fault phases in a long run. Each has a different mix of faults.
const FAULT_PHASES: u64 = 10;
/// The factor by which the clients' pauses are multiplied in a long run.
const SLOWDOWN: u64 = 10;

impl Plan {
    /// Makes the run ten times as long, with the same machines and fault rate but a lighter load.
    ///
    /// # Errors
    /// A broker's configuration is refused, which is a bug.
    pub fn long(mut self) -> Result<Self, ServerConfigError> {
        let mut random = Random::named(self.seed, "long");
        let length = self.heals_at;
        for chapter in 1..FAULT_PHASES {
            let faults =
                draw_faults(random.draw(), self.machines.len(), self.cluster.as_ref(), length);
            // Drop the faults before `FAULTS_START`. They target the cluster's first start, which happens only in the
            // first phase.
            let faults = faults.into_iter().filter(|fault| fault.at >= FAULTS_START);
            self.faults.extend(faults.map(|one| Fault { at: one.at + chapter * length, ..one }));
        }
        self.heals_at = FAULT_PHASES * length;
        self.reduce_load(&mut random);
        self.fail_more_syncs(&mut random);
        self.with_settings_for_wrong_clocks()
    }

    /// Makes each planned sync failure trigger after fewer syncs, and adds one more such failure. Under a light load
    /// the broker would otherwise rarely sync often enough to hit them.
    fn fail_more_syncs(&mut self, random: &mut Random) {
        for fault in &mut self.faults {
            if let FaultKind::FailedSync { syncs, .. } = &mut fault.kind {
                *syncs /= SLOWDOWN;
            }
        }
        let (syncs, replaced_after) = (random.below(10), random.between(2 * SECOND, 8 * SECOND));
        let fault = Fault {
            at: random.between(FAULTS_START, self.heals_at),
            machine: usize::try_from(random.below(self.machines.len() as u64)).unwrap_or(0),
            kind: FaultKind::FailedSync { syncs, replaced_after, seed: random.draw() },
        };
        self.faults.extend(fault.within(hazard_of(self.cluster.as_ref())));
        self.faults.sort_by_key(|fault| fault.at);
    }

    fn reduce_load(&mut self, random: &mut Random) {
        self.slowdown = SLOWDOWN;
        self.admin.every_ms *= SLOWDOWN;
        self.producers.truncate(3);
        self.producers.iter_mut().for_each(|producer| producer.every *= SLOWDOWN);
        self.producer_programs.truncate(1);
        self.producer_programs.iter_mut().for_each(|program| program.every *= SLOWDOWN);
        self.readers.truncate(1);
        self.readers.iter_mut().for_each(|reader| reader.pause_ms *= SLOWDOWN);
        // Group members cannot be slowed down, because their session timeouts are short. To keep the run cheap, keep at
        // most one kind: members that send raw requests, or programs that use the consumer library.
        let kind = random.below(3);
        self.members.retain(|member| kind == 0 && member.group == 0);
        self.consumer_programs.truncate(if kind == 1 { 3 } else { 0 });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_run_has_faults_in_order_until_its_end() {
        for seed in 0..20 {
            let short = Plan::draw_with_machines(seed, 3).unwrap();
            let long = short.clone().long().unwrap();
            assert!(long.faults.len() > 3 * short.faults.len(), "{seed}");
            assert!(long.faults.is_sorted_by_key(|fault| fault.at));
            let last = long.faults.last().unwrap().at;
            assert!((long.heals_at - short.heals_at..long.heals_at).contains(&last), "{seed}");
        }
    }
}
