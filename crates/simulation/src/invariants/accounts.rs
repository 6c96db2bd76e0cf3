//! Invariants on a broker's resources: its queues, sessions and files.

use super::{Invariant, Observation};
use headwater_controller::storage::METADATA_TOPIC;
use headwater_metadata::image::PartitionImage;
use headwater_metadata::limits::RECOVERY_EPOCH_JUMP;
use std::path::Path;

/// A broker's usage of one resource, and its limit.
#[derive(Clone, Copy, Debug)]
pub struct ResourceUsage {
    /// The name of the resource.
    pub name: &'static str,
    /// How much of the resource the broker currently uses.
    pub held: u64,
    /// The upper limit for `held`.
    pub bound: u64,
}

/// Checks that a broker's queues, sessions, journal and open files stay within their limits.
#[derive(Debug)]
pub struct BoundedAccounts;

impl Invariant for BoundedAccounts {
    fn rule(&self) -> &'static str {
        "a broker holds no more than its bounds allow"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Holds { broker, account: ResourceUsage { name, held, bound } } =
            *observation
        else {
            return None;
        };
        (held > bound).then(|| format!("broker {broker} has {held} {name}, and may have {bound}"))
    }
}

/// Checks that no parked request has leaked. Once the workload has ended and the cluster has recovered, each one must
/// have a client that waits for its response.
#[derive(Debug)]
pub struct NoTicketHeld;

impl Invariant for NoTicketHeld {
    fn rule(&self) -> &'static str {
        "a ticket is held by a request that waits"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Rests { broker, parked, in_flight, .. } = *observation else {
            return None;
        };
        (parked > in_flight).then(|| {
            format!(
                "broker {broker} has parked {parked} requests, and {in_flight} are not answered"
            )
        })
    }
}

/// Once the workload has ended and the cluster has recovered, a disk holds each replica of its broker once, and no
/// replica that is deleted or assigned elsewhere. No future replica is left from a move, and no index without its
/// segment.
#[derive(Debug)]
pub struct NoOrphans;

impl Invariant for NoOrphans {
    fn rule(&self) -> &'static str {
        "no file is left that belongs to nothing"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::Rests { broker, image, files, .. } = *observation else { return None };
        let mut homes = std::collections::BTreeMap::new();
        let orphan = files.iter().find(|file| {
            let Some(folder) = file.parent() else { return false };
            let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let Some((topic, index)) = name.rsplit_once('-') else { return false };
            let Ok(index) = index.parse() else { return index == "future" };
            let Some(topic) = image.topic_named(topic) else {
                return topic != METADATA_TOPIC && file.extension().is_some_and(|is| is == "log");
            };
            let state = topic.partition(headwater_types::PartitionIndex(index));
            let is_index = file.extension().is_some_and(|ending| ending == "index");
            // Accept a `.log.swap` file as an index's segment, because compaction gives the indexes their final names
            // before it renames the segment.
            let segments = ["log", "log.swap"].map(|ending| file.with_extension(ending));
            state.is_some_and(|state| {
                !state.replicas.contains(&broker) && !keeps_old_replicas(state)
            }) || *homes.entry(name).or_insert(folder) != folder
                || is_index && !segments.iter().any(|segment| files.contains(segment))
        });
        let orphan = orphan?;
        let name_of =
            |file: &'_ Path| file.parent().and_then(Path::file_name).map(ToOwned::to_owned);
        let first = files.iter().find(|file| name_of(file) == name_of(orphan))?;
        Some(format!(
            "broker {broker} has {}; the first file of its partition is {}",
            orphan.display(),
            first.display()
        ))
    }
}

/// Whether a replica that was reassigned away may still be the best copy: the partition has no leader, or the metadata
/// was recovered and may be stale.
fn keeps_old_replicas(state: &PartitionImage) -> bool {
    state.leader.is_none() || state.leader_epoch.0 >= RECOVERY_EPOCH_JUMP
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::image::Image;
    use headwater_types::BrokerId;

    const ONE: BrokerId = BrokerId(1);

    #[test]
    fn a_bound_may_be_reached_but_not_exceeded() {
        let broken = [4, 5].map(|held| {
            let usage = ResourceUsage { name: "sessions", held, bound: 4 };
            BoundedAccounts.see(&Observation::Holds { broker: ONE, account: usage }).is_some()
        });
        assert_eq!(broken, [false, true]);
    }

    #[test]
    fn deleted_topics_future_replicas_and_leaked_parked_requests_are_reported_at_rest() {
        let image = Image::default();
        let kept = ["/logs-0/meta.properties", "/logs-0/t-0.7-delete/0.log"].map(|path| (path, 1));
        let left = ["/logs-0/gone-0/0.log", "/logs-0/t-0.7-future/0.log"].map(|path| (path, 2));
        let broken = [kept, left].map(|pair| {
            pair.map(|one| {
                let (files, parked) = ([one.0.into()].into(), one.1);
                let observation = Observation::Rests {
                    broker: ONE,
                    image: &image,
                    files: &files,
                    parked,
                    in_flight: 1,
                };
                (NoOrphans.see(&observation).is_some(), NoTicketHeld.see(&observation).is_some())
            })
        });
        assert_eq!(broken, [[(false, false); 2], [(true, true); 2]]);
    }
}
