//! The state transitions of Apache Kafka's coordinator: computes a transactional id's next state from a change.

use crate::transaction::LAST_EPOCH;
use crate::{Change, ClusterView, Partitions, Producer, Protocol, State, Transaction};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, ProducerId, buggify};

/// The maximum size of a transaction's partition list in its `__transaction_state` record. It keeps the record that
/// ends the transaction within Kafka's default batch limit of 1 MiB.
const PARTITIONS_BYTES_MAX: usize = 512 << 10;

/// The coordinator's next action for a valid producer request.
pub(crate) enum Verdict {
    /// The transaction state does not change. The producer continues with this producer id and epoch.
    Unchanged(Producer),
    /// The transactional id moves to this state. The sender continues with the producer id and epoch that the state's
    /// `next_producer` returns.
    Next(Transaction),
    /// The request must wait until the previous transaction's markers are written.
    Hold,
    /// The coordinator must first abort the open transaction, which fences its producer.
    Fence,
}

pub(crate) fn decide(
    current: Option<&Transaction>,
    change: &Change,
    cluster: &dyn ClusterView,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    let unknown = ErrorCode::InvalidProducerIdMapping;
    match change {
        Change::Init { timeout_ms, expected } => {
            if !(1..=cluster.settings().timeout_max_ms).contains(timeout_ms) {
                return Err(ErrorCode::InvalidTransactionTimeout);
            }
            init_producer_id(current, *expected, cluster, |producer| {
                Transaction::empty(producer, *timeout_ms, now_ms)
            })
        }
        Change::Add { producer, partitions, protocol } => {
            add_partitions(current.ok_or(unknown)?, *producer, partitions, *protocol, now_ms)
        }
        Change::Verify { producer, partitions } => {
            verify(current.ok_or(unknown)?, *producer, partitions)
        }
        Change::End { producer, commit, protocol: Protocol::First } => {
            end_txn_v1(current.ok_or(unknown)?, *producer, *commit, now_ms)
        }
        Change::End { producer, commit, protocol: Protocol::Second } => {
            end_txn_v2(current.ok_or(unknown)?, *producer, *commit, cluster, now_ms)
        }
    }
}

/// The state after the coordinator itself decides to abort an open transaction. The abort markers carry a bumped epoch,
/// which fences the producer.
pub(crate) fn fenced(current: &Transaction, protocol: Protocol, now_ms: i64) -> Transaction {
    Transaction {
        producer: current.producer.bumped(),
        ..prepared(current, false, protocol, now_ms)
    }
}

fn prepared(current: &Transaction, commit: bool, protocol: Protocol, now_ms: i64) -> Transaction {
    Transaction {
        state: if commit { State::PrepareCommit } else { State::PrepareAbort },
        protocol,
        updated_ms: now_ms,
        previous_epoch: Some(current.producer.epoch).filter(|_| protocol == Protocol::Second),
        ..current.clone()
    }
}

fn allocate_producer_id(cluster: &dyn ClusterView) -> Result<ProducerId, ErrorCode> {
    cluster.draw_producer_id().ok_or(ErrorCode::CoordinatorLoadInProgress)
}

/// Whether the sender exhausted the epochs of the previous producer id, and missed the response with the new id.
fn is_retry_after_epoch_overflow(current: &Transaction, sender: Producer) -> bool {
    current.previous_id == Some(sender.id)
        && sender.epoch.0 >= LAST_EPOCH
        && current.producer.epoch.0 == 0
}

fn init_producer_id(
    current: Option<&Transaction>,
    expected: Option<Producer>,
    cluster: &dyn ClusterView,
    empty: impl FnOnce(Producer) -> Transaction,
) -> Result<Verdict, ErrorCode> {
    let Some(current) = current else {
        return Ok(Verdict::Next(empty(Producer::new(allocate_producer_id(cluster)?.0, 0))));
    };
    let is_repeat = |sender: Producer| {
        sender.id == current.producer.id && Some(sender.epoch) == current.previous_epoch
            || current.previous_epoch.is_some() && is_retry_after_epoch_overflow(current, sender)
    };
    let is_current = |sender| sender == current.producer || sender == current.next_producer();
    // Reject a fenced producer before looking at the transaction's state, so that it cannot abort its successor's
    // transaction. Apache Kafka does not prevent that.
    if expected.is_some_and(|sender| !is_current(sender) && !is_repeat(sender)) {
        return Err(ErrorCode::ProducerFenced);
    }
    let is_repeat = expected.is_some_and(is_repeat);
    match current.state {
        State::PrepareCommit | State::PrepareAbort => Ok(Verdict::Hold),
        State::Ongoing if is_repeat => Err(ErrorCode::ProducerFenced),
        State::Ongoing => Ok(Verdict::Fence),
        _ if is_repeat && current.producer.epoch.0 <= LAST_EPOCH => {
            Ok(Verdict::Unchanged(current.producer))
        }
        _ => {
            let (producer, previous_id) = match current.producer.epoch.0 >= LAST_EPOCH {
                true => {
                    (Producer::new(allocate_producer_id(cluster)?.0, 0), Some(current.producer.id))
                }
                false
                    if current.producer.epoch.0 < LAST_EPOCH - 1
                        && buggify::fires("epochs run out") =>
                {
                    (Producer::new(current.producer.id.0, LAST_EPOCH - 1), current.previous_id)
                }
                false => (current.producer.bumped(), current.previous_id),
            };
            let previous_epoch = expected.map(|sender| sender.epoch);
            Ok(Verdict::Next(Transaction { previous_id, previous_epoch, ..empty(producer) }))
        }
    }
}

