//! Adds a share group workload to a simulation run. It is opt-in, so that existing seeds still produce the same runs.

use super::Simulation;
use crate::client::jobs::{Jobs, JobsPlan, Monitor, Submitter, Worker};
use crate::plan::hazard_of;
use crate::random::Random;

impl Simulation {
    /// Adds a share group with its topics. The plan must come from `Plan::draw_for_share_group`.
    #[must_use]
    pub fn with_share_group(mut self) -> Self {
        let mut random = Random::named(self.plan.seed, "share group");
        let hazard = hazard_of(self.plan.cluster.as_ref());
        let plan = JobsPlan::draw(hazard, self.machines.len(), &mut random);
        *self.oracle.jobs() = Jobs::new(&plan);
        self.start_client(Box::new(Submitter::new(plan, self.plan.slowdown)));
        self.start_client(Box::new(Monitor::new(plan)));
        for number in 0..plan.workers {
            self.start_client(Box::new(Worker::new(number, plan)));
        }
        self
    }
}
