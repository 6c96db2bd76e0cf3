//! A consumer that deserializes keys and values.

use super::Consumer;
use super::warnings::Warnings;
use crate::core::incidents::Incident;
use crate::core::{ConsumerError, Record, StartAt, Unreadable};
use headwater_client::typed::Deserialize;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A [`Consumer`] that reads every key as a `K` and every value as a `V`.
///
/// A record that cannot be deserialized is returned as [`TypedError::Unreadable`], and the consumer continues after it.
/// So one bad record does not stop the consumer.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use headwater_consumer::{Consumer, ConsumerConfig, TypedConsumer, TypedError};
///
/// let mut consumer = Consumer::new(ConsumerConfig::new("localhost:9092")?.group("billing"))?;
/// consumer.subscribe(["payments"])?;
/// let mut payments: TypedConsumer<String, i64> = consumer.typed();
/// loop {
///     match payments.poll_one().await {
///         Ok(payment) => println!("{} pays {}", payment.key, payment.value),
///         Err(TypedError::Unreadable(error)) => eprintln!("left out: {error}"),
///         Err(TypedError::Consumer(error)) => return Err(error.into()),
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct TypedConsumer<K, V> {
    consumer: Consumer,
    types: PhantomData<fn() -> (K, V)>,
}

/// A record with its deserialized key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedRecord<K, V> {
    /// The deserialized key.
    pub key: K,
    /// The deserialized value.
    pub value: V,
    /// The raw record, with its partition, offset, timestamp and headers.
    pub record: Record,
}

/// An error of a [`TypedConsumer`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum TypedError {
    /// The record cannot be deserialized. The next call continues after it.
    #[error("{0}")]
    Unreadable(#[from] Unreadable),
    /// An error of the underlying consumer.
    #[error("{0}")]
    Consumer(#[from] ConsumerError),
}

impl Consumer {
    /// Wraps this consumer so that it deserializes keys as `K` and values as `V`.
    pub fn typed<K, V>(self) -> TypedConsumer<K, V>
    where
        K: for<'a> Deserialize<'a>,
        V: for<'a> Deserialize<'a>,
    {
        TypedConsumer { consumer: self, types: PhantomData }
    }
}

impl<K, V> TypedConsumer<K, V>
where
    K: for<'a> Deserialize<'a>,
    V: for<'a> Deserialize<'a>,
{
    /// Returns the next record, and marks the previous one as processed.
    ///
    /// Cancel-safe: dropping the future loses no record.
    ///
    /// # Errors
    /// Any error of the underlying consumer, or a record that cannot be deserialized. The next call marks such a record
    /// as processed, like any other. If the format's registry is unavailable, the next call reads the same record
    /// again.
    pub async fn poll_one(&mut self) -> Result<TypedRecord<K, V>, TypedError> {
        let record = self.consumer.poll_one().await?;
        let read = Self::read(record);
        if let Err(Unreadable { record, cause, .. }) = &read
            && cause.is_unavailable()
        {
            self.consumer.seek(record.source(), StartAt::Offset(record.offset()))?;
        } else if let Err(unreadable) = &read {
            let shared = &self.consumer.handle.shared;
            report_skipped(&shared.warnings, shared.client.now_ms(), unreadable);
        }
        Ok(read?)
    }

    /// Returns up to `max.poll.records` records of one partition, deserialized lazily. Marks the earlier records as
    /// processed.
    ///
    /// Cancel-safe: dropping the future loses no record.
    ///
    /// # Errors
    /// Any error of the underlying consumer.
    pub async fn poll_batch(
        &mut self,
    ) -> Result<
        impl Iterator<Item = Result<TypedRecord<K, V>, Unreadable>> + use<K, V>,
        ConsumerError,
    > {
        let batch = self.consumer.poll_batch().await?;
        let shared = &self.consumer.handle.shared;
        let (warnings, now_ms) = (Arc::clone(&shared.warnings), shared.client.now_ms());
        Ok(batch.into_iter().map(move |record| {
            Self::read(record).inspect_err(|it| report_skipped(&warnings, now_ms, it))
        }))
    }

    fn read(record: Record) -> Result<TypedRecord<K, V>, Unreadable> {
        let key = record.key_as()?;
        let value = record.value_as()?;
        Ok(TypedRecord { key, value, record })
    }
}

fn report_skipped(warnings: &Warnings, now_ms: u64, Unreadable { record, .. }: &Unreadable) {
    // Omit the cause, because it may quote the record.
    let detail = format_args!("{}@{} cannot be deserialized", record.source(), record.offset());
    warnings.report(now_ms, Incident::Skipped, 1, detail);
}

impl<K, V> TypedConsumer<K, V> {
    /// Stops the consumer within `timeout`, and commits only finished records. See [`Consumer::shutdown`].
    ///
    /// If the future is dropped early, the consumer commits and leaves in the background.
    ///
    /// # Errors
    /// The time ran out, or the final commit failed.
    pub async fn shutdown(self, timeout: Duration) -> Result<(), ConsumerError> {
        self.consumer.shutdown(timeout).await
    }

    /// The underlying consumer, for all operations other than reading records.
    pub fn get_mut(&mut self) -> &mut Consumer {
        &mut self.consumer
    }

    /// Returns the underlying untyped consumer.
    pub fn into_inner(self) -> Consumer {
        self.consumer
    }
}
