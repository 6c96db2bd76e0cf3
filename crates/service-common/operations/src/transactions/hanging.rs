//! Finds and aborts hanging transactions.
//!
//! A transaction hangs if it is open in a partition, and no coordinator has that partition in an open transaction of the
//! producer. The search looks at the partitions before and after it asks the coordinators. So a transaction that ends
//! meanwhile is not taken for a hanging one, and no waiting time is needed.

use super::describe::{OPEN, describe_listed};
use super::producers::{self, producers_of};
use crate::layout::Layout;
use crate::report::noted;
use crate::{Error, ItemError, Selection, Status};
use headwater_client::AdminClient;
use headwater_client::admin::{
    AbortTransaction, ActiveProducer, ListOffsets, ListTransactions, OffsetSpec, PartitionKey,
    TransactionDescription,
};
use headwater_types::ProducerId;
use headwater_types::topics::TRANSACTIONS_TOPIC;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

/// Kafka's default `transaction.max.timeout.ms`.
const TIMEOUT_MAX: Duration = Duration::from_secs(900);

/// The hanging transactions that a plan aborts.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Only those of this producer.
    pub producer: Option<ProducerId>,
    /// Also those of a producer that no coordinator lists and that has written in the last 15 minutes.
    pub force: bool,
}

/// The abort of some hanging transactions.
#[derive(Debug)]
pub struct Plan {
    selection: Selection,
    report: Report,
}

/// The hanging transactions of the partitions that have answered.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The transactions, by partition.
    pub transactions: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// A hanging transaction in one partition.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The partition and the producer.
    #[serde(flatten)]
    pub producer: producers::Row,
    /// If a coordinator knows the producer.
    pub transactional_id: Option<String>,
    /// Offsets from its first record to the end of the partition.
    pub blocked_offsets: Option<i64>,
    /// How far the change has come.
    pub status: Status,
    /// The reason, if the cluster has refused this item.
    pub error: Option<ItemError>,
    #[serde(skip)]
    abort: AbortTransaction,
}

/// Finds hanging transactions.
///
/// # Errors
/// A coordinator does not answer or has just moved, or a selected partition does not exist.
pub async fn find(admin: &AdminClient, selection: &Selection) -> Result<Report, Error> {
    let mut errors = Vec::new();
    Ok(Report { transactions: rows(admin, selection, &mut errors).await?, errors })
}

/// Plans to abort hanging transactions.
///
/// # Errors
/// A coordinator does not answer or has just moved, or a selected partition does not exist.
pub async fn plan(
    admin: &AdminClient,
    selection: &Selection,
    options: &Options,
) -> Result<Plan, Error> {
    let mut report = find(admin, selection).await?;
    report.transactions.retain(|row| options.producer.is_none_or(|id| id == row.abort.producer.id));
    let lately = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(TIMEOUT_MAX);
    for row in &mut report.transactions {
        // A coordinator silently leaves out the ids that the caller may not describe.
        let may_live = row.transactional_id.is_none()
            && u128::try_from(row.producer.last_timestamp_ms)
                .is_ok_and(|ms| ms > lately.as_millis());
        row.status = if may_live && !options.force {
            report.errors.push(Error::ProducerMayLive(row.abort.producer.id));
            Status::Spared
        } else {
            Status::Planned
        };
    }
    Ok(Plan { selection: selection.clone(), report })
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Aborts the transactions that still hang. It looks again, because a late marker could abort a newer transaction.
    ///
    /// # Errors
    /// Those of [`find`]. Nothing is aborted then.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        let mut report = self.report;
        let hanging = rows(admin, &self.selection, &mut report.errors).await?;
        let identity = |row: &Row| {
            (row.abort.partition.clone(), row.producer.producer_id, row.producer.start_offset)
        };
        let hanging: BTreeSet<_> = hanging.iter().map(identity).collect();
        for row in &mut report.transactions {
            if row.status != Status::Planned || !hanging.contains(&identity(row)) {
                row.status = Status::Spared;
                continue;
            }
            (row.status, row.error) = match admin.abort_transaction(row.abort.clone()).await {
                Ok(()) => (Status::Aborted, None),
                Err(error) => (Status::Failed, Some(noted(&mut report.errors, error))),
            };
        }
        Ok(report)
    }
}

