//! Resets or deletes a stopped Kafka Streams application, of either group protocol.

use super::places::places;
use crate::Error;
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, DeleteGroups, DeleteTopics, DescribeStreamsGroups,
    GroupType, ListGroupOffsets, OffsetSpec, PartitionKey, TopicKey, TopicListing,
};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Kafka Streams gives its internal topics the application's id and a hyphen in front, and one of these behind.
const INTERNAL_ENDINGS: [&str; 4] =
    [CHANGELOG, "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];

const CHANGELOG: &str = "-changelog";

/// The repartition and changelog topics that a plan deletes.
#[derive(Clone, Debug)]
pub enum InternalTopics {
    /// All of the application.
    All,
    /// Only these. The list may be empty.
    Only(Vec<String>),
}

/// The reset or deletion of one application.
#[derive(Debug)]
pub struct Plan {
    report: Report,
}

/// The changes to one application.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The group's id.
    pub group: String,
    /// Whether the plan was carried out.
    pub executed: bool,
    /// Whether the group is deleted.
    pub deletes_group: bool,
    /// The internal topics that are deleted.
    pub deleted_topics: Vec<String>,
    /// The offsets that are reset.
    pub offsets: Vec<Offset>,
}

/// The offsets in one input partition.
#[derive(Clone, Debug, Serialize)]
pub struct Offset {
    /// The topic's name.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// The committed offset before the reset.
    pub current: Option<i64>,
    /// The committed offset after the reset.
    pub new: i64,
}

/// The topics of a stopped application.
struct Topics {
    all: Vec<TopicListing>,
    internal: BTreeSet<String>,
    /// The group's offsets.
    committed: BTreeMap<PartitionKey, CommittedOffset>,
    has_group: bool,
}

/// Plans that an application reads `inputs` from their beginning. An empty list means all that it has read.
///
/// # Errors
/// The cluster does not answer, the application runs or is unknown, or a topic cannot be told to be its own.
pub async fn plan_reset(
    admin: &AdminClient,
    group: &str,
    inputs: &[String],
    delete: &InternalTopics,
) -> Result<Plan, Error> {
    let topics = topics(admin, group, inputs, delete).await?;
    let current = &topics.committed;
    let mut inputs: BTreeSet<_> = inputs.iter().collect();
    if let Some(wrong) =
        inputs.iter().find(|name| topics.all.iter().all(|topic| topic.name != ***name))
    {
        return Err(Error::NoSuchTopic((*wrong).clone()));
    }
    if inputs.is_empty() {
        inputs.extend(
            current.keys().map(|key| &key.topic).filter(|name| !topics.internal.contains(*name)),
        );
    }
    let partitions = topics
        .all
        .iter()
        .filter(|topic| inputs.contains(&topic.name))
        .flat_map(|topic| {
            (0..).take(topic.partitions).map(|partition| PartitionKey::new(&topic.name, partition))
        })
        .collect();
    let mut errors = Vec::new();
    let starts = places(admin, &partitions, OffsetSpec::Earliest, &mut errors).await;
    if let Some(error) = errors.into_iter().next() {
        return Err(error);
    }
    let offsets = starts.into_iter().filter_map(|(key, start)| {
        let current = current.get(&key).map(|committed| committed.offset);
        Some(Offset { current, new: start.offset?, topic: key.topic, partition: key.partition })
    });
    let offsets = Some(offsets.collect());
    Plan::new(group, topics, delete, offsets)
}

/// Plans to delete an application's group.
///
/// # Errors
/// The cluster does not answer, the application runs or is unknown, or a topic cannot be told to be its own.
pub async fn plan_delete(
    admin: &AdminClient,
    group: &str,
    delete: &InternalTopics,
) -> Result<Plan, Error> {
    Plan::new(group, topics(admin, group, &[], delete).await?, delete, None)
}

impl Plan {
    /// Without `offsets` the group is deleted.
    fn new(
        group: &str,
        mut topics: Topics,
        delete: &InternalTopics,
        offsets: Option<Vec<Offset>>,
    ) -> Result<Self, Error> {
        if let InternalTopics::Only(names) = delete {
            if let Some(wrong) = names.iter().find(|name| !topics.internal.contains(*name)) {
                return Err(Error::NotInternal {
                    topic: wrong.clone(),
                    application: group.to_owned(),
                });
            }
            topics.internal.retain(|name| names.contains(name));
        }
        let report = Report {
            group: group.to_owned(),
            executed: false,
            deletes_group: offsets.is_none() && topics.has_group,
            deleted_topics: topics.internal.into_iter().collect(),
            offsets: offsets.unwrap_or_default(),
        };
        if !topics.has_group && report.deleted_topics.is_empty() && report.offsets.is_empty() {
            return Err(Error::NoSuchApplication(report.group));
        }
        Ok(Self { report })
    }

    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Resets the offsets, and deletes the topics and the group.
    ///
    /// # Errors
    /// The application has started again, or a request fails. A new plan has the rest.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        stopped_group(admin, &self.report.group).await?;
        execute(admin, &self.report).await?;
        Ok(Report { executed: true, ..self.report })
    }
}