/// Checks that a sender is the producer of the open or the next transaction.
fn check_sender(current: &Transaction, sender: Producer) -> Result<(), ErrorCode> {
    let ids = [Some(current.producer.id), current.next_id, current.previous_id];
    if !ids.contains(&Some(sender.id)) {
        Err(ErrorCode::InvalidProducerIdMapping)
    } else if sender != current.next_producer() || sender.epoch.0 > LAST_EPOCH {
        Err(ErrorCode::ProducerFenced)
    } else {
        Ok(())
    }
}

fn includes(current: &Transaction, partitions: &Partitions) -> bool {
    let has = |(topic, indexes)| {
        current.partitions.get::<Str>(topic).is_some_and(|own| own.is_superset(indexes))
    };
    current.state == State::Ongoing && partitions.iter().all(has)
}

fn add_partitions(
    current: &Transaction,
    sender: Producer,
    partitions: &Partitions,
    protocol: Protocol,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    check_sender(current, sender)?;
    if current.state.is_prepared() {
        return Ok(Verdict::Hold);
    }
    if includes(current, partitions) {
        return Ok(Verdict::Unchanged(sender));
    }
    let mut next =
        Transaction { state: State::Ongoing, protocol, updated_ms: now_ms, ..current.clone() };
    if current.state != State::Ongoing {
        next.started_ms = now_ms;
        next.partitions.clear();
    }
    for (topic, indexes) in partitions {
        // Copy the topic name, because the original is a slice that would keep the whole request buffer in memory.
        next.partitions.entry(Str::from(&**topic)).or_default().extend(indexes);
    }
    let bytes = next.partitions.iter().map(|(topic, indexes)| topic.len() + 8 + 4 * indexes.len());
    // Reject a partition list that is too large for the log record. Kafka also returns `UNKNOWN_SERVER_ERROR` for that.
    (bytes.sum::<usize>() <= PARTITIONS_BYTES_MAX)
        .then_some(Verdict::Next(next))
        .ok_or(ErrorCode::UnknownServerError)
}

fn verify(
    current: &Transaction,
    sender: Producer,
    partitions: &Partitions,
) -> Result<Verdict, ErrorCode> {
    check_sender(current, sender)?;
    if current.state.is_prepared() {
        return Ok(Verdict::Hold);
    }
    includes(current, partitions)
        .then_some(Verdict::Unchanged(sender))
        .ok_or(ErrorCode::TransactionAbortable)
}

fn end_txn_v1(
    current: &Transaction,
    sender: Producer,
    commit: bool,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    check_sender(current, sender)?;
    match current.state {
        State::Ongoing => Ok(Verdict::Next(prepared(current, commit, Protocol::First, now_ms))),
        _ => retried_end_txn(current, commit),
    }
}

fn end_txn_v2(
    current: &Transaction,
    sender: Producer,
    commit: bool,
    cluster: &dyn ClusterView,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    let is_repeat = sender.epoch.0 <= LAST_EPOCH && sender.bumped() == current.producer
        || is_retry_after_epoch_overflow(current, sender);
    // If the last transaction ended with `Protocol::First`, it may be a newer producer's. That protocol does not bump
    // the epoch, so this EndTxn could be mistaken for a retry.
    let is_foreign = current.protocol == Protocol::First;
    // Treat this EndTxn as a retry only if the response can give the producer a usable next epoch. A producer that was
    // fenced in its last epoch has none.
    if is_repeat
        && !is_foreign
        && current.state.commits().is_some()
        && current.next_producer().epoch.0 <= LAST_EPOCH
    {
        // The coordinator has aborted the transaction, and the producer does not know that yet (KAFKA-20785).
        if commit && current.state.commits() == Some(false) {
            return Err(ErrorCode::ProducerFenced);
        }
        return retried_end_txn(current, commit);
    }
    check_sender(current, sender)?;
    if current.state.is_prepared() {
        // The producer is ending a new transaction while its previous transaction's markers are still being written.
        // Hold the request until that finishes.
        return Ok(Verdict::Hold);
    }
    if commit && current.state != State::Ongoing {
        return Err(ErrorCode::InvalidTxnState);
    }
    let next_id =
        (sender.epoch.0 == LAST_EPOCH).then(|| allocate_producer_id(cluster)).transpose()?;
    let prepared = prepared(current, commit, Protocol::Second, now_ms);
    Ok(Verdict::Next(Transaction { producer: sender.bumped(), next_id, ..prepared }))
}

fn retried_end_txn(current: &Transaction, commit: bool) -> Result<Verdict, ErrorCode> {
    if current.state.commits() != Some(commit) {
        Err(ErrorCode::InvalidTxnState)
    } else if current.state.is_prepared() {
        Ok(Verdict::Hold)
    } else {
        Ok(Verdict::Unchanged(current.producer))
    }
}
