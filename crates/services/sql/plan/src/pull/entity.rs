//! The answers of `/ksql` that come from the catalog, in the shapes that ksqlDB's clients read.

use crate::pull::{Access, PullQuery};
use crate::{
    Binder, Catalog, Decision, Environment, Push, Query, QueryKind, Runtime, Source, plan,
};
use headwater_sql_expr::{Function, Functions};
use headwater_sql_syntax::{
    Column, Describe, Listing, Name, Quoted, Role, SourceKind, SqlError, SqlType, Statement,
};
use serde_json::{Map, Value as Json, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The facts that only a running server knows. `()` knows none.
pub trait Live {
    /// The address of each server, and the query's state there: `RUNNING`, `PAUSED` or `ERROR`.
    fn query_states(&self, _id: &str) -> Vec<(String, String)> {
        Vec::new()
    }

    /// The reasons why a query has failed.
    fn query_errors(&self, _id: &str) -> Vec<String> {
        Vec::new()
    }

    /// The reasons why a query's results are wrong or incomplete, each with its fix.
    fn query_warnings(&self, _id: &str) -> Vec<String> {
        Vec::new()
    }

    /// A query's rows, lag and watermark: as an object, and as a line for people.
    fn query_progress(&self, _id: &str) -> Option<(Json, String)> {
        None
    }

    /// The counts of a topic's partitions and replicas.
    fn topic_size(&self, _topic: &str) -> Option<(i32, i32)> {
        None
    }
}

impl Live for () {}

/// Answers `LIST` and `DESCRIBE` of streams, tables, types, queries and functions, and `EXPLAIN`
/// of a query's id. Gives `None` for any other statement. An error names an unknown object.
pub fn from_catalog(
    statement: &Statement,
    text: &str,
    catalog: &Catalog,
    runtime: &Runtime,
    live: &dyn Live,
) -> Option<Result<Json, SqlError>> {
    let view = View { catalog, runtime, live };
    let one = |kind, name: &str, value: Json| entity(kind, text, json!({ name: value }));
    let sources = |kind: SourceKind| catalog.sources().filter(move |source| source.kind == kind);
    let described = |kind, extended| {
        let all = sources(kind).map(|source| view.source(source, extended)).collect();
        one("source_descriptions", "sourceDescriptions", all)
    };
    Some(Ok(match statement {
        Statement::List(Listing::Streams { extended: false }) => {
            one("streams", "streams", sources(SourceKind::Stream).map(listed).collect())
        }
        Statement::List(Listing::Tables { extended: false }) => {
            one("tables", "tables", sources(SourceKind::Table).map(listed).collect())
        }
        Statement::List(Listing::Streams { .. }) => described(SourceKind::Stream, true),
        Statement::List(Listing::Tables { .. }) => described(SourceKind::Table, true),
        Statement::Describe(Describe::Sources { kind, extended }) => described(*kind, *extended),
        Statement::List(Listing::Queries { extended: false }) => {
            one("queries", "queries", catalog.queries().map(|it| view.running(it)).collect())
        }
        Statement::List(Listing::Queries { .. }) => {
            let all = catalog.queries().map(|query| view.query(query)).collect();
            one("query_descriptions", "queryDescriptions", all)
        }
        Statement::List(Listing::Types) => {
            let types = catalog.types().iter().map(|(name, ty)| (name.clone(), schema(ty)));
            one("type_list", "types", types.collect::<Map<_, _>>().into())
        }
        Statement::List(Listing::Functions) => {
            let name = |it: &Function| {
                let (kind, category) = (it.kind().to_string(), it.category().to_string());
                json!({"name": it.name(), "type": kind, "category": category})
            };
            one("function_names", "functions", runtime.functions.iter().map(name).collect())
        }
        Statement::Describe(Describe::Source { name, extended }) => {
            let source = catalog.source(name).map(|source| view.source(source, *extended));
            return Some(source.map(|it| one("sourceDescription", "sourceDescription", it)));
        }
        Statement::Describe(Describe::Function(name)) => {
            let function = function(name, &runtime.functions);
            return Some(function.map(|it| entity("describe_function", text, it)));
        }
        Statement::ExplainQuery(id) => {
            let query = catalog.query(id).map(|query| view.query(query));
            return Some(query.map(|it| one("queryDescription", "queryDescription", it)));
        }
        _ => return None,
    }))
}

/// Answers `EXPLAIN statement`, and changes nothing.
///
/// # Errors
///
/// The statement has no query, or the server would refuse it.
pub fn explain(
    text: &str,
    statement: &Statement,
    catalog: &Catalog,
    environment: &Environment<'_>,
    runtime: &Runtime,
) -> Result<Json, SqlError> {
    let description = match statement {
        Statement::Query(query) => {
            let (kind, columns, topology) = if query.emit.is_some() {
                let push = Push::plan(query, catalog, environment)?;
                let topology = push.topology("push", runtime, Arc::new(|_| {}))?.describe();
                ("PUSH", push.columns, topology)
            } else {
                let (functions, log) = (runtime.functions.clone(), runtime.log.clone());
                let binder = Binder::new(functions, environment.settings, log);
                let pull = PullQuery::plan(query, catalog, &binder)?;
                let name = &pull.source().name;
                let steps = match pull.access() {
                    Access::Keys(keys) => format!("Look up keys of {name}: {}", keys.len()),
                    Access::Table => format!("Scan the table {name}"),
                    Access::Stream => format!("Read the stream {name} from its start"),
                };
                ("PULL", pull.columns().to_vec(), steps)
            };
            let sources = Vec::from_iter(query.tables().into_iter().map(|it| it.text.as_str()));
            description(&statement.to_string(), kind, &columns, &sources, &topology)
        }
        Statement::CreateAs(_) | Statement::InsertInto { .. } => {
            let decision = plan(statement, catalog, environment)?;
            let mut after = catalog.clone();
            for change in &decision.changes {
                after.apply(&change.key, change.value.as_deref());
            }
            let id = decision.query_id.ok_or_else(|| SqlError::new(decision.message))?;
            let view = View { catalog: &after, runtime, live: &() };
            with(view.query(after.query(&Name::new(id))?), json!({"state": null}))
        }
        _ => return Err(SqlError::new("EXPLAIN expects a query's id, or a statement with SELECT")),
    };
    Ok(entity("queryDescription", text, json!({"queryDescription": description})))
}

/// The answer to a statement that changed the catalog.
pub fn current_status(
    text: &str,
    statement: &Statement,
    decision: &Decision,
    sequence: u64,
) -> Json {
    let status =
        json!({"status": "SUCCESS", "message": decision.message, "queryId": decision.query_id});
    let id = command_id(statement);
    let warnings = Json::from_iter(decision.warnings.iter().map(|it| json!({"message": it})));
    let members = json!({
        "commandId": id,
        "commandStatus": status,
        "commandSequenceNumber": sequence,
        "warnings": warnings,
    });
    entity("currentStatus", text, members)
}

/// The name of a statement under `/status`, such as ``stream/`ORDERS`/create``.
pub fn command_id(statement: &Statement) -> String {
    let source = |kind: SourceKind, name: &Name, action| {
        format!("{}/{}/{action}", kind.to_string().to_lowercase(), Quoted(&name.text))
    };
    let query = |verb, id: &Option<Name>| {
        format!("{verb}/{}/execute", id.as_ref().map_or("ALL", |id| id.text.as_str()))
    };
    match statement {
        Statement::Create(it) => source(it.kind, &it.name, "create"),
        Statement::CreateAs(it) => source(it.kind, &it.name, "create"),
        Statement::CreateTables(it) => format!("tables/{}/create", Quoted(&it.connector.text)),
        Statement::InsertInto { target, .. } => source(SourceKind::Stream, target, "create"),
        Statement::Alter { kind, name, .. } => source(*kind, name, "alter"),
        Statement::Drop { kind, name, .. } => source(*kind, name, "drop"),
        Statement::CreateType { name, .. } => format!("type/{}/create", name.text),
        Statement::DropType { name, .. } => format!("type/{}/drop", name.text),
        Statement::Pause(id) => query("pause", id),
        Statement::Resume(id) => query("resume", id),
        Statement::ResetQuery { id, .. } => format!("reset/{}/execute", id.text),
        Statement::Terminate(id) => query("terminate", id),
        _ => "cluster/statement/execute".to_owned(),
    }
}

/// An element of the array that `/ksql` answers: the members, with the type and the statement.
pub fn entity(kind: &str, text: &str, members: Json) -> Json {
    with(json!({"@type": kind, "statementText": text, "warnings": []}), members)
}

fn with(mut object: Json, members: Json) -> Json {
    if let (Json::Object(object), Json::Object(members)) = (&mut object, members) {
        object.extend(members);
    }
    object
}

struct View<'a> {
    catalog: &'a Catalog,
    runtime: &'a Runtime,
    live: &'a dyn Live,
}

