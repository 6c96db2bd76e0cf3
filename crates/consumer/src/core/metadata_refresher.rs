//! Schedules metadata refreshes. Missing metadata is requested with a backoff, so as not to overload a struggling
//! cluster. All metadata is also refreshed periodically.

use headwater_client::internal::core::Backoff;
use headwater_client::{CallError, Cluster, ConnectionError, MetadataRequestFor};

/// The pending metadata requests and their backoff.
#[derive(Debug)]
pub(super) struct MetadataRefresher {
    wanted: Option<MetadataRequestFor>,
    in_flight: Option<MetadataRequestFor>,
    member_wait: MemberWait,
    /// Whether any metadata request has succeeded yet.
    has_metadata: bool,
    /// Whether a request for metadata has ever failed.
    has_failed: bool,
    resume_ms: u64,
    backoff: Backoff,
    /// The time of the next periodic refresh. `age_max_ms` is the interval.
    next_refresh_ms: u64,
    age_max_ms: u64,
}

/// Whether the group member is waiting for a metadata refresh. The member is not polled while it waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberWait {
    No,
    Wanted,
    InFlight,
}

/// The backoff resets after this many milliseconds without a metadata request.
const BACKOFF_RESET_MS: u64 = 10_000;

impl MetadataRefresher {
    pub(super) fn new(now_ms: u64, age_max_ms: u64, backoff: Backoff) -> Self {
        Self {
            wanted: None,
            in_flight: None,
            member_wait: MemberWait::No,
            has_metadata: false,
            has_failed: false,
            resume_ms: 0,
            backoff,
            next_refresh_ms: now_ms.saturating_add(age_max_ms),
            age_max_ms,
        }
    }

    /// Sets `has_metadata` if the cache already lists brokers, because another user of the shared client may have
    /// fetched metadata.
    pub(super) fn observe(&mut self, cluster: &Cluster) {
        self.has_metadata |= cluster.brokers().len() > 0;
    }

    /// Records a transient failure, and returns whether to report it to the application.
    ///
    /// A cluster that has answered before is expected to recover, but one that never has may be misconfigured. The
    /// first broken connection is not reported: that broker may just have stopped, and the next attempt tries another.
    pub(super) fn record_failure(&mut self, error: &CallError) -> bool {
        let is_broken = matches!(
            error,
            CallError::Connection {
                cause: ConnectionError::ClosedByPeer | ConnectionError::Io { .. },
                ..
            }
        );
        let has_failed = std::mem::replace(&mut self.has_failed, true);
        !self.has_metadata && (has_failed || !is_broken)
    }

    /// Whether the cluster has never answered, and no metadata request is queued or in flight.
    pub(super) fn needs_bootstrap(&self) -> bool {
        !self.has_metadata && self.wanted.is_none() && self.in_flight.is_none()
    }

    /// Whether the periodic refresh is due. Returns true once per interval.
    pub(super) fn take_periodic_refresh(&mut self, now_ms: u64) -> bool {
        let is_old = self.next_refresh_ms <= now_ms;
        if is_old {
            self.next_refresh_ms = now_ms.saturating_add(self.age_max_ms);
        }
        is_old
    }

    /// Whether this consumer's group member is waiting for a metadata refresh.
    pub(super) fn is_member_waiting(&self) -> bool {
        self.member_wait != MemberWait::No
    }

    pub(super) fn request_for_member(&mut self, more: MetadataRequestFor) {
        self.request(more);
        self.member_wait = MemberWait::Wanted;
    }

    pub(super) fn request(&mut self, more: MetadataRequestFor) {
        self.wanted = Some(match (self.wanted.take(), more) {
            (Some(MetadataRequestFor::AllTopics), _) | (_, MetadataRequestFor::AllTopics) => {
                MetadataRequestFor::AllTopics
            }
            (Some(MetadataRequestFor::Topics(mut topics)), MetadataRequestFor::Topics(more)) => {
                topics.extend(more);
                topics.sort();
                topics.dedup();
                MetadataRequestFor::Topics(topics)
            }
            (_, more) => more,
        });
    }

