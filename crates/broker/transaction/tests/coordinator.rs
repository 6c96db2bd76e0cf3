//! Tests the transaction coordinator on an in-memory log. Responses are checked against tables of Kafka's behaviour,
//! and random request sequences against a model.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests")]

use headwater_coordinator::{LogRecord, Output};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ReceivedBatch};
use headwater_transaction::{
    Answer, Change, ClusterView, Deletion, Event, Loader, Markers, Notification, Partitions,
    Producer, Protocol, Record, Request, Response, Settings, Shard, State, Transaction,
    Transactions,
};
use headwater_types::{EndOffset, ErrorCode, Now, Offset, ProducerId, Ticket, WorkerId};
use proptest::prelude::*;
use std::cell::Cell;
use std::collections::BTreeMap;

use ErrorCode::{ConcurrentTransactions, InvalidTxnState, ProducerFenced};
use Protocol::{First, Second};

const ID: &str = "copier";
const TIMEOUT_MS: i32 = 30_000;

struct Broker {
    settings: Settings,
    last_id: Cell<i64>,
}

impl ClusterView for Broker {
    fn settings(&self) -> Settings {
        self.settings
    }

    fn draw_producer_id(&self) -> Option<ProducerId> {
        self.last_id.set(self.last_id.get() + 1);
        Some(ProducerId(self.last_id.get()))
    }
}

/// A transaction coordinator under test, with an in-memory log.
struct Harness {
    shard: Shard,
    world: Broker,
    now: Now,
    log: Vec<Vec<LogRecord>>,
    committed: usize,
    is_full: bool,
    tickets: u32,
    answers: BTreeMap<u32, Response>,
    markers: Vec<Markers>,
}

type Outcome = Result<Producer, ErrorCode>;

impl Harness {
    fn new(protocol: Protocol) -> Self {
        let world = Broker {
            settings: Settings { protocol, ..Settings::default() },
            last_id: Cell::new(0),
        };
        let now = Now { wall_ms: 1_000_000, monotonic_ms: 0 };
        let shard = Loader::new(Transactions::new()).finish(now, &world, EndOffset(0));
        let (answers, markers) = (BTreeMap::new(), Vec::new());
        Self {
            shard,
            world,
            now,
            log: Vec::new(),
            committed: 0,
            is_full: false,
            tickets: 0,
            answers,
            markers,
        }
    }

    /// Creates a coordinator with one producer, which has the given epoch and no open transaction.
    fn with_producer(protocol: Protocol, epoch: i16) -> (Self, Producer) {
        let mut harness = Self::new(protocol);
        let producer = Producer::new(harness.request(init(None)).unwrap().id.0, epoch);
        let mut transaction = harness.state();
        transaction.producer = producer;
        harness
            .log
            .push(vec![Record { id: ID.into(), transaction: Some(transaction) }.encode().unwrap()]);
        harness.commit();
        harness.reload();
        (harness, producer)
    }

    fn state(&self) -> Transaction {
        self.shard.machine().iter().next().unwrap().1.clone()
    }

    fn carry_out(&mut self, Output { records, mut replies, .. }: Output<Response, Event>) {
        if !records.is_empty() && self.is_full {
            replies.extend(self.shard.append_failed(
                self.now,
                &self.world,
                ErrorCode::NotEnoughReplicas,
            ));
        } else if !records.is_empty() {
            self.log.push(records);
            replies.extend(self.shard.appended(EndOffset(self.log.len() as i64)));
        }
        self.take(replies);
    }

    fn take(&mut self, replies: Vec<(Ticket, Response)>) {
        for (ticket, response) in replies {
            assert!(
                self.answers.insert(ticket.place, response).is_none(),
                "a request has one answer"
            );
        }
        for effect in self.shard.take_effects() {
            if let Event::WriteMarkers(markers) = effect {
                self.markers.push(markers);
            }
        }
    }

    fn commit(&mut self) {
        self.committed = self.log.len();
        let replies = self.shard.committed(EndOffset(self.committed as i64));
        self.take(replies);
    }

