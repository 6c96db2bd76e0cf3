//! Divides a process's memory limit into budgets whose sum fits.
//!
//! Only the programs set a limit for the process. A broker that is embedded in another program has none, unless its
//! settings name one.

mod cgroup;

use cgroup::cgroup_limit;
use std::sync::OnceLock;

/// The part of a limit that code, threads and small caches take.
const BASE_BYTES: usize = 48 << 20;
/// The budgets share at least this much, however small the limit is.
const SHARED_BYTES_MIN: usize = 16 << 20;
/// The broker's part if services run in its process, in percent.
const BROKER_PERCENT: usize = 60;

static OF_PROCESS: OnceLock<Memory> = OnceLock::new();

/// A use of memory that clients control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// The replicas on a broker.
    Replicas,
    /// Group configs, and long values of topic configs.
    Configs,
    /// Partly received requests of an ordinary size.
    Frames,
    /// Partly received requests of several MiB. No batch may decompress to more either.
    HugeFrames,
    /// The decoded form of one request.
    Decoding,
    /// The response that is being built.
    Response,
    /// The clients' commands that wait for the controller.
    Commands,
    /// The metadata records since the last two snapshots.
    MetadataLog,
    /// The usage of client quotas.
    Quotas,
    /// Connections, with their waiting requests and unsent responses.
    Connections,
    /// The newest batches, and those that wait for the journal.
    RecentBatches,
    /// The chunks that were read from tiered storage.
    RemoteChunks,
    /// The keys that the log cleaner holds.
    Compaction,
    /// Groups, with their members and offsets.
    Groups,
    /// Transactional ids, with their partitions.
    Transactions,
    /// The producer ids that replicas remember.
    ProducerIds,
    /// The fetch sessions that clients request.
    FetchSessions,
    /// The fetch sessions that connections keep for other clients.
    ImplicitSessions,
    /// Share sessions.
    ShareSessions,
    /// The share partitions that a broker leads.
    SharePartitions,
    /// The delivery state at the share coordinator.
    ShareStates,
    /// The bodies of HTTP requests.
    HttpBodies,
    /// Parsed HTTP requests.
    HttpRequests,
    /// The part of parsed HTTP requests that only small ones may use.
    SmallHttpRequests,
    /// The state of push queries.
    PushQueries,
    /// The REST proxy's consumers.
    RestConsumers,
    /// The REST proxy's cache of encoders.
    RestEncoders,
    /// The connections of the HTTP servers.
    HttpConnections,
    /// The registry's subjects and schemas.
    Schemas,
    /// The configs, tasks and caches of connectors.
    Connectors,
    /// The SQL catalog and its persistent queries.
    PersistentQueries,
    /// The records that the console reads for its users.
    ConsoleReads,
}

/// The percentages of the broker's part. A tenth stays free for the allocator's overhead and for wrong estimates.
const OF_BROKER: [(Budget, usize); 21] = [
    (Budget::Replicas, 24),
    (Budget::Configs, 2),
    (Budget::Frames, 3),
    (Budget::HugeFrames, 7),
    (Budget::Decoding, 4),
    (Budget::Response, 5),
    (Budget::Commands, 1),
    (Budget::MetadataLog, 2),
    (Budget::Quotas, 1),
    (Budget::Connections, 12),
    (Budget::RecentBatches, 2),
    (Budget::RemoteChunks, 3),
    (Budget::Compaction, 2),
    (Budget::Groups, 8),
    (Budget::Transactions, 3),
    (Budget::ProducerIds, 3),
    (Budget::FetchSessions, 3),
    (Budget::ImplicitSessions, 1),
    (Budget::ShareSessions, 1),
    (Budget::SharePartitions, 2),
    (Budget::ShareStates, 1),
];

/// The percentages of the services' part. A tenth stays free here too.
const OF_SERVICES: [(Budget, usize); 11] = [
    (Budget::HttpBodies, 7),
    (Budget::HttpRequests, 18),
    (Budget::SmallHttpRequests, 4),
    (Budget::HttpConnections, 4),
    (Budget::PushQueries, 12),
    (Budget::PersistentQueries, 15),
    (Budget::RestConsumers, 8),
    (Budget::RestEncoders, 2),
    (Budget::Schemas, 6),
    (Budget::Connectors, 10),
    (Budget::ConsoleReads, 4),
];

