//! Saves a copy of committed records before a follower truncates them. A leader lacks such records only after an
//! unclean election or the recovery of a quorum, and this replica may have the last copy.

use crate::events::{NodeEvent, TruncatedRecords};
use crate::partition::Partition;
use headwater_log::Log;
use headwater_metadata::config::TopicConfig;
use headwater_metadata::limits::RECOVERY_EPOCH_JUMP;
use headwater_replication::Follower;
use headwater_types::{EndOffset, Now};

impl Partition {
    /// Copies and reports the records from `end` on before they are truncated, if they may be committed. A failed copy
    /// does not block the truncation, because the partition may need this replica to take writes.
    pub(in crate::partition) fn back_up_committed(
        &self,
        log: &Log,
        end: EndOffset,
        follower: &Follower,
        config: &TopicConfig,
        now: Now,
    ) {
        let first = end.next().max(log.log_start());
        let high_watermark = follower.high_watermark();
        // Also back up records that predate a quorum recovery, even above the high watermark. After a crash the high
        // watermark comes from the last checkpoint, so later records may be committed too.
        let is_from_before_recovery = log.epoch_of(first).is_some_and(|epoch| {
            epoch.0 / RECOVERY_EPOCH_JUMP < follower.epoch().0 / RECOVERY_EPOCH_JUMP
        });
        let may_be_committed = high_watermark.covers(first)
            || is_from_before_recovery
            || config.unclean_leader_election_enable;
        if may_be_committed && log.log_end().covers(first) {
            let kept = log.keep_aside(first, now.wall_ms).map_err(|error| error.to_string());
            let (replica, end) = (self.replica(), log.log_end());
            self.broker.events.record(NodeEvent::RecordsTruncated(TruncatedRecords {
                replica,
                first,
                end,
                high_watermark,
                kept,
            }));
        }
    }
}
