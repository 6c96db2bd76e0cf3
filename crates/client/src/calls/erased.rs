//! An [`Operation`] without its types: its keys become indices, and its values are boxed.
//!
//! Only this file is compiled for each operation. The retries, the routing and the waiting are compiled once.

use super::{BoxFuture, Link};
use crate::core::progress::{Reply, Rules};
use crate::core::{
    AdminError, Advice, CallError, ConnectionError, Destination, Operation, Refusal, Subject,
};
use headwater_protocol::{ApiKey, Request};
use std::any::Any;
use std::collections::BTreeMap;
use std::time::Duration;

/// A boxed [`Operation::Value`].
pub(crate) type AnyValue = Box<dyn Any + Send>;

/// The result for each index.
pub(crate) type ErasedResults = BTreeMap<usize, Result<AnyValue, AdminError>>;

/// An operation that is sent over connections of type `L`.
pub(crate) trait Erased<L>: Rules<usize> + Send + Sync {
    fn key_count(&self) -> usize;

    /// Sends one request for the keys at `indices`, and reads its response.
    fn exchange<'a>(
        &'a self,
        connection: &'a L,
        indices: &'a [usize],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Reply<usize, AnyValue>, CallError>>;
}

/// An operation and its keys.
pub(crate) struct Indexed<O: Operation> {
    operation: O,
    /// Sorted and distinct, so the indices have the order of the keys.
    keys: Vec<O::Key>,
}

impl<O: Operation> Indexed<O> {
    pub fn new(operation: O) -> Self {
        let mut keys = operation.keys();
        keys.sort_unstable();
        keys.dedup();
        Self { operation, keys }
    }

    /// Gives the results their keys and types back.
    pub fn typed(&self, results: ErasedResults) -> BTreeMap<O::Key, Result<O::Value, AdminError>> {
        let mut typed = BTreeMap::new();
        for (index, result) in results {
            let Some(key) = self.keys.get(index) else { continue };
            let result = result.and_then(|value| match value.downcast() {
                Ok(value) => Ok(*value),
                Err(_) => {
                    Err(AdminError::NotAnswered { api: self.api(), subject: self.subject(&index) })
                }
            });
            typed.insert(key.clone(), result);
        }
        typed
    }
}

impl<O: Operation> Rules<usize> for Indexed<O> {
    fn api(&self) -> ApiKey {
        O::Request::KEY
    }

    fn keys_per_request_max(&self) -> usize {
        self.operation.keys_per_request_max()
    }

    fn subject(&self, index: &usize) -> Subject {
        self.keys.get(*index).map_or(Subject::Request, |key| self.operation.subject(key))
    }

    fn destination(&self, index: &usize) -> Destination {
        self.keys.get(*index).map_or(Destination::AnyBroker, |key| self.operation.destination(key))
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        self.operation.advice(refusal)
    }
}

impl<L: Link, O: Operation> Erased<L> for Indexed<O> {
    fn key_count(&self) -> usize {
        self.keys.len()
    }

    fn exchange<'a>(
        &'a self,
        connection: &'a L,
        indices: &'a [usize],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Reply<usize, AnyValue>, CallError>> {
        Box::pin(async move {
            let (api, operation) = (O::Request::KEY, &self.operation);
            let mut keys = Vec::with_capacity(indices.len());
            for index in indices {
                keys.extend(self.keys.get(*index).cloned());
            }
            let version = connection.version::<O::Request>()?.min(operation.version_max());
            let request = operation
                .request(&keys, version)
                .map_err(|reason| CallError::Inexpressible { api, version, reason })?;
            let response =
                connection.call(&request, version, timeout).await.map_err(as_closed_by_peer)?;
            let throttle_ms = operation.throttle_ms(&response);
            let mut results = Vec::with_capacity(keys.len());
            for (key, result) in operation.answered(&keys, response, version) {
                // Ignore results for keys that were not requested.
                let Ok(index) = self.keys.binary_search(&key) else { continue };
                results.push((index, result.map(|value| Box::new(value) as AnyValue)));
            }
            Ok(Reply { broker: connection.broker().clone(), throttle_ms, results })
        })
    }
}

/// This side closes a connection when the runtime shuts down. The caller should then see an unreachable broker.
fn as_closed_by_peer(error: CallError) -> CallError {
    match error {
        CallError::Connection { broker, api, cause: ConnectionError::Closed } => {
            CallError::Connection { broker, api, cause: ConnectionError::ClosedByPeer }
        }
        error => error,
    }
}
