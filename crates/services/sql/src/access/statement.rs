//! Checks a statement twice: its names before the planner sees it, and the effects that the planner has decided.
//!
//! The first check is needed because the planner's errors show columns, topics and schemas.

use super::Caller;
use crate::catalogue::{Content, QUERY, SOURCE, TYPE};
use crate::limits::SERVICE_TIME_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::session::Session;
use crate::shared::Shared;
use headwater_http::{Operation, Resource};
use headwater_registry_client::Deleted;
use headwater_sql_formats::Part;
use headwater_sql_plan::{Catalog, Decision, Source, topics_named};
use headwater_sql_syntax::{Create, CreateAs, Name, Property, Query, SqlError, Statement};
use tokio::time::timeout;

/// Checks the objects, topics and schemas that a statement names. Gives the topics that the planner needs.
pub(crate) async fn check_names(
    shared: &Shared,
    Session { caller, settings, .. }: &Session,
    statement: &Statement,
    content: &Content,
) -> Outcome<Vec<String>> {
    if let Some(key) = changed_object(statement) {
        caller.need_control(content, &key)?;
    }
    let named = topics_named(statement, &content.catalog, settings);
    let (query, properties): (Option<&Query>, &[Property]) = match statement {
        Statement::Create(create) => (None, &create.properties),
        Statement::CreateAs(create) => (Some(&*create.query), &create.properties),
        Statement::InsertInto { query, .. } | Statement::Query(query) => (Some(&**query), &[]),
        Statement::InsertValues { .. } => (None, &[]),
        Statement::CreateType { .. } if !caller.is_administrator() => {
            return caller.need(Operation::Create, Resource::Cluster).map(|()| named);
        }
        _ => return Ok(named),
    };
    let sources = query.into_iter().flat_map(|query| sources_of(query, &content.catalog));
    let read = Vec::from_iter(sources.flatten().map(|source| &source.topic));
    for topic in &named {
        let is_read = read.contains(&topic) || matches!(statement, Statement::Create(_));
        let operation = if is_read { Operation::Read } else { Operation::Write };
        if content.catalog.sources().any(|source| source.topic == *topic) {
            caller.need_on_source(operation, topic)?;
        } else {
            caller.need(operation, Resource::Topic(topic))?;
        }
        caller.need(Operation::Describe, Resource::Subject(&Part::Value.subject(topic)))?;
    }
    // An id counts in the context of the new object's topic. The query may also read that topic.
    let mut own = Vec::from_iter(named.iter().filter(|topic| !read.contains(topic)));
    if own.is_empty() {
        own.extend(&named);
    }
    let mut ids = Vec::new();
    for Property { name, value } in properties {
        let name = name.text.to_uppercase();
        let part = if name.starts_with("KEY") { Part::Key } else { Part::Value };
        if let (true, Ok(id)) = (name.ends_with("_SCHEMA_ID"), value.text().parse::<i32>()) {
            ids.extend(own.iter().map(|topic| (part.subject(topic), id)));
        }
    }
    for (subject, id) in ids {
        check_schema_id(shared, caller, &subject, id).await?;
    }
    Ok(named)
}

/// The key of the existing object that a statement asks to change.
fn changed_object(statement: &Statement) -> Option<String> {
    let (prefix, Name { text, .. }) = match statement {
        Statement::Create(Create { name, or_replace: true, .. })
        | Statement::CreateAs(CreateAs { name, or_replace: true, .. })
        | Statement::Alter { name, .. }
        | Statement::Drop { name, .. } => (SOURCE, name),
        Statement::DropType { name, .. } => (TYPE, name),
        Statement::Pause(Some(id))
        | Statement::Resume(Some(id))
        | Statement::Terminate(Some(id))
        | Statement::ResetQuery { id, .. } => (QUERY, id),
        _ => return None,
    };
    Some(format!("{prefix}{text}"))
}

/// The streams and tables after `FROM` and `JOIN`, also in subqueries.
pub(crate) fn sources_of<'a>(
    query: &Query,
    catalog: &'a Catalog,
) -> Vec<Result<&'a Source, SqlError>> {
    query.tables().into_iter().map(|name| catalog.source(name)).collect()
}

/// Checks all effects of a decision, and removes the schemas that the caller may not register.
pub(crate) fn check_effects(
    shared: &Shared,
    caller: &Caller,
    statement: &Statement,
    decision: &mut Decision,
    before: &Content,
) -> Outcome {
    decision.changes.iter().try_for_each(|change| caller.need_control(before, &change.key))?;
    // These define nothing. So a creator who has lost a permission can still remove a stream or a query.
    let needs_only_control = matches!(
        statement,
        Statement::Drop { .. }
            | Statement::Pause(_)
            | Statement::Resume(_)
            | Statement::Terminate(_)
    );
    if !needs_only_control {
        caller.need_on_topics(Operation::Read, &decision.reads)?;
        caller.need_on_topics(Operation::Write, &decision.writes)?;
    }
    let created = decision.create_topics.iter().map(|topic| &topic.name);
    caller.need_on_topics(Operation::Create, created.clone())?;
    // The topic's subjects go with it, and they have its ACLs.
    caller.need_on_topics(Operation::Delete, &decision.delete_topics)?;
    let mut changed = created.chain(&decision.writes).chain(&decision.delete_topics);
    changed.try_for_each(|topic| shared.config.guards.check_writable(topic))?;
    // A schema belongs to the sink, or else to the one topic of a new stream or table.
    let may_write = |topic: &String| caller.allows(Operation::Write, Resource::Topic(topic));
    if decision.writes.is_empty() && !decision.reads.iter().all(may_write) {
        decision.schemas.clear();
    }
    Ok(())
}

/// Requires `DESCRIBE` on a subject that has the schema, if the registry has it. `subject` chooses the context.
pub(crate) async fn check_schema_id(
    shared: &Shared,
    caller: &Caller,
    subject: &str,
    id: i32,
) -> Outcome {
    let Some(registry) = shared.config.registry.as_ref().filter(|_| !caller.is_administrator())
    else {
        return Ok(());
    };
    let found = timeout(SERVICE_TIME_MAX, registry.subjects_of(subject, id, Deleted::Hidden)).await;
    let may_describe =
        |subject: &String| caller.allows(Operation::Describe, Resource::Subject(subject));
    match found.map_err(|_| Refusal::unavailable("the registry does not answer in time"))? {
        Ok(subjects) if subjects.iter().any(may_describe) => Ok(()),
        Err(error) if error.is_not_found() => Ok(()),
        Err(error) => Err(Refusal::unavailable(error)),
        // The denial must not name the subjects of the schema.
        Ok(_) => caller.need(Operation::Alter, Resource::Cluster).map_err(|denial| {
            let reason = format!("you may DESCRIBE no subject that has the schema {id}");
            Refusal::new(denial.code, format_args!("{reason}, and {denial}"))
        }),
    }
}
