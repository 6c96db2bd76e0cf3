//! The rows, the lag and the watermark of each persistent query: of this server for `/metrics`, and of all for statements.

use super::warnings;
use crate::shared::Shared;
use axum::http::{HeaderValue, Request, header};
use bytes::Bytes;
use futures_util::future::join_all;
use headwater_client::admin::{ListGroupOffsets, ListOffsets, OffsetSpec};
use headwater_client::internal::Page;
use headwater_http::Principal;
use headwater_sql_syntax::{Describe, Listing, Statement};
use headwater_streams::Progress;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;
use tokio::time::timeout;

/// The path at which servers ask each other. The number is the version of the exchange.
pub(crate) const PEER_PATH: &str = "/headwater/1/statistics";

/// A statement waits so long for the other servers, and again for the brokers.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The counts cover the committed work since the server's start.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Statistics {
    rows_in: u64,
    rows_out: u64,
    late: u64,
    skipped: u64,
    missed: u64,
    rewinds: u64,
    /// `None` if it is unknown.
    lag: Option<u64>,
    watermark: Option<i64>,
    waiting_for: BTreeSet<String>,
}

/// By the query's id.
pub(crate) type ByQuery = BTreeMap<String, Statistics>;

impl Statistics {
    pub(super) fn counts_of(progress: &Progress) -> Self {
        let Progress { records_in, records_out, late, skipped, missed, rewinds, .. } = *progress;
        Self {
            rows_in: records_in,
            rows_out: records_out,
            late,
            skipped,
            missed,
            rewinds,
            ..Self::default()
        }
    }

    pub(super) fn of_running(progress: Progress) -> Self {
        let counts = Self::counts_of(&progress);
        let waiting_for = progress.waiting_for.into_iter().collect();
        Self { lag: Some(progress.lag), watermark: progress.watermark, waiting_for, ..counts }
    }

    /// The slowest server with lag has the watermark. Without lag, the newest time counts.
    pub(super) fn merge(&mut self, other: Self) {
        let behind = [&*self, &other].into_iter().filter(|it| it.lag > Some(0));
        let slowest = behind.filter_map(|it| it.watermark).min();
        self.watermark = slowest.or(self.watermark.max(other.watermark));
        self.lag = self.lag.into_iter().chain(other.lag).reduce(u64::saturating_add);
        self.rows_in = self.rows_in.saturating_add(other.rows_in);
        self.rows_out = self.rows_out.saturating_add(other.rows_out);
        self.late = self.late.saturating_add(other.late);
        self.skipped = self.skipped.saturating_add(other.skipped);
        self.missed = self.missed.saturating_add(other.missed);
        self.rewinds = self.rewinds.saturating_add(other.rewinds);
        self.waiting_for.extend(other.waiting_for);
    }
}

impl fmt::Display for Statistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rows_in, rows_out, late, skipped, missed, .. } = self;
        write!(f, "rows in {rows_in}, out {rows_out}, late {late}, skipped {skipped}")?;
        if *missed > 0 {
            write!(f, ", missed {missed}")?;
        }
        if let Some(lag) = self.lag {
            write!(f, "; lag {lag}")?;
        }
        if let Some(Ok(time)) = self.watermark.map(jiff::Timestamp::from_millisecond) {
            write!(f, "; watermark {time}")?;
        }
        self.waiting_for.iter().try_for_each(|partition| write!(f, "; waiting for {partition}"))
    }
}

pub(crate) fn local(shared: &Shared) -> ByQuery {
    let slots = shared.queries.tasks.lock().slots.clone();
    slots.into_iter().map(|(id, slot)| (id, slot.statistics())).collect()
}

/// The sums over all servers, if the statement shows them, and a warning for each server that they lack.
pub(crate) async fn gather(
    shared: &Shared,
    statement: &Statement,
    caller: &Principal,
    authorization: Option<&HeaderValue>,
) -> (ByQuery, Vec<Json>) {
    if !shows_statistics(statement) {
        return Default::default();
    }
    let (mut all, mut warnings, peers) = (local(shared), Vec::new(), shared.queries.known_peers());
    let answers = join_all(peers.iter().map(|peer| ask(shared, peer, caller, authorization))).await;
    for (peer, answer) in peers.iter().zip(answers) {
        match answer {
            Some(own) => own.into_iter().for_each(|it| all.entry(it.0).or_default().merge(it.1)),
            None => warnings.push(json!({"message": format!("{peer} has sent no statistics")})),
        }
    }
    let lags = join_all(all.iter_mut().map(|(id, statistics)| fill_lag(shared, id, statistics)));
    drop(timeout(WAIT_MAX, lags).await);
    (all, warnings)
}

