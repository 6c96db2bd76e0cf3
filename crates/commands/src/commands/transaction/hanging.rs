//! `headwater transaction hanging` and `abort`.
//!
//! A transaction hangs if it is open in a partition, and no coordinator has that partition in an open transaction of the
//! producer. The commands look at the partitions before and after they ask the coordinators. So a transaction that ends
//! meanwhile is not taken for a hanging one, and no waiting time is needed.

use super::describe::describe_listed;
use super::list::OPEN;
use super::producers::{self, producers_of};
use crate::commands::partition::Selection;
use crate::exit::{FAILED, Failure, Failures};
use crate::layout::Layout;
use crate::options::Format;
use crate::output::{JsonError, NOT_EXECUTED, Table, conclude, joined, noted};
use crate::time::{age, before_now_ms};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    AbortTransaction, ActiveProducer, ListOffsets, ListTransactions, OffsetSpec, PartitionKey,
    TransactionDescription,
};
use headwater_metadata::decide::TRANSACTIONS_TOPIC;
use headwater_types::ProducerId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

/// Kafka's default `transaction.max.timeout.ms`.
const TIMEOUT_MAX_MS: u64 = 900_000;

const LIVE_ONES: &str = "`headwater transaction describe` shows live transactions. A new producer with the same id aborts one.";

/// Finds hanging transactions.
#[derive(Debug, Args)]
pub struct Hanging {
    #[command(flatten)]
    selection: Selection,
}

/// Aborts hanging transactions.
#[derive(Debug, Args)]
pub struct Abort {
    #[command(flatten)]
    selection: Selection,

    /// Only the transactions of this producer
    #[arg(long, value_name = "NUMBER")]
    producer_id: Option<i64>,

    /// Also abort for a producer that no coordinator lists and that has written in the last 15 minutes
    #[arg(long)]
    force: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    transactions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    #[serde(flatten)]
    shown: producers::Row,
    /// If a coordinator knows the producer.
    transactional_id: Option<String>,
    /// Offsets from its first record to the end of the partition.
    blocked_offsets: Option<i64>,
    status: &'static str,
    error: Option<JsonError>,
    #[serde(skip)]
    abort: AbortTransaction,
}

impl Hanging {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut failures = Vec::new();
        let report = Report { transactions: find(admin, &self.selection, &mut failures).await? };
        let is_complete = failures.is_empty();
        conclude(format, failures, &report, |report, out| table(report, is_complete, out))?;
        if report.transactions.is_empty() { Ok(()) } else { Err(Failures::Told(FAILED)) }
    }
}

impl Abort {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut failures = Vec::new();
        let mut transactions = find(admin, &self.selection, &mut failures).await?;
        let is_complete = failures.is_empty();
        transactions.retain(|row| self.producer_id.is_none_or(|id| id == row.shown.producer_id));
        for row in &mut transactions {
            // A coordinator silently leaves out the ids that the caller may not describe.
            let may_live = row.transactional_id.is_none()
                && row.shown.last_timestamp_ms > before_now_ms(TIMEOUT_MAX_MS);
            (row.status, row.error) = match self.execute {
                _ if may_live && !self.force => {
                    let text = format!(
                        "producer {} has written lately, and may have an id that you cannot see",
                        row.shown.producer_id
                    );
                    failures
                        .push(Failure::failed(text).with_remedy(
                            "if you may describe all transactional ids, give --force",
                        ));
                    ("spared", None)
                }
                false => ("planned", None),
                true => match admin.abort_transaction(row.abort.clone()).await {
                    Ok(()) => ("aborted", None),
                    Err(error) => ("failed", Some(noted(&mut failures, error))),
                },
            };
        }
        conclude(format, failures, &Report { transactions }, |report, out| {
            table(report, is_complete, out)?;
            match self.execute {
                _ if report.transactions.is_empty() => writeln!(out, "{LIVE_ONES}"),
                true => Ok(()),
                false => writeln!(out, "\n{NOT_EXECUTED}"),
            }
        })
    }
}

/// The hanging transactions of the partitions that answer. The others are added to `failures`.
async fn find(
    admin: &AdminClient,
    selection: &Selection,
    failures: &mut Vec<Failure>,
) -> Result<Vec<Row>, Failures> {
    let layout = Layout::read_without_controller(admin).await?;
    let mut open = producers_of(admin, selection.keys(&layout)?, failures).await;
    open.retain(|(_, producer)| producer.transaction_start.is_some());
    if open.is_empty() {
        return Ok(Vec::new());
    }
    // A leader that has not heard of its election yet would list no ids.
    let coordinators = layout.partitions.keys().filter(|key| key.topic == TRANSACTIONS_TOPIC);
    admin
        .describe_producers(coordinators.cloned())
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
    let mut still_open = producers_of(admin, partitions.iter().cloned(), failures).await;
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
            shown: producers::Row::new(&partition, &producer),
            transactional_id: known.get(&producer.id).map(|(id, _)| id.clone()),
            blocked_offsets: end
                .zip(producer.transaction_start)
                .map(|(end, start)| (end - start).max(0)),
            status: "hanging",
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
) -> Result<BTreeMap<ProducerId, (String, TransactionDescription)>, Failures> {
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
fn check_coordinators(before: &Layout, after: &Layout) -> Result<(), Failure> {
    for (key, partition) in
        after.partitions.iter().filter(|(key, _)| key.topic == TRANSACTIONS_TOPIC)
    {
        let is_same = before
            .partitions
            .get(key)
            .is_some_and(|old| old.leader_epoch == partition.leader_epoch);
        if !is_same || !partition.leader.is_some_and(|leader| after.is_active(leader)) {
            let text =
                format!("cannot tell which transactions hang, because {key} has no steady leader");
            return Err(Failure::failed(text)
                .with_remedy("try again when `headwater cluster health` is content"));
        }
    }
    Ok(())
}

fn table(report: &Report, is_complete: bool, out: &mut dyn Write) -> io::Result<()> {
    if report.transactions.is_empty() {
        return if is_complete { writeln!(out, "No transaction hangs.") } else { Ok(()) };
    }
    let mut table = Table::new([
        "TOPIC",
        ">PARTITION",
        ">PRODUCER",
        "ID",
        ">OPEN-FROM",
        ">SILENT",
        ">BLOCKED",
        "STATUS",
    ]);
    for Row { shown, transactional_id, blocked_offsets, status, .. } in &report.transactions {
        table.row([
            shown.topic.clone(),
            shown.partition.to_string(),
            shown.producer_id.to_string(),
            joined(transactional_id),
            joined(shown.start_offset),
            age(shown.last_timestamp_ms),
            joined(blocked_offsets),
            (*status).to_owned(),
        ]);
    }
    table.write(out)
}