    fn send(&mut self, change: Change) -> u32 {
        self.tickets += 1;
        let ticket = Ticket { worker: WorkerId(0), place: self.tickets, generation: 0 };
        let output =
            self.shard.handle(self.now, &self.world, ticket, Request::Change(ID.into(), change));
        self.carry_out(output);
        self.tickets
    }

    /// Requests the deletion of the id, and returns whether it is deletable.
    fn delete(&mut self, idle_ms: i64, validate_only: bool) -> Result<bool, ErrorCode> {
        let ticket = Ticket { worker: WorkerId(0), place: 0, generation: 0 };
        let request = Request::Delete(ID.into(), Deletion { idle_ms, validate_only });
        let output = self.shard.handle(self.now, &self.world, ticket, request);
        self.carry_out(output);
        self.commit();
        let outcome = self.answers.remove(&0).unwrap().outcome;
        outcome.map(|answer| matches!(answer, Answer::Deleted(it) if it.is_deletable))
    }

    fn answer(&mut self, ticket: u32) -> Option<Outcome> {
        self.answers.remove(&ticket).map(|response| response.producer())
    }

    /// Sends a request and returns its outcome. If the coordinator defers the response, advances the clock so that the
    /// request times out.
    fn request(&mut self, change: Change) -> Outcome {
        let ticket = self.send(change);
        self.commit();
        self.answer(ticket).unwrap_or_else(|| {
            self.advance_time(100);
            self.answer(ticket).unwrap()
        })
    }

    fn advance_time(&mut self, ms: u64) {
        self.now =
            Now { wall_ms: self.now.wall_ms + ms as i64, monotonic_ms: self.now.monotonic_ms + ms };
        while self.shard.next_deadline_ms().is_some_and(|at_ms| at_ms <= self.now.monotonic_ms) {
            let output = self.shard.tick(self.now, &self.world);
            self.carry_out(output);
        }
    }

    /// Notifies the coordinator that all its pending transaction markers were written. Returns those markers.
    fn write_markers(&mut self) -> Vec<Markers> {
        let markers = std::mem::take(&mut self.markers);
        for one in &markers {
            let output = self.shard.notify(
                self.now,
                &self.world,
                Notification::MarkersWritten(one.decision.clone()),
            );
            self.carry_out(output);
        }
        markers
    }

    fn finish(&mut self) -> Vec<Markers> {
        self.commit();
        let markers = self.write_markers();
        self.commit();
        markers
    }

    /// Simulates a coordinator failover: drops the uncommitted records, and loads a new coordinator from the rest.
    fn reload(&mut self) {
        self.log.truncate(self.committed);
        self.markers.clear();
        let mut loader = Loader::new(Transactions::new());
        for (offset, records) in self.log.iter().enumerate() {
            // All records of one step share an offset, so that offsets simply count steps.
            for LogRecord { key, value } in records {
                let mut batch = BatchBuilder::new(BatchOptions {
                    base_offset: Offset(offset as i64),
                    ..Default::default()
                });
                batch
                    .push(NewRecord {
                        key: Some(key),
                        value: value.as_deref(),
                        ..Default::default()
                    })
                    .unwrap();
                let bytes = batch.finish().unwrap().into_bytes();
                loader.apply(&ReceivedBatch::from_bytes(bytes).unwrap().validate().unwrap());
            }
        }
        assert_eq!(loader.skipped().count, 0);
        let shard = loader.finish(self.now, &self.world, EndOffset(self.committed as i64));
        let replies = std::mem::replace(&mut self.shard, shard).unload();
        self.take(replies);
        self.advance_time(0);
    }
}

fn partitions(index: i32) -> Partitions {
    [("t".into(), [index].into())].into()
}

fn init(expected: Option<Producer>) -> Change {
    Change::Init { timeout_ms: TIMEOUT_MS, expected }
}

fn add(producer: Producer, index: i32, protocol: Protocol) -> Change {
    Change::Add { producer, partitions: partitions(index), protocol }
}

