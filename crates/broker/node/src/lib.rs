//! The Headwater broker without sockets, threads or clock: API table, handlers, partitions,
//! sessions.
//!
//! The node takes frames and returns responses. Time, completed disk operations and committed metadata are inputs, like
//! requests. It puts its effects into an [`Outbox`]. So the same code runs behind real sockets and in a simulation.
//!
//! Start reading at `api/mod.rs`, the table of supported APIs, then [`Worker::handle_frame`].
//!
//! ```
//! use headwater_node::{Outbox, Now, Worker, WorkerId};
//!
//! let worker = Worker::new(WorkerId(0));
//! assert_eq!(worker.next_deadline(), None, "nothing waits yet");
//! assert!(Outbox::new().is_empty());
//! assert_eq!(Now::default().deadline_after(5), 5);
//! ```
//!
//! # Internals
//!
//! The crate has no async code. The outbox (`outbox.rs`) delivers each effect to a shell (`shell.rs`), and
//! `peers/mod.rs` has all requests to other brokers.
//!
//! ## Requests
//!
//! - A parked request is identified by a ticket: its worker, its index in that worker's table, and a generation that
//!   detects reuse of the index.
//! - Produce and offset commit requests are pipelined: a later request of the same API may begin before they complete.
//!   So a producer's batches are appended at once and committed together. Responses are queued and sent in request
//!   order.
//! - `call.allows` writes to the audit log. `would_allow` does not, and is used to filter lists. The node counts audit
//!   entries in a bounded table, and the shell writes them each second. An embedding program's `Authorizer` is not
//!   consulted on controller listeners.
//!
//! ## Producing
//!
//! With `record.validation=full` the leader scans each record of a batch before it appends the batch. It
//! decompresses into one buffer for each thread, and corrects the header's largest timestamp. With
//! `record.validation=header` it scans only on compacted topics, if a timestamp is out of range, or if the largest
//! one is missing. It always scans a batch that it recompresses.
//!
//! - On a topic with schema validation, that scan happens earlier and also reads the schema ids (`clients/schemas/mod.rs`).
//! - A produce's timeout limits the wait for other replicas, but not for the leader's own disk sync. The leader keeps
//!   the records in any case, so a timeout would only make the producer send them again.
//! - If replicas leave the in-sync set after a record was committed, the produce succeeds. Apache Kafka answers
//!   `NOT_ENOUGH_REPLICAS_AFTER_APPEND`.
//! - After a retriable error, the producer's next four batches get the same error. `clients/refused_batches.rs` says why.
//! - On a single replica, Apache Kafka advances the high watermark before it answers a produce with `acks=1`. With
//!   `durability=fsync`, Headwater advances it only after the next disk sync. So ListOffsets and DeleteRecords wait for
//!   that sync, for at most 5 s.
//!
//! ## Logs
//!
//! - At startup the broker learns its partitions from directory names, and opens no log. A request waits at most 15
//!   s for a log to open, and then tells the client to retry. A waiting produce holds back its connection's later
//!   requests, so that none overtakes it.
//! - `.headwater-run` in each log directory names the last broker incarnation that used it. If the metadata knows a
//!   later incarnation, the directory is an old copy, and its replicas do not lead until they have caught up.
//! - `durability=replicated` takes effect once `.headwater-unsynced` lists the topic, after about a second
//!   (`storage/unsynced.rs`).
//! - A fetch of damaged records gets `CORRUPT_MESSAGE`, because consumers retry `KAFKA_STORAGE_ERROR` silently. An
//!   append to a damaged tail gets `KAFKA_STORAGE_ERROR`.
//! - If the disk has no room to compact a log, the cleaner skips that log for a minute, then for two, up to an
//!   hour. A thousandth of the disk is reserved for producers.
//! - With `cleanup.policy=compact,delete` the cleaner also removes old segments after each pass, because
//!   housekeeping skips a log that is being compacted.
//!
//! A move between log directories (`storage/moves.rs`) copies the log into `topic-partition.*-future`, which a restart
//! discards. The copy follows the replica's appends and truncations. Once the copy is renamed to the replica's
//! directory name, the partition is removed from the old log directory's checkpoints, and the old log is renamed to
//! `-delete`. Each step is durable before the next. If a crash leaves two copies, the unused one is kept as a stray.
//! The metadata learns the directory of a moved or new partition within seconds.
//!
//! ## Replication
//!
//! Start at `replication/fetchers/mod.rs` and `replication/replica_session.rs`. After a sync, a follower sends its
//! position with its next fetch, or in a separate report. The next fetch repeats an unanswered report. Both carry the
//! incarnation id of the follower's registration in a tagged field. No client learns that id, so no client can move a
//! high watermark.
//!
//! - After a failover, a follower truncates up to 200 logs together, with five disk syncs in total
//!   (`partition/following.rs`).
//! - DeleteRecords waits until the new log start offset is durable on each replica that is alive or may be elected. Any
//!   other replica joins the ISR only once it has that offset (`partition/deleting.rs`).
//! - A leader keeps expired tombstones for followers that have fetched in the last 10 minutes. A follower that may have
//!   missed a tombstone copies the whole log again (`partition/cleaning.rs`, and `markers.rs` in
//!   `headwater-replication`).
//! - A damaged replica also copies the log again, if another one is in sync (`partition/repair/discarding.rs`).
//! - A broker removes a replica that the metadata assigns elsewhere or marks as deleted. It keeps and lists the
//!   replicas of unknown topics. After a quorum recovery it removes only replicas whose reassignment it has seen
//!   (`storage/replica_maintenance.rs`).
//! - A leader rejects a fetch offset beyond its log end only if each replica that may be elected has fetched within
//!   `replica.fetch.wait.max.ms` plus half a second. Otherwise the leader may have been replaced, and the error would
//!   make a consumer that has read from the new leader reset its position (`partition/leading.rs`).
//!
//! ## Mirrors
//!
//! The shell fetches from the source, and the leader appends the batches with their offsets and epochs
//! (`partition/mirror/mirroring.rs`). It begins no epoch of its own until mirroring stops. After that, each new leader aborts
//! the source's open transactions at its first tick or write.
//!
//! ## Tiered storage
//!
//! Start at `partition/tier/tiering.rs`. The shell uploads and downloads behind the trait in `storage/remote_tier.rs`. A
//! tiered log has no retention of its own: the leader advances its local log start once the manifest covers the
//! records, and followers delete up to the same offset. Without a manifest a leader accepts writes and serves local
//! offsets. Requests for anything older wait or get a retriable error.
//!
//! ## Coordinators
//!
//! Start at `coordinators/mod.rs`. When the broker becomes the leader of an internal topic's partition, it loads that
//! partition's coordinator state machine on an I/O thread. It drops the state machine when it loses the leadership.
//!
//! - A request's records are appended before the state machine's lock is released, so the log has them in the order in
//!   which they were decided. The response waits for the high watermark, like a produce with `acks=all`.
//! - For work without a request the node schedules a `Timer`, and the shell calls `Node::run_timer` at once or at the
//!   given time. So timers are as precise as the shell's, cost nothing while none is set, and run the same in the
//!   simulation.
//! - Between brokers, transaction verifications and transaction markers each have their own connection, with one
//!   request in flight. In transaction protocol V2 the verification also adds the partition to the transaction. The
//!   node retries markers until all are committed.
//! - Leaders and group coordinators reach the state of share groups through the persister (`share_state/mod.rs`).
//!
#![doc = include_str!("../manual/differences.md")]

