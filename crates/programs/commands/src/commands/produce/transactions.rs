//! `headwater produce --transactional-id`. Any failure and any signal aborts the open transaction.

use super::command::{Outcomes, Produce, Reading, Written, was_read};
use super::parsed::Parsed;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::outages;
use crate::producing::{Pace, start_transactional};
use crate::progress::Progress;
use headwater_client::AdminClient;
use headwater_producer::{Transaction, TransactionalConfig, TransactionalProducer};
use headwater_service::Signals;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;

/// The last commit waits so long for a signal, because Ctrl-C also ends the program that writes the input.
const SIGNAL_GRACE: Duration = Duration::from_millis(50);

/// The input on its way into transactions.
struct Transfer<'a> {
    command: &'a Produce,
    records: mpsc::Receiver<Parsed>,
    reading: Reading,
    pace: Pace,
    progress: Option<Progress>,
    committed: BTreeMap<i32, Written>,
    /// Records in the open transaction.
    uncommitted: u64,
}

impl Produce {
    pub(super) async fn write_transactions(
        self,
        admin: AdminClient,
        config: TransactionalConfig,
        global: &Global,
    ) -> Result<(), Failures> {
        let bytes_max = config.producer.request_bytes_max;
        let mut producer = start_transactional(&admin, config).await?;
        let (mut signals, client) =
            (Signals::for_command().map_err(Failure::without_signals)?, producer.client().clone());
        let (records, reading) = self.start_reading(bytes_max);
        let (pace, progress) = (Pace::new(self.rate), self.progress());
        let mut transfer = Transfer {
            command: &self,
            records,
            reading,
            pace,
            progress,
            committed: BTreeMap::new(),
            uncommitted: 0,
        };
        let outcome = tokio::select! {
            outcome = transfer.run(&mut producer, &mut signals) => outcome,
            () = outages::report(&client) => Ok(()),
        };
        tokio::select! {
            // If the abort fails, the transaction's timeout does the same.
            _ = producer.close() => {}
            () = signals.next() => {}
            () = outages::report_end("the transaction to end") => {}
        }
        let printed = self.print(transfer.committed, transfer.uncommitted, global);
        outcome?;
        printed
    }
}

impl Transfer<'_> {
    async fn run(
        &mut self,
        producer: &mut TransactionalProducer,
        signals: &mut Signals,
    ) -> Result<(), Failure> {
        let interrupted = || {
            Failure::failed(
                "interrupted: the open transaction is aborted, and the rest of the input was not read",
            )
        };
        loop {
            let transaction = producer.begin();
            let mut outcomes =
                Outcomes { partitions: self.committed.clone(), ..Outcomes::default() };
            let is_last = tokio::select! {
                is_last = self.fill(&transaction, &mut outcomes) => is_last?,
                () = signals.next() => return Err(interrupted()),
            };
            if is_last && tokio::time::timeout(SIGNAL_GRACE, signals.next()).await.is_ok() {
                return Err(interrupted());
            }
            let mut is_interrupted = false;
            let second_signal = async {
                signals.next().await;
                is_interrupted = true;
                signals.next().await;
            };
            tokio::select! {
                committed = transaction.commit() => committed?,
                () = second_signal => return Err(Failure::failed("interrupted: the last transaction may be committed or not")),
            }
            while let Some(delivery) = outcomes.waiting.pop_front() {
                outcomes.note(delivery.await);
            }
            (self.committed, self.uncommitted) = (outcomes.partitions, 0);
            match (is_last, is_interrupted) {
                (true, _) => return Ok(()),
                (false, true) => return Err(interrupted()),
                (false, false) => {}
            }
        }
    }

    /// Sends the records of one transaction. Returns whether the input has ended.
    async fn fill(
        &mut self,
        transaction: &Transaction<'_>,
        outcomes: &mut Outcomes,
    ) -> Result<bool, Failure> {
        while self.command.transaction_records.is_none_or(|most| self.uncommitted < most) {
            let Some(parsed) = self.records.recv().await else {
                return was_read(&mut self.reading).await.map(|()| true);
            };
            self.uncommitted += 1;
            self.pace.next().await;
            let parsed = self.command.complete(parsed);
            let delivery = transaction
                .send(parsed.record(&self.command.topic, &parsed.borrowed_headers()))
                .await?;
            outcomes.add(delivery).await;
            self.progress.iter_mut().for_each(|progress| progress.add(parsed.read_bytes));
        }
        Ok(false)
    }
}
