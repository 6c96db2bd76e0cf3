//! Carries out a statement that changes something: plan, check the permissions, create topics, commit, clean up.
//!
//! The server creates nothing for a statement that it refuses. It deletes a topic only after the commit.

use super::completeness;
use super::new_topics::{self, NewTopics};
use crate::access::{check_effects, check_names};
use crate::catalogue::{Content, ENDED, PROGRESS, QUERY, RUN, Run, Start, User, Warnings};
use crate::limits::{
    CHANGE_TIME_MAX, CLEANUP_TIME_MAX, PERSISTENT_QUERIES_MAX, QUERY_WARNINGS_MAX, RETRY_PAUSE,
};
use crate::persistent::{self, Queries};
use crate::refusal::{Outcome, Refusal};
use crate::session::{Session, starts_at_end};
use crate::shared::{Shared, blocking};
use crate::topics::{self, Topics};
use headwater_client::admin::OffsetSpec;
use headwater_client::environment;
use headwater_producer::Record;
use headwater_registry_client::Deletion;
use headwater_settings::full_name;
use headwater_sql_formats::Part;
use headwater_sql_plan::{
    Captured, Catalog, Change, Decision, NewRecord, Query, QueryKind, plan, plan_tables,
};
use headwater_sql_syntax::{Name, Statement};
use headwater_streams::internal::TopicKind;
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout};

/// Gives the decision, and the sequence number from which on a server has the change. `captured` has the tables
/// of `CREATE TABLES`.
pub(super) async fn apply(
    shared: &Arc<Shared>,
    session: &Session,
    statement: &Statement,
    captured: Option<Arc<Captured>>,
) -> Outcome<(Decision, u64)> {
    if let Statement::Terminate(Some(id)) = statement
        && shared.pushes.close(&id.text, session.caller.principal())
    {
        let message = format!("The push query {} has ended.", id.text);
        return Ok((Decision { message, ..Decision::default() }, shared.catalogue.now().sequence));
    }
    let (mut turn, began) = (shared.catalogue.turn().await, Instant::now());
    let (before, mut decision) = loop {
        let before = turn.begin().await?;
        let (decision, changes) =
            prepare(shared, session, statement, captured.clone(), &before).await?;
        if changes.is_empty() || turn.commit(changes).await? {
            break (before, decision);
        }
        if began.elapsed() > CHANGE_TIME_MAX {
            return Err(Refusal::unavailable("other servers keep writing to the catalog"));
        }
        sleep(RETRY_PAUSE * (environment::seed() % 8) as u32).await;
    };
    drop(turn);
    Queries::reconcile(shared);
    let after = shared.catalogue.now();
    // After the time limit the queries stop all the same, and a chore of each server cleans up.
    drop(timeout(CLEANUP_TIME_MAX, wind_up(shared, &decision, &before, &after)).await);
    if !decision.delete_topics.is_empty() {
        delete_topics(shared, &decision, &before.catalog).await.map_err(|error| {
            Refusal::failed(format_args!("the source is dropped, but its cleanup failed: {error}"))
        })?;
    }
    if matches!(statement, Statement::Create(_) | Statement::CreateTables(_)) {
        let warnings = completeness::of_new_tables(shared, &decision, &after.catalog).await;
        decision.warnings.extend(warnings);
    }
    Ok((decision, after.sequence))
}

/// `INSERT INTO .. VALUES` returns when the brokers have the record.
pub(super) async fn insert(
    shared: &Arc<Shared>,
    session: &Session,
    statement: Statement,
) -> Outcome {
    if !shared.config.guards.allows_inserts {
        return Err(Refusal::bad_statement("ksql.insert.into.values.enabled is false"));
    }
    let (decision, topics) =
        decide(shared, session, &statement, None, &shared.catalogue.now()).await?;
    for topic in &decision.writes {
        topics::existing(&topics, topic)?;
    }
    let registry = Arc::clone(&shared.registry);
    let encode = move || decision.records.iter().map(|row| Ok(row.encode(&registry)?)).collect();
    for record in blocking::<Vec<_>>(encode).await? {
        let delivery = shared.producer.send(borrowed(&record)).await.map_err(Refusal::failed)?;
        delivery.await.map_err(Refusal::failed)?;
    }
    Ok(())
}

pub(crate) fn borrowed(NewRecord { topic, key, value, timestamp }: &NewRecord) -> Record<'_> {
    let (key, value) = (key.as_deref(), value.as_deref());
    Record { key, value, timestamp_ms: Some(*timestamp), ..Record::to(topic) }
}

