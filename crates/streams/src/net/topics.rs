//! Checks the topics of an application, and creates its internal ones.

use super::StreamsError;
use super::application::Application;
use super::config::{Settings, StreamsConfig};
use crate::internal::{Plan, TopicKind, TopicSpec};
use crate::runtime::layout::{Counts, Layout, differences, internal_topics, needed_counts};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::protocol::messages::streams_group_describe::{
    self as described, StreamsGroupDescribeRequest,
};
use headwater_client::protocol::messages::streams_group_heartbeat::{
    CopartitionGroup, KeyValue, Subtopology, TopicInfo,
};
use headwater_client::{
    AdminClient, AdminError, ApiKey, Destination, Disposition, ErrorCode, MetadataRequestFor,
    Refusal, Str, Subject,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// An application that waits for a cut-over asks so often whether the mirror has stopped.
const MIRROR_PAUSE: Duration = Duration::from_secs(2);

/// A topic counts as missing after so many looks, because brokers learn of a new topic at different times.
const LOOKS_MAX: usize = 50;

/// The plan as a streams group knows it. Everything is sorted as Java sorts it, because the coordinator compares the order.
pub(super) fn describe(plan: &Plan, settings: &Settings) -> Vec<Subtopology> {
    let of_kind = |indexes: &[usize], kind: TopicKind| -> Vec<&TopicSpec> {
        let topics = indexes
            .iter()
            .filter_map(|index| plan.topics.get(*index))
            .filter(|topic| topic.kind == kind);
        topics.map(|topic| (&topic.name, topic)).collect::<BTreeMap<_, _>>().into_values().collect()
    };
    let name = |topic: &TopicSpec| Str::from(topic.name.as_str());
    let info = |topic: &TopicSpec| {
        // A changelog with another policy would lose state.
        let own =
            settings.topic_configs.clone().into_iter().filter(|(name, _)| name != "cleanup.policy");
        let configs: BTreeMap<_, _> = topic.configs.iter().cloned().chain(own).collect();
        TopicInfo {
            name: name(topic),
            partitions: topic.partitions.unwrap_or(0),
            replication_factor: settings.replication_factor.unwrap_or(0),
            topic_configs: configs
                .into_iter()
                .map(|(key, value)| pair(key.into(), value.into()))
                .collect(),
            ..Default::default()
        }
    };
    let each = plan.subtopologies.iter().map(|one| {
        let places = |group: &[usize], kind| {
            let members: Vec<_> = of_kind(group, kind).into_iter().map(name).collect();
            (0..=i16::MAX)
                .zip(of_kind(&one.sources, kind))
                .filter(|(_, topic)| members.contains(&name(topic)))
                .map(|(place, _)| place)
                .collect()
        };
        let group = |group: &Vec<usize>| CopartitionGroup {
            source_topics: places(group, TopicKind::External),
            repartition_source_topics: places(group, TopicKind::Repartition),
            ..Default::default()
        };
        let changelogs: Vec<_> =
            one.stores.iter().filter_map(|store| plan.stores.get(*store)?.changelog).collect();
        Subtopology {
            subtopology_id: one.id.to_string().into(),
            source_topics: of_kind(&one.sources, TopicKind::External)
                .into_iter()
                .map(name)
                .collect(),
            repartition_source_topics: of_kind(&one.sources, TopicKind::Repartition)
                .into_iter()
                .map(info)
                .collect(),
            repartition_sink_topics: of_kind(&one.sinks, TopicKind::Repartition)
                .into_iter()
                .map(name)
                .collect(),
            state_changelog_topics: of_kind(&changelogs, TopicKind::Changelog)
                .into_iter()
                .map(info)
                .collect(),
            copartition_groups: one.copartitioned.iter().map(group).collect(),
            ..Default::default()
        }
    });
    each.collect()
}

fn pair(key: Str, value: Str) -> KeyValue {
    KeyValue { key, value, ..Default::default() }
}

/// Our topology with the group's settings for its topics; `None` if no streams group tells them.
pub(super) async fn topology_of_group(
    application: &Application,
) -> Result<Option<Vec<Subtopology>>, StreamsError> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![application.id.as_str().into()],
        ..Default::default()
    };
    let answer = application
        .client
        .call(&Destination::Coordinator { group: application.id.clone() }, &request)
        .await;
    let known =
        answer.ok().and_then(|answer| answer.groups.into_iter().next()?.topology?.subtopologies);
    let Some(known) = known.filter(|known| !known.is_empty()) else { return Ok(None) };
    let info = |it: described::TopicInfo| TopicInfo {
        name: it.name,
        replication_factor: it.replication_factor,
        topic_configs: it.topic_configs.into_iter().map(|it| pair(it.key, it.value)).collect(),
        ..Default::default()
    };
    let subtopology = |it: described::Subtopology| Subtopology {
        subtopology_id: it.subtopology_id,
        source_topics: it.source_topics,
        repartition_sink_topics: it.repartition_sink_topics,
        repartition_source_topics: it.repartition_source_topics.into_iter().map(info).collect(),
        state_changelog_topics: it.state_changelog_topics.into_iter().map(info).collect(),
        ..Default::default()
    };
    let (known, mut ours): (Vec<_>, _) =
        (known.into_iter().map(subtopology).collect(), application.wire.clone());
    let differences = differences(&ours, &known);
    if !differences.is_empty() {
        return Err(StreamsError::OtherTopology { differences });
    }
    for topic in ours.iter_mut().flat_map(|one| {
        one.repartition_source_topics.iter_mut().chain(&mut one.state_changelog_topics)
    }) {
        if let Some(theirs) =
            known.iter().flat_map(internal_topics).find(|it| it.name == topic.name)
        {
            *topic = TopicInfo { partitions: topic.partitions, ..theirs.clone() };
            topic.topic_configs.sort_by(|one, other| one.key.cmp(&other.key));
        }
    }
    Ok(Some(ours))
}

