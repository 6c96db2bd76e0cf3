//! Detects a hung disk on the machine, as the real broker does.

use crate::agenda::Micros;
use headwater_controller::{DiskHealth, DiskWatch};
use headwater_node::Node;
use std::time::Duration;

/// The health probe of a node's disk, and its result.
pub(crate) struct Probe {
    /// Whether the probe's disk operation is stuck. If not, it always completes before the next check.
    pub hangs: bool,
    /// The result of the last check.
    pub health: DiskHealth,
    watch: DiskWatch,
    checked_at: Micros,
}

impl Probe {
    pub fn new(node: &Node) -> Self {
        let watch =
            DiskWatch::new(Duration::from_millis(node.view().settings.disk_hang_timeout_ms));
        Self { hangs: false, health: DiskHealth::default(), watch, checked_at: 0 }
    }

    /// Checks the disk if that is due, and returns the latest result.
    pub fn check(&mut self, now: Micros) -> DiskHealth {
        if Duration::from_micros(now - self.checked_at) >= DiskWatch::CHECK_EVERY {
            self.checked_at = now;
            self.health = self.watch.check(self.hangs.then_some(0), None);
        }
        self.health
    }
}
