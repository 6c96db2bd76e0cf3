//! The topics that a statement needs. The operator's rules must refuse the statement, and not later its query.

use crate::persistent;
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use crate::topics;
use headwater_client::admin::{CreateTopics, CreatedTopic, NewTopic};
use headwater_client::{AdminClient, AdminError, ErrorCode};
use headwater_sql_plan::Query;
use headwater_streams::internal::{Plan, TopicKind, planned_topics};
use headwater_types::topics::RETENTION_FROM_ARRIVAL;
use std::collections::BTreeMap;

pub(super) type NewTopics = BTreeMap<String, NewTopic>;

/// The topics that the statement creates itself.
pub(super) async fn of_statement(
    admin: &AdminClient,
    decided: &[headwater_sql_plan::NewTopic],
) -> NewTopics {
    let mut topics = NewTopics::new();
    for topic in decided {
        let mut new = NewTopic {
            partitions: Some(topic.partitions).filter(|count| *count > 0),
            replication_factor: topic.replicas,
            configs: topic.configs.iter().cloned().collect(),
            ..Default::default()
        };
        if new.configs.contains_key(RETENTION_FROM_ARRIVAL) {
            // Other brokers do not know this config, and ours refuse it during an upgrade from 0.1.4.
            let mut tried = validate(admin, [(topic.name.clone(), new.clone())].into()).await;
            if let Some(Err(error)) = tried.remove(&topic.name)
                && matches!(
                    error.error_code(),
                    Some(
                        ErrorCode::InvalidConfig
                            | ErrorCode::PolicyViolation
                            | ErrorCode::UnsupportedVersion
                    )
                )
            {
                new.configs.remove(RETENTION_FROM_ARRIVAL);
            }
        }
        if topic.inherits_replicas {
            // Only a topic with the default number of replicas grows with the cluster.
            let usual = NewTopic { replication_factor: None, ..new.clone() };
            let mut tried = validate(admin, [(topic.name.clone(), usual.clone())].into()).await;
            if let Some(Ok(created)) = tried.remove(&topic.name)
                && created.replication_factor >= topic.replicas
            {
                new = usual;
            }
        }
        topics.insert(topic.name.clone(), new);
    }
    topics
}

/// Refuses a query whose changelog or repartition topics the cluster's policy would reject. They are not fitted to the
/// rules, because another retention would lose state.
pub(super) async fn check_query(
    shared: &Shared,
    query: &Query,
    plan: &Plan,
    of_statement: &NewTopics,
) -> Outcome {
    if plan.topics.iter().all(|topic| topic.kind == TopicKind::External) {
        return Ok(());
    }
    let sources = query.sources.iter().map(|source| source.topic.clone()).collect();
    let found = topics::find(&shared.admin, sources).await?;
    let mut counts: BTreeMap<_, _> =
        found.into_iter().map(|(name, topic)| (name, topic.size.partitions)).collect();
    counts
        .extend(of_statement.iter().filter_map(|(name, it)| Some((name.clone(), it.partitions?))));
    // The query itself reports sources that do not fit each other.
    let Ok(mut all) = planned_topics(plan, &persistent::streams_config(shared, query), &counts)
    else {
        return Ok(());
    };
    // One request has all topics, because a rule may limit their total.
    all.extend(of_statement.clone());
    for (name, outcome) in validate(&shared.admin, all).await {
        match outcome {
            Err(error) if error.error_code() != Some(ErrorCode::PolicyViolation) => {}
            Err(error) if of_statement.contains_key(&name) => return Err(error.into()),
            Err(error) => {
                return Err(Refusal::bad_statement(format_args!(
                    "the query needs an internal topic that the cluster does not allow: {error}. An operator can \
                     exempt the topics '{}' from a rule with `headwater rule set`",
                    shared.config.own_name("query_*")
                )));
            }
            Ok(_) => {}
        }
    }
    Ok(())
}

async fn validate(
    admin: &AdminClient,
    topics: NewTopics,
) -> BTreeMap<String, Result<CreatedTopic, AdminError>> {
    admin.create_topics(CreateTopics { topics, validate_only: true, ..Default::default() }).await
}
