//! Plays the worker's part for a sink that keeps its own offsets.

use crate::internal::Checkpoints;
use crate::{Error, Origin, SinkPosition, SinkStart, SinkTask, StartReason, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
struct Numbered;

impl Checkpoints for Numbered {
    fn after(&self, offset: i64) -> Option<String> {
        position(offset + 1).checkpoint
    }
}

/// The position before an offset. Its checkpoint is `before-OFFSET`.
pub fn position(next: i64) -> SinkPosition {
    SinkPosition::new(next, Some(format!("before-{next}")))
}

/// An origin whose [`position`](Origin::position) is `position(offset + 1)`.
pub fn origin(topic: &str, partition: i32, offset: i64) -> Origin {
    Origin::new(topic, partition, offset).with_checkpoints(Arc::new(Numbered))
}

/// Opens partitions as the worker does, and returns the positions that the sink had stored.
///
/// With [`StartReason::Continued`] a partition starts at its stored offset. Otherwise, or without one, it starts at 0.
///
/// # Errors
/// The errors of the task.
pub async fn open(
    task: &mut dyn SinkTask,
    partitions: &[TopicPartition],
    reason: StartReason,
) -> Result<BTreeMap<TopicPartition, SinkPosition>, Error> {
    let stored = task.positions(partitions).await?;
    let start = |partition: &TopicPartition| {
        let kept =
            stored.get(partition).filter(|it| it.next >= 0 && reason == StartReason::Continued);
        (partition.clone(), SinkStart::new(position(kept.map_or(0, |it| it.next)), reason))
    };
    task.resume(&partitions.iter().map(start).collect()).await?;
    Ok(stored)
}