/// Plans a statement, if the caller may run it.
async fn decide(
    shared: &Arc<Shared>,
    session: &Session,
    statement: &Statement,
    captured: Option<Arc<Captured>>,
    content: &Arc<Content>,
) -> Outcome<(Decision, Topics)> {
    let mut names = check_names(shared, session, statement, content).await?;
    names.extend(captured.iter().flat_map(|it| it.topics()).map(|it| it.0.clone()));
    let topics = topics::find(&shared.admin, names).await?;
    let (shared, session) = (Arc::clone(shared), session.clone());
    let (statement, content) = (statement.clone(), Arc::clone(content));
    blocking(move || {
        let mut decision =
            shared.with_environment(&session, &topics, content.sequence, |it| {
                match (&statement, &captured) {
                    (Statement::CreateTables(create), Some(captured)) => {
                        plan_tables(create, captured, &content.catalog, it)
                    }
                    _ => plan(&statement, &content.catalog, it),
                }
            })?;
        check_effects(&shared, &session.caller, &statement, &mut decision, &content)?;
        Ok((decision, topics))
    })
    .await
}

/// Does all that comes before the commit, and gives the records for it. A repeat does no harm.
async fn prepare(
    shared: &Arc<Shared>,
    session: &Session,
    statement: &Statement,
    captured: Option<Arc<Captured>>,
    before: &Arc<Content>,
) -> Outcome<(Decision, Vec<Change>)> {
    let (mut decision, topics) = decide(shared, session, statement, captured, before).await?;
    for topic in &decision.delete_topics {
        topics::check_deletable(&shared.admin, topic).await?;
    }
    let mut after = before.catalog.clone();
    decision.changes.iter().for_each(|it| after.apply(&it.key, it.value.as_deref()));
    let count_max = shared.config.guards.persistent_queries_max.unwrap_or(PERSISTENT_QUERIES_MAX);
    if after.queries().count() > count_max.max(before.catalog.queries().count()) {
        return Err(Refusal::bad_statement(format_args!(
            "the service may have {count_max} persistent queries ({})",
            full_name("sql", "ksql.query.persistent.active.limit")
        )));
    }
    // These two may lengthen the record of a query that exists.
    if !matches!(statement, Statement::Resume(_) | Statement::ResetQuery { .. }) {
        check_budget(shared, before, &after, &decision.changes)?;
    }
    // A server must know a query's run before the query, and longer than the query.
    let (mut changes, mut last) = (Vec::new(), Vec::new());
    let caller = session.caller.checked_principal();
    for change in &decision.changes {
        changes.extend(before.creator_record(change, caller)?);
    }
    let created = new_topics::of_statement(&shared.admin, &decision.create_topics).await;
    let mut warnings = Vec::new();
    for id in changed_queries(&decision) {
        match (after.query(&Name::new(id)), before.runs.get(id)) {
            (Ok(query), Some(run)) if matches!(statement, Statement::Resume(_)) => {
                persistent::check_progress(shared, query, run).await?;
            }
            (Ok(_), _) if matches!(statement, Statement::Pause(_) | Statement::Resume(_)) => {}
            (Ok(query), old) if matches!(statement, Statement::ResetQuery { .. }) => {
                let damaged = || {
                    Refusal::bad_statement(
                        "the catalog's record of the query's run is damaged; terminate the query",
                    )
                };
                let old = old.ok_or_else(damaged)?;
                let mut replaces = old.replaces.clone();
                replaces.retain(|application| before.ended.contains_key(application));
                replaces.push(old.application.clone());
                persistent::check_sink(shared, query, &topics).await?;
                let lost = completeness::of_reset(shared, query, statement, &topics).await?;
                let run = Run { replaces, creator: old.creator.clone(), ..new_run(shared, id) };
                let run = run_of(shared, query, Some(&run), &topics, &created).await?;
                last.push(Change { key: format!("{PROGRESS}{id}"), value: None });
                last.extend(warnings_record(id, &run, &lost)?.or(before.warnings_removal(id)));
                changes.push(run.record(format!("{RUN}{id}"))?);
                warnings.extend(lost);
                last.push(old.record(format!("{ENDED}{}", old.application))?);
            }
            (Ok(query), old) => {
                let mut run = run_of(shared, query, old, &topics, &created).await?;
                if old.is_none() {
                    let found = completeness::of_new_query(shared, query, &topics).await;
                    last.extend(warnings_record(id, &run, &found)?);
                    warnings.extend(found);
                }
                run.creator = caller.cloned().map(User).or(run.creator);
                changes.push(run.record(format!("{RUN}{id}"))?);
            }
            (Err(_), run) => {
                last.push(Change { key: format!("{RUN}{id}"), value: None });
                last.push(Change { key: format!("{PROGRESS}{id}"), value: None });
                last.extend(before.warnings_removal(id));
                last.extend(
                    run.map(|it| it.record(format!("{ENDED}{}", it.application))).transpose()?,
                );
            }
        }
    }
    decision.warnings.extend(warnings);
    for (name, new) in created {
        topics::create(&shared.admin, &name, new).await?;
    }
    let (schemas, registry) = (std::mem::take(&mut decision.schemas), Arc::clone(&shared.registry));
    blocking(move || Ok(schemas.iter().try_for_each(|schema| schema.register(&*registry))?))
        .await?;
    let own =
        decision.changes.iter().map(|it| Change { key: it.key.clone(), value: it.value.clone() });
    changes.extend(own.chain(last));
    Ok((decision, changes))
}

