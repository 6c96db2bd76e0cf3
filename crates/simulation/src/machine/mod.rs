//! A machine: a disk, clocks, and a broker that runs on it, is killed, and is started again.

mod clock;
mod connection;
mod controller;
mod disk_faults;
mod envelope;
mod hanging;
mod links;
mod lookups;
mod member;
mod metadata_dir;
mod observed;
mod peers;
mod power;
mod process;
mod replicas;
mod resources;
mod shell_tasks;
mod sweep;

pub use clock::Clock;
pub use observed::{AnsweredFetch, LedLog, Observed};
pub use process::{Line, Output, Process};
pub use replicas::{Reading, Replica, TxnMarker};
#[cfg(feature = "cluster")]
pub(crate) use {
    connection::take_frame,
    replicas::{RECORDS_BYTES_MAX, content_of},
};

use crate::agenda::{MS, Micros, SECOND};
use crate::faults::Damage;
use crate::network::{MachineId, PipeId, Port};
use crate::random::Random;
use bytes::Bytes;
use headwater_controller::DiskJob;
use headwater_controller::messages::RaftMessage;
use headwater_controller::storage::SnapshotJob;
use headwater_log::{Completion, DiskTask, MemoryDisk};
use headwater_metadata::command::CommandOutcome;
use headwater_metadata::config::ServerConfig;
use headwater_node::{ConnectionId, ConnectionKey, Node, NodeEvent, Outbox};
use headwater_types::BrokerId;
use metadata_dir::MetadataDamage;
pub(crate) use process::Step;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// How long an fsync usually takes.
const SYNC_TIME: Micros = 230;
/// How long a sync usually takes while the disk is slow.
const SLOW_SYNC_TIME: Micros = 300 * MS;
/// The longest delay of a controller command while the disk is slow. Requests that wait for such a command can time out
/// first.
pub const SLOW_COMMANDS_TIME: Micros = 9 * SECOND;
/// How long a broker usually takes to start.
const START_TIME: Micros = 30 * MS;

/// How a machine and its broker are set up.
#[derive(Clone, Debug)]
pub struct MachineConfig {
    /// The machine's id, which is also its address in the simulated network.
    pub id: MachineId,
    /// The broker's configuration.
    pub server: Arc<ServerConfig>,
    /// How many workers the broker has.
    pub workers: u16,
    /// The size of each of a log directory's two journal files, in bytes.
    pub journal_bytes: u64,
    /// The number of metadata log entries between two snapshots.
    pub snapshot_entries: u64,
}

/// A task for one of the broker's threads. It may wake a parked request with its outcome.
pub type BackgroundTask = Box<dyn FnOnce(&mut Outbox)>;

/// Scheduled work of a broker.
pub enum ScheduledTask {
    /// The node's periodic tick.
    Tick,
    /// Periodic housekeeping: applies retention, deletes files and writes checkpoints.
    Housekeeping,
    /// The worker with this index processes the wake-ups in its mailbox.
    Mail(usize),
    /// A parked request of a worker reaches its deadline.
    Deadline(usize),
    /// The controller processes the queued commands.
    Commands,
    /// A socket becomes writable again.
    Unblocked(usize, ConnectionId),
    /// The disk runs a submitted task.
    DiskTask(u64, DiskTask),
    /// The node receives the completion of a disk task.
    DiskDone(Completion),
    /// The group coordinator's timer fires for the groups stored in this partition of the offsets topic.
    Attend(i32),
    /// One of the node's other timers fires.
    Due(headwater_node::Timer),
    /// A background task, which a real broker runs on another thread.
    Errand(BackgroundTask),
    /// A tick of a controller that has peers.
    ControllerTick,
    /// Runs a controller's disk job. Used only in a multi-node quorum.
    ControllerJob(DiskJob),
    /// Writes a metadata snapshot.
    Snapshot(SnapshotJob),
    /// The replica fetcher checks whether it has anything to fetch from this leader.
    Replicate(BrokerId),
    /// A timer fires for a connection to another broker.
    Peer(ConnectionKey),
}

impl ScheduledTask {
    /// Whether this is disk or background work, which a cleanly stopping broker finishes before it exits.
    fn is_work(&self) -> bool {
        matches!(
            self,
            Self::DiskTask(..)
                | Self::DiskDone(_)
                | Self::Errand(_)
                | Self::ControllerJob(_)
                | Self::Snapshot(_)
        )
    }
}

