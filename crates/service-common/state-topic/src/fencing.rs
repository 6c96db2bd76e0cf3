//! Starts the producer of a writer, and tells why a cluster has no transactions.

use crate::Error;
use crate::admin::Admin;
use crate::limits::{
    BACKOFF, DELIVERY_TIME_MAX, RECORD_BYTES_MAX, START_TIME_MIN, TRANSACTION_TIME_MIN,
};
use headwater_client::{AdminError, CallError, ConfigError, ErrorCode, SendError};
use headwater_producer::{Producer, ProducerConfig, TransactionalConfig, TransactionalProducer};
use headwater_types::topics::TRANSACTIONS_TOPIC;
use std::time::Duration;

/// How a writer keeps older writers out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fencing(Option<String>);

impl Fencing {
    /// Each write is a transaction. The newest writer with this id fences all others. The principal needs WRITE on the id.
    pub fn transactional_id(id: impl Into<String>) -> Self {
        Self(Some(id.into()))
    }

    /// All writers may write. A write of several records is not atomic.
    pub fn none() -> Self {
        Self(None)
    }
}

#[derive(Debug)]
pub(crate) enum Sender {
    Fenced(Box<TransactionalProducer>),
    Plain(Plain),
}

/// A producer that stops its retries when it is dropped.
#[derive(Debug)]
pub(crate) struct Plain(pub Producer);

impl Drop for Plain {
    fn drop(&mut self) {
        let producer = self.0.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { producer.close(Duration::ZERO).await });
        }
    }
}

impl Sender {
    /// The coordinator answers only when it has ended the older writer's transaction in all partitions.
    pub async fn start(admin: &Admin, fencing: Fencing, bytes_max: usize) -> Result<Self, Error> {
        let patience = admin.spec.timeout.max(START_TIME_MIN);
        let defaults = ProducerConfig::new("");
        let config = ProducerConfig {
            linger: Duration::ZERO,
            batch_bytes: defaults.batch_bytes.min(bytes_max),
            request_bytes_max: RECORD_BYTES_MAX,
            buffer_bytes: RECORD_BYTES_MAX,
            request_timeout: admin.client.config().request_timeout,
            delivery_timeout: DELIVERY_TIME_MAX,
            block_max: patience,
            backoff: BACKOFF,
            ..defaults
        };
        // A Produce that waits for replicas must not hold the follower's requests up.
        let client = admin.client.with_own_connections();
        let Some(id) = fencing.0 else {
            let producer = Producer::on(client, config).map_err(Error::Config)?;
            return Ok(Self::Plain(Plain(producer)));
        };
        let timeout = (admin.spec.timeout * 2).max(TRANSACTION_TIME_MIN);
        let config = TransactionalConfig::new(config, id.as_str()).timeout(timeout);
        let start = TransactionalProducer::on(client, config);
        let error = match admin.within(patience, "fence the writers of", start).await {
            Ok(Ok(producer)) => return Ok(Self::Fenced(Box::new(producer))),
            Ok(Err(ConfigError::NotStarted(cause))) => not_started(admin, id, *cause),
            Ok(Err(error)) => Error::Config(error),
            Err(error) => error,
        };
        // Brokers only say that no coordinator is available, as they do in an outage.
        let look = tokio::time::timeout(patience, admin.look_up(TRANSACTIONS_TOPIC));
        if error.is_timeout() && matches!(look.await, Ok(Ok(None))) {
            return Err(Error::NoTransactionTopic);
        }
        Err(error)
    }
}

fn not_started(admin: &Admin, id: String, cause: AdminError) -> Error {
    match cause {
        _ if cause.error_code() == Some(ErrorCode::TransactionalIdAuthorizationFailed) => {
            Error::TransactionsDenied { id }
        }
        AdminError::Call(
            CallError::Inexpressible { .. }
            | CallError::Send { cause: SendError::Unsupported(_), .. },
        ) => Error::TransactionsUnsupported(Box::new(cause)),
        _ => admin.failed("fence the writers of", cause),
    }
}