/// The servers that run in a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Servers {
    /// A broker alone.
    Broker,
    /// Services without a broker.
    Services,
    /// A broker and services.
    Both,
}

/// A memory limit with its budgets. The default has no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    limit: Option<usize>,
    broker_bytes: usize,
    services_bytes: usize,
}

impl Memory {
    /// Divides a limit in bytes. A limit below 1 means none.
    pub fn new(limit: i64, servers: Servers) -> Self {
        let Some(limit) = usize::try_from(limit).ok().filter(|limit| *limit > 0) else {
            return Self::default();
        };
        let shared = limit.saturating_sub(BASE_BYTES).max(SHARED_BYTES_MIN);
        let broker_bytes = match servers {
            Servers::Broker => shared,
            Servers::Services => 0,
            Servers::Both => shared / 100 * BROKER_PERCENT,
        };
        Self { limit: Some(limit), broker_bytes, services_bytes: shared - broker_bytes }
    }

    /// Sets the limit of this process, from `setting` or else from its cgroup. Only the first call has an effect.
    pub fn limit_process(setting: Option<i64>, servers: Servers) {
        OF_PROCESS.get_or_init(|| Self::new(setting.or_else(cgroup_limit).unwrap_or(-1), servers));
    }

    /// The limit of this process.
    pub fn of_process() -> Self {
        OF_PROCESS.get().copied().unwrap_or_default()
    }

    /// The limit of a broker with this value of `memory.limit.bytes`. A program has included it in that of the process.
    pub fn of_broker(setting: Option<i64>) -> Self {
        let embedded = || Self::new(setting.unwrap_or(-1), Servers::Broker);
        OF_PROCESS.get().copied().unwrap_or_else(embedded)
    }

    /// The whole limit, in bytes.
    pub fn limit(self) -> Option<usize> {
        self.limit
    }

    /// The size of a budget, in bytes. It is `None` without a limit.
    pub fn bytes(self, budget: Budget) -> Option<usize> {
        self.limit?;
        let share = |table: &[(Budget, usize)], bytes: usize| {
            table.iter().find(|(one, _)| *one == budget).map(|(_, percent)| bytes / 100 * percent)
        };
        share(&OF_BROKER, self.broker_bytes).or_else(|| share(&OF_SERVICES, self.services_bytes))
    }

    /// Lowers a size to its budget.
    pub fn cap(self, budget: Budget, usual_bytes: usize) -> usize {
        self.cap_count(budget, 1, usual_bytes)
    }

    /// Lowers a count until that many items of `item_bytes` fit their budget. It leaves at least one.
    pub fn cap_count(self, budget: Budget, item_bytes: usize, usual_count: usize) -> usize {
        let fitting = self.bytes(budget).and_then(|bytes| bytes.checked_div(item_bytes));
        fitting.map_or(usual_count, |count| count.max(1).min(usual_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budgets_fit_the_limit() {
        for limit in [64 << 20, 256 << 20, 1 << 30, 1 << 40] {
            for servers in [Servers::Broker, Servers::Services, Servers::Both] {
                let memory = Memory::new(limit, servers);
                let all = OF_BROKER.iter().chain(&OF_SERVICES);
                let sum: usize = all.map(|(budget, _)| memory.bytes(*budget).unwrap()).sum();
                assert!(BASE_BYTES + sum / 9 * 10 <= limit as usize, "{memory:?}");
            }
        }
    }

    #[test]
    fn a_limit_only_lowers_the_usual_values() {
        for (limit, expected) in [(-1, 1_000), (0, 1_000), (1, 1), (148 << 20, 8), (1 << 40, 1_000)]
        {
            let memory = Memory::new(limit, Servers::Broker);
            assert_eq!(memory.cap_count(Budget::Groups, 1 << 20, 1_000), expected, "{limit}");
        }
    }
}
