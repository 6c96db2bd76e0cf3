//! Looks up, in the remote tier, the offset at which a new replica should start its local log. The follower polls until
//! the result is ready.

use super::Tier;
use super::pool::Pool;
use bytes::Bytes;
use headwater_node::RemoteLookup;
use headwater_tier::{Error, RemoteLocation, replica_start};
use headwater_types::Offset;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The maximum number of concurrent lookups of a new replica's start offset.
const LOOKUPS_MAX: usize = 4;
/// How long a finished lookup's result is kept for the follower to collect.
const KEPT_MS: u64 = 60_000;

/// A start offset, and the producer snapshot at that offset.
type Start = (Offset, Option<Bytes>);

#[derive(Default)]
pub(super) struct ReplicaStarts {
    lookups: Mutex<BTreeMap<RemoteLocation, Lookup>>,
    pool: Pool,
}

enum Lookup {
    Running,
    Ended { result: Result<Start, Error>, at_ms: u64 },
}

impl Tier {
    pub(super) fn look_up_replica_start(
        &self,
        location: &RemoteLocation,
        leaders_start: Offset,
    ) -> RemoteLookup<Start> {
        let mut lookups = self.replica_starts.lookups.lock();
        match lookups.insert(location.clone(), Lookup::Running) {
            Some(Lookup::Running) => return RemoteLookup::Pending,
            // The offset found earlier is now below the leader's start offset, so start a new lookup.
            Some(Lookup::Ended { result: Ok((start, _)), .. }) if start < leaders_start => {}
            Some(Lookup::Ended { result, .. }) => {
                lookups.remove(location);
                return result.map_or_else(RemoteLookup::Failed, RemoteLookup::Ready);
            }
            None => {}
        }
        drop(lookups);
        let location = location.clone();
        self.run(&self.replica_starts.pool, LOOKUPS_MAX, move |tier| {
            let (topic, partition) = (&*location.topic, location.partition.0);
            let mut skipped = |error: Error| {
                tier.count_error("read", &error);
                tracing::error!(topic, partition, %error, "a new replica skips a producer snapshot");
            };
            let result = tier
                .store()
                .and_then(|store| replica_start(&**store, &location, leaders_start, &mut skipped));
            if let Err(error) = &result {
                tier.count_error("read", error);
                if tier.should_log("failed starts of tiered replicas") {
                    tracing::error!(topic, partition, %error, "a new replica waits for the remote tier");
                }
            }
            let ended = Lookup::Ended { result, at_ms: tier.now_ms() };
            tier.replica_starts.lookups.lock().insert(location, ended);
        });
        RemoteLookup::Pending
    }

    pub(super) fn tick_replica_starts(&self) {
        let now_ms = self.now_ms();
        self.replica_starts.lookups.lock().retain(|_, lookup| match lookup {
            Lookup::Running => true,
            Lookup::Ended { at_ms, .. } => now_ms < *at_ms + KEPT_MS,
        });
    }
}
