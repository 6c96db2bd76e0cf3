//! A consumer for programs without a runtime: the same consumer, with a thread of its own.

use super::engine::Callbacks;
use super::{Consumer, ConsumerConfig};
use crate::core::{Batch, ConsumerError, Record};
use headwater_client::{ConfigError, OwnRuntime, Security};
use std::ops::{Deref, DerefMut};
use std::time::Duration;
use tokio::time::timeout;

/// A [`Consumer`] whose methods block. They must not be called from within a tokio runtime.
///
/// Methods of [`Consumer`] that need no waiting (`subscribe`, `assign`, `seek`, `pause` ...) are this
/// one's as well; the others are for [`BlockingConsumer::wait`], where there is none of the same name
/// here.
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
/// consumer.close()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// The thread keeps the membership in the group while the program works on records. Callbacks (a
/// [`RebalanceListener`](super::RebalanceListener), interceptors) may block, too, as clients of databases
/// and the blocking producer do.
///
/// Dropped without [`BlockingConsumer::close`], the consumer commits nothing more, and the group notices by
/// its silence that it has gone. That never blocks, so it may happen anywhere.
#[derive(Debug)]
pub struct BlockingConsumer {
    consumer: Consumer,
    runtime: OwnRuntime,
}

impl BlockingConsumer {
    /// Starts a consumer and its thread.
    ///
    /// # Errors
    /// Settings that cannot work, or a system that gives no thread.
    pub fn new(config: ConsumerConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// A consumer with TLS, a login or both.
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

    /// A consumer from the settings of a client's file, those of [`Security`] included.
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

    /// The next records, see [`Consumer::poll_batch`]; `None` where none came in time.
    ///
    /// # Errors
    /// Whatever keeps the consumer from reading; the next call goes on with other partitions.
    pub fn poll_batch(&mut self, within: Duration) -> Result<Option<Batch>, ConsumerError> {
        let batch = async { timeout(within, self.consumer.poll_batch()).await };
        self.runtime.wait(batch).ok().transpose()
    }

    /// The next record, see [`Consumer::poll_one`]; `None` where none came in time.
    ///
    /// # Errors
    /// As [`BlockingConsumer::poll_batch`].
    pub fn poll_one(&mut self, within: Duration) -> Result<Option<Record>, ConsumerError> {
        let record = async { timeout(within, self.consumer.poll_one()).await };
        self.runtime.wait(record).ok().transpose()
    }

    /// Commits everything that was read and waits until the group has it, see [`Consumer::commit`].
    ///
    /// # Errors
    /// Why the group did not take it.
    pub fn commit(&mut self) -> Result<(), ConsumerError> {
        let committing = self.consumer.commit();
        self.runtime.wait(committing)
    }

    /// Waits for any future, e.g. `consumer.wait(consumer.committed(partitions))`.
    pub fn wait<F: Future>(&self, future: F) -> F::Output {
        self.runtime.wait(future)
    }

    /// Commits what was read, where the consumer does that by itself, and leaves the group, see
    /// [`Consumer::close`].
    ///
    /// # Errors
    /// What became of the last commit. The group is left all the same.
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