/// Prepares the topics for a start, and waits while a mirror keeps one read-only that the application writes.
///
/// The application must not join its group meanwhile, or the mirror would stop copying the group's offsets.
pub(super) async fn prepare_writable(application: &Application) -> Result<Layout, StreamsError> {
    let (plan, admin) = (&application.plan, AdminClient::on(application.client.clone()));
    let names: Vec<_> = plan.topics.iter().map(|topic| topic.name.clone()).collect();
    let is_written = |name: &str| {
        plan.topics.iter().enumerate().filter(|(_, it)| it.name == name).any(|(index, topic)| {
            topic.kind != TopicKind::External
                || plan.subtopologies.iter().any(|one| one.sinks.contains(&index))
        })
    };
    let (mut layout, mut has_waited) = (prepare(application).await?, false);
    let origins = loop {
        match admin.mirror_origins(&names).await {
            Ok(origins) => {
                let found = origins.iter().find(|(name, it)| it.is_read_only && is_written(name));
                let Some((topic, origin)) = found else { break origins };
                if !std::mem::replace(&mut has_waited, true) {
                    tracing::warn!(
                        application = application.id,
                        topic,
                        mirror = origin.mirror,
                        "the topic is a read-only copy; waiting for `headwater mirror stop`"
                    );
                }
            }
            Err(error) if error.disposition() == Disposition::Fatal && !has_waited => {
                return Ok(layout);
            }
            Err(error) => tracing::warn!(%error, "cannot ask whether the topics are mirrored"),
        }
        sleep(MIRROR_PAUSE).await;
    };
    if has_waited {
        layout = prepare(application).await?;
    }
    layout.mirror_sources =
        origins.into_iter().map(|(topic, origin)| (topic, origin.source_cluster_id)).collect();
    Ok(layout)
}

