//! Shows what each broker's process uses its memory for. `findings` judges the same reports for health.

pub(super) mod findings;

use crate::Error;
use crate::layout::{Layout, PROBE_TIMEOUT, timed_out};
use crate::report::{ItemError, noted};
use futures_util::future::join_all;
use headwater_client::{AdminClient, AdminError, Destination, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_protocol::extension::memory::{BudgetMemory, NodeMemory};
use headwater_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_types::BrokerId;
use serde::Serialize;

/// The memory of some brokers.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The brokers, by id.
    pub brokers: Vec<Broker>,
    /// The errors of single brokers. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// The memory of one broker's process.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Broker {
    /// The broker's id.
    pub id: i32,
    /// False for Apache Kafka, for releases up to 0.1.4, and after an error.
    pub is_reported: bool,
    /// The limit of the process.
    pub limit_bytes: Option<u64>,
    /// The memory of the process in RAM.
    pub resident_bytes: Option<u64>,
    /// The size to which the budgets together could grow now.
    pub pool_bytes: Option<u64>,
    /// The part of the pool that is taken.
    pub pool_used_bytes: u64,
    /// The budgets, the largest use first.
    pub budgets: Vec<Budget>,
    /// The reason why the broker has not answered.
    pub error: Option<ItemError>,
}

/// The memory of one kind of work.
#[derive(Clone, Debug, Serialize)]
pub struct Budget {
    /// Its label in the metrics.
    pub name: String,
    /// `ok`, `low` from 80 % of its ceiling on, or `refusing` after a recent refusal.
    pub state: &'static str,
    /// The bytes that it holds.
    pub used_bytes: u64,
    /// The size to which it could grow now.
    pub ceiling_bytes: Option<u64>,
    /// The setting that has fixed its ceiling.
    pub setting: Option<String>,
    /// The refusals since the process started.
    pub refusals: u64,
    /// The time since the last one.
    pub refused_ago_s: Option<u64>,
    /// The largest holders, the largest first.
    pub holders: Vec<Holder>,
}

/// A principal, group, topic or the like.
#[derive(Clone, Debug, Serialize)]
pub struct Holder {
    /// Its name.
    pub name: String,
    /// Its part of the budget.
    pub bytes: u64,
}

/// Asks these brokers, or all active ones if the list is empty.
///
/// # Errors
/// The cluster does not answer, or does not have one of the brokers.
pub async fn describe(admin: &AdminClient, brokers: &[BrokerId]) -> Result<Report, Error> {
    let layout = Layout::read_brokers(admin).await?;
    if let Some(&unknown) = brokers.iter().find(|id| !layout.brokers.contains_key(id)) {
        return Err(Error::NoSuchNode(unknown));
    }
    let ids: Vec<_> = match brokers {
        [] => layout.active().collect(),
        _ => layout.brokers.keys().copied().filter(|id| brokers.contains(id)).collect(),
    };
    let asked: Vec<_> = ids.iter().map(|&id| ask(admin, id)).collect();
    let mut report = Report { brokers: Vec::new(), errors: Vec::new() };
    for (id, answer) in ids.into_iter().zip(join_all(asked).await) {
        let silent = Broker { id: id.0, ..Broker::default() };
        report.brokers.push(match answer {
            Ok(Some(memory)) => broker(id, memory),
            Ok(None) => silent,
            Err(error) => Broker { error: Some(noted(&mut report.errors, error)), ..silent },
        });
    }
    Ok(report)
}

async fn ask(admin: &AdminClient, broker: BrokerId) -> Result<Option<NodeMemory>, AdminError> {
    let (api, destination) = (ApiKey::DescribeLogDirs, Destination::Broker(broker));
    let mut request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    NodeMemory::request(&mut request.unknown_tagged_fields);
    let call = tokio::time::timeout(PROBE_TIMEOUT, admin.client().call(&destination, &request));
    let response = call.await.map_err(|_| timed_out(api))??;
    match Refusal::from_code(api, || Subject::Broker(broker), response.error_code, None) {
        Some(refusal) => Err(refusal.into()),
        None => Ok(NodeMemory::find_in(&response.unknown_tagged_fields)),
    }
}

fn broker(id: BrokerId, memory: NodeMemory) -> Broker {
    let NodeMemory { limit_bytes, resident_bytes, pool_bytes, pool_used_bytes, mut budgets } =
        memory;
    budgets.sort_by(|a, b| b.used_bytes.cmp(&a.used_bytes).then_with(|| a.name.cmp(&b.name)));
    Broker {
        id: id.0,
        is_reported: true,
        limit_bytes,
        resident_bytes,
        pool_bytes,
        pool_used_bytes,
        budgets: budgets.into_iter().map(budget).collect(),
        error: None,
    }
}

fn budget(memory: BudgetMemory) -> Budget {
    let state = match (memory.has_refused_recently(), memory.is_almost_full()) {
        (true, _) => "refusing",
        (false, true) => "low",
        (false, false) => "ok",
    };
    Budget {
        name: memory.name,
        state,
        used_bytes: memory.used_bytes,
        ceiling_bytes: memory.ceiling_bytes,
        setting: memory.setting,
        refusals: memory.refusals,
        refused_ago_s: memory.refused_ago_s,
        holders: memory.holders.into_iter().map(|(name, bytes)| Holder { name, bytes }).collect(),
    }
}
