//! A blocking consumer for programs without an async runtime. It runs the async consumer on a thread of its own.

use super::engine::Callbacks;
use super::{Consumer, ConsumerConfig};
use crate::core::{Batch, ConsumerError, Record};
use headwater_client::{ConfigError, OwnRuntime, Security};
use std::ops::{Deref, DerefMut};
use std::time::Duration;
use tokio::time::timeout;

/// A [`Consumer`] whose methods block. They must not be called from within a tokio runtime.
///
/// The synchronous methods of [`Consumer`] (`subscribe`, `assign`, `seek`, `pause` ...) are available through `Deref`.
/// For an async method without a blocking version here, pass its future to [`BlockingConsumer::wait`].
///
/// ```no_run
/// use headwater_consumer::{BlockingConsumer, ConsumerConfig};
/// use std::time::Duration;
///
/// let config = ConsumerConfig::new("localhost:9092")?.group("billing");
/// let mut consumer = BlockingConsumer::new(config)?;
/// consumer.subscribe(["orders"])?;
/// while let Some(batch) = consumer.poll_batch(Duration::from_secs(60))? {
///     for record in batch {
///         println!("{}: {:?}", record.offset(), record.value());
///     }
/// }
/// consumer.shutdown(Duration::from_secs(25))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// The background thread keeps the group membership alive while the program processes records. Callbacks (a
/// [`RebalanceListener`](super::RebalanceListener), interceptors) may block too, e.g. on a database client or the
/// blocking producer.
///
/// If it is dropped without [`BlockingConsumer::shutdown`], the consumer commits nothing more, and the group removes
/// it when its session times out. Dropping never blocks, so it is safe anywhere.
#[derive(Debug)]
pub struct BlockingConsumer {
    consumer: Consumer,
    runtime: OwnRuntime,
}

impl BlockingConsumer {
    /// Starts a consumer and its thread.
    ///
    /// # Errors
    /// The settings are invalid, or the thread cannot be started.
    pub fn new(config: ConsumerConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// Creates a consumer that uses TLS, SASL or both.
    ///
    /// # Errors
    /// As [`BlockingConsumer::new`].
    pub fn with_security(config: ConsumerConfig, security: Security) -> Result<Self, ConfigError> {
        let runtime = OwnRuntime::start("headwater-consumer")?;
        let consumer = {
            let _inside = runtime.enter();
            Consumer::start(config, security, Callbacks::MayBlock)?
        };
        Ok(Self { consumer, runtime })
    }

    /// Creates a consumer from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`BlockingConsumer::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) =
            Security::with_config(properties, ConsumerConfig::from_properties)?;
        Self::with_security(config, security)
    }

    /// Returns the next records, like [`Consumer::poll_batch`], or `None` if none arrive before the timeout.
    ///
    /// # Errors
    /// Any error that prevents reading. The next call continues with the other partitions.
    pub fn poll_batch(&mut self, within: Duration) -> Result<Option<Batch>, ConsumerError> {
        let batch = async { timeout(within, self.consumer.poll_batch()).await };
        self.runtime.wait(batch).ok().transpose()
    }

    /// Returns the next record, or `None` on timeout. See [`Consumer::poll_one`].
    ///
    /// # Errors
    /// As [`BlockingConsumer::poll_batch`].
    pub fn poll_one(&mut self, within: Duration) -> Result<Option<Record>, ConsumerError> {
        let record = async { timeout(within, self.consumer.poll_one()).await };
        self.runtime.wait(record).ok().transpose()
    }

    /// Commits all records that were read, and waits for the confirmation, see [`Consumer::commit`].
    ///
    /// # Errors
    /// The commit failed.
    pub fn commit(&mut self) -> Result<(), ConsumerError> {
        let committing = self.consumer.commit();
        self.runtime.wait(committing)
    }

    /// Waits for any future, e.g. `consumer.wait(consumer.committed(partitions))`.
    pub fn wait<F: Future>(&self, future: F) -> F::Output {
        self.runtime.wait(future)
    }

    /// Stops the consumer within `timeout`, and commits only finished records. See [`Consumer::shutdown`].
    ///
    /// # Errors
    /// The time ran out, or the final commit failed.
    pub fn shutdown(self, timeout: Duration) -> Result<(), ConsumerError> {
        self.runtime.wait(self.consumer.shutdown(timeout))
    }

    /// Commits the records that were read if auto-commit is on, and leaves the group, see [`Consumer::close`].
    ///
    /// # Errors
    /// The final commit failed. The consumer still leaves the group.
    pub fn close(self) -> Result<(), ConsumerError> {
        self.runtime.wait(self.consumer.close())
    }
}

impl Deref for BlockingConsumer {
    type Target = Consumer;

    fn deref(&self) -> &Consumer {
        &self.consumer
    }
}

impl DerefMut for BlockingConsumer {
    fn deref_mut(&mut self) -> &mut Consumer {
        &mut self.consumer
    }
}
