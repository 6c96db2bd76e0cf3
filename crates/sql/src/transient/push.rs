//! Push queries, and the list that bounds their number.

use super::reader::Reader;
use super::task::LocalTask;
use super::{Reply, attended, on_own_thread};
use crate::refusal::{Outcome, Refusal};
use crate::rights::Rights;
use crate::session::{Session, starts_at_end};
use crate::shared::Shared;
use crate::topics;
use headwater_client::acl::Operation;
use headwater_client::admin::OffsetSpec;
use headwater_client::environment;
use headwater_http::Principal;
use headwater_sql_plan::{Push, PushRow};
use headwater_sql_query::{Ending, push_id_prefix};
use headwater_sql_syntax::Query;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tokio::sync::Notify;

/// The push queries and the `PRINT`s that run on this server.
#[derive(Default)]
pub(crate) struct Pushes {
    /// By id.
    running: Mutex<BTreeMap<String, Running>>,
    store_bytes: Arc<AtomicUsize>,
}

struct Running {
    caller: Principal,
    sql: String,
    closed: Arc<Notify>,
}

impl Pushes {
    pub fn count(&self) -> usize {
        self.running.lock().len()
    }

    /// Ends a query of this caller. Returns whether there was one.
    pub fn close(&self, id: &str, caller: &Principal) -> bool {
        let running = self.running.lock();
        let found =
            running.iter().find(|it| it.0.eq_ignore_ascii_case(id) && it.1.caller == *caller);
        found.map(|(_, query)| query.closed.notify_one()).is_some()
    }

    /// The caller's queries, for `LIST QUERIES`.
    pub fn list(&self, caller: &Principal) -> Vec<Json> {
        let listed = |(id, query): (&String, &Running)| {
            json!({
                "id": id,
                "queryString": query.sql,
                "queryType": "PUSH",
                "sinks": [],
                "sinkKafkaTopics": [],
                "statusCount": {"RUNNING": 1},
                "state": "RUNNING",
            })
        };
        self.running.lock().iter().filter(|it| it.1.caller == *caller).map(listed).collect()
    }
}

/// A place in the list, until it is dropped.
pub(super) struct Place {
    pub shared: Arc<Shared>,
    id: String,
    closed: Arc<Notify>,
}

impl Place {
    pub fn take(
        shared: Arc<Shared>,
        caller: &Principal,
        prefix: &str,
        sql: String,
    ) -> Outcome<Self> {
        let (id, closed) = (format!("{prefix}{}", environment::seed() >> 1), Arc::default());
        let (mut running, most) =
            (shared.pushes.running.lock(), shared.config.guards.push_queries_max);
        if running.len() >= most {
            let message = format!("the server may run {most} push queries (ksql.max.push.queries)");
            return Err(Refusal::new(42900, message));
        }
        running.insert(
            id.clone(),
            Running { caller: caller.clone(), sql, closed: Arc::clone(&closed) },
        );
        drop(running);
        Ok(Self { shared, id, closed })
    }

    /// Gives the outcome of `work`, unless somebody ends the query before.
    pub async fn attend(
        &self,
        left: impl Future<Output = ()>,
        work: impl Future<Output = Outcome<Option<Ending>>>,
    ) -> Outcome<Option<Ending>> {
        tokio::select! {
            biased;
            () = self.closed.notified() => Ok(Some(Ending::Completed)),
            outcome = attended(&self.shared, left, work) => outcome,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.shared.pushes.running.lock().remove(&self.id);
    }
}

pub(super) async fn start(
    shared: Arc<Shared>,
    session: Session,
    query: Query,
    mut reply: Reply,
) -> Outcome {
    shared.catalogue.catch_up().await;
    let prefix = push_id_prefix(&query, &shared.catalogue.now().catalog, &session.settings);
    let place = Place::take(shared, &session.caller, &prefix, format!("{query};"))?;
    on_own_thread(async move {
        let outcome = place.attend(reply.left(), run(&place, &session, &query, &mut reply)).await;
        reply.end(outcome).await;
    })
}

async fn run(
    Place { shared, id, .. }: &Place,
    session: &Session,
    query: &Query,
    reply: &mut Reply,
) -> Outcome<Option<Ending>> {
    let (content, rights) = (shared.catalogue.now(), Rights::of(shared, session).await?);
    let mut starts = BTreeMap::new();
    for relation in std::iter::once(&query.from).chain(query.joins.iter().map(|join| &join.right)) {
        let source = content.catalog.source(&relation.name)?;
        rights.need(Operation::Read, &source.topic)?;
        let skips = starts_at_end(&session.settings, source.kind);
        starts.insert(
            source.topic.clone(),
            if skips { OffsetSpec::Latest } else { OffsetSpec::Earliest },
        );
    }
    let topics = topics::find(&shared.admin, starts.keys().cloned().collect()).await?;
    let push = shared.with_environment(session, &topics, content.sequence, |environment| {
        Push::plan(query, &content.catalog, environment)
    })?;
    drop(content);
    let rows = Arc::new(Mutex::new(Vec::new()));
    let mut task = {
        let rows = Arc::clone(&rows);
        let take = Arc::new(move |row: PushRow| rows.lock().push(row));
        LocalTask::new(
            &push.topology("push", &shared.runtime(id), take)?,
            &shared.pushes.store_bytes,
        )?
    };
    let mut reader = Reader::open(&shared.admin, starts).await?;
    reply.begin_push(id, &push.columns)?;
    let mut remaining = push.limit.unwrap_or(u64::MAX);
    while remaining > 0 {
        let Some(record) = reader.next(|record| task.time_of(record)) else {
            reply.flush().await;
            reader.fill().await?;
            continue;
        };
        task.process(&record)?;
        let made = std::mem::take(&mut *rows.lock());
        for row in made.into_iter().take(remaining.try_into().unwrap_or(usize::MAX)) {
            reply.row(&row.values, row.tombstone).await?;
            remaining -= 1;
        }
        // A query whose rows are slow to calculate must still notice its end.
        tokio::task::consume_budget().await;
    }
    Ok(Some(Ending::LimitReached))
}