fn end(producer: Producer, commit: bool, protocol: Protocol) -> Change {
    Change::End { producer, commit, protocol }
}

fn at(producer: Producer, epoch: i16) -> Producer {
    Producer::new(producer.id.0, epoch)
}

#[test]
fn markers_are_sent_only_after_the_decision_is_committed() {
    let (mut harness, producer) = Harness::with_producer(First, 0);
    harness.request(add(producer, 0, First)).unwrap();
    let ticket = harness.send(end(producer, true, First));
    assert_eq!((harness.answer(ticket), harness.markers.len()), (None, 0));
    harness.commit();
    assert_eq!(
        harness.answer(ticket),
        Some(Ok(producer)),
        "the answer does not wait for the markers"
    );
    assert_eq!(harness.markers[0].partitions, partitions(0));
    harness.reload();
    assert!(harness.finish()[0].decision.commit, "a new coordinator sends them again");
    assert_eq!(harness.state().state, State::CompleteCommit);
}

#[test]
fn the_next_transaction_begins_once_the_last_marker_is_written() {
    let (mut harness, producer) = Harness::with_producer(Second, 0);
    harness.request(add(producer, 0, Second)).unwrap();
    let next = harness.request(end(producer, true, Second)).unwrap();
    assert_eq!(harness.request(add(next, 1, Second)), Err(ConcurrentTransactions), "after 100 ms");
    let ticket = harness.send(add(next, 1, Second));
    harness.finish();
    assert_eq!(harness.answer(ticket), Some(Ok(at(producer, 1))));
    assert_eq!(harness.state().partitions, partitions(1));
}

#[test]
fn no_request_waits_for_markers_that_are_stuck() {
    let (mut harness, producer) = Harness::with_producer(Second, 0);
    harness.request(add(producer, 0, Second)).unwrap();
    let next = harness.request(end(producer, true, Second)).unwrap();
    harness.advance_time(1_000);
    let ticket = harness.send(add(next, 1, Second));
    assert_eq!(harness.answer(ticket), Some(Err(ConcurrentTransactions)));
}

#[test]
fn a_held_end_txn_retry_does_not_end_the_next_transaction() {
    let (mut harness, producer) = Harness::with_producer(First, 0);
    harness.request(add(producer, 0, First)).unwrap();
    harness.request(end(producer, true, First)).unwrap();
    harness.send(add(producer, 1, First));
    harness.send(end(producer, true, First));
    harness.finish();
    assert_eq!(harness.state().state, State::Ongoing);
}

#[test]
fn end_txn_in_the_first_protocol_responds_as_kafka_does() {
    let (mut harness, producer) = Harness::with_producer(First, 3);
    for commit in [true, false] {
        assert_eq!(
            harness.request(end(producer, commit, First)),
            Err(InvalidTxnState),
            "nothing has begun"
        );
    }
    harness.request(add(producer, 0, First)).unwrap();
    assert_eq!(harness.request(end(at(producer, 2), true, First)), Err(ProducerFenced));
    let foreign = Producer::new(99, 3);
    assert_eq!(
        harness.request(end(foreign, true, First)),
        Err(ErrorCode::InvalidProducerIdMapping)
    );
    assert_eq!(harness.request(end(producer, true, First)), Ok(producer));
    assert_eq!(harness.request(end(producer, true, First)), Err(ConcurrentTransactions));
    assert_eq!(harness.request(end(producer, false, First)), Err(InvalidTxnState));
    harness.finish();
    assert_eq!(harness.request(end(producer, true, First)), Ok(producer));
    assert_eq!(harness.request(end(producer, false, First)), Err(InvalidTxnState));
}

