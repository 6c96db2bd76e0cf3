//! Runs the statements of one request to `/ksql`, in their order, until one fails.

mod captured;
mod change;
mod cluster;
mod completeness;
mod connectors;
mod new_topics;

pub(crate) use change::borrowed;
pub(crate) use connectors::ConnectApi;

use crate::access::{Caller, Rule, check_names};
use crate::budgets::commands_bytes_max;
use crate::catalogue::{Content, QUERY, SOURCE};
use crate::limits::{ANSWER_BYTES_MAX, COMMANDS_MAX, WARNINGS_MAX};
use crate::memory::{entity_cost, rejected, statement_cost};
use crate::persistent::statistics::{self, ByQuery};
use crate::refusal::{Outcome, Refusal, as_json};
use crate::session::Session;
use crate::shared::{Shared, blocking};
use crate::topics::{self, Topics};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use headwater_http::{Memory, Principal};
use headwater_sql_plan::pull::entity::{self, Live, entity};
use headwater_sql_syntax::{Describe, Listing, Name, Piece, Statement, parse_statement, split};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The callers, the ids and the messages of the last commands on this server.
#[derive(Default)]
pub(crate) struct Commands(Mutex<VecDeque<(Principal, String, String)>>);

impl Commands {
    fn note(&self, caller: &Caller, statement: &Statement, message: &str) {
        let mut commands = self.0.lock();
        if commands.len() == COMMANDS_MAX {
            commands.pop_front();
        }
        commands.push_back((
            caller.principal().clone(),
            entity::command_id(statement),
            message.to_owned(),
        ));
        let mut bytes: usize =
            commands.iter().map(|(_, id, message)| id.len() + message.len()).sum();
        while bytes > commands_bytes_max()
            && let Some((_, id, message)) = commands.pop_front()
        {
            bytes -= id.len() + message.len();
        }
    }

    /// The messages that the caller may see, by id.
    pub fn of(&self, caller: &Caller) -> BTreeMap<String, String> {
        let (commands, sees_all) = (self.0.lock(), caller.is_administrator());
        let shown = commands.iter().filter(|it| sees_all || it.0 == *caller.principal());
        shown.map(|(_, id, message)| (id.clone(), message.clone())).collect()
    }
}

/// One request at work.
pub(crate) struct Script<'a> {
    pub shared: &'a Arc<Shared>,
    pub session: Session,
    /// The caller's credentials, for Connect.
    pub authorization: Option<&'a HeaderValue>,
    /// The connectors that send no tombstones, by their topics. A script asks Connect only once.
    pub without_tombstones: OnceCell<BTreeMap<String, Name>>,
}

