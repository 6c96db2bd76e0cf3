//! A scene is a set of faults with coordinated timing. It drives a cluster into a state that independent faults almost
//! never reach.
//!
//! A scene consists of ordinary faults, so each can be dropped separately when a failing run is minimized. Scenes use
//! their own random number stream.

use super::{Fault, FaultKind};
use crate::agenda::{MS, Micros, SECOND};
use crate::random::Random;

/// For each scene (a coordinated set of faults), how many of every 1,000 runs include it.
const LATE_START_PER_MILLE: u64 = 200;
const SLOW_JOIN_PER_MILLE: u64 = 400;
const REMOVE_AND_ADD_VOTER_PER_MILLE: u64 = 300;
const REGAIN_LEADERSHIP_PER_MILLE: u64 = 500;
const STALE_LEADER_PER_MILLE: u64 = 200;
const STUCK_REASSIGNMENT_PER_MILLE: u64 = 500;

/// The smallest cluster that keeps its quorum with two machines down.
const MACHINES_FOR_TWO_AWAY: usize = 5;

/// How long a new cluster needs until its brokers are registered.
const FIRST_START_TIME: Micros = 600 * MS;
/// The longest duration of a scene (a coordinated set of faults), not counting its wait for a broker's session timeout.
const SCENE_TIME_MAX: Micros = 5 * SECOND;

/// Generates the scenes (coordinated sets of faults) for a cluster run. `times` is the period in which faults are
/// injected, and `session` is the broker session timeout.
pub fn scenes(
    seed: u64,
    machines: usize,
    session: Micros,
    times: std::ops::Range<Micros>,
) -> Vec<Fault> {
    let random = Random::named(seed, "scenes");
    let mut builder = SceneBuilder { random, machines, faults: Vec::new() };
    let (from, until) = (times.start, times.end.saturating_sub(session + SCENE_TIME_MAX));
    // Kill one broker during the first startup, so that the first groups may be created before it is up.
    if let Some((at, machine)) = builder.draw(LATE_START_PER_MILLE, 0, FIRST_START_TIME) {
        let down = builder.random.between(SECOND, 3 * SECOND);
        builder.add(at, machine, FaultKind::Kill { operations: None, down, again: None });
    }
    if let Some((at, machine)) = builder.draw(SLOW_JOIN_PER_MILLE, from, until) {
        let time = builder.random.between(SECOND, 4 * SECOND);
        let down = builder.random.between(10 * MS, 500 * MS);
        builder.add(at, machine, FaultKind::SlowJoin { time, down });
    }
    // Schedule the voter change in the first half of the fault period, because the simulation's next phase waits until
    // all removed voters have been added back.
    if let Some((at, machine)) = builder.draw(REMOVE_AND_ADD_VOTER_PER_MILLE, from, until / 2) {
        builder.remove_and_add_voter(at, machine);
    }
    if let Some((at, machine)) = builder.draw(REGAIN_LEADERSHIP_PER_MILLE, from, until) {
        builder.regain_leadership(at, machine, session);
    }
    if machines >= MACHINES_FOR_TWO_AWAY
        && let Some((at, machine)) = builder.draw(STUCK_REASSIGNMENT_PER_MILLE, from, until)
    {
        builder.stuck_reassignment(at, machine);
    }
    if let Some((at, machine)) = builder.draw(STALE_LEADER_PER_MILLE, from, until) {
        builder.stale_leader(at, machine);
    }
    builder.faults
}

struct SceneBuilder {
    random: Random,
    machines: usize,
    faults: Vec<Fault>,
}

impl SceneBuilder {
    /// Randomly decides whether the run includes a scene (a scripted combination of faults). If so, returns the scene's
    /// start time and target machine.
    fn draw(&mut self, per_mille: u64, from: Micros, until: Micros) -> Option<(Micros, usize)> {
        let machine = usize::try_from(self.random.below(self.machines as u64)).unwrap_or(0);
        let at = self.random.between(from, until);
        self.random.per_mille(per_mille).then_some((at, machine))
    }

    fn add(&mut self, at: Micros, machine: usize, kind: FaultKind) {
        self.faults.push(Fault { at, machine: machine % self.machines, kind });
    }

    /// The operator removes a voter and adds it back at once. If that voter was the leader, the second request reaches
    /// a new leader that has not committed its first entry yet, because its disk is slow.
    fn remove_and_add_voter(&mut self, at: Micros, machine: usize) {
        for other in 1..self.machines {
            self.add(at, machine + other, FaultKind::SlowDisk { time: 3 * SECOND });
        }
        self.add(at, machine, FaultKind::Demote { time: 0 });
    }

    /// Schedules faults in which a follower comes back with a slow disk just as its leader restarts. The leader then
    /// has a stale high watermark, and cannot advance it alone.
    fn stale_leader(&mut self, at: Micros, machine: usize) {
        let back = at + 3 * SECOND;
        self.add(at, machine, FaultKind::Stop { down: back - at });
        for (other, down) in [(1, 100 * MS), (2, 4 * SECOND)] {
            self.add(
                back,
                machine + other,
                FaultKind::Kill { operations: None, down, again: None },
            );
        }
        self.add(back, machine, FaultKind::SlowDisk { time: 4 * SECOND });
    }

    /// Stops a broker, and starts reassignments that get stuck waiting for it. Then stops a second broker, which may
    /// hold original replicas, and cancels the reassignments.
    fn stuck_reassignment(&mut self, at: Micros, machine: usize) {
        self.add(at, machine, FaultKind::Stop { down: 8 * SECOND });
        // Request several reassignments, because each moves only some of the partitions. The last one also schedules
        // their cancellation.
        for cancel_after in [None, None, None, None, None, Some(5 * SECOND)] {
            let seed = self.random.draw();
            self.add(at + SECOND, machine, FaultKind::Reassign { seed, cancel_after });
        }
        self.add(at + 4 * SECOND, machine + 1, FaultKind::Stop { down: 4 * SECOND });
    }

    /// Schedules faults that make a broker lose and regain the leadership of its partitions, while its stalled workers
    /// still hold old requests.
    fn regain_leadership(&mut self, at: Micros, machine: usize, session: Micros) {
        let time = session + 200 * MS;
        self.add(at, machine, FaultKind::Split { further: 0, time });
        let stall = self.random.between(1_500 * MS, 3 * SECOND);
        self.add(at + time, machine, FaultKind::Stall { time: stall });
        let elected = at + time + stall - 300 * MS;
        self.add(elected, machine, FaultKind::Elect { is_unclean: false });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenes_hit_machines_that_exist_before_the_faults_end() {
        let times = 5 * SECOND..80 * SECOND;
        let all: Vec<_> =
            (0..200).flat_map(|seed| scenes(seed, 3, 9 * SECOND, times.clone())).collect();
        assert!(all.iter().any(|fault| matches!(fault.kind, FaultKind::Stall { .. })));
        assert!(all.iter().all(|fault| fault.machine < 3 && fault.at < times.end));
    }
}
