//! Mirrors: read-only copies of another cluster's topics, with the same offsets.

use super::Cut;
use crate::command::NewTopic;
use crate::image::TopicImage;
use headwater_settings::{joined, mask_setting, restore_secrets};
use headwater_types::mirrors::{DELETED_AT_SOURCE, FROZEN};
use headwater_types::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use std::collections::BTreeMap;
use std::fmt;

/// The state of a mirror, or of one of its topics. The numeric values are stored in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorState {
    Mirroring = 0,
    Paused = 1,
    /// Records are still copied. Mirroring stops once the topic has caught up with the source.
    Stopping = 2,
    /// Mirroring has ended for good, and the local topic accepts writes.
    Stopped = 3,
    /// The topic's diverged tail is being cut off, or the topic is about to be replaced by a new copy. Only a topic can
    /// have this state, never a whole mirror.
    Recovering = 4,
}

impl MirrorState {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Mirroring, Self::Paused, Self::Stopping, Self::Stopped, Self::Recovering]
            .into_iter()
            .find(|state| state.code() == code)
    }

    /// Whether the mirror copies records from the source cluster in this state.
    pub fn is_copying(self) -> bool {
        matches!(self, Self::Mirroring | Self::Stopping)
    }
}

/// A mirror's own settings and those of its client. References to config providers are not resolved. `Debug` hides secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct MirrorSettings(pub BTreeMap<String, String>);

impl MirrorSettings {
    /// The setting for a reverse mirror. If it is `true`, the mirror takes over an existing local topic that is the
    /// original or a copy of the source's.
    pub const REVERSE: &'static str = "mirror.reverse";

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn is_reverse(&self) -> bool {
        self.get(Self::REVERSE) == Some("true")
    }

    /// All settings, with `[hidden]` in the place of each secret.
    pub fn redacted(&self) -> impl Iterator<Item = (&str, String)> {
        self.0.iter().map(|(name, value)| (name.as_str(), mask_setting(name, value)))
    }

    /// These settings after `changes`, in which an empty value removes a setting and `[hidden]` keeps its secret.
    ///
    /// # Errors
    /// A secret would go to another address, or a placeholder has no stored value. The text names the settings.
    pub fn changed_by(&self, changes: &Self) -> Result<Self, String> {
        let shown = self.redacted().map(|(name, value)| (name.to_owned(), value));
        let shown: BTreeMap<_, _> = shown.collect();
        let mut update = shown.clone();
        update.extend(changes.0.clone());
        update.retain(|_, value| !value.is_empty());
        restore_secrets(&update, &self.0, &shown).map(Self).map_err(|refused| joined(&refused))
    }
}

impl fmt::Debug for MirrorSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.redacted()).finish()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    pub name: String,
    /// The mirror reads only from the cluster with this id.
    pub source_cluster_id: String,
    pub settings: MirrorSettings,
    /// The state that applies to new topics, ACLs and quotas. Each topic also has its own state.
    pub state: MirrorState,
    /// Whether the mirror should add an ACL to the source cluster that denies writes to the topics that are stopping.
    pub fences_source: bool,
}

impl Mirror {
    /// The prefix of the mark which records that the operator has accepted a difference. The difference's id follows it.
    pub const ACCEPTED_PREFIX: &'static str = "accepted:";

    /// The mark which allows a reverse mirror to take a local topic over although the source's has another id.
    pub fn takeover_mark(local_id: TopicId, source_id: TopicId) -> String {
        format!("takeover:{local_id}:{source_id}")
    }

    /// The mark which says that a local topic had no user state in its present leader epochs. `AddTopics` then
    /// [freezes](MirrorTopic::is_frozen) the topic, or replaces it if it is frozen. A freeze raises the epochs, so the
    /// replacement needs a second check.
    pub fn unused_mark(local: &TopicImage) -> String {
        let epoch = local.partitions().map(|(_, one)| one.leader_epoch.0).max().unwrap_or(0);
        format!("{}{epoch}", Self::unused_prefix(local.id))
    }

    pub(crate) fn unused_prefix(local_id: TopicId) -> String {
        format!("unused:{local_id}:")
    }

    /// Checks a request to create a mirror with this one's name. It must repeat the creation of a running mirror, or
    /// start a stopped one again in reverse.
    ///
    /// # Errors
    /// The request would copy nothing, or has other settings. The error is the message for the operator.
    pub fn check_creation(
        &self,
        source_cluster_id: &str,
        settings: &MirrorSettings,
    ) -> Result<(), String> {
        let (name, is_same_source) = (&self.name, self.source_cluster_id == source_cluster_id);
        match self.state {
            MirrorState::Stopped if is_same_source && settings.is_reverse() => Ok(()),
            MirrorState::Stopped => Err(format!(
                "Mirror '{name}' has stopped, and copies nothing. Delete it first, or fail back with --reverse."
            )),
            _ if is_same_source && self.settings == *settings => Ok(()),
            _ => Err(format!("Mirror '{name}' already exists with other settings.")),
        }
    }
}