impl Script<'_> {
    pub async fn run(mut self, script: &str, memory: &Memory) -> Response {
        let pieces = match split(script) {
            Ok(pieces) => pieces,
            Err(error) => return Refusal::from(error).into_response(),
        };
        self.shared.catalogue.catch_up().await;
        let (mut entities, mut warnings, mut bytes) = (Vec::new(), Vec::new(), 0);
        // The memory of the entities, and of the text that variables have added to statements.
        let mut kept = 0;
        for piece in pieces {
            let text = without_secrets(piece.text);
            if bytes > ANSWER_BYTES_MAX {
                let reason =
                    "the answer is too long; send the remaining statements in another request";
                return Refusal::bad_statement(reason).of_statement(text, entities);
            }
            let substituted = piece.substituted(&self.session.variables);
            let (length, cost) = substituted.map_or((0, 0), |it| (it.len(), statement_cost(&it)));
            kept += length.saturating_sub(piece.text.len());
            if let Err(rejection) = memory.grow_to(kept + cost) {
                return rejected(rejection).of_statement(text, entities);
            }
            match self.run_one(&piece, &mut warnings).await {
                Ok(None) => {}
                Ok(Some(entity)) => {
                    let json = entity.to_string();
                    (bytes, kept) = (bytes + json.len(), kept + entity_cost(&json));
                    entities.push(entity);
                }
                Err(refusal) => return refusal.of_statement(text, entities),
            }
            tokio::task::yield_now().await;
        }
        add_warnings(&mut entities, &warnings);
        as_json(StatusCode::OK, &entities.into())
    }

    async fn run_one(
        &mut self,
        piece: &Piece<'_>,
        warnings: &mut Vec<String>,
    ) -> Outcome<Option<Json>> {
        let (shared, session) = (self.shared, &mut self.session);
        let statement = piece.parse(shared.catalogue.now().catalog.types(), &session.variables)?;
        let Rule { action, changed } = Rule::of(&statement);
        session.caller.begin(action);
        session.caller.refresh(shared).await?;
        let outcome = self.execute(statement, without_secrets(piece.text), warnings).await;
        if let Some(object) = changed {
            self.session.caller.audit(&object, &outcome);
        }
        outcome
    }

    async fn execute(
        &mut self,
        statement: Statement,
        text: &str,
        warnings: &mut Vec<String>,
    ) -> Outcome<Option<Json>> {
        let (shared, session) = (self.shared, &mut self.session);
        match &statement {
            Statement::Set { name, value } => {
                warnings.extend(session.set(shared, name, value)?);
                warnings.truncate(WARNINGS_MAX);
            }
            Statement::Unset(name) => session.unset(shared, name),
            Statement::Define { name, value } => session.variables.define(name, value),
            Statement::Undefine(name) => session.variables.undefine(name),
            Statement::InsertValues { .. } => change::insert(shared, session, statement).await?,
            _ => return self.answer(statement, text).await.map(Some),
        }
        Ok(None)
    }

    async fn answer(&self, statement: Statement, text: &str) -> Outcome<Json> {
        let Self { shared, session, .. } = self;
        let (kind, members) = match &statement {
            Statement::Query(_) | Statement::Print { .. } => {
                return Err(Refusal::new(
                    40002,
                    "send SELECT and PRINT to /query or /query-stream",
                ));
            }
            Statement::RunScript(_) => {
                let reason = "only a client can read the file of RUN SCRIPT; send its statements";
                return Err(Refusal::bad_statement(reason));
            }
            Statement::List(Listing::Variables) => {
                let each = session.variables.iter().map(|it| json!({"name": it.0, "value": it.1}));
                ("variables", json!({"variables": each.collect::<Json>()}))
            }
            Statement::List(Listing::Properties) => cluster::properties(shared, session),
            Statement::List(Listing::Topics { all, .. }) => {
                cluster::list_topics(shared, session, *all).await?
            }
            Statement::AssertTopic { .. } | Statement::AssertSchema { .. } => {
                cluster::assert(shared, session, &statement).await?
            }
            Statement::CreateConnector { .. }
            | Statement::DropConnector { .. }
            | Statement::List(Listing::Connectors(_) | Listing::ConnectorPlugins)
            | Statement::Describe(Describe::Connector(_)) => self.ask_connect(&statement).await?,
            Statement::List(_)
            | Statement::Describe(_)
            | Statement::Explain(_)
            | Statement::ExplainQuery(_) => return self.describe(statement, text).await,
            _ => {
                let (captured, warnings) = self.captured(&statement).await?.unzip();
                let (mut decision, sequence) =
                    change::apply(shared, session, &statement, captured).await?;
                decision.warnings.extend(warnings.into_iter().flatten());
                decision.warnings.extend(self.lost_deletes(&statement, &decision).await);
                shared.commands.note(&session.caller, &statement, &decision.message);
                return Ok(entity::current_status(text, &statement, &decision, sequence));
            }
        };
        Ok(entity(kind, text, members))
    }

    async fn describe(&self, statement: Statement, text: &str) -> Outcome<Json> {
        let (shared, session) = (Arc::clone(self.shared), self.session.clone());
        let (content, text) = (shared.catalogue.now(), text.to_owned());
        let names = match &statement {
            Statement::Explain(inner) => check_names(&shared, &session, inner, &content).await?,
            Statement::Describe(Describe::Source { name, .. }) => {
                session.caller.need_sight(&content, &format!("{SOURCE}{}", name.text))?;
                Vec::from_iter(content.catalog.source(name).ok().map(|it| it.topic.clone()))
            }
            Statement::ExplainQuery(id) => {
                session.caller.need_sight(&content, &format!("{QUERY}{}", id.text))?;
                Vec::new()
            }
            _ => Vec::new(),
        };
        let topics = topics::find(&shared.admin, names).await?;
        let (statistics, warnings) =
            statistics::gather(&shared, &statement, session.caller.principal(), self.authorization)
                .await;
        blocking(move || {
            let (caller, runtime) = (&session.caller, shared.runtime("explain"));
            if let Statement::Explain(inner) = &statement {
                return Ok(shared.with_environment(&session, &topics, content.sequence, |it| {
                    entity::explain(&text, inner, &content.catalog, it, &runtime)
                })?);
            }
            let live = Here { shared: &shared, caller, content: &content, topics, statistics };
            let answer =
                entity::from_catalog(&statement, &text, &caller.visible(&content), &runtime, &live);
            let mut answer =
                answer.ok_or_else(|| Refusal::failed("the statement has no answer"))??;
            if let Some(Json::Array(queries)) = answer.get_mut("queries") {
                queries.extend(shared.pushes.list(caller.principal()));
            }
            if let Some(Json::Array(all)) = answer.get_mut("warnings") {
                all.extend(warnings);
            }
            caller.hide_topics(&content, &mut answer);
            Ok(answer)
        })
        .await
    }
}

