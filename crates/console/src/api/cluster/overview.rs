//! The figures of the overview. They come from the latest sample, so the call asks no broker.

use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::history;
use crate::session::Session;
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

const RANKED_MAX: usize = 5;

/// Only the size counts the internal topics.
#[derive(Serialize, TS)]
struct Overview {
    topics: usize,
    partitions: usize,
    groups: usize,
    records: i64,
    bytes: Option<i64>,
    /// Topics by records a second.
    busiest: Vec<Ranked>,
    /// Groups by lag.
    behind: Vec<Ranked>,
    /// A sentence for each broker whose numbers are missing.
    gaps: Vec<String>,
}

#[derive(Serialize, TS)]
struct Ranked {
    name: String,
    value: Option<f64>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("cluster.overview", overview);
}

async fn overview(session: Arc<Session>, _: Nothing) -> Outcome<Overview> {
    let sample = history::latest(&session).await?;
    let own = || sample.topics.iter().filter(|(_, topic)| !topic.internal);
    let lags = sample.groups.iter().filter_map(|(name, it)| Some((name, Some(it.lag? as f64))));
    Ok(Overview {
        topics: own().count(),
        partitions: own().map(|(_, topic)| topic.partitions).sum(),
        groups: sample.groups.len(),
        records: own().map(|(_, topic)| topic.records).fold(0, i64::saturating_add),
        bytes: sample.topics.values().filter_map(|topic| topic.bytes).reduce(i64::saturating_add),
        busiest: highest(own().map(|(name, topic)| (name, topic.rate)).collect()),
        behind: highest(lags.collect()),
        gaps: sample.gaps.clone(),
    })
}

fn highest(mut all: Vec<(&String, Option<f64>)>) -> Vec<Ranked> {
    all.sort_by(|one, other| other.1.unwrap_or(0.0).total_cmp(&one.1.unwrap_or(0.0)));
    let first = all.into_iter().take(RANKED_MAX);
    first.map(|(name, value)| Ranked { name: name.clone(), value }).collect()
}
