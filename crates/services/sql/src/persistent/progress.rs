//! Keeps a query from going on without its offsets or its state, which would give wrong results.
//!
//! The application notices most losses itself. But a stateless task without its offset looks like a new one, and a recreated
//! source looks like lost offsets. So the catalog notes the topics and offsets that a query has had. The note also
//! lets RESUME refuse a query before it starts.

use crate::catalogue::{PROGRESS_VERSION, Progress, Run, Used};
use crate::limits::{RENEWAL_INTERVAL, RENEWAL_TIME_MAX};
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use crate::topics::{self, Topics};
use futures_util::future::join_all;
use headwater_client::ErrorCode;
use headwater_client::admin::{
    AlterGroupOffsets, ConfigResource, DescribeConfigs, GroupOffsets, GroupState, ListGroupOffsets,
    OffsetSpec, PartitionKey,
};
use headwater_sql_plan::{Query, QueryKind};
use headwater_sql_syntax::SourceKind;
use headwater_streams::StreamsError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::sleep;

/// Refuses a query that has lost an internal topic, or an offset before which a record may lie.
pub(crate) async fn check(shared: &Shared, query: &Query, run: &Run) -> Outcome {
    let content = shared.catalogue.now();
    let Some(Progress { topics: used, .. }) = content.progress.get(&query.id) else {
        return Ok(());
    };
    let now = topics::find(&shared.admin, used.keys().cloned().collect()).await?;
    let (id, group) = (&query.id, &run.application);
    let (offsets, mut lost) = (committed(shared, group, false).await?, BTreeMap::new());
    for (name, Used { topic_id, partitions }) in used {
        let Some(topic) = now.get(name).filter(|topic| topic.id.to_string() == *topic_id) else {
            if run.internal_topics.contains(name) {
                return Err(state_lost(id, name));
            }
            continue;
        };
        let is_lost = |it: &i32| !offsets.contains_key(&PartitionKey::new(name, *it));
        if !partitions.iter().any(is_lost) {
            continue;
        }
        let firsts = topics::offsets(&shared.admin, name, topic, OffsetSpec::Earliest).await?;
        let ends = topics::offsets(&shared.admin, name, topic, OffsetSpec::Latest).await?;
        let filled = (0..).zip(firsts.iter().zip(&ends)).filter(|(_, (first, end))| first < end);
        let numbers = filled.map(|it| it.0).filter(|it| partitions.contains(it) && is_lost(it));
        let numbers = Vec::from_iter(numbers);
        if !numbers.is_empty() {
            lost.insert(name.clone(), numbers);
        }
    }
    if lost.is_empty() {
        return Ok(());
    }
    Err(offsets_lost(id, group, &lost))
}

/// Refuses the topic of a table if it was recreated without compaction, as any client's request can do.
///
/// It accepts a topic whose settings the server may not read.
pub(crate) async fn check_sink(shared: &Shared, query: &Query, now: &Topics) -> Outcome {
    let (content, name) = (shared.catalogue.now(), &query.sink.topic);
    let noted = content.progress.get(&query.id).and_then(|it| it.topics.get(name));
    let is_recreated =
        noted.zip(now.get(name)).is_some_and(|(a, b)| a.topic_id != b.id.to_string());
    if !is_recreated || query.kind != QueryKind::Create || query.sink.kind != SourceKind::Table {
        return Ok(());
    }
    let resources = [(ConfigResource::topic(name), Some(vec!["cleanup.policy".to_owned()]))].into();
    let call = DescribeConfigs { resources, synonyms: false, documentation: false };
    let found = match shared.admin.client().run(call).await.into_values().next().transpose() {
        Err(error) if error.error_code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
        found => found?,
    };
    if found.and_then(|mut all| all.pop()?.value).is_none_or(|it| it.contains("compact")) {
        return Ok(());
    }
    Err(Refusal::bad_statement(format_args!(
        "the topic {name} was recreated without compaction, so retention would delete the table's rows; \
         set its cleanup.policy to compact, or delete it and run RESET QUERY {}",
        query.id
    )))
}

fn offsets_lost(id: &str, group: &str, partitions: &BTreeMap<String, Vec<i32>>) -> Refusal {
    let mut options = String::new();
    for (topic, numbers) in partitions {
        let numbers = Vec::from_iter(numbers.iter().map(i32::to_string)).join(",");
        options += &format!(" --topic {topic}:{numbers}");
    }
    Refusal::bad_statement(format_args!(
        "the query {id} has lost its offsets (offsets.retention.minutes), and would read records \
         again; say where it continues with `headwater group reset-offsets {group}{options}`, or \
         recompute it with RESET QUERY {id}"
    ))
}

/// The error of a query's application, with the way out that SQL has.
pub(super) fn explain(query: &Query, error: StreamsError) -> Refusal {
    match error {
        StreamsError::StateLost { topic, .. } => state_lost(&query.id, &topic),
        StreamsError::OffsetsLost { application, partitions, .. } => {
            offsets_lost(&query.id, &application, &partitions)
        }
        StreamsError::InternalTopic { .. } | StreamsError::NotCopartitioned { .. } => {
            Refusal::failed(format_args!(
                "the query's state no longer fits the partitions of its sources; \
                 recompute it with RESET QUERY {}",
                query.id
            ))
        }
        error => Refusal::failed(error),
    }
}

