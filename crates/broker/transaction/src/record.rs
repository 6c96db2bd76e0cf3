//! Kafka's records of `__transaction_state`. Versions 0 and 1 are read, and version 1 is written.

use crate::{Partitions, Producer, Protocol, State, Transaction};
use bytes::Bytes;
use headwater_coordinator::LogRecord;
use headwater_protocol::Message;
use headwater_protocol::messages::transaction_records::{
    PartitionsSchema, TransactionLogKey, TransactionLogValue,
};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Str, Writer};
use headwater_types::ProducerId;

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

/// Kafka's code for the transaction state `Dead`, in which a transactional id is being deleted.
const DEAD: i8 = 6;

/// A transactional id with its newest state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The transactional id.
    pub id: Str,
    /// The new state, or `None` for a tombstone that deletes the transactional id.
    pub transaction: Option<Transaction>,
}

impl Record {
    /// Reads a record of the log. The result shares no memory with the arguments.
    ///
    /// # Errors
    /// The bytes are not a record that Apache Kafka 4.3.1 or an earlier version writes.
    pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Self, DecodeError> {
        let id = Str::from(&*decode::<TransactionLogKey>(key)?.transactional_id);
        let value = value.map(decode::<TransactionLogValue>).transpose()?;
        let value = value.filter(|value| value.transaction_status != DEAD);
        Ok(Self { id, transaction: value.map(transaction_of).transpose()? })
    }

    /// Encodes the record for the log.
    ///
    /// # Errors
    /// The id is too long for its length field.
    pub fn encode(&self) -> Result<LogRecord, EncodeError> {
        let key = TransactionLogKey { transactional_id: self.id.clone(), ..Default::default() };
        let value = self.transaction.as_ref().map(|one| encode(VALUE_VERSION, &value_of(one)));
        Ok(LogRecord { key: encode(KEY_VERSION, &key)?, value: value.transpose()? })
    }
}

fn transaction_of(value: TransactionLogValue) -> Result<Transaction, DecodeError> {
    let status = value.transaction_status;
    let state = State::ALL.into_iter().find(|state| *state as i8 == status);
    let unknown = DecodeError::Version { message: "transaction status", version: status.into() };
    let mut partitions = Partitions::new();
    for topic in value.transaction_partitions.into_iter().flatten() {
        partitions.entry(Str::from(&*topic.topic)).or_default().extend(topic.partition_ids);
    }
    let id = |id: i64| (id >= 0).then_some(ProducerId(id));
    Ok(Transaction {
        previous_id: id(value.previous_producer_id),
        next_id: id(value.next_producer_id),
        state: state.ok_or(unknown)?,
        partitions,
        protocol: Protocol::of_version(value.client_transaction_version),
        started_ms: value.transaction_start_timestamp_ms,
        ..Transaction::empty(
            Producer::new(value.producer_id, value.producer_epoch),
            value.transaction_timeout_ms,
            value.transaction_last_update_timestamp_ms,
        )
    })
}

fn value_of(transaction: &Transaction) -> TransactionLogValue {
    let partitions = transaction.partitions.iter().map(|(topic, indexes)| PartitionsSchema {
        topic: topic.clone(),
        partition_ids: indexes.iter().copied().collect(),
        ..PartitionsSchema::default()
    });
    TransactionLogValue {
        producer_id: transaction.producer.id.0,
        previous_producer_id: transaction.previous_id.unwrap_or(ProducerId::NONE).0,
        next_producer_id: transaction.next_id.unwrap_or(ProducerId::NONE).0,
        producer_epoch: transaction.producer.epoch.0,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state as i8,
        transaction_partitions: (transaction.state != State::Empty).then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        client_transaction_version: transaction.protocol.version().into(),
        ..TransactionLogValue::default()
    }
}

fn decode<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    M::decode(&mut reader, version)
}

fn encode<M: Message>(version: i16, message: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(version);
    message.encode(&mut writer, version)?;
    writer.into_bytes()
}