/// librdkafka aborts when its records time out, even if its new transaction never began. To the coordinator that looks
/// like an abort of the previous, committed transaction, so it must fail. Apache Kafka 4.3.1 responds the same way.
#[test]
fn aborting_a_transaction_that_could_not_begin_fails_and_a_new_producer_can_start() {
    let (mut harness, producer) = Harness::with_producer(First, 3);
    harness.request(add(producer, 0, First)).unwrap();
    harness.request(end(producer, true, First)).unwrap();
    assert_eq!(harness.request(add(producer, 1, First)), Err(ConcurrentTransactions));
    assert_eq!(harness.request(end(producer, false, First)), Err(InvalidTxnState));
    assert!(harness.finish()[0].decision.commit);
    assert_eq!(harness.request(init(None)), Ok(at(producer, 4)));
}

#[test]
fn end_txn_in_the_second_protocol_responds_as_kafka_does() {
    let (mut harness, producer) = Harness::with_producer(Second, 3);
    assert_eq!(harness.request(end(at(producer, 2), false, Second)), Err(ProducerFenced));
    assert_eq!(harness.request(end(producer, true, Second)), Err(InvalidTxnState));
    assert_eq!(
        harness.request(end(producer, false, Second)),
        Ok(at(producer, 4)),
        "an abort of nothing"
    );
    assert_eq!((harness.state().state, harness.markers.len()), (State::CompleteAbort, 0));
    assert_eq!(harness.request(end(producer, false, Second)), Ok(at(producer, 4)));
    assert_eq!(harness.request(end(producer, true, Second)), Err(ProducerFenced));
    harness.request(add(at(producer, 4), 0, Second)).unwrap();
    assert_eq!(
        harness.request(end(producer, false, Second)),
        Err(ProducerFenced),
        "a late end ends nothing"
    );
    assert_eq!(harness.request(end(at(producer, 4), true, Second)), Ok(at(producer, 5)));
    assert_eq!(harness.finish()[0].decision.producer, at(producer, 5));
    harness.reload();
    assert_eq!(harness.request(end(at(producer, 4), true, Second)), Ok(at(producer, 5)));
    assert_eq!(harness.request(end(at(producer, 4), false, Second)), Err(InvalidTxnState));
    assert_eq!(harness.request(end(at(producer, 5), true, Second)), Err(InvalidTxnState));
}

#[test]
fn a_producer_whose_epochs_are_used_up_gets_a_new_id() {
    let (mut harness, last) = Harness::with_producer(Second, i16::MAX - 1);
    harness.request(add(last, 0, Second)).unwrap();
    let next = harness.request(end(last, true, Second)).unwrap();
    assert!(next.id != last.id && next.epoch.0 == 0);
    harness.reload();
    assert_eq!(harness.request(add(next, 0, Second)), Err(ConcurrentTransactions));
    assert_eq!(harness.finish()[0].decision.producer, at(last, i16::MAX));
    harness.reload();
    assert_eq!(harness.request(end(last, true, Second)), Ok(next), "KAFKA-20310");
    assert_eq!(harness.request(add(next, 0, Second)), Ok(next));

    let (mut harness, last) = Harness::with_producer(First, i16::MAX - 1);
    let next = harness.request(init(Some(last))).unwrap();
    assert!(next.id != last.id && next.epoch.0 == 0);
    assert_eq!(harness.request(init(Some(last))), Ok(next));
}

#[test]
fn a_fenced_producer_cannot_mistake_the_commit_of_its_successor_for_its_own() {
    let (mut harness, last) = Harness::with_producer(Second, i16::MAX - 1);
    harness.request(add(last, 0, Second)).unwrap();
    let ticket = harness.send(init(None));
    harness.finish();
    let successor = harness.answer(ticket).unwrap().unwrap();
    harness.request(add(successor, 0, First)).unwrap();
    harness.request(end(successor, true, First)).unwrap();
    harness.finish();
    harness.reload();
    assert_eq!(harness.request(end(last, true, Second)), Err(ProducerFenced));
}

#[test]
fn a_fenced_producer_does_not_get_the_epoch_of_its_successor() {
    let (mut harness, fenced) = Harness::with_producer(Second, 3);
    let successor = harness.request(init(None)).unwrap();
    harness.request(add(successor, 0, First)).unwrap();
    harness.request(end(successor, false, First)).unwrap();
    harness.finish();
    assert_eq!(harness.request(end(fenced, false, Second)), Err(ProducerFenced));
}

