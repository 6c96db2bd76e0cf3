//! Runs a script's statements in their order, until one fails. The work ends when the page drops the stream.

use super::rows::{self, SqlRow};
use super::script::{self, Effect, Step};
use super::{SqlColumn, entities, secrets};
use crate::calls::Items;
use crate::failure::{Failure, Outcome};
use crate::request::Request;
use crate::services::{Kind, Link};
use crate::session::Session;
use axum::http::StatusCode;
use futures_util::{FutureExt, StreamExt, stream};
use headwater_client::acl::Operation;
use headwater_sql_syntax::{SqlError, Statement};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use ts_rs::TS;

/// The beginning of a statement that stands above its result.
const HEADING_CHARS_MAX: usize = 200;

#[derive(Deserialize, TS)]
pub(super) struct SqlScript {
    text: String,
    /// `earliest` or `latest`.
    from: String,
    /// The names that the user has typed, after the event `confirm`.
    confirmed: Option<String>,
}

#[derive(Serialize, TS)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum SqlEvent {
    /// Nothing has run, because the script deletes these.
    Confirm {
        names: String,
    },
    /// The events up to the next `started` belong to the statement at this line.
    Started {
        line: u32,
        words: String,
    },
    Said {
        text: String,
    },
    /// If `is_live`, a row replaces the one with the same key.
    Columns {
        columns: Vec<SqlColumn>,
        is_live: bool,
    },
    /// `count` is the number of all rows so far, also of those that were left out.
    Rows {
        rows: Vec<SqlRow>,
        count: u64,
        replaces_all: bool,
    },
    /// The last event.
    Refused {
        message: String,
        line: Option<u32>,
        column: Option<u32>,
    },
}

/// The way to the page. It holds one event, so a slow page makes the query wait.
pub(super) struct Events(mpsc::Sender<Outcome<SqlEvent>>);

impl Events {
    pub async fn send(&self, event: SqlEvent) {
        // The receiver and this work are dropped together.
        drop(self.0.send(Ok(event)).await);
    }
}

pub(super) async fn run(request: Arc<Request>, input: SqlScript) -> Outcome<Items<SqlEvent>> {
    let session = request.session();
    let only = |event| Ok(stream::iter([Ok(event)]).boxed());
    let sql = session.service(Kind::Sql, Operation::Describe).await?;
    let steps = match script::read(sql, &input.text).await {
        Ok(steps) => steps,
        Err(error) => return only(refused(error)),
    };
    let malformed = steps.iter().find_map(|step| step.parsed.as_ref().err());
    if let Some(error) = malformed.filter(|_| session.config.is_read_only) {
        return only(refused(error.clone()));
    }
    let effect = steps
        .iter()
        .map(Step::effect)
        .max()
        .ok_or_else(|| Failure::bad("The editor has no statement"))?;
    let fallback = if effect > Effect::Looks { Operation::Alter } else { Operation::Describe };
    let sql = session.service(Kind::Sql, fallback).await?.clone();
    if effect == Effect::Changes {
        session.may_change()?;
    }
    let names = steps.iter().filter_map(Step::deletes).collect::<Vec<_>>().join(", ");
    if !names.is_empty() && input.confirmed.as_ref() != Some(&names) {
        return only(SqlEvent::Confirm { names });
    }
    let (sender, mut receiver) = mpsc::channel(1);
    let settings = BTreeMap::from([("auto.offset.reset".to_owned(), input.from)]);
    let work = Run { sql, events: Events(sender), settings, sequence: None }.all(request, steps);
    let work = work.into_stream().filter_map(|()| async { None });
    Ok(stream::select(stream::poll_fn(move |context| receiver.poll_recv(context)), work).boxed())
}

fn refused(SqlError { message, position }: SqlError) -> SqlEvent {
    SqlEvent::Refused {
        message,
        line: position.map(|it| it.line),
        column: position.map(|it| it.column),
    }
}

struct Run {
    sql: Link,
    events: Events,
    settings: BTreeMap<String, String>,
    /// The number of the script's last change. Another server behind the same URL waits until it knows it.
    sequence: Option<i64>,
}

impl Run {
    async fn all(mut self, request: Arc<Request>, steps: Vec<Step>) {
        for step in steps {
            // A connector's settings may hold secrets.
            let end = step.text.find('(').filter(|_| !step.starts_with("SELECT"));
            let words =
                end.and_then(|end| step.text.get(..end)).unwrap_or(&step.text).split_whitespace();
            let words =
                words.collect::<Vec<_>>().join(" ").chars().take(HEADING_CHARS_MAX).collect();
            self.events.send(SqlEvent::Started { line: step.start.line, words }).await;
            let work = self.one(request.session(), &step);
            let outcome = match step.effect() {
                Effect::Changes => request.change_of(&step.without_values(), work).await,
                _ => work.await,
            };
            let last = match outcome {
                Ok(()) => continue,
                Err(it) if it.status == StatusCode::BAD_REQUEST => {
                    Ok(refused(step.place(&it.message)))
                }
                Err(failure) => Err(failure),
            };
            return drop(self.events.0.send(last).await);
        }
    }

    async fn one(&mut self, session: &Session, step: &Step) -> Outcome<()> {
        if let Ok(Statement::Query(query)) = &step.parsed {
            secrets::check(session, &self.sql, query).await?;
        }
        let request = json!({
            "ksql": step.text,
            "streamsProperties": self.settings,
            "sessionVariables": step.variables,
            "commandSequenceNumber": self.sequence,
        });
        if step.starts_with("SELECT") || step.starts_with("PRINT") {
            return rows::query(&self.sql, step, &request, &self.events).await;
        }
        match &step.parsed {
            Ok(Statement::Define { .. } | Statement::Undefine(_)) => return Ok(()),
            Ok(Statement::Unset(name)) => drop(self.settings.remove(name)),
            Ok(Statement::Set { name, value }) => {
                drop(self.settings.insert(name.clone(), value.clone()))
            }
            _ => {}
        }
        for entity in self.sql.call::<Vec<Value>>("POST", "/ksql", Some(&request)).await? {
            self.sequence =
                entity.get("commandSequenceNumber").and_then(Value::as_i64).or(self.sequence);
            for event in entities::events(&entity) {
                self.events.send(event).await;
            }
        }
        Ok(())
    }
}
