//! The broker without sockets, threads or clock.
//!
//! The state that all workers share: the metadata image, the local partitions, the fetch sessions and the producer ids.
//! Requests enter through a [`Worker`](crate::Worker). Other inputs (a committed image, a completed sync, a tick) enter
//! through the methods here.

mod applying;
mod closing;
mod upkeep;

use crate::authorizer::Authorizer;
use crate::chores::Chores;
use crate::cleaning::Cleaners;
use crate::coordinators::Coordinator;
use crate::facts::{Fact, Facts};
use crate::fetch_session::FetchSessions;
use crate::fetchers::{self, Fetchers};
use crate::folder::Folder;
use crate::groups::{self, GroupStatuses, MemberIds};
use crate::in_sync::InSyncReviews;
use crate::mirror_board::MirrorBoard;
use crate::moves::Moves;
use crate::outbox::Outbox;
use crate::partition::{Partition, UnreadCache};
use crate::placement::Folders;
use crate::preferred_leaders::LeadershipReviews;
use crate::producer_ids::ProducerIds;
use crate::quorum::{QuorumSource, QuorumStatus};
use crate::quotas::Meters;
use crate::refused_batches::RefusedBatches;
use crate::remote_tier::TierSlot;
use crate::replica_session::ReplicaSessions;
use crate::replication_throttle::ReplicationThrottle;
use crate::request_counts::RequestCounts;
use crate::rights::Rights;
use crate::schemas::SchemaValidation;
use crate::scrubbing::Scrubber;
use crate::settings::{NetworkSettings, layers};
use crate::share::Shares;
use crate::share_state::{Persister, SharePeers, StateUpkeep};
use crate::sync_waits::WaitingProducers;
use crate::token_expiry::TokenExpiry;
use crate::transactions::{BlockedPartitions, MarkerQueue, TransactionCounters, Verifications};
use crate::unsynced::UnsyncedTopics;
use arc_swap::ArcSwap;
use headwater_group::internal::GroupCoordinator;
use headwater_log::{Completion, LogIdentity};
use headwater_metadata::config::{BrokerConfig, ServerConfig};
use headwater_metadata::image::{BrokerImage, Image, TopicImage};
use headwater_protocol::extension::WaitingProducer;
use headwater_share::internal::ShareStates;
use headwater_transaction::Transactions;
use headwater_types::{BrokerId, Now, PartitionIndex, TopicId, TopicPartition, Uuid};
use parking_lot::Mutex;
use rpds::RedBlackTreeMapSync;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, OnceLock};

/// The inputs for starting a node.
pub struct NodeStart {
    /// This broker.
    pub me: BrokerId,
    /// The broker's startup configuration.
    pub server: Arc<ServerConfig>,
    /// Its log directories, opened and locked.
    pub folders: Vec<Arc<Folder>>,
    /// Authorizes requests.
    pub authorizer: Arc<dyn Authorizer>,
    /// Provides the state of the metadata quorum.
    pub quorum: Arc<dyn QuorumSource>,
    /// The random seed for values that must differ from run to run.
    pub seed: u64,
}

/// The cluster as this broker sees it, at one position of the metadata log.
#[derive(Clone)]
pub struct View {
    /// The cluster's metadata.
    pub image: Arc<Image>,
    /// The partitions that this broker hosts.
    pub partitions: RedBlackTreeMapSync<TopicPartition, Arc<Partition>>,
    /// The broker's settings in force.
    pub settings: Arc<BrokerConfig>,
    /// The group coordinator's part of the settings.
    pub(crate) group_settings: headwater_group::Settings,
    /// Whether the metadata includes everything that was committed before this broker started.
    pub(crate) has_caught_up: bool,
}

impl View {
    /// The partition, if this broker hosts it.
    pub fn partition(&self, topic: TopicId, partition: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(&TopicPartition { topic, partition: PartitionIndex(partition) })
    }
}

