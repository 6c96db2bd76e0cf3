//! What a group may have to do later.

use headwater_protocol::wire::Str;

/// A reminder to look at something, see [`Timers`](headwater_coordinator::Timers). It may come when
/// there is nothing to do any more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A member of a classic group may have been silent for too long, or not have joined at all.
    Session {
        /// Whose.
        group: Str,
        /// Which.
        member: Str,
    },
    /// A classic group may have waited long enough for its members to join.
    Join {
        /// Which.
        group: Str,
    },
    /// A classic group may have waited long enough for its members to sync.
    Sync {
        /// Which.
        group: Str,
    },
    /// Members of a consumer group may have been silent for too long, or it may have another target.
    Consumer {
        /// Which.
        group: Str,
    },
    /// The same for a streams group.
    Streams {
        /// Which.
        group: Str,
    },
    /// Offsets may have grown too old.
    Expiry,
    /// Offsets of deleted topics are left.
    DeletedTopics,
}
