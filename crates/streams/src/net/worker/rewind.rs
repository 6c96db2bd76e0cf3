//! Takes a task's offsets back if their logs have lost records that the task had read. New records have those offsets
//! now, and the task must not skip them.

use super::running::Source;
use crate::net::StreamsError;
use headwater_client::{AdminClient, Client, Disposition};
use headwater_consumer::{Checkpoint, Isolation, Verdict};

/// Compares the last record of each source with its log.
pub(super) async fn check(client: &Client, sources: &mut [Source]) -> Result<(), StreamsError> {
    for source in sources {
        let (Some(committed), Some(own), Some(record)) =
            (source.next, source.metadata.next, source.metadata.record)
        else {
            continue;
        };
        let topic = source.partition.topic.to_string();
        // Only a mirror and a restore lower an offset. Any other change is a reset by a tool that keeps the metadata.
        if committed > own || (committed < own && !is_inherited(client, topic, &record).await?) {
            source.metadata.record = None;
            if committed < own {
                source.metadata.processed.truncate(committed);
            }
            continue;
        }
        let divergence = record.divergence_before(client, &source.partition, own).await?;
        if divergence.is_none() && committed == own && source.identity == Some(record.identity()) {
            continue;
        }
        let verdict = record.verify(client, &source.partition, Isolation::ReadUncommitted).await?;
        if matches!(verdict, Verdict::OtherCluster | Verdict::OtherTopic) {
            source.metadata.record = None;
            if committed < own {
                source.metadata.processed.truncate(committed);
            }
            continue;
        }
        // An ordinary election between a record and its transaction marker also ends the epoch before the offset.
        let divergence = divergence.filter(|it| it.is_certain || verdict == Verdict::Diverged);
        // A mirror lowers an offset to the end that it has at that moment, and may copy more records afterwards.
        let is_exact = divergence.map_or(verdict == Verdict::Valid, |it| it.is_certain);
        let position = if is_exact { own } else { committed };
        let end = divergence.map_or(i64::MAX, |it| it.offset);
        source.next = Some(position.min(end));
        if verdict == Verdict::Diverged || divergence.is_some() {
            source.metadata.processed.truncate(divergence.map_or(position, |it| it.offset));
            (source.metadata.record, source.committed, source.is_rewound) = (None, None, true);
            tracing::warn!(
                partition = %source.partition,
                from = own,
                to = position.min(end),
                "rewinding an input, because its log has lost records that the task had read"
            );
        }
    }
    Ok(())
}

/// Whether the record was written before a cut-over, a failback or a restore made the topic writable in this cluster.
async fn is_inherited(
    client: &Client,
    topic: String,
    record: &Checkpoint,
) -> Result<bool, StreamsError> {
    let origins = match AdminClient::on(client.clone()).mirror_origins(&[topic]).await {
        Err(error) if error.disposition() == Disposition::Fatal => return Ok(false),
        origins => origins?,
    };
    Ok(record.leader_epoch().is_some_and(|epoch| origins.values().any(|it| it.is_inherited(epoch))))
}