/// One broker.
pub struct Node {
    me: BrokerId,
    server: Arc<ServerConfig>,
    pub(crate) folders: Folders,
    pub(crate) rights: Arc<Rights>,
    quorum: Arc<dyn QuorumSource>,
    view: ArcSwap<View>,
    /// Held while a new view is made, so that images are applied one after the other.
    applying: Mutex<()>,
    pub(crate) sessions: FetchSessions,
    pub(crate) replica_sessions: ReplicaSessions,
    pub(crate) leader_throttle: ReplicationThrottle,
    pub(crate) meters: Mutex<Meters>,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) refused_batches: RefusedBatches,
    pub(crate) schemas: SchemaValidation,
    pub(crate) waiting_producers: WaitingProducers,
    pub(crate) groups: Coordinator<GroupCoordinator>,
    pub(crate) member_ids: MemberIds,
    pub(crate) transactions: Coordinator<Transactions>,
    pub(crate) verifications: Verifications,
    pub(crate) markers: MarkerQueue,
    pub(crate) blocked: BlockedPartitions,
    pub(crate) transaction_counters: TransactionCounters,
    pub(crate) shares: Shares,
    pub(crate) share_states: Coordinator<ShareStates>,
    pub(crate) share_upkeep: StateUpkeep,
    pub(crate) persister: Persister,
    pub(crate) share_peers: SharePeers,
    facts: Arc<Facts>,
    pub(crate) fetchers: Arc<Fetchers>,
    pub(crate) in_sync: InSyncReviews,
    pub(crate) leadership: LeadershipReviews,
    pub(crate) moves: Arc<Moves>,
    pub(crate) chores: Chores,
    pub(crate) mirror_board: MirrorBoard,
    pub(crate) tier: Arc<TierSlot>,
    pub(crate) unsynced: UnsyncedTopics,
    token_expiry: TokenExpiry,
    scrubber: Arc<Scrubber>,
    unread_cache: Arc<UnreadCache>,
    cleaners: Arc<Cleaners>,
    requests: RequestCounts,
    incarnation: OnceLock<Uuid>,
    /// The wall clock time of the last tick or retention pass.
    wall_ms: AtomicI64,
}

/// A broker that was stopped cleanly has synced everything; one that is simply dropped has not.
impl Drop for Node {
    fn drop(&mut self) {
        // Moves, waiting cleaners and dirty partitions form cycles of `Arc`s, which would never be freed.
        self.stop_background();
        self.folders().iter().for_each(|folder| folder.forget_partitions());
    }
}

impl Node {
    /// A broker that knows nothing of its cluster yet.
    pub fn new(start: NodeStart) -> Self {
        let image = Arc::new(Image::default());
        let settings = Arc::new(BrokerConfig::resolve(layers(&start.server, &image, start.me)));
        let folders = Folders::new(start.folders, start.server.log_dirs.clone());
        let facts = Arc::<Facts>::default();
        Self {
            me: start.me,
            rights: Arc::new(Rights::new(&start.server, start.authorizer)),
            server: start.server,
            unsynced: UnsyncedTopics::new(folders.all()),
            folders,
            quorum: start.quorum,
            sessions: FetchSessions::new(settings.fetch_session_slots, start.seed),
            tier: Arc::new(TierSlot::new(settings.remote_task_interval_ms)),
            view: ArcSwap::from_pointee(View {
                image,
                partitions: RedBlackTreeMapSync::new_sync(),
                group_settings: groups::settings(&settings),
                has_caught_up: false,
                settings,
            }),
            applying: Mutex::new(()),
            meters: Mutex::default(),
            leader_throttle: ReplicationThrottle::default(),
            replica_sessions: ReplicaSessions::default(),
            producer_ids: Arc::default(),
            refused_batches: RefusedBatches::default(),
            schemas: SchemaValidation::default(),
            waiting_producers: WaitingProducers::default(),
            groups: Coordinator::new(Arc::clone(&facts)),
            member_ids: MemberIds::new(start.seed),
            transactions: Coordinator::new(Arc::clone(&facts)),
            verifications: Verifications::default(),
            markers: MarkerQueue::default(),
            blocked: BlockedPartitions::default(),
            transaction_counters: TransactionCounters::default(),
            shares: Shares::default(),
            share_states: Coordinator::new(Arc::clone(&facts)),
            share_upkeep: StateUpkeep::default(),
            persister: Persister::default(),
            share_peers: SharePeers::default(),
            moves: Arc::new(Moves::new(start.seed, Arc::clone(&facts))),
            cleaners: Arc::new(Cleaners::new(start.seed, Arc::clone(&facts))),
            facts,
            fetchers: Arc::default(),
            in_sync: InSyncReviews::default(),
            leadership: LeadershipReviews::default(),
            chores: Chores::default(),
            mirror_board: MirrorBoard::default(),
            token_expiry: TokenExpiry::default(),
            scrubber: Arc::default(),
            unread_cache: Arc::default(),
            requests: RequestCounts::default(),
            incarnation: OnceLock::new(),
            wall_ms: AtomicI64::new(0),
        }
    }