    pub(super) fn next(&mut self, now_ms: u64) -> Option<MetadataRequestFor> {
        if self.in_flight.is_some() || self.resume_ms > now_ms {
            return None;
        }
        let wanted = self.wanted.take()?;
        self.in_flight = Some(wanted.clone());
        if self.member_wait == MemberWait::Wanted {
            self.member_wait = MemberWait::InFlight;
        }
        Some(wanted)
    }

    /// Handles the outcome of a metadata request. After a failure, its topics are requested again, and a group member
    /// that needs the metadata keeps waiting.
    pub(super) fn handle_response(&mut self, now_ms: u64, succeeded: bool) {
        let asked = self.in_flight.take();
        if let Some(asked) = asked.filter(|_| !succeeded) {
            self.request(asked);
        }
        if self.member_wait == MemberWait::InFlight {
            self.member_wait = if succeeded { MemberWait::No } else { MemberWait::Wanted };
        }
        // Back off even after a success, because missing metadata may take a while to appear.
        if now_ms.saturating_sub(self.resume_ms) > BACKOFF_RESET_MS {
            self.backoff.succeeded();
        }
        self.resume_ms = now_ms.saturating_add(self.backoff.failed());
    }

    pub(super) fn wait_ms(&self) -> Option<u64> {
        if self.in_flight.is_some() {
            return None;
        }
        Some(if self.wanted.is_some() { self.resume_ms } else { self.next_refresh_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics(names: &[&str]) -> MetadataRequestFor {
        MetadataRequestFor::Topics(names.iter().map(|&name| name.to_owned()).collect())
    }

    #[test]
    fn metadata_requests_are_merged_and_sent_one_at_a_time() {
        let mut refresher = MetadataRefresher::new(0, 1_000, Backoff::new(Default::default(), 1));
        refresher.request(topics(&["a", "b"]));
        refresher.request(topics(&["b", "c"]));
        assert_eq!(refresher.next(0), Some(topics(&["a", "b", "c"])));
        refresher.request_for_member(topics(&["d"]));
        assert_eq!(refresher.next(0), None, "one at a time");
        refresher.handle_response(0, true);
        assert!(refresher.is_member_waiting(), "that one was not asked for yet");
        let resume_ms = refresher.wait_ms().unwrap();
        refresher.request(MetadataRequestFor::AllTopics);
        assert_eq!(refresher.next(resume_ms), Some(MetadataRequestFor::AllTopics));
        refresher.handle_response(resume_ms, true);
        assert!(!refresher.is_member_waiting());
    }

    #[test]
    fn a_failed_refresh_is_retried_and_the_member_keeps_waiting() {
        let mut refresher = MetadataRefresher::new(0, 1_000, Backoff::new(Default::default(), 1));
        refresher.request_for_member(topics(&["a"]));
        assert_eq!(refresher.next(0), Some(topics(&["a"])));
        refresher.request(topics(&["b"]));
        refresher.handle_response(0, false);
        assert!(refresher.is_member_waiting());
        let resume_ms = refresher.wait_ms().unwrap();
        assert_eq!(refresher.next(resume_ms), Some(topics(&["a", "b"])));
        refresher.handle_response(resume_ms, true);
        assert!(!refresher.is_member_waiting());
    }

    #[test]
    fn the_periodic_refresh_is_due_once_per_interval() {
        let mut refresher = MetadataRefresher::new(0, 1_000, Backoff::new(Default::default(), 1));
        assert_eq!(refresher.wait_ms(), Some(1_000));
        assert!(!refresher.take_periodic_refresh(999));
        assert!(refresher.take_periodic_refresh(1_000));
        assert!(!refresher.take_periodic_refresh(1_000));
    }
}
