//! The state transitions of Apache Kafka's coordinator: computes a transactional id's next state from a change.

use crate::transaction::LAST_EPOCH;
use crate::{Change, Partitions, Producer, Protocol, State, Transaction, World};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, ProducerId, buggify};

/// The size limit of a transaction's partitions in its record. The log accepts 1 MiB by Kafka's default, and the record
/// that ends the transaction must fit.
const PARTITIONS_BYTES_MAX: usize = 512 << 10;

/// The decision on an accepted change.
pub(crate) enum Verdict {
    /// The state stays, and the sender continues with this producer id and epoch.
    Unchanged(Producer),
    /// The id moves to this state, and the sender continues as its `next_producer`.
    Next(Transaction),
    /// The change waits until the markers are written.
    Hold,
    /// The open transaction is aborted first.
    Fence,
}

pub(crate) fn decide(
    known: Option<&Transaction>,
    change: &Change,
    world: &dyn World,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    let unknown = ErrorCode::InvalidProducerIdMapping;
    match change {
        Change::Init { timeout_ms, expected } => {
            if !(1..=world.settings().timeout_max_ms).contains(timeout_ms) {
                return Err(ErrorCode::InvalidTransactionTimeout);
            }
            init(known, *expected, world, |producer| {
                Transaction::empty(producer, *timeout_ms, now_ms)
            })
        }
        Change::Add { producer, partitions, protocol } => {
            add(known.ok_or(unknown)?, *producer, partitions, *protocol, now_ms)
        }
        Change::Verify { producer, partitions } => {
            verify(known.ok_or(unknown)?, *producer, partitions)
        }
        Change::End { producer, commit, protocol: Protocol::First } => {
            end_first(known.ok_or(unknown)?, *producer, *commit, now_ms)
        }
        Change::End { producer, commit, protocol: Protocol::Second } => {
            end_second(known.ok_or(unknown)?, *producer, *commit, world, now_ms)
        }
    }
}

/// The state after the coordinator aborts an open transaction on its own. The markers' higher epoch fences the
/// producer.
pub(crate) fn fenced(known: &Transaction, protocol: Protocol, now_ms: i64) -> Transaction {
    Transaction { producer: known.producer.bumped(), ..prepared(known, false, protocol, now_ms) }
}

fn prepared(known: &Transaction, commit: bool, protocol: Protocol, now_ms: i64) -> Transaction {
    Transaction {
        state: if commit { State::PrepareCommit } else { State::PrepareAbort },
        protocol,
        updated_ms: now_ms,
        previous_epoch: Some(known.producer.epoch).filter(|_| protocol == Protocol::Second),
        ..known.clone()
    }
}

fn draw(world: &dyn World) -> Result<ProducerId, ErrorCode> {
    world.draw_producer_id().ok_or(ErrorCode::CoordinatorLoadInProgress)
}

/// Whether the sender exhausted the epochs of the previous producer id, and missed the response with the new id.
fn repeats_overflow(known: &Transaction, sender: Producer) -> bool {
    known.previous_id == Some(sender.id)
        && sender.epoch.0 >= LAST_EPOCH
        && known.producer.epoch.0 == 0
}

fn init(
    known: Option<&Transaction>,
    expected: Option<Producer>,
    world: &dyn World,
    empty: impl FnOnce(Producer) -> Transaction,
) -> Result<Verdict, ErrorCode> {
    let Some(known) = known else {
        return Ok(Verdict::Next(empty(Producer::new(draw(world)?.0, 0))));
    };
    let is_repeat = |sender: Producer| {
        sender.id == known.producer.id && Some(sender.epoch) == known.previous_epoch
            || known.previous_epoch.is_some() && repeats_overflow(known, sender)
    };
    let is_current = |sender| sender == known.producer || sender == known.next_producer();
    // Check this first. Unlike in Apache Kafka, a fenced producer cannot abort its successor's transaction.
    if expected.is_some_and(|sender| !is_current(sender) && !is_repeat(sender)) {
        return Err(ErrorCode::ProducerFenced);
    }
    let is_repeat = expected.is_some_and(is_repeat);
    match known.state {
        State::PrepareCommit | State::PrepareAbort => Ok(Verdict::Hold),
        State::Ongoing if is_repeat => Err(ErrorCode::ProducerFenced),
        State::Ongoing => Ok(Verdict::Fence),
        _ if is_repeat && known.producer.epoch.0 <= LAST_EPOCH => {
            Ok(Verdict::Unchanged(known.producer))
        }
        _ => {
            let (producer, previous_id) = match known.producer.epoch.0 >= LAST_EPOCH {
                true => (Producer::new(draw(world)?.0, 0), Some(known.producer.id)),
                false
                    if known.producer.epoch.0 < LAST_EPOCH - 1
                        && buggify::fires("epochs run out") =>
                {
                    (Producer::new(known.producer.id.0, LAST_EPOCH - 1), known.previous_id)
                }
                false => (known.producer.bumped(), known.previous_id),
            };
            let previous_epoch = expected.map(|sender| sender.epoch);
            Ok(Verdict::Next(Transaction { previous_id, previous_epoch, ..empty(producer) }))
        }
    }
}

