//! The state that the `Mirror` API shares with the shell's mirror tasks: probes (queries) of a source cluster, progress
//! and diagnostics.
//!
//! The node reads no other cluster itself. Nothing here is stored, because the tasks report it again after a restart.

use super::mirror_verifications::MirrorVerifications;
use crate::MirrorPosition;
use crate::outbox::{Outbox, Wake};
use headwater_metadata::command::CommandError;
use headwater_metadata::extension::MirrorSettings;
use headwater_protocol::extension::recovery::Step;
use headwater_types::{EndOffset, Ticket, TopicPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// The maximum number of requests that wait for a probe of a source cluster.
const PROBES_MAX: usize = 8;

/// A diagnostic message about a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorDiagnostic {
    /// The kind of diagnostic: a constant from `headwater_protocol::extension::mirror::finding`.
    pub kind: &'static str,
    /// The topic, group or user that the diagnostic is about, if any.
    pub subject: String,
    /// A message for the operator. It never contains credentials or other secrets.
    pub message: String,
    /// Whether the problem prevents a cut-over or a new mirror from working.
    pub is_blocker: bool,
}

/// The mirroring progress of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorProgress {
    /// The position of the local log.
    pub position: MirrorPosition,
    /// The source's last known high watermark.
    pub source_end: Option<EndOffset>,
    /// When the source last answered, on the monotonic clock.
    pub contact_ms: Option<u64>,
    /// The rate at which the lag shrinks. It is negative while the lag grows.
    pub offsets_per_second: i64,
}

/// A query to a mirror's source cluster. A client's request waits for the result.
#[derive(Debug)]
pub struct MirrorProbe {
    /// The mirror's name. The mirror may not have been created yet.
    pub name: String,
    /// All of the mirror's settings.
    pub settings: MirrorSettings,
    /// Whether the probe also returns the source's topics and diagnostics, rather than only its cluster id.
    pub is_thorough: bool,
    /// Whether the settings are those of a new mirror, and not a change to an existing one.
    pub is_creation: bool,
    /// Whether the probe only checks that the source can be fenced.
    pub checks_fence: bool,
    /// The failed topics of an existing mirror whose recovery the probe plans.
    pub recovering: Vec<String>,
    /// Identifies the waiting request. The shell passes it to [`SharedMirrorState::complete_probe`].
    pub ticket: Ticket,
}

/// The answer to a [`MirrorProbe`].
#[derive(Clone, Debug, Default)]
pub struct MirrorProbeResult {
    /// The id of the cluster that has answered.
    pub source_cluster_id: String,
    /// The source topics that the mirror includes, each with its partition count.
    pub topics: Vec<(String, i32)>,
    /// The diagnostics that the probe produced.
    pub diagnostics: Vec<MirrorDiagnostic>,
    /// The planned steps of a recovery, each with its topic.
    pub recovery: Vec<(String, Step)>,
}

#[derive(Default)]
struct Probes {
    queued: Vec<MirrorProbe>,
    /// The requests that wait for a probe, whether it is queued or the shell has taken it.
    waiting: BTreeSet<Ticket>,
}

/// The state that a node's requests share with its mirror tasks.
#[derive(Default)]
pub struct SharedMirrorState {
    /// The comparisons that `headwater mirror verify` has started on this broker.
    pub verifications: MirrorVerifications,
    wake: OnceLock<Box<dyn Fn() + Send + Sync>>,
    probes: Mutex<Probes>,
    progress: Mutex<BTreeMap<TopicPartition, MirrorProgress>>,
    source_problems: Mutex<BTreeMap<String, String>>,
    /// The diagnostics of each mirror, with the start time of the sync task's pass that produced them.
    diagnostics: Mutex<BTreeMap<String, (Vec<MirrorDiagnostic>, u64)>>,
}

impl SharedMirrorState {
    /// Sets the callback that wakes the broker's mirror tasks when this state changes. Calls after the first are
    /// ignored.
    pub fn on_change(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.wake.get_or_init(|| wake);
    }

