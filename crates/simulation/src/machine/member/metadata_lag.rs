//! Reports to the node whether a full or hung disk has made it fall behind the metadata log, as the broker's shell
//! does.

use super::{Member, Stage};
use headwater_node::quorum::{QuorumSource, QuorumStatus};
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether a simulated node has fallen behind the metadata log. The node sees no other quorum state.
#[derive(Debug, Default)]
pub(crate) struct MetadataLag(AtomicBool);

impl MetadataLag {
    /// Recomputes whether the node has fallen behind: its controller is stalled or its disk hangs, and it has not
    /// applied all committed metadata.
    pub fn update(&self, member: &Member) {
        let is_behind = matches!(&member.stage, Stage::Voting(driver)
            if (driver.stalled().is_some() || member.probe.health.hangs())
                && driver.quorum().high_watermark > driver.image().position().end);
        self.0.store(is_behind, Ordering::Relaxed);
    }
}

impl QuorumSource for MetadataLag {
    fn status(&self) -> QuorumStatus {
        QuorumStatus::default()
    }

    fn is_left_behind(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