    /// This broker.
    pub fn me(&self) -> BrokerId {
        self.me
    }

    /// The broker's startup configuration.
    pub fn server(&self) -> &Arc<ServerConfig> {
        &self.server
    }

    /// The log directories.
    pub fn folders(&self) -> &[Arc<Folder>] {
        self.folders.all()
    }

    /// Whether one of the log directories held a partition when the broker started.
    pub(crate) fn was_found(&self, key: TopicPartition) -> bool {
        self.folders.found(key).next().is_some()
    }

    /// The authorizer of [`NodeStart`]. It does not know the ACLs.
    pub fn authorizer(&self) -> &dyn Authorizer {
        &*self.rights.embedded
    }

    /// The status of the metadata quorum.
    pub fn quorum(&self) -> QuorumStatus {
        self.quorum.status()
    }

    /// See [`QuorumSource::is_left_behind`].
    pub(crate) fn is_left_behind(&self) -> bool {
        self.quorum.is_left_behind()
    }

    /// The current view of the cluster.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Records the incarnation id with which this broker is about to register.
    pub(crate) fn note_incarnation(&self, id: Uuid) {
        // A second registration of the same run has the same id.
        let _ = self.incarnation.set(id);
    }

    /// The id under which this run of the broker registers, once that has begun.
    pub fn incarnation(&self) -> Option<Uuid> {
        self.incarnation.get().copied()
    }

    /// Whether this incarnation of the broker is registered in the metadata. Registration gives a new epoch to the
    /// partitions that an earlier incarnation led.
    pub(crate) fn is_registered(&self, image: &Image) -> bool {
        self.own_registration(image).is_some()
    }

