//! Creates the topics of a source by the rules `topic.creation.*`, and the topic for dead letters.

use super::clients::admin_error;
use super::environment::below;
use super::guard::{Guard, Requirement};
use super::positions::refresh;
use crate::connector_config::GROUPS;
use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, ErrorCode, MetadataRequestFor};
use headwater_connector::internal::Pattern;
use headwater_connector::{Error, Finding, Settings};

/// One request creates at most so many topics.
const TOPICS_AT_ONCE: usize = 100;

/// One request creates about so many partitions at most, because a controller limits the records of one change.
const PARTITIONS_AT_ONCE: usize = 2_000;

struct Group {
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
    topic: NewTopic,
}

/// The rules of a source. Without any, the brokers decide whether they create a topic.
#[derive(Default)]
pub(crate) struct Creation {
    groups: Vec<Group>,
    default: Option<NewTopic>,
}

impl Creation {
    pub fn new(common: &Settings) -> Result<Self, Vec<Finding>> {
        if below(common.given(), "topic.creation.default.").is_empty()
            && common.list(GROUPS).is_empty()
        {
            return Ok(Self::default());
        }
        let mut findings = Vec::new();
        let default = group(common, "default", None, &mut findings).topic;
        let names = common.list(GROUPS).into_iter().filter(|name| *name != "default");
        let groups = names.map(|name| group(common, name, Some(&default), &mut findings)).collect();
        if findings.is_empty() {
            Ok(Self { groups, default: Some(default) })
        } else {
            Err(findings)
        }
    }

    pub fn has_rules(&self) -> bool {
        self.default.is_some()
    }

    /// The rule of the first group that has the topic.
    pub fn rule(&self, topic: &str) -> Option<&NewTopic> {
        let any = |patterns: &[Pattern]| patterns.iter().any(|it| it.matches(topic));
        let group = self.groups.iter().find(|group| any(&group.include) && !any(&group.exclude));
        group.map(|group| &group.topic).or(self.default.as_ref())
    }
}

fn group(
    common: &Settings,
    name: &str,
    default: Option<&NewTopic>,
    findings: &mut Vec<Finding>,
) -> Group {
    let prefix = format!("topic.creation.{name}.");
    let mut configs = below(common.given(), &prefix);
    let mut refuse = |name: &str, rule: &str| {
        findings.push(Finding::new(format!("{prefix}{name}"), rule));
    };
    let [include, exclude] = ["include", "exclude"].map(|name| {
        let list = configs.remove(name).unwrap_or_default();
        let patterns = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        patterns
            .filter_map(|it| Pattern::whole(it).map_err(|why| refuse(name, &why)).ok())
            .collect()
    });
    let inherited = [
        ("partitions", default.map(|it| it.partitions), i32::MAX),
        ("replication.factor", default.map(|it| it.replication_factor.map(i32::from)), 32_767),
    ];
    let [partitions, replicas] = inherited.map(|(name, inherited, greatest)| {
        match (configs.remove(name).map(|text| text.trim().parse::<i32>()), inherited) {
            (Some(Ok(-1)), _) => None,
            (Some(Ok(number)), _) if (1..=greatest).contains(&number) => Some(number),
            (None, Some(inherited)) => inherited,
            _ => {
                refuse(name, "topic creation needs a positive number, or -1 for the broker's own");
                None
            }
        }
    });
    let replication_factor = replicas.and_then(|it| i16::try_from(it).ok());
    let topic = NewTopic { partitions, replication_factor, configs, ..NewTopic::default() };
    Group { include, exclude, topic }
}

/// Checks that the connector's author may write to the topics, and may create those that do not exist.
pub(super) async fn need_to_write(
    guard: &Guard,
    admin: &AdminClient,
    topics: &[String],
) -> Result<(), Error> {
    guard.need_now(&Vec::from_iter(topics.iter().cloned().map(Requirement::WriteTopic))).await?;
    if guard.is_active() {
        let missing = missing(admin, topics.to_vec()).await?;
        guard.need_now(&Vec::from_iter(missing.into_iter().map(Requirement::CreateTopic))).await?;
    }
    Ok(())
}

pub(super) async fn missing(
    admin: &AdminClient,
    mut topics: Vec<String>,
) -> Result<Vec<String>, Error> {
    refresh(admin.client(), MetadataRequestFor::Topics(topics.clone())).await?;
    let cluster = admin.client().cluster();
    let unknown = Some(ErrorCode::UnknownTopicOrPartition.code());
    topics.retain(|topic| cluster.topic_error(topic) == unknown);
    Ok(topics)
}

/// The earliest timestamp among the first records of a topic's partitions.
pub(super) async fn first_timestamp(
    admin: &AdminClient,
    topic: &str,
) -> Result<Option<i64>, Error> {
    if !missing(admin, vec![topic.to_owned()]).await?.is_empty() {
        return Ok(None);
    }
    let cluster = admin.client().cluster();
    if cluster.topic_error(topic) == Some(ErrorCode::TopicAuthorizationFailed.code()) {
        // The connector could not write to it either, so a transform sends its records elsewhere.
        tracing::warn!(topic, "the connector may not describe the topic, so it counts as empty");
        return Ok(None);
    }
    let known = cluster.topic(topic).ok_or_else(|| Error::transient("it cannot be described"))?;
    let first = |index: &i32| (PartitionKey::new(topic, *index), OffsetSpec::Timestamp(0));
    let partitions = known.partitions.keys().map(first).collect();
    let mut timestamps = Vec::new();
    for (_, listed) in admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await {
        timestamps.extend(listed.map_err(|error| admin_error(&error))?.timestamp);
    }
    Ok(timestamps.into_iter().min())
}

/// Creates those of the topics that do not exist. An existing topic needs no permission to create it.
pub(super) async fn create_missing(
    admin: &AdminClient,
    topics: Vec<String>,
    rule: impl Fn(&str) -> Option<NewTopic>,
) -> Result<(), Error> {
    let missing = missing(admin, topics).await?.into_iter();
    let missing: Vec<_> = missing.filter_map(|it| rule(&it).map(|new| (it, new))).collect();
    let widest = missing.iter().filter_map(|(_, new)| usize::try_from(new.partitions?).ok()).max();
    let at_once = (PARTITIONS_AT_ONCE / widest.unwrap_or(1).max(1)).clamp(1, TOPICS_AT_ONCE);
    for topics in missing.chunks(at_once) {
        let call = CreateTopics { topics: topics.iter().cloned().collect(), ..Default::default() };
        for (topic, outcome) in admin.create_topics(call).await {
            match outcome {
                Ok(_) => tracing::info!(topic, "created the topic"),
                Err(error) if error.error_code() == Some(ErrorCode::TopicAlreadyExists) => {}
                Err(error) => return Err(admin_error(&error)),
            }
        }
    }
    Ok(())
}