impl std::fmt::Debug for ScheduledTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Tick => "tick",
            Self::Housekeeping => "housekeeping",
            Self::Mail(_) => "mail",
            Self::Deadline(_) => "deadline",
            Self::Commands => "commands",
            Self::Unblocked(..) => "unblocked",
            Self::DiskTask(..) => "disk task",
            Self::DiskDone(_) => "disk done",
            Self::Attend(_) => "attend",
            Self::Due(_) => "scheduled work",
            Self::Errand(_) => "errand",
            Self::ControllerTick => "tick of the controller",
            Self::ControllerJob(_) => "metadata write",
            Self::Snapshot(_) => "metadata snapshot",
            Self::Replicate(_) => "replicate",
            Self::Peer(_) => "connection to a broker",
        })
    }
}

/// A timer of a machine. It runs a `ScheduledTask`, or starts the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timer {
    /// Scheduled work of one incarnation of the broker.
    Todo {
        /// The incarnation of the broker process that scheduled the task.
        life: u32,
        /// The number that identifies the `ScheduledTask`.
        number: u64,
    },
    /// Starts the broker, unless it is already running.
    Start {
        /// The broker's incarnation when the timer was set. The timer is ignored if the broker has started or stopped
        /// since.
        life: u32,
    },
}

/// The way in which a broker's process stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The process is killed. The machine keeps running, so all written data survives.
    Kill,
    /// The machine loses power. Unsynced data may survive fully, partly or not at all.
    PowerCut {
        /// The seed that decides which unsynced data survives.
        seed: u64,
    },
    /// The broker shuts down cleanly.
    Stop,
}

/// How and why a broker process terminated.
#[derive(Clone, Debug)]
pub struct Ended {
    /// How the process ended.
    pub end: End,
    /// The reason, if the process exited by itself.
    pub why: Option<String>,
    /// Whether an fsync failure had been injected into the machine's disk.
    pub lied: bool,
}

/// The effects of one step of a machine.
#[derive(Debug, Default)]
pub struct StepEffects {
    /// Bytes to be sent, and connections to be closed.
    pub outputs: Vec<Output>,
    /// The timers to schedule, with their times.
    pub alarms: Vec<(Micros, Timer)>,
    /// Set if the broker process has ended.
    pub ended: Option<Ended>,
    /// The events that an operator would see in the broker's log.
    pub facts: Vec<NodeEvent>,
    /// The invariant violations, each as the rule's name and a description.
    pub broken: Vec<(&'static str, String)>,
    /// Copies of the messages that the controller has sent.
    pub raft_messages: Vec<RaftMessage>,
    /// ISR change requests and successful follower fetches, for the invariants.
    pub observed: Vec<Observed>,
}

/// A simulated machine, with its disk, clock and broker process.
pub struct Machine {
    config: MachineConfig,
    disk: MemoryDisk,
    clock: Clock,
    /// Identifies the broker's incarnation. Incremented each time the process starts or exits.
    incarnation: u32,
    process: Option<Process>,
    /// The scheduled tasks by number. They are boxed, because a `BTreeMap` moves its values on insertion and removal.
    tasks: BTreeMap<u64, Box<ScheduledTask>>,
    task_number: u64,
    /// The crash that a future disk operation will trigger, and the downtime after the crash.
    planned_crash: Option<(End, Micros)>,
    /// The crash that is planned for the next startup, and the disk operation at which it happens.
    planned_startup_crash: Option<(End, u64)>,
    slow_until: Micros,
    /// The work that is blocked on a hung disk. `None` unless the disk is hung.
    held: Option<Vec<Timer>>,
    paused_until: Micros,
    random: Random,
    /// The error of the last failed start.
    start_error: Option<String>,
    /// The sequence number of a sync that has failed or will fail. After the failure the page cache may hold data that
    /// the disk lacks. So the machine restarts with only the disk's contents, no matter how the broker ends.
    failing_sync: Option<u64>,
    /// The number of syncs that failed before `failing_sync`.
    failed_syncs: u64,
    /// The disk's capacity in bytes while a nearly full disk is simulated.
    capacity: Option<u64>,
    /// Whether the failure of a log directory was already reported.
    has_reported_failure: bool,
    /// How long the broker stays down after the controlled shutdown that is in progress, if any.
    shutdown_downtime: Option<Micros>,
    /// The partitions whose local replicas were damaged, while other machines kept good copies.
    decayed: Vec<Damage>,
    /// The damaged files in the machine's log directories.
    decayed_files: Vec<PathBuf>,
    /// Those of them that the damage has removed.
    removed_files: Vec<PathBuf>,
    /// The damage to the metadata directory since the last start.
    metadata_damage: Option<MetadataDamage>,
    peaks: resources::Peaks,
    /// The outcomes of the commands of tasks outside the machine.
    replies: Vec<(u64, CommandOutcome)>,
}

impl Machine {
    /// Creates a machine with an empty disk. Its broker starts when [`Timer::Start`] fires.
    pub fn new(config: MachineConfig, clock: Clock, random: Random) -> Self {
        Self {
            config,
            disk: MemoryDisk::new(),
            clock,
            incarnation: 0,
            process: None,
            tasks: BTreeMap::new(),
            task_number: 0,
            planned_crash: None,
            planned_startup_crash: None,
            slow_until: 0,
            held: None,
            paused_until: 0,
            random,
            start_error: None,
            failing_sync: None,
            failed_syncs: 0,
            capacity: None,
            has_reported_failure: false,
            shutdown_downtime: None,
            decayed: Vec::new(),
            decayed_files: Vec::new(),
            removed_files: Vec::new(),
            metadata_damage: None,
            peaks: resources::Peaks::default(),
            replies: Vec::new(),
        }
    }