/// The record with the first warnings of a run.
fn warnings_record(id: &str, run: &Run, texts: &[String]) -> Outcome<Option<Change>> {
    let mut warnings = Warnings::new(&run.application);
    warnings.texts.extend(texts.iter().take(QUERY_WARNINGS_MAX).cloned());
    (!texts.is_empty()).then(|| warnings.record(id)).transpose()
}

fn check_budget(shared: &Shared, before: &Content, after: &Catalog, changes: &[Change]) -> Outcome {
    let budgets = &shared.budgets;
    if !budgets.catalog.is_limited() {
        return Ok(());
    }
    let used = budgets.catalog_bytes(&before.catalog, before.records_bytes(&[]));
    let wanted = budgets.catalog_bytes(after, before.records_bytes(changes));
    budgets.catalog.admit(used, wanted).map_err(|shortage| {
        let text = format!(
            "the catalog cannot grow. {shortage} Drop some streams, tables, types or queries, or raise that limit"
        );
        // A shortage of the pool may pass, but a setting's maximum stays.
        match budgets.catalog.account().max() {
            Some(_) => Refusal::bad_statement(text),
            None => Refusal::new(42900, text),
        }
    })
}

fn changed_queries(decision: &Decision) -> impl Iterator<Item = &str> {
    decision.changes.iter().filter_map(|change| change.key.strip_prefix(QUERY))
}

/// The name is random, because a catalog that was deleted or restored gives out the same ids again.
fn new_run(shared: &Shared, id: &str) -> Run {
    Run::new(shared.config.own_name(&format!("query_{id}_{:08x}", environment::seed() >> 32)))
}

/// The run of a new or replaced query. It also proves that the query has a topology, good settings and allowed topics.
async fn run_of(
    shared: &Arc<Shared>,
    query: &Query,
    old: Option<&Run>,
    topics: &Topics,
    created: &NewTopics,
) -> Outcome<Run> {
    let mut run = old.cloned().unwrap_or_else(|| new_run(shared, &query.id));
    // With fixed starts the query gets every record that is written after the statement has returned.
    let may_skip = old.is_none() && !matches!(query.kind, QueryKind::SourceTable);
    for source in
        query.sources.iter().filter(|it| may_skip && starts_at_end(&query.settings, it.kind))
    {
        let topic = topics::existing(topics, &source.topic)?;
        let offsets =
            topics::offsets(&shared.admin, &source.topic, topic, OffsetSpec::Latest).await?;
        run.starts.insert(source.topic.clone(), Start { topic_id: topic.id.to_string(), offsets });
    }
    let owned = (Arc::clone(shared), query.clone());
    let (run, plan) = blocking(move || {
        let (shared, query) = owned;
        persistent::streams_config(&shared, &query).client().map_err(Refusal::bad_statement)?;
        let topology = query.topology(&run.application, &shared.runtime(&query.id))?;
        let plan = topology.plan().map_err(Refusal::bad_statement)?;
        let internal = plan.topics.iter().filter(|topic| topic.kind != TopicKind::External);
        run.internal_topics.extend(internal.map(|topic| topic.name.clone()));
        run.internal_topics.sort();
        run.internal_topics.dedup();
        Ok((run, plan))
    })
    .await?;
    new_topics::check_query(shared, query, &plan, created).await?;
    Ok(run)
}

/// Waits until the old form of each changed query has stopped here, and deletes the internal topics of the ended ones.
async fn wind_up(shared: &Shared, decision: &Decision, before: &Content, after: &Content) {
    for id in changed_queries(decision) {
        if let Some(slot) = shared.queries.slot(id) {
            slot.stopped().await;
        }
        let run = before.runs.get(id).filter(|run| after.ended.contains_key(&run.application));
        let Some(run) = run else { continue };
        while persistent::remove_ended(shared, run).await.is_err() {
            sleep(RETRY_PAUSE * 4).await;
        }
    }
}

/// Deletes the topics with their subjects. The schemas stay readable by their ids.
async fn delete_topics(shared: &Shared, decision: &Decision, before: &Catalog) -> Outcome {
    topics::delete(&shared.admin, &decision.delete_topics).await?;
    let Some(registry) = &shared.config.registry else { return Ok(()) };
    for source in before.sources().filter(|it| decision.delete_topics.contains(&it.topic)) {
        for part in [Part::Key, Part::Value] {
            if source.format(part).format.has_registry()
                && let Err(error) =
                    registry.delete_subject(&part.subject(&source.topic), Deletion::Soft).await
                && !error.is_not_found()
            {
                return Err(Refusal::failed(error));
            }
        }
    }
    Ok(())
}
