//! The open transactions, and those that hang.

use super::{SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Long, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::acl::Operation::{Describe, Read};
use headwater_http::{Permissions, Resource};
use headwater_operations::transactions::{self, hanging};
use headwater_operations::{Error, Selection};
use serde::Serialize;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use ts_rs::TS;

pub(super) type Hanging = Transactions<HangingTransaction>;

#[derive(Clone, Serialize, TS)]
pub(super) struct Transactions<T> {
    rows: Vec<T>,
    /// The first reason why rows may be missing.
    gap: Option<Failure>,
}

#[derive(Serialize, TS)]
struct OpenTransaction {
    id: String,
    state: String,
    producer: Long,
    coordinator: i32,
    age_ms: Option<i64>,
    timeout_ms: i32,
    /// Each as `TOPIC-NUMBER`.
    partitions: Vec<String>,
}

#[derive(Clone, Serialize, TS)]
pub(super) struct HangingTransaction {
    topic: String,
    partition: i32,
    producer: Long,
    id: Option<String>,
    start_offset: Option<Long>,
    silent_ms: i64,
    blocked_offsets: Option<i64>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("transactions.open", open);
    calls.read("transactions.hanging", find);
}

fn answer<T>(
    rows: impl Iterator<Item = T>,
    errors: Vec<Error>,
    permissions: &Permissions,
) -> Transactions<T> {
    let gap = errors.into_iter().next().map(|error| {
        match permissions.allows(Describe, Resource::Cluster)
            && permissions.may_describe_all_topics()
        {
            true => Failure::from(error),
            // The error may name a topic or a transactional id that the user may not see.
            false => Failure::unavailable("A broker did not report all transactions"),
        }
    });
    Transactions { rows: rows.collect(), gap }
}

/// The server's clock is more likely to agree with the brokers' than the browser's is.
fn since(ms: i64) -> i64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    i64::try_from(now).unwrap_or(i64::MAX).saturating_sub(ms).max(0)
}

async fn open(session: Arc<Session>, _: Nothing) -> Outcome<Transactions<OpenTransaction>> {
    let (admin, permissions) = (own_admin(&session), session.permissions().await?);
    let report =
        within(SURVEY_TIME_MAX, "coordinator", transactions::describe(&admin, &[])).await?;
    // A transaction may end between the list and its description.
    let rows =
        report.transactions.into_iter().filter(|row| transactions::OPEN.contains(&&*row.state));
    let rows = rows.filter(|row| {
        permissions.allows(Describe, Resource::TransactionalId(&row.transactional_id))
    });
    let is_shown = |partition: &String| {
        let topic = partition.rsplit_once('-').map_or("", |it| it.0);
        permissions.allows(Describe, Resource::Topic(topic))
    };
    let rows = rows.map(|row| OpenTransaction {
        id: row.transactional_id,
        state: row.state,
        producer: Long(row.producer_id),
        coordinator: row.coordinator,
        age_ms: row.started_ms.map(since),
        timeout_ms: row.timeout_ms,
        partitions: row.partitions.into_iter().filter(is_shown).collect(),
    });
    Ok(answer(rows, report.errors, &permissions))
}

async fn find(session: Arc<Session>, _: Nothing) -> Outcome<Hanging> {
    session.cluster.hanging.or(search(&session)).await
}

async fn search(session: &Session) -> Outcome<Hanging> {
    let (admin, all) = (own_admin(session), Selection::default());
    let report = within(SURVEY_TIME_MAX, "coordinator", hanging::find(&admin, &all)).await?;
    let permissions = session.permissions().await?;
    let rows = report.transactions.into_iter();
    let rows = rows.filter(|row| permissions.allows(Read, Resource::Topic(&row.producer.topic)));
    let rows = rows.map(|row| HangingTransaction {
        topic: row.producer.topic,
        partition: row.producer.partition,
        producer: Long(row.producer.producer_id),
        id: row
            .transactional_id
            .filter(|id| permissions.allows(Describe, Resource::TransactionalId(id))),
        start_offset: row.producer.start_offset.map(Long),
        silent_ms: since(row.producer.last_timestamp_ms),
        blocked_offsets: row.blocked_offsets,
    });
    Ok(answer(rows, report.errors, &permissions))
}
