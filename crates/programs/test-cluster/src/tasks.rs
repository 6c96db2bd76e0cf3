//! The changes to the cluster that a client request waits for.

use crate::cluster::Cluster;
use crate::readiness;
use crate::schedule::Change;
use headwater_broker::internal::testing::{self, ClientRequest, TestResult, healthy_broker};
use headwater_node::topic_name::{is_internal, is_valid_topic_name};
use headwater_node::{
    Node, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of, transaction_partition_of,
};
use headwater_protocol::messages::end_txn::EndTxnRequest;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_protocol::messages::metadata::MetadataRequest;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::wire::Str;
use headwater_types::BrokerId;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use tokio::sync::oneshot;

/// One request waits for this many new topics. The broker creates the rest in the background.
const NEW_TOPICS_MAX: usize = 100;

#[derive(Debug)]
pub(crate) struct Job {
    pub task: Task,
    /// The request, for the list of faults, as in "before Fetch request 2".
    pub occasion: String,
    /// The request goes on when this is dropped.
    pub waiting: oneshot::Sender<()>,
}

#[derive(Debug)]
pub(crate) enum Task {
    CreateTopics { names: Vec<Str>, partitions: i32 },
    MoveLeader { topic: String, partition: i32 },
    ExpelMember { group: Str, member: Str },
    Restart(BrokerId),
}

impl Task {
    /// Kafka responds to a Metadata request before it has created the topics, and clients wait up to a second before
    /// they ask again. Here the topics are created first. With ACLs the broker must decide, so they are not.
    pub fn for_new_topics(node: &Node, request: &ClientRequest) -> Option<Self> {
        let (request, view) = (request.decode::<MetadataRequest>()?, node.view());
        let creates = request.allow_auto_topic_creation
            && view.settings.auto_create_topics_enable
            && !node.server().given().contains_key("authorizer.class.name");
        let names: Vec<_> = (request.topics.filter(|_| creates)?.into_iter())
            .filter_map(|topic| topic.name)
            .filter(|it| {
                view.image.topic_named(it).is_none() && is_valid_topic_name(it) && !is_internal(it)
            })
            .take(NEW_TOPICS_MAX)
            .collect();
        (!names.is_empty())
            .then(|| Self::CreateTopics { names, partitions: view.settings.num_partitions })
    }

    /// Returns `None` if the change cannot apply to this request.
    pub fn for_change(change: Change, node: &Node, request: &ClientRequest) -> Option<Self> {
        match change {
            Change::Restart => Some(Self::Restart(node.me())),
            Change::MoveLeader if node.view().image.broker_count() == 1 => None,
            Change::MoveLeader => partition_of(node, request)
                .map(|(topic, partition)| Self::MoveLeader { topic, partition }),
            Change::ExpelMember => {
                let OffsetCommitRequest { group_id: group, member_id: member, .. } =
                    request.decode()?;
                (!member.is_empty()).then_some(Self::ExpelMember { group, member })
            }
        }
    }
}

/// The first partition in a request, or a partition that its coordinator leads.
fn partition_of(node: &Node, request: &ClientRequest) -> Option<(String, i32)> {
    let image = &node.view().image;
    let name_of =
        |name: &str, id| Some(image.topic_named(name).or(image.topic(id))?.name.to_string());
    if let Some(produce) = request.decode::<ProduceRequest>() {
        let topic = produce.topic_data.first()?;
        Some((name_of(&topic.name, topic.topic_id)?, topic.partition_data.first()?.index))
    } else if let Some(fetch) = request.decode::<FetchRequest>() {
        let topic = fetch.topics.first()?;
        Some((name_of(&topic.topic, topic.topic_id)?, topic.partitions.first()?.partition))
    } else if let Some(commit) = request.decode::<OffsetCommitRequest>() {
        let coordinator = coordinator_of(image, &commit.group_id);
        let mut partitions = image.topic_named(OFFSETS_TOPIC)?.partitions();
        let (index, _) = partitions.find(|(_, it)| it.leader == coordinator)?;
        Some((OFFSETS_TOPIC.to_owned(), index.0))
    } else {
        let id = request.decode::<EndTxnRequest>()?.transactional_id;
        Some((TRANSACTIONS_TOPIC.to_owned(), transaction_partition_of(image, &id).0))
    }
}

/// Starts the thread that runs the tasks, one at a time.
pub(crate) fn spawn(cluster: Arc<Mutex<Cluster>>, jobs: Receiver<Job>) -> std::io::Result<()> {
    let work = move || {
        for job in jobs {
            if let Err(error) = run(&mut cluster.lock(), &job) {
                tracing::warn!(%error, task = ?job.task, "a change to the cluster has failed");
            }
        }
    };
    std::thread::Builder::new().name("tasks".to_owned()).spawn(work).map(drop)
}

fn run(cluster: &mut Cluster, Job { task, occasion, waiting }: &Job) -> TestResult<()> {
    // A seeded fault on top of the test's own ones could be more than an application can survive.
    if waiting.is_closed() || cluster.has_faults() {
        return Ok(());
    }
    let faults = Arc::clone(&cluster.faults);
    let record = |kind, text: String| faults.record(kind, &format!("{text} {occasion}"));
    let (broker, image) = healthy_broker(&cluster.brokers)?;
    match task {
        Task::CreateTopics { names, partitions } => {
            for name in names {
                if image.topic_named(name).is_none() {
                    testing::create_topic(broker, name, *partitions, [])?;
                }
            }
            names.iter().try_for_each(|name| readiness::wait_for_topic(cluster, name))?;
        }
        _ if !faults.is_seeded() => {}
        Task::MoveLeader { topic, partition } => {
            let leader = testing::move_leader(&cluster.brokers, topic, *partition, None)?;
            record(
                "move_leader",
                format!("broker {leader} became the leader of {topic}-{partition}"),
            );
        }
        Task::ExpelMember { group, member } => {
            testing::expel_member(broker, group, Some(member))?;
            record("expel_member", format!("group {group} expelled its member {member}"));
        }
        Task::Restart(id) if cluster.is_reconfigured(*id) => {}
        Task::Restart(id) => {
            // The previous crash must be over, or this one could hit the only replica in sync.
            cluster.wait_for_followers()?;
            cluster.kill(Some(id.0))?;
            record("restart", format!("broker {id} crashed"));
            cluster.start(Some(id.0))?;
        }
    }
    Ok(())
}
