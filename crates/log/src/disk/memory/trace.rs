//! Records a run's disk operations, so that a test can examine a crash at any moment without repeating the run.

use super::MemoryDisk;
use super::effect::{Fate, PendingEffect};
use super::image::Image;
use super::state::State;
use parking_lot::Mutex;
use std::sync::Arc;

/// A step of a [`Trace`].
#[derive(Clone, Debug)]
pub enum TraceStep {
    /// A change to a file or directory. It is not durable until it is synced.
    Effect(PendingEffect),
    /// A file was synced.
    FileSynced(u64),
    /// A directory was synced.
    FolderSynced(u64),
    /// A point in the trace that the caller labelled with [`MemoryDisk::mark`].
    Mark(u64),
}

/// A recording of a disk: its initial state, and every operation since then.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    durable: Image,
    pending: Vec<PendingEffect>,
    next_id: u64,
    pub(super) steps: Vec<TraceStep>,
}

impl Trace {
    pub(super) fn begin(state: &State) -> Self {
        Self {
            durable: state.durable.clone(),
            pending: state.pending.to_vec(),
            next_id: state.next_id,
            steps: Vec::new(),
        }
    }

    /// The steps, in order.
    pub fn steps(&self) -> &[TraceStep] {
        &self.steps
    }

    /// The disk's state before the first step.
    pub fn start(&self) -> Moment {
        Moment {
            durable: self.durable.clone(),
            pending: self.pending.clone(),
            // Skip all file and directory ids that the recorded steps may have allocated, so that the disk does not
            // reuse them after a simulated crash.
            next_id: self.next_id.saturating_add(self.steps.len() as u64),
        }
    }
}

/// The disk's state at one point of a trace, from which a test can simulate a crash.
#[derive(Clone, Debug)]
pub struct Moment {
    durable: Image,
    pending: Vec<PendingEffect>,
    next_id: u64,
}

impl Moment {
    /// Applies one step of the disk trace. A change becomes pending, and an fsync makes the changes that it covers
    /// durable.
    pub fn advance(&mut self, step: &TraceStep) {
        match step {
            TraceStep::Effect(effect) => self.pending.push(effect.clone()),
            TraceStep::FileSynced(file) => {
                make_durable(&mut self.pending, &mut self.durable, |effect| {
                    effect.file() == Some(*file)
                });
            }
            TraceStep::FolderSynced(dir) => {
                make_durable(&mut self.pending, &mut self.durable, |effect| {
                    effect.dirs().any(|of| of == *dir)
                });
            }
            TraceStep::Mark(_) => {}
        }
    }

    /// The unsynced disk operations, in order. A crash at this point may undo any of them.
    pub fn pending(&self) -> &[PendingEffect] {
        &self.pending
    }

    /// Returns the disk as it would be after a power loss at this point. `fates` gives the outcome of each pending
    /// effect in order, and any further effects are lost. Everything on the returned disk is durable.
    pub fn crash(&self, fates: &[Fate]) -> MemoryDisk {
        let mut image = self.durable.clone();
        for (effect, fate) in self.pending.iter().zip(fates) {
            image.apply(effect, *fate);
        }
        MemoryDisk::from_image(image, self.next_id)
    }

    /// The disk as the next process would find it after a kill now. A later crash may still undo the pending effects.
    pub fn kill(&self) -> MemoryDisk {
        let disk = self.crash(&[]);
        let mut state = disk.state.lock();
        for effect in &self.pending {
            state.current.apply(effect, Fate::Kept);
            state.pending.push(effect.clone());
        }
        drop(state);
        disk
    }
}

/// Makes the pending effects that match `concerns` durable, in order.
fn make_durable(
    pending: &mut Vec<PendingEffect>,
    durable: &mut Image,
    concerns: impl Fn(&PendingEffect) -> bool,
) {
    pending.retain(|effect| {
        let settled = concerns(effect);
        if settled {
            durable.apply(effect, Fate::Kept);
        }
        !settled
    });
}

impl MemoryDisk {
    /// Starts recording a trace.
    pub fn record(&self) {
        let mut state = self.state.lock();
        let trace = Trace::begin(&state);
        state.trace = Some(trace);
    }

    /// Labels the current point in the disk trace with `number`.
    pub fn mark(&self, number: u64) {
        if let Some(trace) = &mut self.state.lock().trace {
            trace.steps.push(TraceStep::Mark(number));
        }
    }

    /// Stops recording and returns the trace, which is empty if none was started.
    pub fn take_trace(&self) -> Trace {
        self.state.lock().trace.take().unwrap_or_default()
    }

    /// A hash of all names and contents on the disk.
    pub fn fingerprint(&self) -> u64 {
        self.state.lock().current.fingerprint()
    }

    pub(super) fn from_image(image: Image, next_id: u64) -> Self {
        Self { state: Arc::new(Mutex::new(State::from_image(image, next_id))) }
    }
}
