//! The share consumer's requests to its shell, and their outcomes.

use crate::core::limits::ERRORS_MAX;
use crate::core::{ConsumerError, TopicPartition};
use headwater_client::{CallError, Disposition, LeaderHint, MetadataRequestFor};
use headwater_protocol::messages::share_acknowledge::{
    AcknowledgementBatch, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use headwater_protocol::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_types::BrokerId;
use std::collections::VecDeque;

/// A request to the cluster. Each gets exactly one [`Outcome`].
#[derive(Debug)]
pub enum Call {
    /// Refreshes the metadata.
    Refresh(MetadataRequestFor),
    /// A heartbeat to the group's coordinator.
    Heartbeat(ShareGroupHeartbeatRequest),
    /// Fetches records from one broker.
    Fetch(BrokerId, ShareFetchRequest),
    /// Acknowledges records, on the connection that fetched them.
    Acknowledge(BrokerId, ShareAcknowledgeRequest),
}

/// The result of a [`Call`].
#[derive(Debug)]
pub enum Outcome {
    /// The outcome of [`Call::Refresh`].
    Refreshed(Result<(), CallError>),
    /// The outcome of [`Call::Heartbeat`].
    Heartbeat(Result<ShareGroupHeartbeatResponse, CallError>),
    /// The outcome of [`Call::Fetch`], with the API version that was used.
    Fetched(BrokerId, Result<(i16, ShareFetchResponse), CallError>),
    /// The outcome of [`Call::Acknowledge`].
    Acknowledged(BrokerId, Result<ShareAcknowledgeResponse, CallError>),
}

/// The shell's next step.
#[derive(Debug)]
pub enum Action {
    /// Start this call, then poll again.
    Call(Call),
    /// A partition has a newer leader than the metadata says.
    Learn(LeaderHint),
    /// Acknowledgements were confirmed, or have failed.
    Acknowledged(Acknowledged),
    /// This many of the partition's records lost their acquisition locks before they were acknowledged.
    LocksLost(TopicPartition, usize),
    /// A failure that is only logged. The consumer continues.
    Warn(ConsumerError),
    /// Wait until the deadline, a response, or a call from the application.
    Wait {
        /// The deadline, on the clock of `now_ms`.
        until_ms: u64,
    },
    /// The consumer was closed and has left its group.
    Finished,
}

/// The outcome of some acknowledgements for one partition.
#[derive(Debug)]
pub struct Acknowledged {
    /// The partition.
    pub partition: TopicPartition,
    /// Ranges of offsets, each with one acknowledgement type.
    pub batches: Vec<AcknowledgementBatch>,
    /// `Ok` if the broker confirmed the acknowledgements. After an error they may or may not have taken effect.
    pub outcome: Result<(), ConsumerError>,
}

/// Collects the actions and errors that the group member and the share sessions produce.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub actions: VecDeque<Action>,
    /// Errors to report to the application.
    pub errors: VecDeque<ConsumerError>,
    pub needs_metadata: bool,
}

impl Output {
    pub fn report_error(&mut self, error: ConsumerError) {
        if self.errors.len() < ERRORS_MAX && !self.errors.contains(&error) {
            self.errors.push_back(error);
        }
    }

    /// Logs a failure, and also reports it to the application if it is fatal.
    pub fn handle_failure(&mut self, error: ConsumerError) {
        if error.disposition() == Disposition::Fatal {
            self.report_error(error.clone());
        }
        self.warn(error);
    }

    pub fn warn(&mut self, error: ConsumerError) {
        self.actions.push_back(Action::Warn(error));
    }

    pub fn acknowledged(
        &mut self,
        partition: &TopicPartition,
        batches: Vec<AcknowledgementBatch>,
        outcome: Result<(), ConsumerError>,
    ) {
        let partition = partition.clone();
        self.actions.push_back(Action::Acknowledged(Acknowledged { partition, batches, outcome }));
    }
}

/// A range of offsets with one acknowledgement type.
pub(super) fn batch(first_offset: i64, last_offset: i64, kind: i8) -> AcknowledgementBatch {
    let acknowledge_types = vec![kind];
    AcknowledgementBatch { first_offset, last_offset, acknowledge_types, ..Default::default() }
}
