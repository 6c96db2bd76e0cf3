//! The uses of memory, with their shares of a limit.

/// A use of memory that clients control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// The replicas on a broker.
    Replicas,
    /// Group configs, and long values of topic configs.
    Configs,
    /// Partly received requests of an ordinary size.
    Frames,
    /// Partly received requests of several MiB.
    HugeFrames,
    /// Batches that must be decompressed as a whole.
    Decompression,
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

/// How a budget takes part in the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Its share sizes a cache or a buffer, which nothing counts, so it lends nothing. Its accounts only borrow.
    Fixed,
    /// It counts memory that exists, so the process's resident memory includes it.
    Resident,
    /// The same, but a shortage takes its memory away. So it keeps its whole share, and may borrow longer than stored
    /// state, which would otherwise take over what it frees.
    Evictable,
    /// It counts memory that may be allocated later.
    Promised,
}

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub budget: Budget,
    pub name: &'static str,
    /// Its percentage of the broker's part, and of the services' part.
    pub percent: (usize, usize),
    pub kind: Kind,
    /// The percentage of its share that sizes caches and buffers. Nothing counts those, so it is not lent.
    pub buffers_percent: usize,
}

/// All budgets, in their declared order. A tenth of each part stays free for the allocator's overhead and for wrong
/// estimates.
pub(super) const BUDGETS: [Row; 33] = [
    broker(Budget::Replicas, "replicas", 24, Kind::Promised),
    broker(Budget::Configs, "configs", 2, Kind::Fixed),
    broker(Budget::Frames, "frames", 3, Kind::Fixed),
    broker(Budget::HugeFrames, "huge_frames", 7, Kind::Fixed),
    broker(Budget::Decompression, "decompression", 0, Kind::Fixed),
    broker(Budget::Decoding, "decoding", 4, Kind::Fixed),
    broker(Budget::Response, "response", 5, Kind::Fixed),
    broker(Budget::Commands, "commands", 1, Kind::Promised),
    broker(Budget::MetadataLog, "metadata_log", 2, Kind::Fixed),
    broker(Budget::Quotas, "quotas", 1, Kind::Fixed),
    broker(Budget::Connections, "connections", 12, Kind::Evictable),
    broker(Budget::RecentBatches, "recent_batches", 2, Kind::Fixed),
    broker(Budget::RemoteChunks, "remote_chunks", 3, Kind::Fixed),
    broker(Budget::Compaction, "compaction", 2, Kind::Promised),
    broker(Budget::Groups, "groups", 8, Kind::Resident),
    broker(Budget::Transactions, "transactions", 3, Kind::Resident),
    broker(Budget::ProducerIds, "producer_ids", 3, Kind::Resident),
    broker(Budget::FetchSessions, "fetch_sessions", 3, Kind::Fixed),
    broker(Budget::ImplicitSessions, "implicit_sessions", 1, Kind::Fixed),
    broker(Budget::ShareSessions, "share_sessions", 1, Kind::Resident),
    broker(Budget::SharePartitions, "share_partitions", 2, Kind::Promised),
    broker(Budget::ShareStates, "share_states", 1, Kind::Resident),
    services(Budget::HttpBodies, "http_bodies", 7, Kind::Promised),
    services(Budget::HttpRequests, "http_requests", 18, Kind::Fixed),
    services(Budget::SmallHttpRequests, "small_http_requests", 4, Kind::Fixed),
    services(Budget::PushQueries, "push_queries", 12, Kind::Promised).with_buffers(50),
    services(Budget::RestConsumers, "rest_consumers", 8, Kind::Promised),
    services(Budget::RestEncoders, "rest_encoders", 2, Kind::Fixed),
    services(Budget::HttpConnections, "http_connections", 4, Kind::Fixed),
    services(Budget::Schemas, "schemas", 6, Kind::Resident).with_buffers(25),
    services(Budget::Connectors, "connectors", 10, Kind::Promised).with_buffers(40),
    services(Budget::PersistentQueries, "persistent_queries", 15, Kind::Promised).with_buffers(50),
    services(Budget::ConsoleReads, "console_reads", 4, Kind::Promised).with_buffers(50),
];

const fn broker(budget: Budget, name: &'static str, percent: usize, kind: Kind) -> Row {
    Row { budget, name, percent: (percent, 0), kind, buffers_percent: 0 }
}

const fn services(budget: Budget, name: &'static str, percent: usize, kind: Kind) -> Row {
    Row { budget, name, percent: (0, percent), kind, buffers_percent: 0 }
}

impl Row {
    const fn with_buffers(self, buffers_percent: usize) -> Self {
        Self { buffers_percent, ..self }
    }
}

impl Budget {
    /// Its name in metrics and commands.
    pub fn name(self) -> &'static str {
        self.row().map_or("", |row| row.name)
    }

    pub(super) fn row(self) -> Option<&'static Row> {
        BUDGETS.get(self as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_budget_is_the_index_of_its_row() {
        assert!(BUDGETS.iter().enumerate().all(|(index, row)| row.budget as usize == index));
        assert_eq!(Budget::ConsoleReads.name(), "console_reads");
    }
}
