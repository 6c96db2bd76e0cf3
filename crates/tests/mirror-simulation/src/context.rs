//! The state that the world shares with the code that runs in it. Each run has a thread of its own.
//!
//! Brokers' tasks and the operator cannot call the world, because it may be running them. So they queue a [`Call`].

use crate::addresses::CLUSTERS;
use crate::copies::CopyPlan;
use crate::hosts::Life;
use crate::load::Ledger;
use crate::store::Bucket;
use headwater_client::admin::PartitionKey;
use headwater_metadata::command::{Command, CommandOutcome};
use headwater_node::Outbox;
use headwater_simulation::internal::{MS, MachineId, Random};
use headwater_simulation::{Micros, Violation};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The number of clusters.
pub const SITES: usize = 2;

pub type Job = Box<dyn FnOnce()>;
pub type Reply = Box<dyn FnOnce(CommandOutcome) + Send>;
pub type Checked<T = ()> = Result<T, Violation>;

/// A request to the world.
pub enum Call {
    Deliver(Life, Outbox),
    Submit(Life, Box<Command>, Reply),
    /// A broker's mirror tasks have new work.
    WakeMirrors(Life),
    /// Runs a job after a delay.
    Run(Micros, Job),
    Act(Action),
}

/// An action of the operator on the machines of a site, or of the copy.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// Stops the brokers cleanly, and keeps them down.
    Stop(usize),
    /// Cuts the power of the machines, and keeps them down.
    PowerOff(usize),
    Start(usize),
    /// Stops or starts only the broker with this index.
    StopBroker(usize, usize),
    StartBroker(usize, usize),
    /// Gives the stopped broker with this index a new address, and changes the settings of all.
    Move(usize, usize),
    /// Copies all disks of a site at one moment.
    BackUp(usize),
    /// Replaces the disks of a stopped site with the backup.
    RollBack(usize),
    /// Replaces the disks of a stopped site with empty ones.
    Wipe(usize),
    /// Sets up the machines of a copy, and starts its operator. The machines stay down.
    CreateCopy(CopyPlan),
    RemoveCopy,
    /// Cuts the links between the sites for this time.
    Separate(Micros),
}

pub struct Context {
    pub now: Micros,
    pub calls: VecDeque<Call>,
    /// The operator's choices. They have their own stream, so a seed keeps its scenario when the product's timing changes.
    pub choices: Random,
    /// The stream of the applications, the jobs and the store.
    pub random: Random,
    /// The bucket of each site, and a drill's scratch store.
    pub buckets: [Bucket; CLUSTERS],
    /// The records that a drill must restore.
    pub drill_ledger: Ledger,
    pub has_copy: bool,
    /// Whether the copy's operator has not finished the check of its drill.
    pub is_checking_drill: bool,
    /// The number of copies so far, and the serial numbers of those that have owned a bucket.
    pub copies: u64,
    pub former_owners: BTreeSet<u64>,
    /// Whether a site was restored from a bucket that a copy has owned, and so may have the copy's topics.
    pub has_restored_copy: bool,
    /// The highest offset of any DeleteRecords request, by partition.
    pub deleted_before: BTreeMap<PartitionKey, i64>,
    /// The topics that have an added partition at the active site.
    pub grown_topics: BTreeSet<String>,
    /// Whether a site has started from a backup, and has used its leader epochs again.
    pub has_reused_epochs: bool,
    /// No random fault begins before this time.
    pub calm_until: Micros,
    pub violations: Vec<Violation>,
    pub counts: BTreeMap<&'static str, u64>,
}

thread_local! {
    static CONTEXT: RefCell<Context> = RefCell::new(Context {
        now: 0,
        calls: VecDeque::new(),
        choices: Random::new(0),
        random: Random::new(0),
        buckets: Default::default(),
        drill_ledger: Ledger::new(),
        has_copy: false,
        is_checking_drill: false,
        copies: 0,
        former_owners: BTreeSet::new(),
        has_restored_copy: false,
        deleted_before: BTreeMap::new(),
        grown_topics: BTreeSet::new(),
        has_reused_epochs: false,
        calm_until: 0,
        violations: Vec::new(),
        counts: BTreeMap::new(),
    });
    static MACHINE: Cell<Option<MachineId>> = const { Cell::new(None) };
}

/// Runs `work`, and attributes its log lines to `machine`. A span for each step would take much of a run's time.
pub fn on_machine<T>(machine: Option<MachineId>, work: impl FnOnce() -> T) -> T {
    let outer = MACHINE.replace(machine);
    let result = work();
    MACHINE.set(outer);
    result
}

/// The machine whose code is running.
pub fn machine() -> Option<MachineId> {
    MACHINE.get()
}

/// Gives `work` the context. It must call no product code.
pub fn with<T>(work: impl FnOnce(&mut Context) -> T) -> T {
    CONTEXT.with_borrow_mut(work)
}

pub fn now() -> Micros {
    with(|context| context.now)
}

pub fn call(call: Call) {
    with(|context| context.calls.push_back(call));
}

pub fn count(name: &'static str) {
    with(|context| *context.counts.entry(name).or_default() += 1);
}

pub fn violation(rule: &'static str, what: String) -> Violation {
    Violation { at: now(), rule, what }
}

/// Fails the run.
pub fn report(violation: Violation) {
    with(|context| context.violations.push(violation));
}

/// Fails the run, also if the panic has interrupted a user of the context.
pub fn report_panic(what: String) {
    let _ = CONTEXT.try_with(|context| {
        if let Ok(mut context) = context.try_borrow_mut() {
            let at = context.now;
            context.violations.push(Violation { at, rule: "nothing panics", what });
        }
    });
}

/// Returns a violation of `rule` unless `holds`.
pub fn ensure(holds: bool, rule: &'static str, what: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err(violation(rule, what())) }
}

/// Starts no random fault for this time.
pub fn calm(time: Micros) {
    with(|context| context.calm_until = context.calm_until.max(context.now.saturating_add(time)));
}

/// Draws from the stream of the applications, the jobs and the store.
pub fn draw<T>(work: impl FnOnce(&mut Random) -> T) -> T {
    with(|context| work(&mut context.random))
}

/// The operator's choice of a number below `end`.
pub fn below(end: u64) -> u64 {
    with(|context| context.choices.below(end))
}

pub fn chance(per_mille: u64) -> bool {
    below(1_000) < per_mille
}

/// The operator's choice of an element.
pub fn pick<T: Copy>(all: &[T]) -> Option<T> {
    with(|context| context.choices.pick(all).copied())
}

pub async fn pause(time: Micros) {
    tokio::time::sleep(Duration::from_micros(time)).await;
}

/// Carries out an action on machines.
pub async fn act(action: Action) {
    tracing::info!("ACTION {action:?}");
    call(Call::Act(action));
    pause(50 * MS).await;
}
