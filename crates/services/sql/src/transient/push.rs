//! Push queries, and the list that bounds their number.

use super::reader::Reader;
use super::task::LocalTask;
use super::{Reply, attended, on_own_thread};
use crate::access::{Caller, sources_of};
use crate::budgets::{push_cache_bytes_max, query_too_large};
use crate::catalogue::Content;
use crate::limits::PUSH_QUERIES_MAX;
use crate::limits::{PUSH_CACHE_BYTES_MAX, PUSH_FLUSH_INTERVAL};
use crate::refusal::{Outcome, Refusal};
use crate::session::{Session, starts_at_end};
use crate::shared::Shared;
use crate::topics;
use headwater_client::admin::OffsetSpec;
use headwater_client::environment;
use headwater_http::{Operation, Principal, text_cost};
use headwater_settings::{Charge, Holders, full_name};
use headwater_sql_plan::pull::{Ending, push_id_prefix};
use headwater_sql_plan::{Push, PushRow, Runtime, Settings};
use headwater_sql_syntax::Query;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A statement of this estimated memory is a part of the cost of each query, so it starts while the budget is full.
const FREE_STATEMENT_BYTES: usize = 64 << 10;

/// The push queries and the `PRINT`s that run on this server.
#[derive(Default)]
pub(crate) struct Pushes {
    /// By id.
    running: Mutex<BTreeMap<String, Running>>,
    pub(super) store_bytes: Arc<AtomicUsize>,
    pub drops: Arc<Drops>,
}

/// The rows that all push queries have dropped. The processing log counts the unreadable ones.
#[derive(Default)]
pub(crate) struct Drops {
    pub late: AtomicU64,
    pub skipped: AtomicU64,
}

struct Running {
    caller: Principal,
    sql: String,
    closed: Arc<Notify>,
    charge: Charge,
}

impl Pushes {
    /// The memory of each caller's queries.
    pub fn holders(&self) -> Holders {
        let mut sums = BTreeMap::<String, usize>::new();
        for query in self.running.lock().values() {
            *sums.entry(query.caller.as_str().to_owned()).or_default() += query.charge.bytes();
        }
        sums.into_iter().collect()
    }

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
    caller: Caller,
    topics: Vec<String>,
    _statement: Charge,
}

impl Place {
    /// The caller needs `READ` on the topics, now and as long as the query runs.
    pub fn take(
        shared: Arc<Shared>,
        caller: Caller,
        topics: Vec<String>,
        prefix: &str,
        sql: String,
    ) -> Outcome<Self> {
        caller.need_on_topics(Operation::Read, &topics)?;
        let bytes = text_cost(&sql).saturating_sub(FREE_STATEMENT_BYTES);
        let statement = shared.budgets.transient.try_charge(bytes).map_err(query_too_large)?;
        let (id, closed) = (format!("{prefix}{}", environment::seed() >> 1), Arc::default());
        let most = shared.config.guards.push_queries_max.unwrap_or(PUSH_QUERIES_MAX);
        let mut running = shared.pushes.running.lock();
        if running.len() >= most {
            let message = format!(
                "the server may run {most} push queries ({})",
                full_name("sql", "ksql.max.push.queries")
            );
            return Err(Refusal::new(42900, message));
        }
        let charge = shared.budgets.charge_push().map_err(|shortage| {
            Refusal::new(42900, format!("the server cannot run another push query. {shortage}"))
        })?;
        running.insert(
            id.clone(),
            Running {
                caller: caller.principal().clone(),
                sql,
                closed: Arc::clone(&closed),
                charge,
            },
        );
        drop(running);
        Ok(Self { shared, id, closed, caller, topics, _statement: statement })
    }

