//! Merges a write into a stored share state. For any order of writes, no record goes back to an earlier delivery
//! state or a lower delivery count.

use crate::state::{DeliveryState, ShareState, StateBatch};
use headwater_types::Offset;

/// Whether the batches are in ascending order, do not overlap, and have valid offsets and delivery counts.
pub(super) fn are_valid(batches: &[StateBatch]) -> bool {
    let mut last = Offset(-1);
    batches.iter().all(|batch| {
        let follows = last < batch.first && batch.first <= batch.last;
        last = batch.last;
        follows && last.0 < i64::MAX && batch.delivery_count >= 0
    })
}

/// Merges a write into the stored state. The result has the greater of the two start offsets and, for each offset from
/// there on, the more advanced delivery state. All batches must be valid.
pub(super) fn merge(stored: &ShareState, start: Offset, written: &[StateBatch]) -> ShareState {
    let start = stored.start.max(start);
    let mut batches = Vec::new();
    let mut lists = [stored.batches.iter().peekable(), written.iter().peekable()];
    let mut next = start.0;
    loop {
        let heads = lists.each_mut().map(|list| {
            while list.next_if(|batch| batch.last.0 < next).is_some() {}
            list.peek()
                .map(|batch| StateBatch { first: Offset(batch.first.0.max(next)), ..**batch })
        });
        let Some(mut winner) = heads.into_iter().flatten().max_by_key(precedence) else { break };
        // End the winning batch at the next batch boundary of either list, because the other list may take precedence
        // from there on.
        for head in heads.into_iter().flatten() {
            let last = if head.first > winner.first { Offset(head.first.0 - 1) } else { head.last };
            winner.last = winner.last.min(last);
        }
        next = winner.last.0 + 1;
        winner.append_to(&mut batches);
    }
    ShareState {
        state_epoch: stored.state_epoch,
        leader_epoch: stored.leader_epoch,
        start,
        delivery_complete_count: complete_count(&batches),
        batches,
    }
}

/// Ranks batches for the merge. The batch that begins first wins. At the same offset, the more advanced delivery state
/// wins.
fn precedence(batch: &StateBatch) -> (i64, bool, i16, DeliveryState) {
    (-batch.first.0, batch.state != DeliveryState::Available, batch.delivery_count, batch.state)
}

fn complete_count(batches: &[StateBatch]) -> i32 {
    let done = batches.iter().filter(|batch| {
        matches!(batch.state, DeliveryState::Acknowledged | DeliveryState::Archived)
    });
    let count: i64 = done.map(|batch| batch.last.0 - batch.first.0 + 1).sum();
    i32::try_from(count).unwrap_or(i32::MAX)
}