/// The type of the application's group, if there is one. It must have no members.
async fn stopped_group(admin: &AdminClient, group: &str) -> Result<Option<GroupType>, Error> {
    match admin.describe_groups([group.to_owned()]).await.into_values().next() {
        Some(Ok(described)) if described.kind == GroupType::Share => Ok(None),
        Some(Ok(described)) if described.state.is_inactive() => Ok(Some(described.kind)),
        Some(Ok(_)) => Err(Error::ApplicationRuns(group.to_owned())),
        Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
            Err(error.into())
        }
        Some(Err(_)) | None => Ok(None),
    }
}

/// Finds the internal topics of the stopped application. None of its `inputs` is among them.
async fn topics(
    admin: &AdminClient,
    group: &str,
    inputs: &[String],
    delete: &InternalTopics,
) -> Result<Topics, Error> {
    let (kind, groups) = (stopped_group(admin, group).await?, vec![group.to_owned()]);
    let call = ListGroupOffsets { groups: groups.clone(), require_stable: true };
    let committed =
        admin.list_group_offsets(call).await.into_values().next().transpose()?.unwrap_or_default();
    let all = admin.list_topics().await?;
    let names = all.iter().map(|topic| topic.name.clone());
    let mut internal: BTreeSet<_> = names
        .filter(|name| {
            is_named_after(name, group) && ends_like_internal(name) && !inputs.contains(name)
        })
        .collect();
    // A group commits no offsets for a changelog, unless the topic is also its input.
    internal.retain(|name| {
        !name.ends_with(CHANGELOG) || committed.keys().all(|key| key.topic != *name)
    });
    if kind == Some(GroupType::Streams) {
        let found =
            admin.run(DescribeStreamsGroups { groups }).await.into_values().next().transpose()?;
        let parts = found.and_then(|found| found.topology?.subtopologies).unwrap_or_default();
        let named = || {
            parts.iter().flat_map(|one| {
                one.repartition_source_topics.iter().chain(&one.state_changelog_topics)
            })
        };
        let sources = || parts.iter().flat_map(|one| &one.source_topics);
        internal.retain(|name| {
            named().any(|topic| *topic.name == **name) && sources().all(|source| **source != **name)
        });
    } else if matches!(delete, InternalTopics::All) {
        check_unambiguous(admin, group, &internal).await?;
    }
    Ok(Topics { all, internal, committed, has_group: kind.is_some() })
}

/// The name `shop-eu-sums-changelog` fits both `shop` and `shop-eu`, and a classic group does not name its topics.
async fn check_unambiguous(
    admin: &AdminClient,
    group: &str,
    internal: &BTreeSet<String>,
) -> Result<(), Error> {
    for listed in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
        for other in listed?.iter().map(|other| &other.group).filter(|other| **other != group) {
            if let Some(name) = internal.iter().find(|name| is_named_after(name, other)) {
                return Err(Error::AmbiguousTopic {
                    topic: name.clone(),
                    other: other.clone(),
                    candidates: internal.iter().cloned().collect(),
                });
            }
        }
    }
    Ok(())
}

/// The group goes last, so that a plan that has failed can be repeated.
async fn execute(admin: &AdminClient, plan: &Report) -> Result<(), Error> {
    let committed = |one: &Offset| {
        (
            PartitionKey::new(&one.topic, one.partition),
            CommittedOffset { offset: one.new, leader_epoch: None, metadata: String::new() },
        )
    };
    let offsets: BTreeMap<_, _> = plan.offsets.iter().map(committed).collect();
    admin
        .alter_group_offsets(AlterGroupOffsets { group: plan.group.clone(), offsets })
        .await
        .into_values()
        .try_for_each(|outcome| outcome)?;
    let topics = plan.deleted_topics.iter().cloned().map(TopicKey::Name).collect();
    admin
        .delete_topics(DeleteTopics { topics, ..Default::default() })
        .await
        .into_values()
        .try_for_each(|outcome| outcome)?;
    let groups = plan.deletes_group.then(|| plan.group.clone()).into_iter().collect();
    Ok(admin
        .delete_groups(DeleteGroups { groups })
        .await
        .into_values()
        .try_for_each(|outcome| outcome)?)
}

fn is_named_after(name: &str, application: &str) -> bool {
    name.strip_prefix(application).is_some_and(|rest| rest.starts_with('-'))
}

fn ends_like_internal(name: &str) -> bool {
    let is_of_unnamed_join =
        name.contains("-KTABLE-FK-JOIN-SUBSCRIPTION-") && name.ends_with("-topic");
    is_of_unnamed_join || INTERNAL_ENDINGS.iter().any(|ending| name.ends_with(ending))
}
