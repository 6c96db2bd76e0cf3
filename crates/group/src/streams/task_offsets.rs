//! The changelog offsets that a member reports for the state on its disk. They are only in memory, and a member sends
//! them again to a new coordinator.

use super::tasks::{Role, Task};
use crate::copy::copy_str;
use crate::memory::ENTRY_BYTES;
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, TaskOffset,
};
use std::collections::BTreeMap;

/// For each task, the sum of its changelogs' offsets. The tasks have the role [`Role::Active`].
pub(super) type Offsets = BTreeMap<Task, i64>;

/// A member's latest reports.
#[derive(Debug, Default)]
pub(super) struct TaskOffsets {
    /// How far the member's state has come.
    pub reached: Offsets,
    /// Where the changelogs end.
    pub ends: Offsets,
}

impl TaskOffsets {
    /// Each list of a heartbeat replaces the earlier one. An omitted list is unchanged.
    pub fn update(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if let Some(list) = &request.task_offsets {
            self.reached = parse(list);
        }
        if let Some(list) = &request.task_end_offsets {
            self.ends = parse(list);
        }
    }

    pub fn memory_bytes(&self) -> usize {
        stored_bytes(&self.reached) + stored_bytes(&self.ends)
    }

    /// The memory of a member's reports after a heartbeat.
    pub fn bytes_after(known: Option<&Self>, request: &StreamsGroupHeartbeatRequest) -> usize {
        let bytes = |sent: &Option<Vec<TaskOffset>>, known: Option<&Offsets>| match sent {
            Some(list) => list.iter().map(|it| entry_bytes(&it.subtopology_id)).sum(),
            None => known.map_or(0, stored_bytes),
        };
        bytes(&request.task_offsets, known.map(|it| &it.reached))
            + bytes(&request.task_end_offsets, known.map(|it| &it.ends))
    }
}

fn parse(list: &[TaskOffset]) -> Offsets {
    let entry = |it: &TaskOffset| {
        let subtopology = copy_str(&it.subtopology_id);
        (Task { role: Role::Active, subtopology, partition: it.partition }, it.offset)
    };
    list.iter().map(entry).collect()
}

fn stored_bytes(offsets: &Offsets) -> usize {
    offsets.keys().map(|task| entry_bytes(&task.subtopology)).sum()
}

/// An entry has its own copy of the subtopology id.
fn entry_bytes(subtopology: &str) -> usize {
    2 * ENTRY_BYTES + subtopology.len()
}
