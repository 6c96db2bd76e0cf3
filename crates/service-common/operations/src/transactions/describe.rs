//! Describes transactional ids as their coordinators see them.

use crate::Error;
use headwater_client::admin::{DescribeTransactions, ListTransactions, TransactionDescription};
use headwater_client::{AdminClient, AdminError};
use serde::Serialize;
use std::collections::BTreeMap;

/// Kafka's names of the states in which a transaction holds consumers up.
pub const OPEN: [&str; 4] = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// Some transactional ids.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The ids, in order.
    pub transactions: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// A transactional id and its newest transaction.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The id.
    pub transactional_id: String,
    /// Kafka's name of the state.
    pub state: String,
    /// The present producer.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// The broker that coordinates the id.
    pub coordinator: i32,
    /// How long a transaction may stay open.
    pub timeout_ms: i32,
    /// Of the newest transaction, since 1970.
    pub started_ms: Option<i64>,
    /// The partitions of the open transaction.
    pub partitions: Vec<String>,
}

/// Describes these ids. An empty list means all with a transaction that is not complete.
///
/// # Errors
/// No broker says which brokers exist.
pub async fn describe(admin: &AdminClient, ids: &[String]) -> Result<Report, Error> {
    let outcomes = match ids.is_empty() {
        true => {
            let open =
                ListTransactions { states: OPEN.map(str::to_owned).into(), ..Default::default() };
            describe_listed(admin, open).await?
        }
        false => {
            let outcomes = admin.describe_transactions(ids.to_vec()).await.into_iter();
            outcomes.map(|(id, outcome)| outcome.map(|one| (id, one))).collect()
        }
    };
    let (mut errors, mut transactions) = (Vec::new(), Vec::new());
    for outcome in outcomes {
        match outcome {
            Ok((transactional_id, one)) => transactions.push(Row {
                transactional_id,
                state: one.state,
                producer_id: one.producer.0,
                producer_epoch: one.epoch.0,
                coordinator: one.coordinator.0,
                timeout_ms: one.timeout_ms,
                started_ms: one.started_ms,
                partitions: one.partitions.iter().map(ToString::to_string).collect(),
            }),
            Err(error) => errors.push(error.into()),
        }
    }
    Ok(Report { transactions, errors })
}

/// Describes the ids that pass the filters, with an error for each broker or id that has not answered.
pub(super) async fn describe_listed(
    admin: &AdminClient,
    filters: ListTransactions,
) -> Result<Vec<Result<(String, TransactionDescription), AdminError>>, AdminError> {
    let (mut coordinators, mut outcomes) = (BTreeMap::new(), Vec::new());
    for (broker, listed) in admin.list_transactions(filters).await? {
        match listed {
            Ok(listed) => coordinators.extend(listed.into_iter().map(|one| (one.id, broker))),
            Err(error) => outcomes.push(Err(error)),
        }
    }
    let described = admin.run(DescribeTransactions { coordinators }).await;
    outcomes.extend(described.into_iter().map(|((id, _), outcome)| outcome.map(|one| (id, one))));
    Ok(outcomes)
}