    /// The disk, as it is now.
    pub fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    /// The machine's simulated clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Sets the wall clock's offset from the true time, in ms.
    pub(crate) fn set_clock(&mut self, offset_ms: i64) {
        self.clock.set(offset_ms);
    }

    /// The broker process, or `None` while it is down.
    pub fn process(&mut self) -> Option<&mut Process> {
        self.process.as_mut()
    }

    /// The running broker's `Node`, or `None` if the broker is down.
    pub fn node(&self) -> Option<&Arc<Node>> {
        self.process.as_ref().map(Process::node)
    }

    /// Whether this machine's broker is running and has joined its cluster, and its controller is a voter.
    pub fn is_full_member(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.serves() && process.is_voter())
    }

    /// The machine's configuration.
    pub fn config(&self) -> &MachineConfig {
        &self.config
    }

    /// The broker's incarnation counter, which is incremented each time its process starts or exits.
    pub fn incarnation(&self) -> u32 {
        self.incarnation
    }

    /// The reason why the broker's last startup failed, if it did.
    pub fn refused(&self) -> Option<&str> {
        self.start_error.as_deref()
    }

    /// Pauses the broker until `until`.
    pub fn pause(&mut self, until: Micros) {
        self.paused_until = self.paused_until.max(until);
    }

    /// The time at which the broker resumes, or `None` if it is not paused.
    pub(crate) fn paused_until(&self, now: Micros) -> Option<Micros> {
        Some(self.paused_until).filter(|until| *until > now)
    }

    /// Stops injecting faults, without undoing the damage already done. A paused broker stays paused, because its
    /// timers are already postponed to the end of the pause. If it resumed early, it would handle requests with no
    /// timers firing.
    pub fn heal(&mut self) {
        self.slow_until = 0;
        self.capacity = None;
        self.planned_crash = None;
        self.planned_startup_crash = None;
        self.disk.plan_failures(|plan| *plan = headwater_log::FailurePlan::default());
    }

    /// Plans a crash of the broker after `operations` further disk operations.
    pub fn plan_crash(&mut self, end: End, operations: u64, down: Micros) {
        if self.process.is_some() && self.planned_crash.is_none() {
            let from = self.disk.operations().saturating_add(operations);
            self.disk.plan_failures(|plan| plan.all_from = Some(from));
            self.planned_crash = Some((end, down));
        }
    }

    /// Plans a crash during the broker's next startup, after `operations` disk operations.
    pub(crate) fn plan_startup_crash(&mut self, end: End, operations: Option<u64>) {
        let may = !self.has_failing_sync();
        self.planned_startup_crash = operations.filter(|_| may).map(|operations| (end, operations));
    }