/// Checks that a sender is the producer of the open or the next transaction.
fn check_sender(known: &Transaction, sender: Producer) -> Result<(), ErrorCode> {
    let ids = [Some(known.producer.id), known.next_id, known.previous_id];
    if !ids.contains(&Some(sender.id)) {
        Err(ErrorCode::InvalidProducerIdMapping)
    } else if sender != known.next_producer() || sender.epoch.0 > LAST_EPOCH {
        Err(ErrorCode::ProducerFenced)
    } else {
        Ok(())
    }
}

fn includes(known: &Transaction, partitions: &Partitions) -> bool {
    let has = |(topic, indexes)| {
        known.partitions.get::<Str>(topic).is_some_and(|own| own.is_superset(indexes))
    };
    known.state == State::Ongoing && partitions.iter().all(has)
}

fn add(
    known: &Transaction,
    sender: Producer,
    partitions: &Partitions,
    protocol: Protocol,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    check_sender(known, sender)?;
    if known.state.is_prepared() {
        return Ok(Verdict::Hold);
    }
    if includes(known, partitions) {
        return Ok(Verdict::Unchanged(sender));
    }
    let mut next =
        Transaction { state: State::Ongoing, protocol, updated_ms: now_ms, ..known.clone() };
    if known.state != State::Ongoing {
        next.started_ms = now_ms;
        next.partitions.clear();
    }
    for (topic, indexes) in partitions {
        // A copy, because a slice would keep its request in memory.
        next.partitions.entry(Str::from(&**topic)).or_default().extend(indexes);
    }
    let bytes = next.partitions.iter().map(|(topic, indexes)| topic.len() + 8 + 4 * indexes.len());
    // Kafka returns this error for a record that is too large.
    (bytes.sum::<usize>() <= PARTITIONS_BYTES_MAX)
        .then_some(Verdict::Next(next))
        .ok_or(ErrorCode::UnknownServerError)
}

fn verify(
    known: &Transaction,
    sender: Producer,
    partitions: &Partitions,
) -> Result<Verdict, ErrorCode> {
    check_sender(known, sender)?;
    if known.state.is_prepared() {
        return Ok(Verdict::Hold);
    }
    includes(known, partitions)
        .then_some(Verdict::Unchanged(sender))
        .ok_or(ErrorCode::TransactionAbortable)
}

fn end_first(
    known: &Transaction,
    sender: Producer,
    commit: bool,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    check_sender(known, sender)?;
    match known.state {
        State::Ongoing => Ok(Verdict::Next(prepared(known, commit, Protocol::First, now_ms))),
        _ => repeated_end(known, commit),
    }
}

fn end_second(
    known: &Transaction,
    sender: Producer,
    commit: bool,
    world: &dyn World,
    now_ms: i64,
) -> Result<Verdict, ErrorCode> {
    let is_repeat = sender.epoch.0 <= LAST_EPOCH && sender.bumped() == known.producer
        || repeats_overflow(known, sender);
    // A successor may have ended a transaction with the first protocol. That keeps the epoch, so the state looks as if
    // the sender had ended it.
    let is_foreign = known.protocol == Protocol::First;
    // A producer that was fenced in its last epoch has no next one.
    if is_repeat
        && !is_foreign
        && known.state.commits().is_some()
        && known.next_producer().epoch.0 <= LAST_EPOCH
    {
        return repeated_end(known, commit);
    }
    check_sender(known, sender)?;
    if known.state.is_prepared() {
        // The sender got the response to its last EndTxn, and now aborts before those markers are written.
        return Ok(Verdict::Hold);
    }
    if commit && known.state != State::Ongoing {
        return Err(ErrorCode::InvalidTxnState);
    }
    let next_id = (sender.epoch.0 == LAST_EPOCH).then(|| draw(world)).transpose()?;
    let prepared = prepared(known, commit, Protocol::Second, now_ms);
    Ok(Verdict::Next(Transaction { producer: sender.bumped(), next_id, ..prepared }))
}

fn repeated_end(known: &Transaction, commit: bool) -> Result<Verdict, ErrorCode> {
    if known.state.commits() != Some(commit) {
        Err(ErrorCode::InvalidTxnState)
    } else if known.state.is_prepared() {
        Ok(Verdict::Hold)
    } else {
        Ok(Verdict::Unchanged(known.producer))
    }
}