impl View<'_> {
    fn source(&self, source: &Source, extended: bool) -> Json {
        let (partitions, replicas) = self.live.topic_size(&source.topic).unwrap_or_default();
        let readers = || self.catalog.readers(&source.name);
        let writers = self.catalog.writers(&source.name);
        let dependents = readers().map(|query| &query.sink.name).filter(|it| **it != source.name);
        let queries = self
            .catalog
            .writers(&source.name)
            .chain(readers().filter(|query| query.sink.name != source.name));
        let statistics = queries.filter_map(|query| {
            Some(format!("{}: {}", query.id, self.live.query_progress(&query.id)?.1))
        });
        json!({
            "name": source.name,
            "type": source.kind.to_string(),
            "windowType": source.window.map(|window| window.name()),
            "readQueries": readers().map(|query| self.running(query)).collect::<Json>(),
            "writeQueries": writers.map(|query| self.running(query)).collect::<Json>(),
            "fields": fields(&source.columns),
            "timestamp": source.timestamp.as_ref().map_or("", |it| it.column.as_str()),
            "extended": extended,
            "keyFormat": source.key_format.format.name(),
            "valueFormat": source.value_format.format.name(),
            "topic": source.topic,
            "partitions": partitions,
            "replication": replicas,
            "statement": source.sql,
            "sourceConstraints": dependents.collect::<Vec<_>>(),
            "statistics": statistics.collect::<Vec<_>>().join("\n"),
            "errorStats": "",
            "queryOffsetSummaries": [],
            "clusterStatistics": [],
            "clusterErrorStats": [],
        })
    }

    fn running(&self, query: &Query) -> Json {
        let states = self.live.query_states(&query.id);
        let mut counts = BTreeMap::new();
        for (_, state) in &states {
            *counts.entry(state).or_insert(0) += 1;
        }
        json!({
            "id": query.id,
            "queryString": query.sql,
            "queryType": "PERSISTENT",
            // ksqlDB's Java client demands one sink, even for the query of a SOURCE TABLE.
            "sinks": [query.sink.name],
            "sinkKafkaTopics": [query.sink.topic],
            "statusCount": counts,
            "state": state(query, &states),
        })
    }

    fn query(&self, query: &Query) -> Json {
        let states = self.live.query_states(&query.id);
        let topology = query.topology(&query.id, self.runtime);
        let topology = topology.map_or_else(|error| error.to_string(), |it| it.describe());
        let sources: Vec<&str> = query.sources.iter().map(|source| source.name.as_str()).collect();
        let error = |message| json!({"errorMessage": message, "type": "UNKNOWN", "timestamp": 0});
        let (progress, statistics) = self.live.query_progress(&query.id).unwrap_or_default();
        let members = json!({
            "id": query.id,
            "progress": progress,
            "statistics": statistics,
            "windowType": query.sink.window.map(|window| window.name()),
            "sinks": sink(query).map(|sink| &sink.name).as_slice(),
            "overriddenProperties": query.settings.iter().collect::<BTreeMap<_, _>>(),
            "state": state(query, &states),
            "ksqlHostQueryStatus": states.iter().cloned().collect::<BTreeMap<_, _>>(),
            "queryErrors": self.live.query_errors(&query.id).into_iter().map(error).collect::<Json>(),
            "warnings": self.live.query_warnings(&query.id),
        });
        let columns = &query.sink.columns;
        let all =
            with(description(&query.sql, "PERSISTENT", columns, &sources, &topology), members);
        match &query.view {
            Some(plan) => with(all, json!({"executionPlan": plan.to_string()})),
            None => all,
        }
    }
}

