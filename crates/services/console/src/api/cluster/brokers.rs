//! The brokers, their disks, and the quorum.

use super::{ANSWER_TIME_MAX, SURVEY_TIME_MAX, own_admin, within};
use crate::calls::{Calls, Long, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::AdminError;
use headwater_client::admin::LogDirDescription;
use headwater_operations::cluster::brokers::{self, Depth, Row};
use headwater_operations::cluster::members;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ts_rs::TS;

#[derive(Deserialize, TS)]
struct BrokersWanted {
    /// Without this the counts and sizes of replicas are `None`, and the call is quick with any number of topics.
    with_replicas: bool,
}

#[derive(Serialize, TS)]
struct BrokerRow {
    id: i32,
    address: String,
    rack: Option<String>,
    #[ts(type = r#""active" | "cordoned" | "down""#)]
    state: &'static str,
    leaders: Option<usize>,
    replicas: Option<usize>,
    out_of_sync: Option<usize>,
    folders: Vec<LogFolder>,
    /// The reason why the broker has not told its folders.
    refusal: Option<Failure>,
}

#[derive(Serialize, TS)]
struct LogFolder {
    path: String,
    replicas: Option<usize>,
    replica_bytes: Option<i64>,
    total_bytes: Option<i64>,
    usable_bytes: Option<i64>,
    error: Option<String>,
}

#[derive(Serialize, TS)]
struct Quorum {
    leader: i32,
    epoch: i32,
    members: Vec<QuorumMember>,
}

#[derive(Serialize, TS)]
struct QuorumMember {
    id: i32,
    role: &'static str,
    log_end: Option<Long>,
    lag: Option<i64>,
    silent_ms: Option<i64>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("brokers.list", list);
    calls.read("brokers.quorum", quorum);
}

async fn list(session: Arc<Session>, wanted: BrokersWanted) -> Outcome<Vec<BrokerRow>> {
    let depth = if wanted.with_replicas { Depth::Replicas } else { Depth::Disks };
    let admin = own_admin(&session);
    within(ANSWER_TIME_MAX, "broker", admin.describe_cluster(Default::default())).await?;
    let rows = within(SURVEY_TIME_MAX, "broker", brokers::describe(&admin, depth)).await?;
    Ok(rows.into_iter().map(|row| broker(row, wanted.with_replicas)).collect())
}

fn broker(row: Row, is_counted: bool) -> BrokerRow {
    BrokerRow {
        id: row.broker.id.0,
        address: format!("{}:{}", row.broker.host, row.broker.port),
        rack: row.broker.rack,
        state: match (row.is_up, row.is_cordoned) {
            (false, _) => "down",
            (true, true) => "cordoned",
            (true, false) => "active",
        },
        leaders: is_counted.then_some(row.leaders),
        replicas: is_counted.then_some(row.replicas),
        out_of_sync: is_counted.then_some(row.out_of_sync),
        folders: row.folders.iter().flatten().map(|it| folder(it, is_counted)).collect(),
        refusal: row.folders.err().map(Failure::from),
    }
}

fn folder(folder: &LogDirDescription, is_counted: bool) -> LogFolder {
    // A failed log directory lists no replicas.
    let is_counted = is_counted && folder.error.is_none();
    let sizes = folder.replicas.values().map(|replica| replica.size_bytes);
    LogFolder {
        path: folder.path.clone(),
        replicas: is_counted.then_some(folder.replicas.len()),
        replica_bytes: is_counted.then(|| sizes.fold(0, i64::saturating_add)),
        total_bytes: folder.total_bytes,
        usable_bytes: folder.usable_bytes,
        error: folder.error.clone().map(|refusal| AdminError::from(refusal).to_string()),
    }
}

async fn quorum(session: Arc<Session>, _: Nothing) -> Outcome<Quorum> {
    let admin = own_admin(&session);
    let report = within(ANSWER_TIME_MAX, "active controller", members::describe(&admin)).await?;
    let members = report.members.iter().map(|one| QuorumMember {
        id: one.id,
        role: one.role,
        log_end: one.log_end.map(Long),
        lag: one.lag,
        silent_ms: one.silent_ms,
    });
    Ok(Quorum { leader: report.leader, epoch: report.leader_epoch, members: members.collect() })
}
