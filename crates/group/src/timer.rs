//! The timers of groups.

use headwater_protocol::wire::Str;

/// A reminder to check a deadline; see [`Timers`](headwater_coordinator::Timers). It may fire when there is nothing
/// left to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The session of a classic member, or a pending member id, may have expired.
    Session {
        /// The group id.
        group: Str,
        /// The member id.
        member: Str,
    },
    /// A classic group's join deadline may have passed.
    Join {
        /// The group id.
        group: Str,
    },
    /// The deadline for a classic group's SyncGroup requests may have passed.
    Sync {
        /// The group id.
        group: Str,
    },
    /// Members of a consumer group may have timed out, or a delayed target assignment may be due.
    Consumer {
        /// The group id.
        group: Str,
    },
    /// Members of a streams group may have timed out.
    Streams {
        /// The group id.
        group: Str,
    },
    /// The check for expired offsets is due.
    Expiry,
    /// An abandoned group must be deleted.
    Eviction {
        /// The group id.
        group: Str,
    },
    /// Offsets of deleted topics still have to be removed.
    DeletedTopics,
}
