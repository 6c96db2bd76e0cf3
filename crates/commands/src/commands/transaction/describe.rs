//! `headwater transaction describe`.

use super::list::OPEN;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude, joined};
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::AdminError;
use headwater_client::core::admin::{
    DescribeTransactions, ListTransactions, TransactionDescription,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// Describes transactional ids.
#[derive(Debug, Args)]
pub struct Describe {
    /// The transactional ids [default: those with a transaction that is not complete]
    #[arg(value_name = "ID")]
    ids: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    transactions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    transactional_id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    coordinator: i32,
    timeout_ms: i32,
    /// Of the newest transaction, since 1970.
    started_ms: Option<i64>,
    partitions: Vec<String>,
}

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let outcomes = match self.ids.is_empty() {
            true => {
                let open = ListTransactions {
                    states: OPEN.map(str::to_owned).into(),
                    ..Default::default()
                };
                describe_listed(admin, open).await?
            }
            false => {
                let outcomes = admin.describe_transactions(self.ids).await.into_iter();
                outcomes.map(|(id, outcome)| outcome.map(|one| (id, one))).collect()
            }
        };
        let (mut failures, mut transactions) = (Vec::new(), Vec::new());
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
                Err(error) => failures.push(Failure::from(error)),
            }
        }
        conclude(format, failures, &Report { transactions }, |report, out| {
            let mut table = Table::new([
                "ID",
                "STATE",
                ">PRODUCER",
                ">EPOCH",
                ">COORDINATOR",
                ">TIMEOUT",
                ">AGE",
                "PARTITIONS",
            ]);
            for row in &report.transactions {
                table.row([
                    row.transactional_id.clone(),
                    row.state.clone(),
                    row.producer_id.to_string(),
                    row.producer_epoch.to_string(),
                    row.coordinator.to_string(),
                    format!("{}s", f64::from(row.timeout_ms) / 1e3),
                    row.started_ms
                        .filter(|_| OPEN.contains(&&*row.state))
                        .map(age)
                        .unwrap_or_default(),
                    joined(&row.partitions),
                ]);
            }
            table.write(out)
        })
    }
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
