//! Schedules metadata refreshes: missing metadata with a backoff that spares a struggling cluster, and all metadata
//! periodically.

use headwater_client::core::{Backoff, CallError, Cluster, ConnectionError, MetadataRequestFor};

/// The pending metadata requests and their backoff.
#[derive(Debug)]
pub(super) struct Refreshing {
    wanted: Option<MetadataRequestFor>,
    under_way: Option<MetadataRequestFor>,
    for_member: ForMember,
    /// Whether the cluster has ever answered.
    known: bool,
    /// Whether a request for metadata has ever failed.
    has_failed: bool,
    resume_ms: u64,
    backoff: Backoff,
    /// The time of the next periodic refresh. `age_max_ms` is the interval.
    old_ms: u64,
    age_max_ms: u64,
}

/// Whether the group member waits for metadata. It is not polled until that arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ForMember {
    No,
    Wanted,
    UnderWay,
}

/// The backoff resets after this many milliseconds without a metadata request.
const CALM_MS: u64 = 10_000;

impl Refreshing {
    pub(super) fn new(now_ms: u64, age_max_ms: u64, backoff: Backoff) -> Self {
        Self {
            wanted: None,
            under_way: None,
            for_member: ForMember::No,
            known: false,
            has_failed: false,
            resume_ms: 0,
            backoff,
            old_ms: now_ms.saturating_add(age_max_ms),
            age_max_ms,
        }
    }

    /// Notes whether the cluster has answered, because another user of the client may have fetched metadata.
    pub(super) fn look_at(&mut self, cluster: &Cluster) {
        self.known |= cluster.brokers().len() > 0;
    }

    /// Records a transient failure, and returns whether to report it to the application.
    ///
    /// A cluster that has answered before is expected to recover, but one that never has may be misconfigured. The
    /// first broken connection is not reported: that broker may just have stopped, and the next attempt tries another.
    pub(super) fn reports(&mut self, error: &CallError) -> bool {
        let is_broken = matches!(
            error,
            CallError::Connection {
                cause: ConnectionError::ClosedByPeer | ConnectionError::Io { .. },
                ..
            }
        );
        let has_failed = std::mem::replace(&mut self.has_failed, true);
        !self.known && (has_failed || !is_broken)
    }

    /// Whether the cluster has never answered, and no metadata request is queued or in flight.
    pub(super) fn is_to_be_found(&self) -> bool {
        !self.known && self.wanted.is_none() && self.under_way.is_none()
    }

    /// Whether the periodic refresh is due. Returns true once per interval.
    pub(super) fn is_old(&mut self, now_ms: u64) -> bool {
        let is_old = self.old_ms <= now_ms;
        if is_old {
            self.old_ms = now_ms.saturating_add(self.age_max_ms);
        }
        is_old
    }

    /// Whether the member of the group waits for metadata.
    pub(super) fn is_for_member(&self) -> bool {
        self.for_member != ForMember::No
    }

    pub(super) fn want_for_member(&mut self, more: MetadataRequestFor) {
        self.want(more);
        self.for_member = ForMember::Wanted;
    }

    pub(super) fn want(&mut self, more: MetadataRequestFor) {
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
        if self.under_way.is_some() || self.resume_ms > now_ms {
            return None;
        }
        let wanted = self.wanted.take()?;
        self.under_way = Some(wanted.clone());
        if self.for_member == ForMember::Wanted {
            self.for_member = ForMember::UnderWay;
        }
        Some(wanted)
    }

    /// Handles the end of a metadata request. After a failure its topics are queued again, and the member keeps
    /// waiting.
    pub(super) fn answered(&mut self, now_ms: u64, has_come: bool) {
        let asked = self.under_way.take();
        if let Some(asked) = asked.filter(|_| !has_come) {
            self.want(asked);
        }
        if self.for_member == ForMember::UnderWay {
            self.for_member = if has_come { ForMember::No } else { ForMember::Wanted };
        }
        // Back off even after a success, because missing metadata may take a while to appear.
        if now_ms.saturating_sub(self.resume_ms) > CALM_MS {
            self.backoff.succeeded();
        }
        self.resume_ms = now_ms.saturating_add(self.backoff.failed());
    }

    pub(super) fn wait_ms(&self) -> Option<u64> {
        if self.under_way.is_some() {
            return None;
        }
        Some(if self.wanted.is_some() { self.resume_ms } else { self.old_ms })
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
        let mut refreshing = Refreshing::new(0, 1_000, Backoff::new(Default::default(), 1));
        refreshing.want(topics(&["a", "b"]));
        refreshing.want(topics(&["b", "c"]));
        assert_eq!(refreshing.next(0), Some(topics(&["a", "b", "c"])));
        refreshing.want_for_member(topics(&["d"]));
        assert_eq!(refreshing.next(0), None, "one at a time");
        refreshing.answered(0, true);
        assert!(refreshing.is_for_member(), "that one was not asked for yet");
        let resume_ms = refreshing.wait_ms().unwrap();
        refreshing.want(MetadataRequestFor::AllTopics);
        assert_eq!(refreshing.next(resume_ms), Some(MetadataRequestFor::AllTopics));
        refreshing.answered(resume_ms, true);
        assert!(!refreshing.is_for_member());
    }

    #[test]
    fn a_failed_refresh_is_retried_and_the_member_keeps_waiting() {
        let mut refreshing = Refreshing::new(0, 1_000, Backoff::new(Default::default(), 1));
        refreshing.want_for_member(topics(&["a"]));
        assert_eq!(refreshing.next(0), Some(topics(&["a"])));
        refreshing.want(topics(&["b"]));
        refreshing.answered(0, false);
        assert!(refreshing.is_for_member());
        let resume_ms = refreshing.wait_ms().unwrap();
        assert_eq!(refreshing.next(resume_ms), Some(topics(&["a", "b"])));
        refreshing.answered(resume_ms, true);
        assert!(!refreshing.is_for_member());
    }

    #[test]
    fn the_periodic_refresh_is_due_once_per_interval() {
        let mut refreshing = Refreshing::new(0, 1_000, Backoff::new(Default::default(), 1));
        assert_eq!(refreshing.wait_ms(), Some(1_000));
        assert!(!refreshing.is_old(999));
        assert!(refreshing.is_old(1_000));
        assert!(!refreshing.is_old(1_000));
    }
}
