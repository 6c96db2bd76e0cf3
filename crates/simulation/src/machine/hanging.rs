//! Simulates a hung disk. Work that needs the disk is deferred until the hang ends.

use super::{Machine, Timer};

impl Machine {
    /// Makes the disk hang until `release_disk` is called.
    pub(crate) fn hang_disk(&mut self) {
        self.held = Some(Vec::new());
    }

    /// Ends the hang. Returns the timers of the work that was blocked.
    pub(crate) fn release_disk(&mut self) -> Vec<Timer> {
        self.held.take().unwrap_or_default()
    }

    /// Whether this machine's controller leads the quorum. `None` unless the controller is running and its disk hangs.
    pub(crate) fn leads_while_hanging(&mut self) -> Option<bool> {
        self.held.as_ref()?;
        Some(self.process.as_mut()?.member()?.leads_quorum())
    }

    /// Defers a timer if its task needs the hung disk, and returns whether it did. Also makes the node's disk health
    /// probe hang for as long as the disk does.
    pub(super) fn defer_if_hung(&mut self, timer: Timer) -> bool {
        if let Some(member) = self.process.as_mut().and_then(|process| process.member()) {
            member.probe.hangs = self.held.is_some();
        }
        let (Some(held), Timer::Todo { number, .. }) = (&mut self.held, timer) else {
            return false;
        };
        let waits = self.tasks.get(&number).is_some_and(|task| task.is_work());
        held.extend(waits.then_some(timer));
        waits
    }
}