    /// Cancels and returns a planned crash that has not happened yet.
    pub fn take_planned_crash(&mut self) -> Option<(End, Micros)> {
        self.disk.plan_failures(|plan| plan.all_from = None);
        self.planned_crash.take()
    }

    /// Handles an incoming connection. Returns whether the port is open.
    pub fn accept(&mut self, pipe: PipeId, port: Port, peer: u8) -> bool {
        self.process.as_mut().is_some_and(|process| process.accept(pipe, port, peer))
    }

    /// Records the pipe of a connection attempt to another machine.
    pub fn connecting(&mut self, line: Line, pipe: PipeId, now: Micros) {
        if let Some(process) = &mut self.process {
            process.connecting(line, pipe, now);
        }
    }

    /// Handles an established connection to another machine.
    pub fn connected(&mut self, pipe: PipeId, to: MachineId, now: Micros) -> StepEffects {
        let mut step = Step::default();
        if let Some(process) = &mut self.process {
            process.connected(pipe, to, &self.clock, now, &mut step);
        }
        self.finish_step(step, now)
    }

    /// Handles bytes received on a connection.
    pub fn receive(&mut self, pipe: PipeId, bytes: &Bytes, now: Micros) -> StepEffects {
        let mut step = Step::default();
        if let Some(process) = &mut self.process {
            process.receive(pipe, bytes, &self.clock, now, &mut step);
        }
        self.finish_step(step, now)
    }

    /// Handles a connection that was closed or refused.
    pub fn closed(&mut self, pipe: PipeId, now: Micros) -> StepEffects {
        let mut step = Step::default();
        if let Some(process) = &mut self.process {
            process.ended(pipe, &self.clock, now, &mut step);
        }
        self.finish_step(step, now)
    }

    /// Handles a timer that has fired.
    pub fn handle_timer(&mut self, timer: Timer, now: Micros) -> StepEffects {
        let mut step = Step::default();
        match timer {
            _ if self.defer_if_hung(timer) => {}
            Timer::Start { life } if life == self.incarnation && self.process.is_none() => {
                return self.start(now);
            }
            Timer::Start { .. } => {}
            Timer::Todo { life, number } => {
                if life == self.incarnation
                    && let Some(task) = self.tasks.remove(&number)
                    && let Some(process) = &mut self.process
                {
                    process.run(*task, &self.clock, now, &mut step);
                }
            }
        }
        self.finish_step(step, now)
    }

    /// A short description of a timer.
    pub fn describe(&self, timer: Timer) -> String {
        match timer {
            Timer::Start { .. } => "start".to_owned(),
            Timer::Todo { number, .. } => self
                .tasks
                .get(&number)
                .map_or_else(|| "nothing".to_owned(), |task| format!("{task:?}")),
        }
    }

    fn start(&mut self, now: Micros) -> StepEffects {
        self.incarnation += 1;
        let mut step = Step::default();
        if let Some((end, operations)) = self.planned_startup_crash.take() {
            let from = self.disk.operations().saturating_add(operations);
            self.disk.plan_failures(|plan| plan.all_from = Some(from));
            self.planned_crash = Some((end, 100 * MS));
        }
        let random = Random::new(self.random.draw());
        let disk = self.disk.clone();
        match Process::start(&self.config, disk, &self.clock, now, random, &mut step) {
            Ok(process) => {
                self.start_error = None;
                let log_dirs = process.node().log_dirs().iter();
                let damaged = log_dirs.flat_map(|dir| dir.storage().damaged_files());
                step.failures.extend(
                    damaged
                        .filter(|_| !self.decays())
                        .map(|name| format!("{name} counts as damaged")),
                );
                self.process = Some(process);
                if self.metadata_damage.take() == Some(MetadataDamage::Entry) {
                    let broken = vec![("a damaged log is not electable", self.config.id.host())];
                    return StepEffects { broken, ..StepEffects::default() };
                }
            }
            Err(reason) => {
                if !self.disk.lost_power() {
                    return self.handle_failed_start(reason, now);
                }
            }
        }
        self.finish_step(step, now)
    }