    /// Gives the outcome of `work`, unless somebody ends the query or its caller loses the permission.
    pub async fn attend(
        &self,
        left: impl Future<Output = ()>,
        work: impl Future<Output = Outcome<Option<Ending>>>,
    ) -> Outcome<Option<Ending>> {
        let revoked = self.caller.clone().revoked(&self.shared, Operation::Read, &self.topics);
        tokio::select! {
            biased;
            () = self.closed.notified() => Ok(Some(Ending::Completed)),
            denial = revoked => Err(denial),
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
    let (content, mut starts) = (shared.catalogue.now(), BTreeMap::new());
    for source in sources_of(&query, &content.catalog) {
        let source = source?;
        let skips = starts_at_end(&session.settings, source.kind);
        starts.insert(
            source.topic.clone(),
            if skips { OffsetSpec::Latest } else { OffsetSpec::Earliest },
        );
    }
    let prefix = push_id_prefix(&query, &content.catalog, &session.settings);
    let (caller, topics) = (session.caller.clone(), starts.keys().cloned().collect());
    let place = Place::take(shared, caller, topics, &prefix, format!("{query};"))?;
    on_own_thread(async move {
        let left = reply.left();
        let work = run(&place, &session, &query, content, starts, &mut reply);
        let outcome = place.attend(left, work).await;
        reply.end(outcome).await;
    })
}

async fn run(
    Place { shared, id, .. }: &Place,
    session: &Session,
    query: &Query,
    content: Arc<Content>,
    starts: BTreeMap<String, OffsetSpec>,
    reply: &mut Reply,
) -> Outcome<Option<Ending>> {
    let topics = topics::find(&shared.admin, starts.keys().cloned().collect()).await?;
    let push = shared.with_environment(session, &topics, content.sequence, |environment| {
        Push::plan(query, &content.catalog, environment)
    })?;
    drop(content);
    let rows = Arc::new(Mutex::new(Vec::new()));
    let sizes = ["statestore.cache.max.bytes", "cache.max.bytes.buffering"];
    let (of_server, layers) =
        (&shared.config.query_defaults, [&session.settings, &shared.config.query_defaults]);
    // The operator's size wins over the memory limit.
    let cache_bytes_max =
        push_cache_bytes_max().max(number(shared, &[of_server], &sizes).unwrap_or(0));
    let cache_bytes = number(shared, &layers, &sizes).unwrap_or(0);
    let cache_bytes = PUSH_CACHE_BYTES_MAX.min(cache_bytes_max).min(cache_bytes);
    let flush_interval = number(shared, &layers, &["commit.interval.ms"])
        .map_or(PUSH_FLUSH_INTERVAL, Duration::from_millis);
    let mut task = {
        let rows = Arc::clone(&rows);
        let take = Arc::new(move |row: PushRow| rows.lock().push(row));
        let runtime = Runtime { cached: cache_bytes > 0, ..shared.runtime(id) };
        LocalTask::new(&push.topology("push", &runtime, take)?, id, shared, cache_bytes)?
    };
    let mut reader = Reader::open(shared, starts).await?;
    reader.checks_ends = query.window.is_some() || !query.joins.is_empty();
    reply.begin_push(id, &push.columns)?;
    let mut remaining = push.limit.unwrap_or(u64::MAX);
    let mut cached_since: Option<Instant> = None;
    while remaining > 0 {
        if let Some(record) = reader.next(|record| task.time_of(record)) {
            task.process(&record)?;
        } else {
            cached_since =
                task.has_cached_updates().then(|| cached_since.unwrap_or_else(Instant::now));
            let wait = cached_since
                .map_or(Duration::MAX, |it| flush_interval.saturating_sub(it.elapsed()));
            if wait.is_zero() {
                task.flush()?;
            } else {
                reply.flush().await;
                reader.fill_within(wait).await?;
                let deleted = std::mem::take(&mut reader.deleted_count);
                shared.pushes.drops.skipped.fetch_add(deleted, Ordering::Relaxed);
            }
        }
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

/// The first valid value of these settings in the layers.
fn number<T: FromStr>(shared: &Shared, layers: &[&Settings], names: &[&str]) -> Option<T> {
    layers.iter().find_map(|settings| {
        names.iter().find_map(|&name| {
            let number = settings.get(name)?.trim().parse::<T>().ok();
            if number.is_none() && shared.setting_warnings.admits() {
                tracing::warn!(name, "a push query ignores a setting that is not a number");
            }
            number
        })
    })
}