/// Clients find a result by its position, so warnings get an entity of their own only in an empty answer.
fn add_warnings(entities: &mut Vec<Json>, warnings: &[String]) {
    if let Some(Json::Array(all)) = entities.last_mut().and_then(|it| it.get_mut("warnings")) {
        all.extend(warnings.iter().map(|it| json!({"message": it})));
    } else if !warnings.is_empty() {
        entities.push(entity("warning_entity", "SET", json!({"message": warnings.join(" ")})));
    }
}

/// The server runs a statement of its own, unless its object exists.
pub(crate) async fn create_once(shared: &Arc<Shared>, text: &str) -> Outcome {
    let content = shared.catalogue.now();
    let statement = parse_statement(text, content.catalog.types())?;
    if matches!(&statement, Statement::Create(it) if content.catalog.source(&it.name).is_ok()) {
        return Ok(());
    }
    let session = Session::new(shared, Caller::server());
    change::apply(shared, &session, &statement, None).await.map(drop)
}

/// The text of a statement for an answer. The settings of a connector hold passwords.
fn without_secrets(text: &str) -> &str {
    let upper = text.to_ascii_uppercase();
    let settings = upper.find("CONNECTOR").and_then(|at| Some(at + upper.get(at..)?.find("WITH")?));
    settings.and_then(|at| text.get(..at)).unwrap_or(text)
}

/// The queries as this server sees them.
struct Here<'a> {
    shared: &'a Shared,
    caller: &'a Caller,
    content: &'a Content,
    topics: Topics,
    statistics: ByQuery,
}

impl Live for Here<'_> {
    fn query_states(&self, id: &str) -> Vec<(String, String)> {
        let state = self.shared.queries.slot(id).map_or("RUNNING", |slot| slot.state());
        vec![(self.shared.address.clone(), state.to_owned())]
    }

    fn query_errors(&self, id: &str) -> Vec<String> {
        let query = self.content.catalog.query(&Name::new(id));
        let is_shown = query.is_ok_and(|query| self.caller.sees_errors(self.content, query));
        let slot = self.shared.queries.slot(id).filter(|_| is_shown);
        slot.map(|slot| slot.failures()).unwrap_or_default()
    }

    fn query_warnings(&self, id: &str) -> Vec<String> {
        crate::persistent::warnings::of(self.shared, self.content, id)
    }

    fn query_progress(&self, id: &str) -> Option<(Json, String)> {
        self.statistics.get(id).map(|it| (json!(it), it.to_string()))
    }

    fn topic_size(&self, topic: &str) -> Option<(i32, i32)> {
        self.topics.get(topic).map(|it| (it.size.partitions, it.size.replicas.into()))
    }
}