/// Waits until all topics exist and fit. An application that runs creates none, because a new changelog would lack the state.
pub(super) async fn prepare(application: &Application) -> Result<Layout, StreamsError> {
    let (began, mut looks, mut has_warned) = (Instant::now(), 0, false);
    let is_starting = application.layout().counts.is_empty();
    loop {
        let attempt = async {
            let layout = look(application).await?;
            let missing =
                || application.plan.topics.iter().filter(|topic| layout.count(&topic.name) == 0);
            let mut topics: Vec<_> = missing()
                .filter(|topic| !is_starting || topic.kind == TopicKind::External)
                .map(|topic| topic.name.clone())
                .collect();
            if topics.is_empty() {
                let needed = needed_counts(&application.wire, &layout.counts)?;
                topics.extend(missing().map(|topic| topic.name.clone()));
                create(application, &topics, &needed).await?;
            } else {
                looks += 1;
            }
            if topics.is_empty() { Ok(layout) } else { Err(StreamsError::MissingTopics { topics }) }
        };
        match attempt.await {
            outcome if began.elapsed() >= application.client.config().call_timeout => {
                return outcome;
            }
            Err(StreamsError::MissingTopics { .. }) if looks < LOOKS_MAX => {}
            Err(error) if error.is_passing() => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, "waiting for the cluster");
                }
            }
            outcome => return outcome,
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// As for Java, the broker may create the topics that the application only writes.
async fn look(
    Application { plan, client, settings, .. }: &Application,
) -> Result<Layout, StreamsError> {
    let must_exist = |index: usize| {
        !settings.creates_sinks
            || plan.subtopologies.iter().any(|one| one.sources.contains(&index))
            || plan.stores.iter().any(|store| store.changelog == Some(index))
    };
    let names = |required: bool| -> Vec<_> {
        plan.topics
            .iter()
            .enumerate()
            .filter(|(index, _)| must_exist(*index) == required)
            .map(|(_, topic)| topic.name.clone())
            .collect()
    };
    if !names(false).is_empty() {
        client
            .refresh(&MetadataRequestFor::TopicsToWrite(names(false)))
            .await
            .map_err(AdminError::from)?;
    }
    client.refresh(&MetadataRequestFor::Topics(names(true))).await.map_err(AdminError::from)?;
    let cluster = client.cluster();
    let mut layout = Layout {
        cluster_id: cluster.cluster_id().unwrap_or_default().to_owned(),
        ..Layout::default()
    };
    for TopicSpec { name, .. } in &plan.topics {
        let refusal = Refusal::from_code(
            ApiKey::Metadata,
            || Subject::Topic(name.clone()),
            cluster.topic_error(name).unwrap_or(0),
            None,
        );
        if let Some(refusal) = refusal.filter(|it| {
            it.disposition() == Disposition::Fatal
                && it.error_code() != Some(ErrorCode::UnknownTopicOrPartition)
        }) {
            return Err(AdminError::from(refusal).into());
        }
        if let Some(topic) = cluster.topic(name) {
            layout
                .counts
                .insert(name.clone(), i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
            layout.ids.insert(name.clone(), topic.id);
        }
    }
    Ok(layout)
}

/// The internal topics that an application would create, given the partition counts of its sources.
///
/// # Errors
/// The settings are wrong, or the sources do not fit each other.
pub fn planned_topics(
    plan: &Plan,
    config: &StreamsConfig,
    source_counts: &BTreeMap<String, i32>,
) -> Result<BTreeMap<String, NewTopic>, StreamsError> {
    let settings = config.parse(&plan.application_id)?;
    let wire = describe(plan, &settings);
    Ok(new_topics(&wire, &settings, &needed_counts(&wire, source_counts)?))
}

fn new_topics(
    wire: &[Subtopology],
    settings: &Settings,
    counts: &Counts,
) -> BTreeMap<String, NewTopic> {
    let new = |topic: &TopicInfo| NewTopic {
        partitions: counts.get(&*topic.name).copied(),
        replication_factor: settings.replication_factor,
        configs: topic
            .topic_configs
            .iter()
            .map(|it| (it.key.to_string(), it.value.to_string()))
            .collect(),
        ..Default::default()
    };
    wire.iter()
        .flat_map(internal_topics)
        .map(|topic| (topic.name.to_string(), new(topic)))
        .collect()
}

async fn create(
    application: &Application,
    names: &[String],
    counts: &Counts,
) -> Result<(), StreamsError> {
    let mut topics = new_topics(&application.wire, &application.settings, counts);
    topics.retain(|name, _| names.contains(name));
    let call = CreateTopics { topics, ..Default::default() };
    let mut errors = AdminClient::on(application.client.clone())
        .create_topics(call)
        .await
        .into_values()
        .filter_map(Result::err);
    errors
        .find(|error| error.error_code() != Some(ErrorCode::TopicAlreadyExists))
        .map_or(Ok(()), |error| Err(error.into()))
}
