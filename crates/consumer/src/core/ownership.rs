//! The partitions that the group has assigned to this consumer, and the transition from one assignment to the next.
//!
//! Revocation has three steps: the application is notified once it has processed the partitions' records, their offsets
//! are committed, and then other members may get them. New partitions are added at once, and the application is
//! notified before it gets their records.

use super::partition::TopicPartition;
use std::collections::{BTreeSet, VecDeque};

/// A change to a consumer's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rebalance {
    /// These partitions were added.
    Assigned(Vec<TopicPartition>),
    /// These partitions are being revoked. Their offsets can still be committed now.
    Revoked(Vec<TopicPartition>),
    /// These partitions were lost, perhaps some time ago. Other members may already be consuming them.
    Lost(Vec<TopicPartition>),
}

/// The partitions of a member.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    owned: BTreeSet<TopicPartition>,
    /// The next assignment, until it is applied.
    target: Option<BTreeSet<TopicPartition>>,
    events: VecDeque<Rebalance>,
    /// The event that the application is handling.
    current_event: Option<Rebalance>,
    /// Whether the application has yet to confirm a revocation.
    revocation_pending: bool,
}

impl Ownership {
    pub(super) fn owned(&self) -> &BTreeSet<TopicPartition> {
        &self.owned
    }

    /// Sets the target assignment. Returns the partitions that must be revoked first, or `None` if
    /// [`Ownership::apply_target`] may follow at once.
    pub(super) fn set_target(
        &mut self,
        target: BTreeSet<TopicPartition>,
    ) -> Option<Vec<TopicPartition>> {
        let leaving: Vec<_> = self.owned.difference(&target).cloned().collect();
        self.target = Some(target);
        if leaving.is_empty() {
            return None;
        }
        self.events.push_back(Rebalance::Revoked(leaving.clone()));
        self.revocation_pending = true;
        Some(leaving)
    }

    /// Whether a target assignment is pending and the application has confirmed any revocation. The caller must still
    /// wait for pending commits.
    pub(super) fn can_apply_target(&self) -> bool {
        self.target.is_some() && !self.revocation_pending
    }

    /// Applies the target assignment. Returns the removed and the added partitions.
    pub(super) fn apply_target(&mut self) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
        let Some(target) = self.target.take() else { return (Vec::new(), Vec::new()) };
        let gone = self.owned.difference(&target).cloned().collect();
        let come: Vec<_> = target.difference(&self.owned).cloned().collect();
        if !come.is_empty() {
            self.events.push_back(Rebalance::Assigned(come.clone()));
        }
        self.owned = target;
        (gone, come)
    }

    /// Marks all partitions as lost, and returns them.
    pub(super) fn lose_all(&mut self) -> Vec<TopicPartition> {
        self.target = None;
        self.revocation_pending = false;
        let owned: Vec<_> = std::mem::take(&mut self.owned).into_iter().collect();
        // Drop all `Revoked` events, even one that the application is handling, because the `Lost` event replaces them.
        self.events.retain(|event| !matches!(event, Rebalance::Revoked(_)));
        self.current_event.take_if(|told| matches!(told, Rebalance::Revoked(_)));
        if !owned.is_empty() {
            self.events.push_back(Rebalance::Lost(owned.clone()));
        }
        owned
    }

    pub(super) fn has_events(&self) -> bool {
        self.current_event.is_some() || !self.events.is_empty()
    }

    /// Whether the application must handle an event before it gets any record. A revocation concerns only its own
    /// partitions.
    #[cfg(feature = "net")]
    pub(super) fn blocks_records(&self) -> bool {
        let mut events = self.current_event.iter().chain(&self.events);
        events.any(|event| !matches!(event, Rebalance::Revoked(_)))
    }

    /// Whether partitions were lost and the application has not confirmed that yet.
    pub(super) fn has_lost(&self) -> bool {
        self.current_event
            .iter()
            .chain(&self.events)
            .any(|event| matches!(event, Rebalance::Lost(_)))
    }

    /// The next rebalance event for the application. Returns the same event until [`Ownership::confirm_event`] is
    /// called.
    pub(super) fn next_event(&mut self) -> Option<Rebalance> {
        self.current_event = self.current_event.take().or_else(|| self.events.pop_front());
        self.current_event.clone()
    }

    /// Confirms the last event from [`Ownership::next_event`]. Returns the released partitions if it was a revocation.
    pub(super) fn confirm_event(&mut self) -> Option<Vec<TopicPartition>> {
        match self.current_event.take()? {
            Rebalance::Revoked(leaving) => {
                self.revocation_pending = false;
                Some(leaving)
            }
            Rebalance::Assigned(_) | Rebalance::Lost(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(partitions: &[i32]) -> BTreeSet<TopicPartition> {
        partitions.iter().map(|&at| TopicPartition::new("t", at)).collect()
    }

    fn list(partitions: &[i32]) -> Vec<TopicPartition> {
        set(partitions).into_iter().collect()
    }

    #[test]
    fn a_revocation_is_reported_before_it_takes_effect() {
        let mut ownership = Ownership::default();
        assert_eq!(ownership.set_target(set(&[0, 1])), None);
        assert_eq!(ownership.apply_target(), (list(&[]), list(&[0, 1])));
        assert_eq!(ownership.next_event(), Some(Rebalance::Assigned(list(&[0, 1]))));
        assert_eq!(ownership.confirm_event(), None);
        assert_eq!(ownership.set_target(set(&[1, 2])), Some(list(&[0])));
        assert!(!ownership.can_apply_target());
        assert_eq!(ownership.next_event(), Some(Rebalance::Revoked(list(&[0]))));
        assert_eq!(ownership.owned(), &set(&[0, 1]), "not yet");
        assert_eq!(ownership.confirm_event(), Some(list(&[0])));
        assert!(ownership.can_apply_target());
        assert_eq!(ownership.apply_target(), (list(&[0]), list(&[2])));
        assert_eq!(ownership.owned(), &set(&[1, 2]));
    }

    #[test]
    fn a_loss_replaces_a_queued_revocation() {
        let mut ownership = Ownership::default();
        ownership.set_target(set(&[0, 1]));
        ownership.apply_target();
        ownership.next_event();
        ownership.confirm_event();
        ownership.set_target(set(&[0]));
        assert_eq!(ownership.lose_all(), list(&[0, 1]));
        assert_eq!(ownership.next_event(), Some(Rebalance::Lost(list(&[0, 1]))));
        assert_eq!(ownership.confirm_event(), None);
        assert!(!ownership.has_events() && !ownership.can_apply_target());
        assert_eq!(ownership.lose_all(), list(&[]), "nothing twice");
        assert!(!ownership.has_events());
    }

    #[test]
    fn a_loss_is_reported_even_while_the_application_handles_a_revocation() {
        let mut ownership = Ownership::default();
        ownership.set_target(set(&[0, 1]));
        ownership.apply_target();
        ownership.next_event();
        ownership.confirm_event();
        ownership.set_target(set(&[0]));
        assert_eq!(ownership.next_event(), Some(Rebalance::Revoked(list(&[1]))));
        ownership.lose_all();
        assert_eq!(ownership.confirm_event(), None, "there is nothing left to give up");
        assert!(ownership.has_lost());
        assert_eq!(ownership.next_event(), Some(Rebalance::Lost(list(&[0, 1]))));
        ownership.confirm_event();
        assert!(!ownership.has_lost() && !ownership.has_events());
    }
}
