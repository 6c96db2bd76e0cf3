//! The figures of the overview. They come from the latest sample, so the call asks no broker.

use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::history::{self, Counted, Lag};
use crate::session::Session;
use serde::Serialize;
use std::cmp::Reverse;
use std::sync::Arc;
use ts_rs::TS;

const RANKED_MAX: usize = 5;

/// No figure counts the internal topics.
#[derive(Serialize, TS)]
struct Overview {
    topics: usize,
    partitions: usize,
    groups: usize,
    records: Option<Counted>,
    bytes: Option<i64>,
    /// Topics by records a second.
    busiest: Vec<Ranked>,
    /// Groups by lag.
    behind: Vec<Lagging>,
    /// A sentence for each broker whose numbers are missing.
    gaps: Vec<String>,
}

#[derive(Serialize, TS)]
struct Ranked {
    name: String,
    value: Option<f64>,
}

#[derive(Serialize, TS)]
struct Lagging {
    name: String,
    lag: Lag,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("cluster.overview", overview);
}

async fn overview(session: Arc<Session>, _: Nothing) -> Outcome<Overview> {
    let sample = history::latest(&session).await?;
    let own = || sample.topics.iter().filter(|(_, topic)| !topic.internal);
    let lags = sample.groups.iter().map(|(name, group)| (name, group.lag));
    let mut lags: Vec<_> = lags
        .filter(|it| it.1.records.is_some() || it.1.out_of_range > 0 || it.1.is_partial)
        .collect();
    lags.sort_by_key(|(_, lag)| Reverse((lag.value().unwrap_or(0), lag.out_of_range)));
    let behind = lags.into_iter().take(RANKED_MAX);
    let records: Option<Vec<_>> = own().map(|(_, topic)| topic.records()).collect();
    Ok(Overview {
        topics: own().count(),
        partitions: own().map(|(_, topic)| topic.partitions).sum(),
        groups: sample.groups.len(),
        records: records.and_then(Counted::sum),
        bytes: own()
            .map(|(_, topic)| topic.bytes())
            .reduce(|sum, one| Some(sum?.saturating_add(one?)))
            .flatten(),
        busiest: highest(own().map(|(name, topic)| (name, topic.rate)).collect()),
        behind: behind.map(|(name, lag)| Lagging { name: name.clone(), lag }).collect(),
        gaps: sample.gaps.clone(),
    })
}

fn highest(mut all: Vec<(&String, Option<f64>)>) -> Vec<Ranked> {
    all.sort_by(|one, other| other.1.unwrap_or(0.0).total_cmp(&one.1.unwrap_or(0.0)));
    let first = all.into_iter().take(RANKED_MAX);
    first.map(|(name, value)| Ranked { name: name.clone(), value }).collect()
}