pub(super) fn state_lost(id: &str, topic: &str) -> Refusal {
    Refusal::bad_statement(format_args!(
        "the query {id} has lost its state, because the topic {topic} was deleted; \
         recompute it with RESET QUERY {id}"
    ))
}

/// Notes the topics of a query that has committed, and the partitions that have an offset. `now` has its topics.
pub(super) async fn note(shared: &Shared, query: &Query, run: &Run, now: &Topics) -> Outcome {
    let is_source = |name: &String| query.sources.iter().any(|it| it.topic == *name);
    let is_internal = |name: &String| run.internal_topics.contains(name);
    let is_noted = |noted: &Progress| {
        now.iter().all(|(name, topic)| {
            let used = noted.topics.get(name).filter(|it| it.topic_id == topic.id.to_string());
            // Nobody commits an offset of a changelog or a sink.
            let is_whole = |it: &Used| {
                (!is_source(name) && (name.ends_with("-changelog") || !is_internal(name)))
                    || (0..topic.size.partitions).all(|number| it.partitions.contains(&number))
            };
            used.is_some_and(is_whole)
        })
    };
    if shared.catalogue.now().progress.get(&query.id).is_some_and(is_noted) {
        return Ok(());
    }
    let offsets = committed(shared, &run.application, false).await?;
    let extended = |old: Option<&Progress>| {
        let mut topics = old.map(|it| it.topics.clone()).unwrap_or_default();
        for (name, topic) in now {
            let new = Used { topic_id: topic.id.to_string(), partitions: BTreeSet::new() };
            let used = topics.entry(name.clone()).or_insert_with(|| new.clone());
            // An internal topic keeps its first id, so that `check` sees the loss.
            if !is_internal(name) && used.topic_id != new.topic_id {
                *used = new;
            }
            let keys = offsets.keys().filter(|key| key.topic == *name);
            used.partitions.extend(keys.map(|key| key.partition));
        }
        Some(Progress { version: PROGRESS_VERSION, topics }).filter(|new| Some(new) != old)
    };
    if offsets.is_empty() || extended(shared.catalogue.now().progress.get(&query.id)).is_none() {
        return Ok(());
    }
    let mut turn = shared.catalogue.turn().await;
    let content = turn.begin().await?;
    let runs = content.runs.get(&query.id).is_some_and(|it| it.application == run.application);
    let Some(new) = extended(content.progress.get(&query.id)).filter(|_| runs) else {
        return Ok(());
    };
    // If another server writes, the next look tries again.
    turn.commit(vec![new.record(&query.id)?]).await.map(drop)
}

/// Keeps the offsets from expiring while a query is paused, or waits for its creator's permission.
pub(crate) async fn renew_paused(shared: Arc<Shared>) {
    loop {
        let content = shared.catalogue.now();
        let is_denied = |id: &str| shared.queries.slot(id).is_some_and(|slot| slot.is_denied());
        let paused = content.catalog.queries().filter(|it| it.paused || is_denied(&it.id));
        let groups = paused.filter_map(|query| Some(&*content.runs.get(&query.id)?.application));
        renew(&shared, groups.collect()).await;
        drop(content);
        sleep(RENEWAL_INTERVAL).await;
    }
}

/// Commits the offsets of these groups again, because an offset ages from its last commit.
///
/// It leaves out a group with members, whose offsets may still move. For the same reason it gives up soon.
pub(super) async fn renew(shared: &Shared, groups: BTreeSet<&str>) {
    if groups.is_empty() {
        return;
    }
    let all = async {
        let empty = shared.admin.list_groups(vec![GroupState::Empty], Vec::new()).await?;
        let mut own = Vec::new();
        for listed in empty.into_values().flatten().flatten() {
            own.extend(groups.get(&*listed.group).map(|group| commit_again(shared, group)));
        }
        join_all(own).await.into_iter().collect::<Outcome>()
    };
    let outcome = tokio::select! {
        biased;
        () = sleep(RENEWAL_TIME_MAX) => Err(Refusal::unavailable("the brokers are slow")),
        outcome = all => outcome,
    };
    if let Err(error) = outcome {
        tracing::info!(%error, "the server has not renewed the offsets of stopped queries");
    }
}

async fn commit_again(shared: &Shared, group: &str) -> Outcome {
    let offsets = committed(shared, group, true).await?;
    let call = AlterGroupOffsets { group: group.to_owned(), offsets };
    Ok(shared.admin.alter_group_offsets(call).await.into_values().try_for_each(|it| it)?)
}

async fn committed(shared: &Shared, group: &str, require_stable: bool) -> Outcome<GroupOffsets> {
    let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable };
    let found = shared.admin.list_group_offsets(call).await.into_values().next();
    Ok(found.transpose()?.unwrap_or_default())
}