/// The hanging transactions of the partitions that answer. The others are added to `errors`.
async fn rows(
    admin: &AdminClient,
    selection: &Selection,
    errors: &mut Vec<Error>,
) -> Result<Vec<Row>, Error> {
    let layout = Layout::read_without_controller(admin).await?;
    let hidden = selection.hidden_keys(&layout).len();
    if hidden > 0 && !errors.iter().any(|error| matches!(error, Error::HiddenPartitions(_))) {
        errors.push(Error::HiddenPartitions(hidden));
    }
    let mut open = producers_of(admin, selection.keys(&layout)?, errors).await;
    open.retain(|(_, producer)| producer.transaction_start.is_some());
    if open.is_empty() {
        return Ok(Vec::new());
    }
    // A leader that has not heard of its election yet would list no ids.
    let coordinators = layout.partitions.keys().filter(|key| key.topic == TRANSACTIONS_TOPIC);
    admin
        .describe_producers(coordinators.cloned().collect::<Vec<_>>())
        .await
        .into_values()
        .try_for_each(|outcome| outcome.map(drop))?;
    let known = known_to_coordinators(admin, &open).await?;
    // A coordinator that has moved meanwhile may be missing from all answers.
    check_coordinators(&layout, &Layout::read_without_controller(admin).await?)?;
    open.retain(|(key, producer)| {
        !known.get(&producer.id).is_some_and(|(_, one)| will_end(one, key))
    });
    let partitions: BTreeSet<_> = open.iter().map(|(key, _)| key.clone()).collect();
    let mut still_open = producers_of(admin, partitions.iter().cloned().collect(), errors).await;
    let transaction = |(key, producer): &(PartitionKey, ActiveProducer)| {
        (key.clone(), producer.id, producer.transaction_start)
    };
    let suspects: BTreeSet<_> = open.iter().map(transaction).collect();
    still_open.retain(|one| suspects.contains(&transaction(one)));
    let partitions = partitions.into_iter().map(|key| (key, OffsetSpec::Latest)).collect();
    let ends = admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
    let rows = still_open.into_iter().map(|(partition, producer)| {
        let end = ends.get(&partition).and_then(|end| end.as_ref().ok()?.offset);
        Row {
            producer: producers::Row::new(&partition, &producer),
            transactional_id: known.get(&producer.id).map(|(id, _)| id.clone()),
            blocked_offsets: end
                .zip(producer.transaction_start)
                .map(|(end, start)| (end - start).max(0)),
            status: Status::Hanging,
            error: None,
            abort: AbortTransaction { partition, producer },
        }
    });
    Ok(rows.collect())
}

/// The transactional id of each producer that has one. All brokers must answer, or a live transaction could count as hanging.
async fn known_to_coordinators(
    admin: &AdminClient,
    open: &[(PartitionKey, ActiveProducer)],
) -> Result<BTreeMap<ProducerId, (String, TransactionDescription)>, Error> {
    let producers: BTreeSet<_> = open.iter().map(|(_, producer)| producer.id).collect();
    let filters =
        ListTransactions { producers: producers.into_iter().collect(), ..Default::default() };
    let described = describe_listed(admin, filters).await?.into_iter();
    described.map(|outcome| Ok(outcome.map(|(id, one)| (one.producer, (id, one)))?)).collect()
}

/// Whether a coordinator is going to send a marker to the partition. A marker ends the transactions of older epochs too.
fn will_end(known: &TransactionDescription, key: &PartitionKey) -> bool {
    OPEN.contains(&&*known.state) && known.partitions.contains(key)
}

/// Checks that each partition of the coordinators has had one leader all the time.
fn check_coordinators(before: &Layout, after: &Layout) -> Result<(), Error> {
    for (key, partition) in
        after.partitions.iter().filter(|(key, _)| key.topic == TRANSACTIONS_TOPIC)
    {
        let is_same = before
            .partitions
            .get(key)
            .is_some_and(|old| old.leader_epoch == partition.leader_epoch);
        if !is_same || !partition.leader.is_some_and(|leader| after.is_active(leader)) {
            return Err(Error::UnsteadyCoordinator(key.clone()));
        }
    }
    Ok(())
}
