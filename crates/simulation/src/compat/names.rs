//! Aliases for renamed public methods, kept for compatibility with earlier releases.

use crate::Trace;
use crate::agenda::Micros;
use crate::claims::Claims;
use crate::client::cores::ConnectionPool;
use crate::client::{NetworkAction, WorkloadContext};
use crate::invariants::{Broken, Invariants, Observation, ResourceUsage};
use crate::machine::{Clock, End, Machine, Process, Step, StepEffects, Timer};
use crate::network::{MachineId, Network};
use crate::oracle::{Oracle, Partition};
use headwater_history::Key;
use headwater_types::TopicId;

impl Claims {
    /// The former name of [`Self::release`].
    pub fn let_go(&mut self, group: &str, key: Key, member: &str) {
        self.release(group, key, member)
    }
}

impl ConnectionPool {
    /// The former name of [`Self::restart`].
    pub fn start_again(&mut self, seed: u64) {
        self.restart(seed)
    }

    /// The former name of [`Self::take_actions`].
    pub fn take_wishes(&self) -> Vec<NetworkAction> {
        self.take_actions()
    }
}

impl<'a> WorkloadContext<'a> {
    /// The former name of [`Self::route_to`].
    pub fn turn_to(&mut self, machine: MachineId) {
        self.route_to(machine)
    }

    /// The former name of [`Self::route_to_default`].
    pub fn turn_home(&mut self) {
        self.route_to_default()
    }

    /// The former name of [`Self::route_to_leader`].
    pub fn turn_to_leader(&mut self, partition: &Partition) {
        self.route_to_leader(partition)
    }
}

impl Invariants {
    /// The former name of [`Self::check`].
    pub fn see(&mut self, observation: &Observation<'_>, broken: &mut Broken) {
        self.check(observation, broken)
    }
}

impl Machine {
    /// The former name of [`Self::resource_usage`].
    pub fn accounts(&mut self) -> Vec<ResourceUsage> {
        self.resource_usage()
    }

    /// The former name of [`Self::incarnation`].
    pub fn life(&self) -> u32 {
        self.incarnation()
    }

    /// The former name of [`Self::has_failing_sync`].
    pub fn lies(&self) -> bool {
        self.has_failing_sync()
    }

    /// The former name of [`Self::limit_free_space`].
    pub fn limit_room(&mut self, room: Option<u64>) {
        self.limit_free_space(room)
    }

    /// The former name of [`Self::plan_crash`].
    pub fn doom(&mut self, end: End, operations: u64, down: Micros) {
        self.plan_crash(end, operations, down)
    }

    /// The former name of [`Self::plan_startup_crash`].
    pub fn doom_start(&mut self, end: End, operations: Option<u64>) {
        self.plan_startup_crash(end, operations)
    }

    /// The former name of [`Self::take_planned_crash`].
    pub fn take_doom(&mut self) -> Option<(End, Micros)> {
        self.take_planned_crash()
    }

    /// The former name of [`Self::handle_timer`].
    pub fn ring(&mut self, timer: Timer, now: Micros) -> StepEffects {
        self.handle_timer(timer, now)
    }
}

impl Process {
    /// The former name of [`Self::failed_log_dir`].
    pub fn failed_folder(&self) -> Option<String> {
        self.failed_log_dir()
    }

    /// The former name of [`Self::delay_alter_partition`].
    pub fn hold_wishes(&mut self, until: Micros) {
        self.delay_alter_partition(until)
    }

    /// The former name of [`Self::begin_controlled_shutdown`].
    pub fn hand_over(&mut self, clock: &Clock, now: Micros, step: &mut Step) -> bool {
        self.begin_controlled_shutdown(clock, now, step)
    }
}

impl Network {
    /// The former name of [`Self::power_off`].
    pub fn darken(&mut self, machine: MachineId) {
        self.power_off(machine)
    }

    /// The former name of [`Self::power_on`].
    pub fn lighten(&mut self, machine: MachineId) {
        self.power_on(machine)
    }
}

impl Oracle {
    /// The former name of [`Self::topic_deleting`].
    pub fn topic_going(&mut self, name: &str) {
        self.topic_deleting(name)
    }

    /// The former name of [`Self::deleting`].
    pub fn going(&self, name: &str) -> Option<TopicId> {
        self.deleting(name)
    }

    /// The former name of [`Self::record_acknowledged`].
    pub fn told(&mut self, key: Key, before: i64) {
        self.record_acknowledged(key, before)
    }

    /// The former name of [`Self::acknowledged_before`].
    pub fn told_before(&self, key: Key) -> i64 {
        self.acknowledged_before(key)
    }

    /// The former name of [`Self::acknowledged_at`].
    pub fn told_at(&self, key: Key, offset: i64) -> Option<Micros> {
        self.acknowledged_at(key, offset)
    }

    /// The former name of [`Self::observe`].
    pub fn see(&mut self, observation: &Observation<'_>) {
        self.observe(observation)
    }

    /// The former name of [`Self::record_disruption`].
    pub fn trouble(&mut self, until: Micros) {
        self.record_disruption(until)
    }
}

impl Trace {
    /// The former name of [`Self::log_for`].
    pub fn say_of(&mut self, machine: MachineId, at: Micros, words: impl FnOnce() -> String) {
        self.log_for(machine, at, words)
    }

    /// The former name of [`Self::log`].
    pub fn say(&mut self, at: Micros, words: impl FnOnce() -> String) {
        self.log(at, words)
    }
}
