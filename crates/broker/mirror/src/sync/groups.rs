//! Reads groups, their members and their committed offsets, and watches the source's groups after a cut-over.

use super::findings::Findings;
use super::{Pass, ends, split_outcomes};
use headwater_client::admin::{GroupDescription, GroupListing, GroupOffsets, ListGroupOffsets};
use headwater_client::{
    AdminClient, AdminError, Advice, Answers, Destination, Operation, Outcomes, Refusal, Subject,
};
use headwater_protocol::extension::mirror::finding;
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of in-flight requests. Each request covers one group.
pub(super) const GROUPS_AT_ONCE_MAX: usize = 64;

pub(super) type TopicNames = Arc<BTreeSet<String>>;

pub(super) async fn list(admin: &AdminClient) -> (Vec<GroupListing>, Option<AdminError>) {
    match admin.list_groups(Vec::new(), Vec::new()).await {
        Ok(outcomes) => {
            let (by_broker, error) = split_outcomes(outcomes);
            (by_broker.into_values().flatten().collect(), error)
        }
        Err(error) => (Vec::new(), Some(error)),
    }
}

/// The members of a group at the source.
#[derive(Default)]
pub(super) struct Members {
    /// The topics that they subscribe to or are assigned.
    pub topics: BTreeSet<String>,
    /// Whether a rebalance hides the topics of these consumers.
    pub is_rebalancing: bool,
}

impl Members {
    fn of(group: &GroupDescription) -> Self {
        let mut topics = BTreeSet::new();
        for member in &group.members {
            topics.extend(member.topics.iter().cloned());
            topics.extend(member.assignment.iter().map(|key| key.topic.clone()));
        }
        let is_hidden = topics.is_empty() && group.protocol_type == "consumer";
        Self { topics, is_rebalancing: is_hidden && group.state.name().ends_with("Rebalance") }
    }
}

/// Returns those of the source's `listed` groups that have members.
pub(super) async fn members(
    source: &AdminClient,
    listed: &[GroupListing],
) -> (BTreeMap<String, Members>, Option<AdminError>) {
    // Before Kafka 2.6, ListGroups returns no state, so all groups are described.
    let active = listed.iter().filter(|one| !one.state.is_inactive());
    let names: Vec<String> = active.map(|one| one.group.clone()).collect();
    let (mut all, mut first) = (BTreeMap::new(), None);
    for names in names.chunks(GROUPS_AT_ONCE_MAX) {
        for (name, outcome) in source.describe_groups(names.to_vec()).await {
            match outcome {
                Ok(group) if group.members.is_empty() => {}
                Ok(group) => drop(all.insert(name, Members::of(&group))),
                Err(error) => {
                    // A group cannot be described if it also reads a topic that the mirror may not see. A share or
                    // streams group looks missing after any error. Then only its offsets tell its topics.
                    if !matches!(
                        error.error_code(),
                        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::GroupIdNotFound)
                    ) {
                        first = first.or(Some(error));
                    }
                    all.insert(name, Members::default());
                }
            }
        }
    }
    (all, first)
}

/// Reads the groups' committed offsets in `topics`. With `require_stable`, it waits until the pending transactional
/// commits for those topics have ended.
pub(super) async fn offsets(
    admin: &AdminClient,
    names: &[String],
    topics: &TopicNames,
    require_stable: bool,
) -> (BTreeMap<String, GroupOffsets>, Option<AdminError>) {
    existing(offsets_by_group(admin, names, topics, require_stable).await)
}

/// Like [`offsets`], with each group's own error.
pub(super) async fn offsets_by_group(
    admin: &AdminClient,
    names: &[String],
    topics: &TopicNames,
    require_stable: bool,
) -> Outcomes<String, GroupOffsets> {
    let mut outcomes = Outcomes::new();
    for groups in names.chunks(GROUPS_AT_ONCE_MAX) {
        let all = ListGroupOffsets { groups: groups.to_vec(), require_stable };
        outcomes.extend(admin.run(ListOffsetsIn { all, topics: Arc::clone(topics) }).await);
    }
    outcomes
}

/// As [`split_outcomes`], but a group that does not exist is no error.
pub(super) fn existing<V>(
    mut outcomes: Outcomes<String, V>,
) -> (BTreeMap<String, V>, Option<AdminError>) {
    let is_gone = |error: &AdminError| error.error_code() == Some(ErrorCode::GroupIdNotFound);
    outcomes.retain(|_, outcome| !outcome.as_ref().is_err_and(is_gone));
    split_outcomes(outcomes)
}

/// [`ListGroupOffsets`] without the offsets and the errors of other topics. The request names no partitions, because a
/// mirror may have very many.
struct ListOffsetsIn {
    all: ListGroupOffsets,
    topics: TopicNames,
}

impl Operation for ListOffsetsIn {
    type Key = String;
    type Value = GroupOffsets;
    type Request = OffsetFetchRequest;

    fn keys(&self) -> Vec<String> {
        self.all.keys()
    }

    fn subject(&self, key: &String) -> Subject {
        self.all.subject(key)
    }

    fn destination(&self, key: &String) -> Destination {
        self.all.destination(key)
    }

    fn version_max(&self) -> i16 {
        self.all.version_max()
    }

    fn keys_per_request_max(&self) -> usize {
        self.all.keys_per_request_max()
    }

    fn request(&self, keys: &[String], version: i16) -> Result<OffsetFetchRequest, &'static str> {
        self.all.request(keys, version)
    }

    fn answered(
        &self,
        keys: &[String],
        mut response: OffsetFetchResponse,
        version: i16,
    ) -> Answers<Self> {
        response.topics.retain(|topic| self.topics.contains(&*topic.name));
        for group in &mut response.groups {
            group.topics.retain(|topic| self.topics.contains(&*topic.name));
        }
        self.all.answered(keys, response, version)
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        self.all.advice(refusal)
    }
}

/// Reports groups that read a topic at the source after its cut-over, because they get no more records. Errors are
/// ignored, because the source may have been shut down.
pub(super) async fn watch_stopped(pass: &Pass<'_>, findings: &mut Findings) {
    let image = pass.image();
    let stopped = image.topics_of_mirror(&pass.mirror.name).filter(|it| ends::is_watched(it));
    let stopped: BTreeSet<&str> = stopped.map(|topic| topic.name.as_str()).collect();
    if stopped.is_empty() {
        return;
    }
    let (mut listed, _) = list(pass.source).await;
    listed.retain(|one| pass.config.includes_group(&one.group));
    let mut readers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (group, Members { topics, .. }) in members(pass.source, &listed).await.0 {
        for topic in topics.into_iter().filter(|topic| stopped.contains(topic.as_str())) {
            readers.entry(topic).or_default().push(group.clone());
        }
    }
    if readers.is_empty() {
        return;
    }
    // A topic that the source mirrors back from this cluster still gets all records.
    let names: Vec<String> = readers.keys().cloned().collect();
    let origins = pass.source.mirror_origins(&names).await.unwrap_or_default();
    let own_id = image.cluster_id().map_or("", |id| &**id);
    for (topic, groups) in readers {
        if origins.get(&topic).is_some_and(|it| it.is_read_only && it.source_cluster_id == own_id) {
            continue;
        }
        for group in groups {
            let text = format!(
                "Group '{group}' reads topic '{topic}' at the source, which gets no new records since its stop."
            );
            findings.warn(finding::FORGOTTEN_CONSUMER, &topic, text);
        }
    }
}