    /// Handles a failed start of the broker.
    fn handle_failed_start(&mut self, reason: String, now: Micros) -> StepEffects {
        let mut effects = StepEffects::default();
        if reason.contains("move the directory") && self.metadata_damage.take().is_some() {
            // Simulate an operator who removes the metadata directory, as the error message advises.
            self.replace_disk(self.disk.kill());
            let error = self.remove_metadata().err();
            effects
                .broken
                .extend(error.map(|error| ("the simulation is sound", error.to_string())));
            effects.observed.push(Observed::MetadataLost);
        } else if self.is_disk_healthy() {
            effects.broken.push(("a sound broker starts", reason.clone()));
        }
        self.start_error = Some(reason);
        if self.process.is_some() {
            // Kill the partly started process, which also closes its connections to other controllers.
            return StepEffects { broken: effects.broken, ..self.end(End::Kill, SECOND, now) };
        }
        // Retry the start after a second, as a service manager would.
        self.replace_disk(self.disk.kill());
        let start = Timer::Start { life: self.incarnation };
        effects.alarms.push((now + SECOND, start));
        effects
    }

    fn is_alone(&self) -> bool {
        !self.config.server.names_other_controllers()
    }

    /// Stops the broker gracefully. If a controlled shutdown is needed, the process keeps running until that has
    /// finished.
    pub fn stop(&mut self, down: Micros, now: Micros) -> StepEffects {
        let mut step = Step::default();
        if let Some(process) = &mut self.process
            && process.begin_controlled_shutdown(&self.clock, now, &mut step)
        {
            self.shutdown_downtime = Some(down);
            return self.finish_step(step, now);
        }
        self.end(End::Stop, down, now)
    }

    /// Terminates the broker process as `end` specifies, and schedules its restart after the downtime `down`.
    pub fn end(&mut self, end: End, down: Micros, now: Micros) -> StepEffects {
        let mut effects = StepEffects::default();
        let end = match end {
            End::Kill if self.has_failing_sync() => End::PowerCut { seed: self.random.draw() },
            other => other,
        };
        let was_running = self.process.is_some();
        let lied = self.has_failing_sync();
        self.take_down(end, now, &mut effects);
        if was_running || matches!(end, End::PowerCut { .. }) {
            effects.ended = Some(Ended { end, why: None, lied });
        }
        let start = now + down + self.random.around(START_TIME);
        effects.alarms.push((start, Timer::Start { life: self.incarnation }));
        effects
    }

    fn take_down(&mut self, end: End, now: Micros, effects: &mut StepEffects) {
        let doom = self.planned_crash.take();
        let todos = std::mem::take(&mut self.tasks).into_values().map(|task| *task);
        let process = self.process.take();
        match end {
            End::Stop => {
                let mut step = Step::default();
                if let Some(process) = process
                    && let Err(error) = process.stop(todos.collect(), &self.clock, now, &mut step)
                {
                    // A failed stop is expected if the error names a deliberately damaged file: a log that cannot be
                    // opened keeps its log directory from getting a clean shutdown marker.
                    let is_named =
                        |file: &PathBuf| error.contains(&format!("{} is damaged", file.display()));
                    if self.is_disk_healthy()
                        && !self.disk.lost_power()
                        && !self.decayed_files.iter().any(is_named)
                    {
                        effects.broken.push(("a sound broker stops cleanly", error.clone()));
                    }
                    self.start_error = Some(error);
                }
                effects.outputs.append(&mut step.outputs);
                if self.disk.lost_power() {
                    // A scheduled crash interrupted the shutdown, so keep only the disk contents that survive that kind
                    // of crash.
                    match doom {
                        Some((End::PowerCut { seed }, _)) => {
                            self.replace_disk(power::cut(&self.disk, seed));
                        }
                        _ => self.replace_disk(self.disk.kill()),
                    }
                } else if self.has_failing_sync() {
                    // Treat the stop as a power cut, because a clean shutdown marker written after a failed sync must
                    // not be trusted.
                    self.replace_disk(power::cut(&self.disk, self.random.clone().draw()));
                } else {
                    self.replace_disk(self.disk.kill());
                }
            }
            // Capture the disk before the process is dropped, because its destructors would clean up.
            End::Kill => self.replace_disk(self.disk.kill()),
            End::PowerCut { seed } => self.replace_disk(power::cut(&self.disk, seed)),
        }
        self.incarnation += 1;
        self.paused_until = 0;
        self.shutdown_downtime = None;
    }

