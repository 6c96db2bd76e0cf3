//! The drain of a broker, and the running moves of replicas.
//!
//! The cluster carries the moves out, but somebody must wait for their end and remove their throttle. A task of the
//! server does that. It outlasts the request, the page and the login. If the console stops first, the overview offers
//! to remove the throttle.

use super::{ANSWER_TIME_MAX, SURVEY_TIME_MAX, own_admin, shown_failure, within};
use crate::api::changes::until_shown;
use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::acl::Operation::Describe;
use headwater_client::{AdminClient, BrokerId};
use headwater_http::{Permissions, Resource};
use headwater_operations::cluster::drain;
use headwater_operations::reassign::{self, Change, Plan, Report, throttle};
use headwater_operations::{Selection, Status};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use ts_rs::TS;

/// The moves that the page gets. The sums count all.
const ROWS_MAX: usize = 2_000;
/// The drains and reassignments that the console follows at once.
const FOLLOWED_MAX: usize = 16;
/// How long a drain waits for a cluster that has stopped answering.
pub(super) const PATIENCE: Duration = Duration::from_secs(60 * 60);

static PLACES: Semaphore = Semaphore::const_new(FOLLOWED_MAX);

/// The newest drain of each broker that a session has begun. The value is `None` until its moves have begun.
#[derive(Default)]
pub(super) struct Drains(Mutex<BTreeMap<i32, watch::Receiver<Option<Drain>>>>);

#[derive(Deserialize, TS)]
struct DrainWanted {
    broker: i32,
    /// The KiB a second that each broker may copy.
    throttle_kib: Option<NonZeroU32>,
}

#[derive(Default, Serialize, TS)]
pub(super) struct Moves {
    rows: Vec<Move>,
    count: usize,
    bytes_left: u64,
    /// The brokers that are down and that a move waits for.
    brokers_down: Vec<i32>,
    /// The number of partitions that have no leader to copy from.
    leaderless: usize,
}

#[derive(Serialize, TS)]
struct Move {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    bytes_left: Option<u64>,
}

#[derive(Clone, Serialize, TS)]
struct Drain {
    broker: i32,
    partitions: usize,
    moved: usize,
    bytes: u64,
    bytes_left: u64,
    has_ended: bool,
    failure: Option<Failure>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("moves.list", list);
    calls.change("moves.cancel", cancel);
    calls.change("moves.unthrottle", unthrottle);
    calls.read("drain.plan", preview);
    calls.change("drain.start", start);
    calls.read("drain.list", drains);
}

/// The permit to follow one more drain or reassignment.
pub(super) fn place() -> Outcome<SemaphorePermit<'static>> {
    PLACES.try_acquire().map_err(|_| {
        Failure::unavailable(format!("{FOLLOWED_MAX} drains and reassignments are running already"))
    })
}

/// The bytes that all planned or running moves must still copy.
fn size(report: &Report) -> u64 {
    report.partitions.iter().filter_map(|row| row.bytes_left).fold(0, u64::saturating_add)
}

/// The rows have only the topics that the user may see.
pub(super) fn moves(report: Report, permissions: &Permissions) -> Moves {
    let (count, bytes_left) = (report.partitions.len(), size(&report));
    let rows = report.partitions.into_iter();
    let rows = rows.filter(|row| permissions.allows(Describe, Resource::Topic(&row.topic)));
    let rows = rows.take(ROWS_MAX).map(|row| Move {
        topic: row.topic,
        partition: row.partition,
        from: row.from,
        to: row.replicas,
        bytes_left: row.bytes_left,
    });
    Moves {
        rows: rows.collect(),
        count,
        bytes_left,
        brokers_down: report.brokers_down.iter().map(|id| id.0).collect(),
        leaderless: report.leaderless.len(),
    }
}

async fn running(admin: &AdminClient) -> Outcome<Plan> {
    let all = Selection::default();
    within(SURVEY_TIME_MAX, "active controller", reassign::plan(admin, &all, Change::Running)).await
}