    /// Tells the shell that a query of a source cluster was queued or the metadata image has changed.
    pub fn notify(&self) {
        if let Some(wake) = self.wake.get() {
            wake();
        }
    }

    /// Queues a query about a source cluster. Returns `false` if too many are already pending.
    pub(crate) fn queue_probe(&self, probe: MirrorProbe) -> bool {
        let mut probes = self.probes.lock();
        if probes.waiting.len() >= PROBES_MAX {
            return false;
        }
        probes.waiting.insert(probe.ticket);
        probes.queued.push(probe);
        drop(probes);
        self.notify();
        true
    }

    /// Withdraws a request's probe of a source cluster, because the request no longer waits for the result.
    pub(crate) fn withdraw_probe(&self, ticket: Ticket) {
        let mut probes = self.probes.lock();
        probes.waiting.remove(&ticket);
        probes.queued.retain(|probe| probe.ticket != ticket);
    }

    /// Takes the queued probes of source clusters. The shell runs each one and passes its result to
    /// [`complete_probe`](Self::complete_probe).
    pub fn take_probes(&self) -> Vec<MirrorProbe> {
        std::mem::take(&mut self.probes.lock().queued)
    }

    /// Resumes the request that waits for a probe, with the probe's outcome.
    pub fn complete_probe(
        &self,
        ticket: Ticket,
        outcome: Result<MirrorProbeResult, CommandError>,
        out: &mut Outbox,
    ) {
        out.resume(ticket, Wake::MirrorProbed(Box::new(outcome)));
    }

    /// Records the mirroring progress of a partition that this broker leads. `partition` has the topic id of this
    /// cluster, not of the source.
    pub fn set_progress(&self, partition: TopicPartition, progress: MirrorProgress) {
        self.progress.lock().insert(partition, progress);
    }

    /// The most recently recorded mirroring progress of a partition.
    pub fn progress(&self, partition: TopicPartition) -> Option<MirrorProgress> {
        self.progress.lock().get(&partition).copied()
    }

    /// Drops the progress of the partitions that `keep` rejects. `keep` must not use this `SharedMirrorState`.
    pub fn retain_progress(&self, mut keep: impl FnMut(TopicPartition) -> bool) {
        self.progress.lock().retain(|&partition, _| keep(partition));
    }

    /// Records why the mirror's fetcher cannot read the source cluster. `None` clears the problem.
    pub fn set_source_problem(&self, mirror: &str, problem: Option<String>) {
        let mut problems = self.source_problems.lock();
        match problem {
            Some(problem) => problems.insert(mirror.to_owned(), problem),
            None => problems.remove(mirror),
        };
    }

    /// Why the fetcher cannot read the source.
    pub(crate) fn source_problem(&self, mirror: &str) -> Option<String> {
        self.source_problems.lock().get(mirror).cloned()
    }

    /// Replaces the diagnostics of the mirror's sync task. `at_ms` is the monotonic time when the pass that produced
    /// them began.
    pub fn set_diagnostics(&self, mirror: &str, diagnostics: Vec<MirrorDiagnostic>, at_ms: u64) {
        self.diagnostics.lock().insert(mirror.to_owned(), (diagnostics, at_ms));
    }

    /// The diagnostics of the mirror's sync task, if this broker runs it.
    pub fn diagnostics(&self, mirror: &str) -> Vec<MirrorDiagnostic> {
        self.timed_diagnostics(mirror).map(|(diagnostics, _)| diagnostics).unwrap_or_default()
    }

    /// Like `diagnostics`, but also returns the start time of the sync pass that produced them.
    pub(crate) fn timed_diagnostics(&self, mirror: &str) -> Option<(Vec<MirrorDiagnostic>, u64)> {
        self.diagnostics.lock().get(mirror).cloned()
    }

    /// Drops a mirror's diagnostics when its sync task ends on this broker.
    pub fn clear_diagnostics(&self, mirror: &str) {
        self.diagnostics.lock().remove(mirror);
    }
}