    /// The registration of this incarnation of the broker. `None` if another process has taken the node id, because
    /// this one must not act on its behalf.
    pub fn own_registration<'i>(&self, image: &'i Image) -> Option<&'i Arc<BrokerImage>> {
        image.broker(self.me).filter(|own| Some(own.incarnation_id) == self.incarnation())
    }

    /// The epoch of this broker's registration; -1 before it is known.
    pub fn broker_epoch(&self) -> i64 {
        self.view.load().image.broker(self.me).map_or(-1, |broker| broker.epoch)
    }

    /// How many fetch sessions there are, and how many partitions they hold together.
    pub fn fetch_sessions(&self) -> (usize, usize) {
        self.sessions.counts()
    }

    /// Some of the producers that have mostly waited for the syncs of single requests in the last minute.
    #[doc(hidden)]
    pub fn waiting_producers(&self, now: Now) -> Vec<WaitingProducer> {
        self.waiting_producers.all(now)
    }

    /// The number of requests since startup, by API name.
    pub fn request_counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.requests.by_api()
    }

    /// The number of requests by API name and version. Zero counts are omitted.
    pub fn request_counts_by_version(&self) -> impl Iterator<Item = (&'static str, usize, u64)> {
        self.requests.by_version()
    }

    /// Error codes in responses since startup, by API name and error name; `NONE` is success. A response about several
    /// partitions has a code for each.
    pub fn error_counts(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        self.requests.by_error()
    }

    /// Another broker's inter-broker host and port. `None` if the metadata has none.
    pub fn address_of(&self, broker: BrokerId) -> Option<(String, u16)> {
        fetchers::address_of(&self.view.load().image, broker, &self.server.inter_broker_listener)
    }

    /// The groups that this broker coordinates.
    pub fn group_statuses(&self, now: Now, out: &mut Outbox) -> GroupStatuses {
        self.group_statuses_with_ranges(now, out).0
    }

    /// Like `group_statuses`, with each group's number of out-of-range offsets.
    #[doc(hidden)]
    pub fn group_statuses_with_ranges(
        &self,
        now: Now,
        out: &mut Outbox,
    ) -> (GroupStatuses, std::collections::BTreeMap<headwater_protocol::wire::Str, usize>) {
        self.groups.statuses(&self.view(), now, out)
    }

    /// The events since the last call that the operator should know about.
    pub fn take_facts(&self) -> Vec<Fact> {
        self.facts.take()
    }

    /// The committed records that replicas have truncated since the last call. The operator should be warned of them.
    pub fn take_cuts(&self) -> Vec<crate::CutRecords> {
        self.facts.take_cuts()
    }

    /// Bytes of closed segments that the scrubber has checked since the start.
    pub fn scrubbed_bytes(&self) -> u64 {
        self.scrubber.scrubbed_bytes()
    }

    /// Bytes of unread replicas that were evicted from the page cache since the start.
    #[doc(hidden)]
    pub fn evicted_bytes(&self) -> u64 {
        self.unread_cache.evicted_bytes()
    }

    pub(crate) fn facts(&self) -> &Arc<Facts> {
        &self.facts
    }

    pub(crate) fn counts(&self) -> &RequestCounts {
        &self.requests
    }

    /// The network limits that the shell enforces.
    pub fn network_settings(&self) -> NetworkSettings {
        NetworkSettings::of(&self.view.load().settings)
    }

    /// Ends a round of requests, and starts syncing its writes.
    pub fn end_round(&self, out: &mut Outbox) {
        for folder in self.folders() {
            folder.begin_sync(out);
        }
    }

    /// A task that was submitted to a disk has ended.
    pub fn complete(&self, completion: Completion, out: &mut Outbox) {
        if let Some(folder) = self.folder_with_token(completion.token) {
            folder.complete(completion, out);
        }
        self.report_changes(out);
    }

    /// Partitions of the offsets topic whose groups have timers that have expired by `now`. While several threads call
    /// [`Node::attend`], this shows whether all of that work is done.
    pub fn groups_due(&self, now: Now) -> Vec<i32> {
        self.groups.due(now)
    }

    /// Does the due work of the groups in a partition of the offsets topic, as requested by
    /// [`Due::Groups`](crate::Due::Groups).
    pub fn attend(&self, partition: i32, now: Now, out: &mut Outbox) {
        self.groups.attend(self, partition, now, out);
        // Start syncing the new records here, so that it does not depend on the caller.
        self.end_round(out);
    }

    /// Whether a log directory gets no new replicas (KIP-1066).
    pub(crate) fn is_cordoned(&self, folder: &Arc<Folder>, settings: &BrokerConfig) -> bool {
        self.folders.is_cordoned(folder, settings)
    }

    /// The entries in a list of log directories to cordon that this broker does not have.
    pub(crate) fn unknown_folders<'n>(&self, list: &'n str) -> Vec<&'n str> {
        self.folders.unknown(list)
    }
}

pub(crate) fn identity_of(topic: &TopicImage, partition: PartitionIndex) -> LogIdentity {
    LogIdentity { topic: topic.name.to_string(), topic_id: topic.id, partition }
}

fn partitions_in<'a>(
    view: &'a View,
    folder: &'a Arc<Folder>,
) -> impl Iterator<Item = &'a Arc<Partition>> {
    view.partitions.values().filter(|partition| Arc::ptr_eq(&partition.folder(), folder))
}