#[test]
fn a_new_producer_fences_the_one_before() {
    for protocol in [First, Second] {
        let (mut harness, old) = Harness::with_producer(protocol, 0);
        harness.request(add(old, 0, protocol)).unwrap();
        let ticket = harness.send(init(None));
        let decision = harness.finish().remove(0).decision;
        assert_eq!((decision.commit, decision.producer), (false, at(old, 1)));
        assert_eq!(harness.answer(ticket), Some(Ok(at(old, 2))));
        harness.request(add(at(old, 2), 0, protocol)).unwrap();
        for change in [
            add(old, 0, protocol),
            end(old, true, protocol),
            end(old, false, protocol),
            init(Some(old)),
        ] {
            assert_eq!(harness.request(change), Err(ProducerFenced));
        }
        assert_eq!(harness.state().state, State::Ongoing, "the live producer goes on");
    }
}

#[test]
fn a_producer_may_repeat_its_request_for_a_new_epoch() {
    let (mut harness, producer) = Harness::with_producer(First, 4);
    assert_eq!(harness.request(init(Some(producer))), Ok(at(producer, 5)));
    assert_eq!(harness.request(init(Some(producer))), Ok(at(producer, 5)));
    assert_eq!(harness.request(init(Some(at(producer, 3)))), Err(ProducerFenced));
    for timeout_ms in [0, 900_001] {
        assert_eq!(
            harness.request(Change::Init { timeout_ms, expected: None }),
            Err(ErrorCode::InvalidTransactionTimeout)
        );
    }
}

#[test]
fn only_partitions_of_the_open_transaction_are_verified() {
    let (mut harness, producer) = Harness::with_producer(First, 0);
    let verify = |index| Change::Verify { producer, partitions: partitions(index) };
    harness.request(add(producer, 0, First)).unwrap();
    assert_eq!(
        (harness.request(verify(0)), harness.request(verify(1))),
        (Ok(producer), Err(ErrorCode::TransactionAbortable))
    );
    harness.request(end(producer, true, First)).unwrap();
    harness.finish();
    assert_eq!(harness.request(verify(0)), Err(ErrorCode::TransactionAbortable));
}

#[test]
fn a_timeout_bumps_the_epoch_once_despite_clock_jumps_and_failed_appends() {
    for jump_ms in [3_600_000, -3_600_000] {
        let (mut harness, producer) = Harness::with_producer(Second, 0);
        harness.request(add(producer, 0, Second)).unwrap();
        harness.now.wall_ms += jump_ms;
        harness.request(add(producer, 1, Second)).unwrap();
        harness.is_full = true;
        harness.request(add(producer, 2, Second)).unwrap_err();
        harness.is_full = false;
        harness.advance_time(30_000);
        assert_eq!(harness.state().state, State::Ongoing);
        harness.is_full = true;
        harness.advance_time(10_000);
        assert_eq!(harness.state().producer, producer);
        harness.is_full = false;
        harness.advance_time(10_000);
        assert_eq!(harness.finish()[0].decision.producer, at(producer, 1), "KAFKA-19367");
    }
}

#[test]
fn a_rejected_complete_record_is_retried_without_resending_markers() {
    let (mut harness, producer) = Harness::with_producer(First, 0);
    harness.request(add(producer, 0, First)).unwrap();
    harness.request(end(producer, true, First)).unwrap();
    harness.is_full = true;
    harness.finish();
    harness.advance_time(1_000);
    assert_eq!(harness.state().state, State::PrepareCommit);
    harness.is_full = false;
    harness.advance_time(1_000);
    assert_eq!((harness.finish().len(), harness.state().state), (0, State::CompleteCommit));
}

