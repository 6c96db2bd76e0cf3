//! The origin of a topic that Headwater has copied from another cluster.

/// Where a topic is or was mirrored from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorOrigin {
    /// The mirror's name. It is empty once the mirror is deleted.
    pub mirror: String,
    /// The id of the source cluster, which has the same records at the same offsets.
    pub source_cluster_id: String,
    /// Whether the topic still rejects writes.
    pub is_read_only: bool,
}