async fn plan(admin: &AdminClient, broker: i32, permissions: &Permissions) -> Outcome<Plan> {
    let shown = |error| shown_failure(error, permissions);
    let planned = async { drain::plan(admin, BrokerId(broker)).await.map_err(shown) };
    within(SURVEY_TIME_MAX, "active controller", planned).await
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<Moves> {
    let admin = own_admin(&session);
    // Mostly nothing moves, and this answer does not grow with the topics.
    let any = admin.list_partition_reassignments(Default::default());
    if within(ANSWER_TIME_MAX, "active controller", any).await?.is_empty() {
        return Ok(Moves::default());
    }
    let permissions = session.permissions().await?;
    Ok(moves(running(&admin).await?.report(), &permissions))
}

async fn cancel(session: Arc<Session>, _: Nothing) -> Outcome<usize> {
    let admin = own_admin(&session);
    let report = running(&admin).await?.cancel(&admin).await;
    let count = report.count(Status::Cancelled);
    let Some(error) = report.errors.into_iter().next() else { return Ok(count) };
    Err(shown_failure(error, &session.permissions().await?))
}

/// Removes a throttle that no move needs.
async fn unthrottle(session: Arc<Session>, _: Nothing) -> Outcome<()> {
    let admin = own_admin(&session);
    let plan = throttle::plan(&admin, throttle::Change::Off);
    let plan = within(SURVEY_TIME_MAX, "active controller", plan).await?;
    let any = admin.list_partition_reassignments(Default::default());
    if !within(ANSWER_TIME_MAX, "active controller", any).await?.is_empty() {
        return Err(Failure::bad("Partitions are moving, and they may need the throttle")
            .remedy("Wait until the reassignments finish, or cancel them."));
    }
    plan.execute(&admin).await?;
    until_shown(|| async { throttle::describe(&admin).await.map(|it| it.configs.is_empty()) })
        .await;
    session.cluster.health.forget().await;
    Ok(())
}

async fn preview(session: Arc<Session>, wanted: DrainWanted) -> Outcome<Moves> {
    let permissions = session.permissions().await?;
    let plan = plan(&own_admin(&session), wanted.broker, &permissions).await?;
    Ok(moves(plan.report(), &permissions))
}

async fn drains(session: Arc<Session>, _: Nothing) -> Outcome<Vec<Drain>> {
    Ok(session
        .cluster
        .drains
        .0
        .lock()
        .values()
        .filter_map(|drain| drain.borrow().clone())
        .collect())
}

/// Answers once the moves have begun.
async fn start(session: Arc<Session>, wanted: DrainWanted) -> Outcome<Drain> {
    let (admin, broker) = (own_admin(&session), wanted.broker);
    let permissions = session.permissions().await?;
    let mut plan = plan(&admin, broker, &permissions).await?.patient(PATIENCE);
    if let Some(rate) = wanted.throttle_kib {
        plan = plan.throttled(i64::from(rate.get()) << 10);
    }
    let place = place()?;
    let (sender, mut receiver) = watch::channel(None);
    {
        let mut drains = session.cluster.drains.0.lock();
        // The task drops its sender when it ends.
        if drains.get(&broker).is_some_and(|drain| drain.has_changed().is_ok()) {
            return Err(Failure::bad(format!("The drain of broker {broker} is still running")));
        }
        drains.insert(broker, receiver.clone());
    }
    tokio::spawn(async move {
        follow(&admin, plan, broker, &permissions, sender).await;
        drop(place);
    });
    let first = receiver.wait_for(Option::is_some).await.ok().and_then(|drain| drain.clone());
    let first = first.ok_or_else(|| Failure::unavailable("The console is stopping"))?;
    first.failure.clone().map_or(Ok(first), Err)
}

async fn follow(
    admin: &AdminClient,
    plan: Plan,
    broker: i32,
    permissions: &Permissions,
    told: watch::Sender<Option<Drain>>,
) {
    let planned = plan.report();
    let (partitions, bytes) = (planned.partitions.len(), size(&planned));
    let (bytes_left, has_ended) = (bytes, false);
    let mut drain =
        Drain { broker, partitions, moved: 0, bytes, bytes_left, has_ended, failure: None };
    let note = |drain: &mut Drain, report: &Report| {
        (drain.moved, drain.bytes_left) = (report.count(Status::Done), size(report));
        drain.failure = report.errors.first().map(|it| shown_failure(it.clone(), permissions));
    };
    let progress = |report: &Report| {
        note(&mut drain, report);
        told.send_replace(Some(drain.clone()));
    };
    match plan.execute(admin, progress).await {
        Ok(report) => note(&mut drain, &report),
        Err(error) => {
            tracing::warn!(broker, %error, "drain failed; `headwater cluster health` shows whether a throttle remains");
            drain.failure = Some(shown_failure(error, permissions));
        }
    }
    told.send_replace(Some(Drain { has_ended: true, ..drain }));
}
