//! The metrics of a share consumer.

use super::engine::Shared;
use crate::core::share::{Acknowledgement, ShareRecord};
use headwater_client::internal::BrokerMeter;
use headwater_client::metrics::{Metric, Metrics};
use headwater_protocol::messages::share_acknowledge::AcknowledgementBatch;
use std::sync::Arc;

const FETCHING: &str = "consumer-share-fetch-manager-metrics";
const COORDINATION: &str = "consumer-share-coordinator-metrics";
const BROKERS: &str = "consumer-share-node-metrics";

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    records: u64,
    redelivered: u64,
    pub isolated: u64,
    pub deduplicated: u64,
    pub poll_timeouts: u64,
    pub stalled: u64,
    /// When the worker loop started its oldest running handler.
    pub oldest_started_ms: Option<u64>,
    pub fetches: u64,
    pub locks_lost: u64,
    acknowledged: u64,
    unconfirmed: u64,
    released: u64,
    rejected: u64,
    renewed: u64,
}

impl Counts {
    pub fn record_consumed(&mut self, records: &[ShareRecord]) {
        self.records += records.len() as u64;
        self.redelivered += records.iter().filter(|it| it.delivery_count() > 1).count() as u64;
    }

    pub fn record(&mut self, batches: &[AcknowledgementBatch], is_confirmed: bool) {
        for batch in batches {
            let offsets = batch.last_offset.abs_diff(batch.first_offset) + 1;
            let add = |count: &mut u64| *count = count.saturating_add(offsets);
            let is = |kind: Acknowledgement| batch.acknowledge_types == [kind as i8];
            add(&mut self.acknowledged);
            if !is_confirmed {
                add(&mut self.unconfirmed);
            } else if is(Acknowledgement::Release) {
                add(&mut self.released);
            } else if is(Acknowledgement::Reject) {
                add(&mut self.rejected);
            } else if is(Acknowledgement::Renew) {
                add(&mut self.renewed);
            }
        }
    }
}

/// Reads the metrics of a [`ShareConsumer`](super::ShareConsumer) from any task, even while the consumer is in use.
#[derive(Clone)]
pub struct ShareMeter {
    pub(super) shared: Arc<Shared>,
}

impl ShareMeter {
    /// The current metrics, under Java's names where Java has them. See [`metrics`](headwater_client::metrics) for how
    /// to export them.
    pub fn metrics(&self) -> Metrics {
        let (counts, assigned) = {
            let state = self.shared.state.lock();
            (state.counts, state.core.assigned() as u64)
        };
        let config = self.shared.client.config();
        let client_id = config.connection.client_id.as_deref().unwrap_or_default();
        let metric = |group, (name, help, value): (&'static str, &'static str, u64)| Metric {
            group,
            name,
            help,
            labels: vec![("client-id", client_id.to_owned())],
            value: value as f64,
        };
        let now_ms = self.shared.client.now_ms();
        let age_ms = counts.oldest_started_ms.map_or(0, |ms| now_ms.saturating_sub(ms));
        let fetching = [
            ("records-unfinished-age-ms-max", "The longest time that a handler has run.", age_ms),
            ("handler-stalled-total", "Times that a handler was found stalled.", counts.stalled),
            ("records-consumed-total", "Records handed out.", counts.records),
            ("records-redelivered-total", "Those that were delivered before.", counts.redelivered),
            ("records-isolated-total", "Jobs that ran alone.", counts.isolated),
            ("records-deduplicated-total", "Redeliveries that ran no job.", counts.deduplicated),
            ("records-released-total", "Confirmed releases.", counts.released),
            ("records-rejected-total", "Confirmed rejections.", counts.rejected),
            ("locks-renewed-total", "Confirmed renewals.", counts.renewed),
            ("locks-lost-total", "Locks that ended unacknowledged.", counts.locks_lost),
            ("acknowledgements-send-total", "Acknowledged offsets.", counts.acknowledged),
            ("acknowledgements-error-total", "Those that were not confirmed.", counts.unconfirmed),
            ("fetch-total", "Requests for records.", counts.fetches),
        ];
        let coordination = [
            ("assigned-partitions", "Partitions that are read.", assigned),
            ("poll-timeout-total", "Times that max.poll.interval.ms passed.", counts.poll_timeouts),
        ];
        let fetching = fetching.into_iter().map(|one| metric(FETCHING, one));
        let brokers = BrokerMeter::of(&self.shared.client).metrics(BROKERS);
        fetching.chain(coordination.map(|one| metric(COORDINATION, one))).chain(brokers).collect()
    }
}

impl std::fmt::Debug for ShareMeter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShareMeter").finish_non_exhaustive()
    }
}
