//! The past of the whole cluster, for plots.

use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::history::{self, Point, Series};
use crate::session::Session;
use serde::Serialize;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, TS)]
struct ClusterHistory {
    /// The records a second of all topics that are not internal.
    rate: Vec<Point>,
    /// The lag of all groups.
    lag: Vec<Point>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("history.cluster", cluster);
}

async fn cluster(session: Arc<Session>, _: Nothing) -> Outcome<ClusterHistory> {
    history::latest(&session).await?;
    let series = |series| history::series(&session, series);
    Ok(ClusterHistory { rate: series(Series::ClusterRate), lag: series(Series::ClusterLag) })
}