fn shows_statistics(statement: &Statement) -> bool {
    match statement {
        Statement::List(
            Listing::Queries { extended }
            | Listing::Streams { extended }
            | Listing::Tables { extended },
        )
        | Statement::Describe(
            Describe::Source { extended, .. } | Describe::Sources { extended, .. },
        ) => *extended,
        other => matches!(other, Statement::ExplainQuery(_)),
    }
}

async fn ask(
    shared: &Shared,
    peer: &str,
    caller: &Principal,
    authorization: Option<&HeaderValue>,
) -> Option<ByQuery> {
    let (mut head, ()) = Request::get(PEER_PATH).body(()).ok()?.into_parts();
    head.headers.extend(authorization.map(|it| (header::AUTHORIZATION, it.clone())));
    head.extensions.insert(caller.clone());
    headwater_http::set_sender(&mut head, &shared.address);
    let url = format!("{}://{peer}", shared.scheme);
    let answer = shared.forwarder.forward(&url, &head, Bytes::new(), WAIT_MAX).await;
    let body = answer.ok().filter(|it| it.status().is_success())?.into_body();
    serde_json::from_slice(&axum::body::to_bytes(body, usize::MAX).await.ok()?).ok()
}

/// Only the brokers know the lag of a query that is paused or has failed.
async fn fill_lag(shared: &Shared, id: &str, statistics: &mut Statistics) {
    if statistics.lag.is_none() {
        statistics.lag = committed_lag(shared, id).await;
    }
}

async fn committed_lag(shared: &Shared, id: &str) -> Option<u64> {
    let groups = vec![shared.catalogue.now().runs.get(id)?.application.clone()];
    let call = ListGroupOffsets { groups, require_stable: false };
    let offsets = shared.admin.list_group_offsets(call).await.into_values().next()?;
    let offsets = offsets.ok().filter(|it| !it.is_empty())?;
    let partitions = offsets.keys().map(|key| (key.clone(), OffsetSpec::Latest)).collect();
    let ends = shared.admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
    let lags = ends.into_iter().map(|(key, end)| {
        let lag = end.ok()?.offset?.saturating_sub(offsets.get(&key)?.offset);
        Some(u64::try_from(lag).unwrap_or(0))
    });
    lags.sum()
}

/// Adds this server's share. An unknown value has no sample.
pub(crate) fn add_metrics(shared: &Shared, page: &mut Page) {
    let all = local(shared);
    let mut family = |name: &str, value: fn(&Statistics) -> Option<f64>| {
        let family = page.family(name);
        for (id, value) in all.iter().filter_map(|(id, it)| Some((id, value(it)?))) {
            family.add(&[("query", id.as_str())], value);
        }
    };
    family("headwater_sql_query_rows_in_total", |it| Some(it.rows_in as f64));
    family("headwater_sql_query_rows_out_total", |it| Some(it.rows_out as f64));
    family("headwater_sql_query_late_rows_total", |it| Some(it.late as f64));
    family("headwater_sql_query_skipped_rows_total", |it| Some(it.skipped as f64));
    family("headwater_sql_query_missed_rows_total", |it| Some(it.missed as f64));
    family("headwater_sql_query_rewinds_total", |it| Some(it.rewinds as f64));
    family("headwater_sql_query_lag", |it| Some(it.lag? as f64));
    family("headwater_sql_query_watermark_seconds", |it| Some(it.watermark? as f64 / 1e3));
    let (content, family) = (shared.catalogue.now(), page.family("headwater_sql_query_warnings"));
    for id in all.keys() {
        family.add(&[("query", id.as_str())], warnings::of(shared, &content, id).len() as f64);
    }
    let waiting = page.family("headwater_sql_query_waiting");
    for (id, statistics) in &all {
        for partition in &statistics.waiting_for {
            waiting.add(&[("query", id.as_str()), ("partition", partition.as_str())], 1);
        }
    }
}