/// A topic that is or was mirrored. The entry remains after mirroring stops, and after the mirror is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorTopic {
    pub name: String,
    /// The local topic id. It equals `source_id`, unless that is zero or a cluster has copied the topic twice.
    pub id: TopicId,
    /// The name of the mirror; empty once the mirror is deleted.
    pub mirror: String,
    pub source_cluster_id: String,
    /// The topic's id in the source cluster, or zero if the source has no topic ids.
    pub source_id: TopicId,
    pub state: MirrorState,
    /// The reasons why partitions are not copied any more.
    pub failures: BTreeMap<PartitionIndex, String>,
    /// The leader epoch from which all of the topic's partitions accept local writes. [`LeaderEpoch::NONE`] until
    /// mirroring stops.
    pub stop_epoch: LeaderEpoch,
    /// The sum of the source's end offsets when mirroring stopped, or -1.
    pub end_sum: i64,
}

impl MirrorTopic {
    /// A failure recorded under this index applies to the whole topic.
    pub const ALL_PARTITIONS: PartitionIndex = PartitionIndex(-1);

    /// Whether this is no copy yet, but a local topic that rejects writes while the mirror checks that it is unused.
    pub fn is_frozen(&self) -> bool {
        self.is_read_only() && self.failure(Self::ALL_PARTITIONS) == Some(FROZEN)
    }

    pub fn is_read_only(&self) -> bool {
        self.state != MirrorState::Stopped
    }

    pub fn failure(&self, partition: PartitionIndex) -> Option<&str> {
        let own = self.failures.get(&partition);
        own.or_else(|| self.failures.get(&Self::ALL_PARTITIONS)).map(String::as_str)
    }

    /// Whether copying has ended because the source has deleted the topic. That is a normal event, so it blocks no
    /// cut-over.
    pub fn is_deleted_at_source(&self) -> bool {
        self.failures.get(&Self::ALL_PARTITIONS).is_some_and(|reason| reason == DELETED_AT_SOURCE)
    }

    /// Whether a source topic of the same name with this id is another topic than the one that was copied. Without
    /// topic ids, only an earlier failure of the whole topic shows that.
    pub fn is_replaced_by(&self, source_id: TopicId) -> bool {
        if self.source_id.is_zero() || source_id.is_zero() {
            return self.failures.contains_key(&Self::ALL_PARTITIONS);
        }
        self.source_id != source_id
    }

    /// Whether the cuts of a recovery are recorded, and the topic waits for its leaders to apply them.
    pub fn is_being_cut(&self) -> bool {
        self.state == MirrorState::Recovering && self.failures.is_empty()
    }

    /// Whether the partition's leader is to fetch from the source.
    pub fn is_fetched(&self, partition: PartitionIndex) -> bool {
        self.state.is_copying() && self.failure(partition).is_none()
    }
}

/// A topic as it exists in the source cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceTopic {
    /// The topic's definition, without replica assignments. Its configs and replication factor are used only if the
    /// mirror topic has to be created.
    pub topic: NewTopic,
    pub source_id: TopicId,
    /// The minimum leader epoch for the partitions of the local mirror topic.
    pub epoch: LeaderEpoch,
}

/// A change to one mirror. Every change is idempotent. Only the reply to `AddTopics` has per-item results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MirrorChange {
    /// Creates the mirror. A reverse mirror also starts a stopped mirror of the same source again.
    Create {
        source_cluster_id: String,
        settings: MirrorSettings,
    },
    /// Sets these settings. An empty value removes one.
    Alter(MirrorSettings),
    /// Deletes the mirror. All its topics must have stopped mirroring.
    Delete,
    /// Sets the state of the listed topics, or of the mirror and all its topics if none is listed. `Mirroring` clears
    /// failures. `Recovering` applies only to topics with a failure. `Stopped` is rejected, and stopped topics stay
    /// stopped.
    SetState {
        topics: Vec<String>,
        state: MirrorState,
        fences_source: bool,
    },
    /// Creates local copies of source topics, adds missing partitions to existing copies, and replaces the copies in
    /// the `Recovering` state. It freezes or replaces a local topic with a [`Mirror::unused_mark`].
    AddTopics(Vec<SourceTopic>),
    /// Raises the leader epoch of all partitions of each topic to at least the given epoch.
    RaiseEpochs(Vec<(TopicId, LeaderEpoch)>),
    Fail(Vec<(TopicPartition, String)>),
    /// Stops mirroring these topics and makes them writable, all or none. Each comes with its [`MirrorTopic::end_sum`].
    /// Unless `is_forced`, they must be `Stopping` and have no failure. With `is_whole`, the mirror itself stops too,
    /// unless it has other topics.
    Stop {
        topics: Vec<(TopicId, i64)>,
        is_forced: bool,
        is_whole: bool,
    },
    /// Records which ACLs and quotas the mirror has copied, so that it only ever deletes those. The caller chooses the
    /// keys that identify them.
    Mark {
        keys: Vec<String>,
        is_set: bool,
    },
    /// Records the cuts of one `Recovering` topic, all or none, and clears its failures. Each cut's `leader_epoch` must
    /// be the partition's next one. With `shrinks_isr`, only the leaders stay in sync, because replicas may have to
    /// discard their logs.
    Cut {
        cuts: Vec<Cut>,
        shrinks_isr: bool,
    },
    /// Ends the recovery of a topic whose leaders have applied its cuts. A frozen topic takes writes again.
    Recovered(TopicId),
}
