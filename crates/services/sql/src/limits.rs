//! The bounds and intervals of the server.

use std::time::Duration;

/// The defaults of `ksql.max.push.queries` and `ksql.query.persistent.active.limit`.
pub const PUSH_QUERIES_MAX: usize = 100;
pub const PERSISTENT_QUERIES_MAX: usize = 1_000;

/// The stores of all push queries together.
pub const PUSH_STORE_BYTES_MAX: usize = 256 << 20;

/// The record cache of one push query, and its default `commit.interval.ms`. The latter is ksqlDB's.
pub const PUSH_CACHE_BYTES_MAX: usize = 10 << 20;
pub const PUSH_FLUSH_INTERVAL: Duration = Duration::from_secs(2);

/// The default of `ksql.idle.connection.timeout.seconds`.
pub const INSERTS_IDLE_TIME_MAX: Duration = Duration::from_secs(86_400);

/// A warning that clients or records cause repeats at most so often.
pub const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The warnings about settings in one answer, and the length of a name in them.
pub const WARNINGS_MAX: usize = 100;
pub const SETTING_NAME_CHARS_MAX: usize = 200;

/// Pull queries that read a whole table or stream at one time. Further ones wait.
pub const SCANS_MAX: usize = 4;

/// The lookups that one pull query has under way.
pub const LOOKUPS_MAX: usize = 16;

/// A client has so long to take the acknowledgements of its inserts, or the end of an answer.
pub const READ_TIME_MAX: Duration = Duration::from_secs(60);

/// The answers to one request to `/ksql`.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

/// An answer goes to its client in parts of this size. One part may wait while the next is made.
pub const REPLY_BYTES: usize = 64 << 10;

/// A push query fetches so many bytes ahead, and pauses a partition that has so many records waiting.
pub const PREFETCH_BYTES: usize = 2 << 20;
pub const QUEUED_RECORDS_MAX: usize = 1_000;

/// Rows of `/inserts-stream` that the brokers have not acknowledged.
pub const INSERTS_UNDER_WAY_MAX: usize = 1_000;
/// The estimated memory of those rows, unless there is only one.
pub const INSERTS_COST_MAX: usize = 4 << 20;

/// Lines that wait for the processing log. The server counts further lines, and drops them.
pub const LOG_LINES_MAX: usize = 10_000;
pub const LOG_MESSAGE_CHARS_MAX: usize = 2_000;
/// The records in the waiting lines. Further lines go without their records.
pub const LOG_RECORDS_BYTES_MAX: usize = 32 << 20;

/// The failures that the server remembers of a query, and the commands that `/status` remembers.
pub const FAILURES_MAX: usize = 10;
pub const COMMANDS_MAX: usize = 1_000;

/// The warnings in a query's status. Further problems only go to the processing log.
pub const QUERY_WARNINGS_MAX: usize = 16;

/// Servers on one machine without a `state.dir`.
pub const DEFAULT_FOLDERS_MAX: usize = 256;

/// A statement competes with other servers for the catalog for so long.
pub const CHANGE_TIME_MAX: Duration = Duration::from_secs(60);

/// A statement gives up when the brokers have refused its change so often.
pub const REFUSALS_MAX: u32 = 5;

/// A request waits so long for the newest records of the catalog. Then it uses the records that the server has.
pub const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(5);

/// A statement waits so long until all servers have stopped a query. Later the cleanup goes on without it.
pub const CLEANUP_TIME_MAX: Duration = Duration::from_secs(10);
pub const CLEANUP_INTERVAL: Duration = Duration::from_secs(15);

/// The longest `TIMEOUT` of an `ASSERT`.
pub const ASSERT_TIME_MAX: Duration = Duration::from_secs(60);

/// A statement waits so long for the registry or for Connect.
pub const SERVICE_TIME_MAX: Duration = Duration::from_secs(60);

/// `CREATE TABLES` waits so long for a topic that only the connector can create.
pub const CONNECTOR_TOPICS_TIME_MAX: Duration = Duration::from_secs(15);

/// A statement waits so long for facts that only give a warning.
pub const ADVICE_TIME_MAX: Duration = Duration::from_secs(3);

/// A persistent query waits so long for the registry, because it holds up the other queries of its thread.
pub const REGISTRY_STALL_MAX: Duration = Duration::from_secs(3);

/// The pause before a failed query restarts doubles between these bounds.
pub const RESTART_PAUSE_MIN: Duration = Duration::from_millis(500);
pub const RESTART_PAUSE_MAX: Duration = Duration::from_secs(30);

/// A query looks so often whether its topics still exist.
pub const TOPICS_INTERVAL: Duration = Duration::from_secs(5);

/// The server commits the offsets of paused queries again so often.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(600);

/// A renewal of offsets, the last note of a query's progress, and the wait for a stored warning may each take so long.
pub const RENEWAL_TIME_MAX: Duration = Duration::from_secs(5);

/// Queries and long requests check their permissions again so often.
pub const PERMISSIONS_INTERVAL: Duration = Duration::from_secs(1);

/// A `PRINT` remembers for so many schemas whether its caller may see them.
pub const SCHEMA_DECISIONS_MAX: usize = 1_000;

/// The length of an object's name in the audit log.
pub const AUDITED_NAME_CHARS_MAX: usize = 300;

/// The pause before the server asks again.
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The time for the last commits and requests.
pub const STOP_TIME_MAX: Duration = Duration::from_secs(75);
/// After that a stop waits so long for the threads that still hold the state folder.
pub const UNLOCK_TIME_MAX: Duration = Duration::from_secs(10);