    /// Replaces the machine's disk with `disk`, which the next broker process will use. The capacity limit carries
    /// over, so a full disk stays full.
    fn replace_disk(&mut self, disk: MemoryDisk) {
        // Drop the submitted tasks, because they keep the old disk alive.
        while self.disk.take_submitted().is_some() {}
        let capacity = self.capacity;
        disk.plan_failures(|plan| plan.capacity_bytes = capacity);
        self.failed_syncs = self.failed_syncs();
        self.failing_sync = None;
        self.disk = disk;
        self.has_reported_failure = false;
    }

    /// Reports a broker's I/O failures as invariant violations, if no fault was injected into its disk.
    fn check_failures(&mut self, step: &Step, effects: &mut StepEffects) {
        if !self.is_disk_healthy() {
            return;
        }
        // Ignore failures that name a deliberately damaged log. Retention deletes nothing from such a log, and reports
        // that as a failure.
        let is_damaged = |failure: &str| {
            let is_named =
                |one: &Damage| failure.contains(&format!("/{}-{}", one.topic, one.partition));
            failure.contains("/victim-") || self.decayed.iter().any(is_named)
        };
        for failure in step.failures.iter().filter(|failure| !is_damaged(failure)) {
            effects.broken.push(("a sound disk does what it is asked to", failure.clone()));
        }
        let failed = self.process.as_ref().and_then(Process::failed_log_dir);
        if let Some(error) = failed.filter(|_| !self.has_reported_failure) {
            self.has_reported_failure = true;
            effects.broken.push(("a sound folder does not fail", error));
        }
    }

    /// Processes the results of a step, including a crash in the middle of it.
    fn finish_step(&mut self, mut step: Step, now: Micros) -> StepEffects {
        self.peaks.record_open_files(self.disk.open_files_count());
        let mut effects = StepEffects::default();
        if self.disk.lost_power() {
            // The broker crashed during the step, so the step's outputs are discarded.
            let (end, down) = self.planned_crash.unwrap_or((End::Kill, SECOND));
            return self.end(end, down, now);
        }
        for (delay, task) in std::mem::take(&mut step.tasks) {
            let delay = match &task {
                ScheduledTask::DiskTask(..)
                | ScheduledTask::ControllerJob(_)
                | ScheduledTask::Snapshot(_) => {
                    let slow = self.slow_until > now;
                    self.random.around(if slow { SLOW_SYNC_TIME } else { SYNC_TIME })
                }
                // A slow disk delays commands, because the controller must write its decisions first.
                ScheduledTask::Commands if self.slow_until > now && self.is_alone() => {
                    self.random.below(SLOW_COMMANDS_TIME)
                }
                _ => delay,
            };
            self.task_number += 1;
            self.tasks.insert(self.task_number, Box::new(task));
            let timer = Timer::Todo { life: self.incarnation, number: self.task_number };
            effects.alarms.push((now.saturating_add(delay), timer));
        }
        let last = step.outputs.iter().find(|output| {
            matches!(output, Output::Dies(_) | Output::Refuses(_) | Output::Stopped)
        });
        match last {
            Some(Output::Refuses(reason)) => return self.handle_failed_start(reason.clone(), now),
            Some(Output::Stopped) => {
                let down = self.shutdown_downtime.take().unwrap_or(SECOND);
                let mut ended = self.end(End::Stop, down, now);
                effects.outputs = step.outputs;
                effects.outputs.append(&mut ended.outputs);
                return StepEffects { outputs: effects.outputs, ..ended };
            }
            _ => {}
        }
        let dies = last.and_then(|output| match output {
            Output::Dies(reason) => Some(reason.clone()),
            _ => None,
        });
        if let Some(reason) = dies {
            // The broker exits because a sync has failed. Simulate a power cut, to discard any data that is in the page
            // cache but not on disk.
            let seed = self.random.draw();
            let mut effects = self.end(End::PowerCut { seed }, 3 * SECOND, now);
            if let Some(ended) = &mut effects.ended {
                ended.why = Some(reason);
            }
            return effects;
        }
        self.check_failures(&step, &mut effects);
        self.replies.append(&mut step.replies);
        effects.broken.append(&mut step.broken);
        effects.outputs = step.outputs;
        effects.facts = step.events;
        effects.raft_messages = step.raft_messages;
        effects.observed = step.observed;
        effects
    }
}