mod api;
pub mod authorizer;
mod auto_create;
mod balancer;
mod call;
mod clients;
mod clock;
mod connection;
mod context;
mod coordinators;
mod error;
mod events;
mod features;
mod groups;
mod memory;
mod node;
mod outbox;
mod parked;
mod partition;
mod peer_identity;
mod peers;
pub mod quorum;
pub mod replica_fetch;
mod replication;
mod reply;
mod security;
mod settings;
mod share;
mod share_state;
mod shell;
pub mod start;
mod storage;
mod throttle;
pub mod topic_name;
mod transactions;
mod update_queue;
mod waiting;
mod worker;

pub use balancer::BalancerEvent;
pub use clients::quotas::QuotaUsage;
pub use clients::schemas::{
    Lookup, Rejection, RejectionReason, Rejections, SchemaCache, SchemaId, SchemaQuery, Subjects,
};
pub use clock::SteadyClock;
pub use connection::{Connection, IN_FLIGHT_MAX};
pub use context::{ConnectionId, RequestContext};
pub use coordinators::{
    OFFSETS_TOPIC, OversizedWrite, TRANSACTIONS_TOPIC, coordinator_of, transaction_partition_of,
};
pub use events::{DiscardReason, MirrorAbort, NodeEvent, Replica, TruncatedRecords};
pub use groups::{
    GroupStatus, GroupStatuses, GroupTotals, LagMeasurement, LagResponse, OffsetStatus,
};
pub use headwater_group::Event as GroupEvent;
pub use headwater_types::{Now, Ticket, WorkerId};
pub use node::{Node, NodeStart, View};
pub use outbox::{Job, JobOutcome, Outbox, Pool, Task, Wake};
pub use partition::{
    FutureStatus, Isolation, LastBatch, LogOffsets, MirrorError, MirrorFetchData, MirrorPosition,
    Partition, PartitionCounters, PartitionError, PartitionRead, PartitionStatus, PendingAppend,
    ReadRequest, ReplicationCounters, TierLeadership, TierStatus, parse_mirrored,
};
pub use peer_identity::PeerIdentity;
pub use peers::{
    ConnectionKey, OutboundRequest, PeerConnection, PeerRequest, PeerResponse, RequestId,
};
pub use replication::mirror_state::{
    MirrorDiagnostic, MirrorProbe, MirrorProbeResult, MirrorProgress, SharedMirrorState,
};
pub use replication::mirror_verifications::{
    MirrorVerification, MirrorVerifications, VerificationProgress,
};
pub use reply::{Reply, ReplyPart};
pub use security::authorization::{Audit, AuditEntry};
pub use security::login::SaslListener;
pub use settings::NetworkSettings;
pub use share::{ShareMetrics, ShareNotice};
pub use share_state::{ShareLag, ShareStateMetrics};
pub use shell::{Requester, Shell, Timer};
pub use storage::cleaning::{CLEANERS_MAX, CleanerMetrics, CompactError};
pub use storage::housekeeping::{HousekeepingError, HousekeepingFailures};
pub use storage::log_dir::BrokerLogDir;
pub use storage::producer_limit::ProducerIdExcess;
pub use storage::remote_tier::{Ownership, RemoteLookup, RemoteRead, RemoteTier};
pub use throttle::Throttle;
pub use transactions::{Timed, TransactionMetrics};
pub use worker::{FrameError, Worker};