/// The description of a query that does not run.
fn description(sql: &str, kind: &str, columns: &[Column], sources: &[&str], steps: &str) -> Json {
    json!({
        "id": "",
        "statementText": sql,
        "queryType": kind,
        "windowType": null,
        "fields": fields(columns),
        "sources": sources,
        "sinks": [],
        "topology": steps,
        "executionPlan": "",
        "overriddenProperties": {},
        "state": null,
        "ksqlHostQueryStatus": {},
        "queryErrors": [],
        "warnings": [],
        "tasksMetadata": [],
    })
}

fn sink(query: &Query) -> Option<&Source> {
    (!matches!(query.kind, QueryKind::SourceTable)).then_some(&query.sink)
}

fn state(query: &Query, states: &[(String, String)]) -> &'static str {
    match query.paused {
        true => "PAUSED",
        false if states.iter().any(|(_, state)| state == "ERROR") => "ERROR",
        false => "RUNNING",
    }
}

fn listed(source: &Source) -> Json {
    json!({
        "type": source.kind.to_string(),
        "name": source.name,
        "topic": source.topic,
        "keyFormat": source.key_format.format.name(),
        "valueFormat": source.value_format.format.name(),
        "isWindowed": source.window.is_some(),
    })
}

fn fields(columns: &[Column]) -> Json {
    let field = |column: &Column| {
        let role = match &column.role {
            Role::Value => json!({}),
            Role::Key => json!({"type": "KEY"}),
            Role::Headers => json!({"type": "HEADER"}),
            Role::Header(name) => json!({"type": "HEADER", "headerKey": name}),
        };
        with(json!({"name": column.name, "schema": schema(&column.ty)}), role)
    };
    columns.iter().map(field).collect()
}