#[test]
fn an_idle_id_expires() {
    let (mut harness, _) = Harness::with_producer(First, 0);
    let describe = |harness: &mut Harness| {
        let ticket = Ticket { worker: WorkerId(0), place: 0, generation: 0 };
        harness.commit();
        let mut output =
            harness.shard.handle(harness.now, &harness.world, ticket, Request::Describe(ID.into()));
        output.replies.remove(0).1.outcome.map(|answer| matches!(answer, Answer::Described(_)))
    };
    harness.advance_time(6 * 86_400_000);
    assert_eq!(describe(&mut harness), Ok(true));
    harness.advance_time(86_400_000);
    assert_eq!(describe(&mut harness), Err(ErrorCode::TransactionalIdNotFound));
}

/// KAFKA-20785.
#[test]
fn a_commit_after_the_timeout_is_fenced_and_an_abort_resumes_the_producer() {
    let (mut harness, producer) = Harness::with_producer(Second, 3);
    harness.request(add(producer, 0, Second)).unwrap();
    harness.advance_time(60_000);
    assert_eq!(harness.state().state, State::PrepareAbort);
    assert_eq!(harness.request(end(producer, true, Second)), Err(ProducerFenced));
    harness.finish();
    assert_eq!(harness.request(end(producer, true, Second)), Err(ProducerFenced));
    assert_eq!(harness.request(end(producer, false, Second)), Ok(at(producer, 4)));
}

#[test]
fn only_an_idle_id_without_an_open_transaction_is_deleted() {
    let (mut harness, producer) = Harness::with_producer(First, 0);
    harness.request(add(producer, 0, First)).unwrap();
    assert_eq!(harness.delete(0, false), Ok(false));
    harness.request(end(producer, true, First)).unwrap();
    assert_eq!(harness.delete(0, false), Ok(false), "its markers are missing");
    harness.finish();
    harness.advance_time(1_000);
    assert_eq!(harness.delete(1_001, false), Ok(false));
    assert_eq!(harness.delete(1_000, true), Ok(true));
    assert_eq!(harness.delete(1_000, false), Ok(true));
    harness.reload();
    assert_eq!(harness.delete(0, false), Err(ErrorCode::TransactionalIdNotFound));
    assert_eq!((harness.shard.machine().count(), harness.shard.machine().iter().count()), (0, 0));
}

#[test]
fn a_fenced_producer_cannot_continue_with_a_deleted_id() {
    let (mut harness, zombie) = Harness::with_producer(First, 0);
    harness.request(init(None)).unwrap();
    assert_eq!(harness.delete(0, false), Ok(true));
    harness.reload();
    harness.advance_time(6 * 86_400_000);
    let unknown = Err(ErrorCode::InvalidProducerIdMapping);
    for is_recreated in [false, true] {
        if is_recreated {
            assert_ne!(harness.request(init(None)).unwrap().id, zombie.id);
        }
        assert_eq!(harness.request(add(zombie, 0, First)), unknown);
        assert_eq!(harness.request(end(zombie, true, First)), unknown);
        assert_eq!(harness.request(init(Some(zombie))), Err(ProducerFenced));
    }
    let idle = harness.state().producer;
    harness.advance_time(7 * 86_400_000);
    assert!(harness.request(init(Some(idle))).is_ok(), "an expired id recovers, as in Kafka");
}

#[test]
fn a_transaction_has_a_bounded_number_of_partitions() {
    let (mut harness, producer) = Harness::with_producer(First, 0);
    let partitions = [("t".into(), (0..200_000).collect())].into();
    assert_eq!(
        harness.request(Change::Add { producer, partitions, protocol: First }),
        Err(ErrorCode::UnknownServerError)
    );
    assert_eq!(harness.state().state, State::Empty);
}

/// One of two producers that use the same transactional id.
#[derive(Default)]
struct Client {
    producer: Option<Producer>,
    /// The request that this client retries until it gets a response, and the ticket of the last attempt.
    asked: Option<(Change, u32)>,
    /// The id by which `Model` tracks this client's current transaction.
    transaction: usize,
}

