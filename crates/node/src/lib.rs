//! The Headwater broker without sockets, threads or clock: API table, handlers, partitions,
//! sessions.
//!
//! The node takes frames in and gives answers out; time, completed disk operations and committed
//! metadata are inputs like requests. What it asks of the world it puts into an [`Outbox`]. So the
//! same code serves behind real sockets and in a simulation.
//!
//! Start reading at `api/mod.rs`, the table of what is answered, then [`Worker::handle_frame`].
//!
//! ```
//! use headwater_node::{Outbox, Now, Worker, WorkerId};
//!
//! let worker = Worker::new(WorkerId(0));
//! assert_eq!(worker.next_deadline(), None, "nothing waits yet");
//! assert!(Outbox::new().is_empty());
//! assert_eq!(Now::default().deadline_after(5), 5);
//! ```

mod api;
mod ask;
pub mod authorizer;
mod auto_create;
mod call;
mod chores;
mod cleaning;
mod connection;
mod context;
mod coordinators;
mod error;
mod facts;
pub mod features;
mod fetch_session;
mod fetchers;
mod folder;
mod groups;
mod housekeeping;
mod in_sync;
mod log_starts;
mod login;
mod moves;
mod node;
mod only_copy;
mod outbox;
mod parked;
mod partition;
mod peer_identity;
mod placement;
mod preferred_leaders;
mod producer_ids;
pub mod quorum;
mod quotas;
mod refused_batches;
pub mod replica_fetch;
mod replica_session;
mod replication_throttle;
mod reply;
mod request_counts;
mod rights;
mod scrubbing;
mod settings;
mod shell;
pub mod start;
mod sync_waits;
mod token_expiry;
pub mod topic_name;
mod transactions;
mod unsynced;
mod waiting;
mod worker;

pub use ask::{Ask, PeerConnection, PeerRequest, PeerResponse};
pub use cleaning::{CLEANERS_MAX, CleaningFigures, CompactError};
pub use connection::{Connection, IN_FLIGHT_MAX, SlotNumber};
pub use context::{ConnectionId, RequestContext};
pub use coordinators::{
    OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of, transaction_partition_of,
};
pub use facts::{CutRecords, DiscardReason, Fact, Replica};
pub use folder::Folder;
pub use groups::{GroupStatus, GroupStatuses, OffsetStatus};
pub use headwater_group::Event as GroupEvent;
pub use headwater_types::{Now, Ticket, WorkerId};
pub use housekeeping::HousekeepingFailures;
#[doc(hidden)]
pub use login::SaslListener;
pub use node::{HousekeepingError, Node, NodeStart, View};
pub use outbox::{Effect, Job, JobOutcome, Outbox, Pool, Task, Wake};
pub use partition::{
    Ends, FutureStatus, Isolation, Partition, PartitionCounters, PartitionError, PartitionRead,
    PartitionStatus, Promise, ReadRequest, ReplicationCounters,
};
pub use peer_identity::PeerIdentity;
#[doc(hidden)]
pub use quotas::QuotaUsage;
pub use reply::{Reply, ReplyPart};
#[doc(hidden)]
pub use rights::{Audit, AuditEntry};
pub use settings::NetworkSettings;
pub use shell::{Asker, Due, Shell};
pub use transactions::{Timed, TransactionFigures};
pub use worker::{FrameError, Worker};