fn schema(ty: &SqlType) -> Json {
    let members = match ty {
        // ksqlDB's answer has no place for the type of the keys, so its clients assume text.
        SqlType::Map(key, member) if **key != SqlType::String => {
            json!({"keySchema": schema(key), "memberSchema": schema(member)})
        }
        SqlType::Array(member) | SqlType::Map(_, member) => json!({"memberSchema": schema(member)}),
        SqlType::Struct(fields) => {
            let field =
                |(name, ty): &(String, SqlType)| json!({"name": name, "schema": schema(ty)});
            json!({"fields": fields.iter().map(field).collect::<Json>()})
        }
        SqlType::Decimal { precision, scale } => {
            json!({"parameters": {"precision": precision, "scale": scale}})
        }
        _ => json!({}),
    };
    with(json!({"type": ty.base_name(), "fields": null, "memberSchema": null}), members)
}

fn function(name: &Name, functions: &Functions) -> Result<Json, SqlError> {
    let function = functions.get(&name.text).ok_or_else(|| {
        let error = name.error(format!("there is no function {name}"));
        error.suggest(&name.text, functions.iter().map(Function::name))
    })?;
    let variants = function.signatures().map(|signature| {
        let arguments = signature.parameters().map(|(name, ty, is_variadic)| {
            json!({"name": name, "type": ty, "description": "", "isVariadic": is_variadic})
        });
        let arguments: Json = arguments.collect();
        json!({"arguments": arguments, "returnType": signature.result(), "description": ""})
    });
    Ok(json!({
        "name": function.name(),
        "type": function.kind().to_string(),
        "description": function.description(),
        "author": "",
        "version": "",
        "path": "internal",
        "functions": variants.collect::<Json>(),
    }))
}
