//! A blocking producer for programs without an async runtime. It runs the async producer on its own thread.

use super::shared::ThreadOwner;
use super::{CloseError, Delivery, Producer, ShutdownError, Transaction, TransactionalProducer};
use crate::core::{ProduceError, ProducerConfig, Record, TransactionalConfig};
use headwater_client::{ConfigError, OwnRuntime, Security};
use std::ops::Deref;
use std::time::Duration;

/// A [`Producer`] whose methods block. They panic if called in async code. It may be dropped anywhere, but dropping it
/// without [`BlockingProducer::shutdown`] fails all unacknowledged records.
///
/// Its interceptors may block too, e.g. to query a database.
///
/// The synchronous methods of [`Producer`] (`try_send`, `metrics` ...) are available through `Deref`. For an async
/// method without a blocking version here, pass its future to [`BlockingProducer::wait`].
///
/// ```no_run
/// use headwater_producer::{BlockingProducer, ProducerConfig, Record};
/// use std::time::Duration;
///
/// let producer = BlockingProducer::new(ProducerConfig::new("localhost:9092"))?;
/// let delivery = producer.send(Record::to("orders").value("an order"))?;
/// println!("{:?}", producer.wait(delivery)?);
/// producer.shutdown(Duration::from_secs(30))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct BlockingProducer {
    producer: Producer,
    runtime: OwnRuntime,
}

impl BlockingProducer {
    /// Starts a producer and its thread.
    ///
    /// # Errors
    /// The settings are invalid, or the thread cannot be started.
    pub fn new(config: ProducerConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// Creates a producer that uses TLS, SASL authentication or both.
    ///
    /// # Errors
    /// As [`BlockingProducer::new`].
    pub fn with_security(config: ProducerConfig, security: Security) -> Result<Self, ConfigError> {
        let runtime = OwnRuntime::start("headwater-producer")?;
        let producer = {
            let _inside = runtime.enter();
            Producer::start(config, Box::new(security), ThreadOwner::Producer)?
        };
        Ok(Self { producer, runtime })
    }

    /// Creates a producer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`BlockingProducer::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) =
            Security::with_config(properties, ProducerConfig::from_properties)?;
        Self::with_security(config, security)
    }

    /// Queues a record, see [`Producer::send`].
    ///
    /// # Errors
    /// The record was not accepted.
    pub fn send(&self, record: Record<'_>) -> Result<Delivery, ProduceError> {
        self.runtime.wait(self.producer.send(record))
    }

    /// Blocks until `future` completes, e.g. a record's `Delivery`.
    pub fn wait<F: Future>(&self, future: F) -> F::Output {
        self.runtime.wait(future)
    }

    /// Waits until all accepted records are acknowledged or have failed, see [`Producer::flush`].
    pub fn flush(&self) {
        self.runtime.wait(self.producer.flush());
    }

    /// Ends the producer, see [`Producer::shutdown`].
    ///
    /// # Errors
    /// Records were not delivered.
    pub fn shutdown(self, timeout: Duration) -> Result<(), ShutdownError> {
        self.runtime.wait(self.producer.shutdown(timeout))
    }

    /// Ends the producer, see [`Producer::close`].
    ///
    /// # Errors
    /// The timeout expired before all records were acknowledged.
    pub fn close(self, within: Duration) -> Result<(), CloseError> {
        self.runtime.wait(self.producer.close(within))
    }
}

impl Drop for BlockingProducer {
    fn drop(&mut self) {
        // Fail the pending records before the runtime is dropped, so that their waiters are notified.
        self.producer.force_close();
    }
}

impl Deref for BlockingProducer {
    type Target = Producer;

    fn deref(&self) -> &Producer {
        &self.producer
    }
}

/// A [`TransactionalProducer`] for programs without a runtime. Its methods panic in async code.
///
/// ```no_run
/// use headwater_producer::{BlockingTransactionalProducer, ProducerConfig, Record};
///
/// let mut producer = BlockingTransactionalProducer::new(ProducerConfig::new("localhost:9092"), "billing-1")?;
/// let transaction = producer.begin();
/// drop(transaction.blocking_send(Record::to("bills").value("a bill"))?);
/// transaction.blocking_commit()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct BlockingTransactionalProducer {
    producer: TransactionalProducer,
    runtime: OwnRuntime,
}

impl BlockingTransactionalProducer {
    /// Starts a producer and its thread: see [`TransactionalProducer::new`].
    ///
    /// # Errors
    /// As `TransactionalProducer::new`, or the thread cannot be started.
    pub fn new(config: ProducerConfig, transactional_id: &str) -> Result<Self, ConfigError> {
        Self::with_config(TransactionalConfig::new(config, transactional_id))
    }

    /// See [`TransactionalProducer::with_config`].
    ///
    /// # Errors
    /// As [`BlockingTransactionalProducer::new`].
    pub fn with_config(config: TransactionalConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// Creates a producer that uses TLS, SASL authentication or both.
    ///
    /// # Errors
    /// Returns the same errors as [`BlockingTransactionalProducer::new`].
    pub fn with_security(
        config: TransactionalConfig,
        security: Security,
    ) -> Result<Self, ConfigError> {
        let runtime = OwnRuntime::start("headwater-producer")?;
        let producer = runtime.wait(TransactionalProducer::start(
            config,
            Box::new(security),
            ThreadOwner::Producer,
        ))?;
        Ok(Self { producer, runtime })
    }

    /// Creates a producer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`BlockingTransactionalProducer::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) =
            Security::with_config(properties, TransactionalConfig::from_properties)?;
        Self::with_security(config, security)
    }

    /// Begins a transaction. Use the transaction's `blocking_*` methods.
    pub fn begin(&mut self) -> Transaction<'_> {
        self.producer.begin()
    }

    /// See [`TransactionalProducer::settle_commit`].
    ///
    /// # Errors
    /// As `TransactionalProducer::settle_commit`.
    pub fn settle_commit(&mut self) -> Result<(), ProduceError> {
        self.runtime.wait(self.producer.settle_commit())
    }

    /// Runs `work` on the underlying async producer, and blocks until it completes.
    pub fn wait<T>(&mut self, work: impl AsyncFnOnce(&mut TransactionalProducer) -> T) -> T {
        self.runtime.wait(work(&mut self.producer))
    }

    /// See [`TransactionalProducer::shutdown`].
    ///
    /// # Errors
    /// As `TransactionalProducer::shutdown`.
    pub fn shutdown(self, timeout: Duration) -> Result<(), ProduceError> {
        self.runtime.wait(self.producer.shutdown(timeout))
    }

    /// See [`TransactionalProducer::close`].
    ///
    /// # Errors
    /// As `TransactionalProducer::close`.
    pub fn close(self) -> Result<(), ProduceError> {
        self.runtime.wait(self.producer.close())
    }
}