/// The test's model of which transaction is open in each partition, and how each transaction ended.
#[derive(Default)]
struct Model {
    /// Maps each partition to the number that identifies its open transaction.
    open: BTreeMap<i32, usize>,
    /// Whether each transaction committed, according to its markers or its EndTxn response.
    outcomes: BTreeMap<usize, bool>,
    count: usize,
}

impl Model {
    fn ended(&mut self, transaction: usize, commit: bool) {
        assert_eq!(
            *self.outcomes.entry(transaction).or_insert(commit),
            commit,
            "a transaction has one outcome"
        );
    }

    fn mark(&mut self, markers: Vec<Markers>) {
        for one in markers {
            for index in one.partitions.values().flatten() {
                if let Some(transaction) = self.open.remove(index) {
                    self.ended(transaction, one.decision.commit);
                }
            }
        }
    }

    fn handle_outcome(&mut self, client: &mut Client, harness: &mut Harness, is_lost: bool) {
        let Some((change, ticket)) = client.asked.clone() else { return };
        let Some(outcome) = harness.answer(ticket) else { return };
        let retriable =
            [ConcurrentTransactions, ErrorCode::NotCoordinator, ErrorCode::CoordinatorNotAvailable];
        if is_lost || outcome.is_err_and(|error| retriable.contains(&error)) {
            client.asked = Some((change.clone(), harness.send(change)));
            return;
        }
        (client.asked, client.producer) = (None, outcome.ok());
        match change {
            Change::Add { producer, partitions, .. } if outcome.is_ok() => {
                // Model the produce request only if the transaction is still open. If it has ended since the partition
                // was added, the partition's log rejects the batch.
                let known = harness.state();
                let is_open = known.state == State::Ongoing && known.producer == producer;
                for index in partitions.values().flatten().filter(|_| is_open) {
                    let before = self.open.insert(*index, client.transaction);
                    assert!(
                        before.is_none_or(|before| before == client.transaction),
                        "transactions do not mix"
                    );
                }
                return;
            }
            Change::End { commit, .. } if outcome.is_ok() => self.ended(client.transaction, commit),
            _ => {}
        }
        self.count += 1;
        client.transaction = self.count;
    }
}

proptest! {
    #[test]
    fn each_transaction_has_one_outcome_and_none_stays_open(
        protocols in prop::array::uniform3(prop::sample::select(vec![First, Second])),
        epoch in prop_oneof![Just(0), Just(i16::MAX - 4)],
        steps in prop::collection::vec((0..20u8, 0..8usize, any::<bool>(), 0..3i32), 0..300),
    ) {
        // The first two `protocols` are those of the two clients, and the third is the cluster's.
        let (mut harness, _) = Harness::with_producer(protocols[2], epoch);
        let (mut model, mut clients) = (Model::default(), [Client::default(), Client::default()]);
        for (kind, which, flag, index) in steps {
            let (client, protocol) = (&mut clients[which / 7], protocols[which / 7]);
            match kind {
                0..=4 if client.asked.is_none() => {
                    let change = match client.producer {
                        None => init(None),
                        Some(producer) if kind < 3 => add(producer, index, protocol),
                        Some(producer) => end(producer, flag, protocol),
                    };
                    client.asked = Some((change.clone(), harness.send(change)));
                }
                0..=9 => model.handle_outcome(client, &mut harness, flag && index == 0),
                10..=13 => harness.commit(),
                14..=15 => model.mark(harness.write_markers()),
                16 => harness.advance_time(if index == 0 && flag { 45_000 } else { 150 }),
                17 => harness.is_full = flag && index == 0,
                // Fail over after the markers are written, but before the old coordinator learns of that.
                18 if flag && index == 0 => {
                    model.mark(harness.markers.clone());
                    harness.reload();
                }
                19 if flag && index == 0 => harness.reload(),
                _ => {}
            }
        }
        harness.is_full = false;
        for _ in 0..3 {
            harness.advance_time(45_000);
            model.mark(harness.finish());
        }
        prop_assert!(!harness.state().state.is_open());
        prop_assert_eq!(model.open, BTreeMap::new());
    }
}
