//! Aliases that keep the method names of earlier releases working.

use crate::core::{Dispatch, ProduceOutcome, Producer, ProducerIdAndEpoch};
use crate::{ProduceError, RecordMetadata, Written};
use headwater_client::core::Cluster;
use std::sync::Arc;

impl<T: Clone> Producer<T> {
    /// The former name of [`Self::handle_response`].
    pub fn answered(&mut self, now_ms: u64, dispatch: Dispatch, answer: ProduceOutcome) {
        self.handle_response(now_ms, dispatch, answer)
    }

    /// The former name of [`Self::update_metadata`].
    pub fn learned(&mut self, now_ms: u64, cluster: &Cluster) {
        self.update_metadata(now_ms, cluster)
    }

    /// The former name of [`Self::handle_producer_id`].
    pub fn identified(&mut self, now_ms: u64, outcome: Result<ProducerIdAndEpoch, ProduceError>) {
        self.handle_producer_id(now_ms, outcome)
    }

    /// The former name of [`Self::last_error`].
    pub fn trouble(&self) -> Option<&Arc<ProduceError>> {
        self.last_error()
    }
}

impl Written {
    /// The former name of [`Self::metadata`].
    pub fn place(&self, index: u32, timestamp_ms: i64) -> RecordMetadata {
        self.metadata(index, timestamp_ms)
    }
}

#[cfg(feature = "net")]
impl crate::Delivery {
    /// The former name of [`Self::try_metadata`].
    pub fn try_place(&self) -> Option<Result<RecordMetadata, ProduceError>> {
        self.try_metadata()
    }
}
