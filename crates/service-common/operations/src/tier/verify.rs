//! Has the brokers read and check each stored object. Each broker checks one segment at a time.

use super::{explained, request, status, unsigned};
use crate::Error;
use crate::layout::unless_deleted;
use futures_util::future::join_all;
use headwater_client::AdminClient;
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::TierRequest;
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The result of a check.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Verified {
    /// The number of partitions.
    pub partitions: usize,
    /// The number of sound segments.
    pub segments: u64,
    /// The size of their objects.
    pub bytes: u64,
    /// Each names a partition, and a missing or damaged object or a gap.
    pub problems: Vec<String>,
}

/// Downloads and checks all remote segments. `progress` gets the bytes so far. It needs ALTER on the cluster.
///
/// # Errors
/// Those of [`status()`], or the store cannot be used, or a segment takes longer than the client's timeout.
pub async fn verify(
    admin: &AdminClient,
    topics: &[String],
    mut progress: impl FnMut(u64),
) -> Result<Verified, Error> {
    let found = status(admin, topics).await?;
    let mut queues: BTreeMap<BrokerId, Vec<(String, TierRequest)>> = BTreeMap::new();
    for one in found.partitions.iter().rev() {
        // Any broker can check a partition that has no leader.
        let broker = one.leader.or(found.brokers.first().map(|it| it.broker)).unwrap_or_default();
        let mut first = request(action::VERIFY, std::slice::from_ref(&one.topic));
        first.partition = one.partition;
        let name = format!("{}-{}", one.topic, one.partition);
        queues.entry(BrokerId(broker)).or_default().push((name, first));
    }
    let mut verified = Verified { partitions: found.partitions.len(), ..Verified::default() };
    let mut problems = BTreeSet::new();
    while !queues.is_empty() {
        let mut asked = Vec::new();
        for (&broker, queue) in &queues {
            if let Some((_, next)) = queue.last() {
                asked.push(admin.tier(broker, next.clone()));
            }
        }
        let outcomes = join_all(asked).await;
        for (queue, outcome) in queues.values_mut().zip(outcomes) {
            let Some((name, mut next)) = queue.pop() else { continue };
            let Some(response) = unless_deleted(outcome).map_err(explained)? else { continue };
            verified.segments += u64::from(response.verified_bytes > 0);
            verified.bytes = verified.bytes.saturating_add(unsigned(response.verified_bytes));
            let told = response.topics.iter().flat_map(|topic| &topic.partitions);
            problems
                .extend(told.filter_map(|it| Some(format!("{name}: {}", it.problem.as_ref()?))));
            if response.next_offset > next.offset {
                next.offset = response.next_offset;
                queue.push((name, next));
            }
        }
        queues.retain(|_, queue| !queue.is_empty());
        progress(verified.bytes);
    }
    Ok(Verified { problems: problems.into_iter().collect(), ..verified })
}
