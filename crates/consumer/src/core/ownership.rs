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
    /// These partitions were lost, perhaps some time ago. Other members already read them.
    Lost(Vec<TopicPartition>),
}

/// The partitions of a member.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    owned: BTreeSet<TopicPartition>,
    /// The next assignment, until it is applied.
    target: Option<BTreeSet<TopicPartition>>,
    news: VecDeque<Rebalance>,
    /// The event that the application is handling.
    told: Option<Rebalance>,
    /// Whether the application has yet to confirm a revocation.
    telling: bool,
}

impl Ownership {
    pub(super) fn owned(&self) -> &BTreeSet<TopicPartition> {
        &self.owned
    }

    /// Sets the target assignment. Returns the partitions that must be revoked first, or `None` if
    /// [`Ownership::take_up`] may follow at once.
    pub(super) fn aim(&mut self, target: BTreeSet<TopicPartition>) -> Option<Vec<TopicPartition>> {
        let leaving: Vec<_> = self.owned.difference(&target).cloned().collect();
        self.target = Some(target);
        if leaving.is_empty() {
            return None;
        }
        self.news.push_back(Rebalance::Revoked(leaving.clone()));
        self.telling = true;
        Some(leaving)
    }

    /// Whether the application has released the revoked partitions, so that the target waits only for commits.
    pub(super) fn may_settle(&self) -> bool {
        self.target.is_some() && !self.telling
    }

    /// Applies the target assignment. Returns the removed and the added partitions.
    pub(super) fn take_up(&mut self) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
        let Some(target) = self.target.take() else { return (Vec::new(), Vec::new()) };
        let gone = self.owned.difference(&target).cloned().collect();
        let come: Vec<_> = target.difference(&self.owned).cloned().collect();
        if !come.is_empty() {
            self.news.push_back(Rebalance::Assigned(come.clone()));
        }
        self.owned = target;
        (gone, come)
    }

    /// Marks all partitions as lost, and returns them.
    pub(super) fn lose(&mut self) -> Vec<TopicPartition> {
        self.target = None;
        self.telling = false;
        let owned: Vec<_> = std::mem::take(&mut self.owned).into_iter().collect();
        // A revocation is obsolete now, even if the application is handling it.
        self.news.retain(|news| !matches!(news, Rebalance::Revoked(_)));
        self.told.take_if(|told| matches!(told, Rebalance::Revoked(_)));
        if !owned.is_empty() {
            self.news.push_back(Rebalance::Lost(owned.clone()));
        }
        owned
    }

    pub(super) fn has_news(&self) -> bool {
        self.told.is_some() || !self.news.is_empty()
    }

    /// Whether partitions were lost and the application has not confirmed that yet.
    pub(super) fn has_lost(&self) -> bool {
        self.told.iter().chain(&self.news).any(|news| matches!(news, Rebalance::Lost(_)))
    }

    /// The next event for the application. It is returned again until [`Ownership::heard`].
    pub(super) fn next_news(&mut self) -> Option<Rebalance> {
        self.told = self.told.take().or_else(|| self.news.pop_front());
        self.told.clone()
    }

    /// Confirms the last event from [`Ownership::next_news`]. Returns the released partitions if it was a revocation.
    pub(super) fn heard(&mut self) -> Option<Vec<TopicPartition>> {
        match self.told.take()? {
            Rebalance::Revoked(leaving) => {
                self.telling = false;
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
        assert_eq!(ownership.aim(set(&[0, 1])), None);
        assert_eq!(ownership.take_up(), (list(&[]), list(&[0, 1])));
        assert_eq!(ownership.next_news(), Some(Rebalance::Assigned(list(&[0, 1]))));
        assert_eq!(ownership.heard(), None);
        assert_eq!(ownership.aim(set(&[1, 2])), Some(list(&[0])));
        assert!(!ownership.may_settle());
        assert_eq!(ownership.next_news(), Some(Rebalance::Revoked(list(&[0]))));
        assert_eq!(ownership.owned(), &set(&[0, 1]), "not yet");
        assert_eq!(ownership.heard(), Some(list(&[0])));
        assert!(ownership.may_settle());
        assert_eq!(ownership.take_up(), (list(&[0]), list(&[2])));
        assert_eq!(ownership.owned(), &set(&[1, 2]));
    }

    #[test]
    fn a_loss_replaces_a_queued_revocation() {
        let mut ownership = Ownership::default();
        ownership.aim(set(&[0, 1]));
        ownership.take_up();
        ownership.next_news();
        ownership.heard();
        ownership.aim(set(&[0]));
        assert_eq!(ownership.lose(), list(&[0, 1]));
        assert_eq!(ownership.next_news(), Some(Rebalance::Lost(list(&[0, 1]))));
        assert_eq!(ownership.heard(), None);
        assert!(!ownership.has_news() && !ownership.may_settle());
        assert_eq!(ownership.lose(), list(&[]), "nothing twice");
        assert!(!ownership.has_news());
    }

    #[test]
    fn a_loss_is_reported_even_while_the_application_handles_a_revocation() {
        let mut ownership = Ownership::default();
        ownership.aim(set(&[0, 1]));
        ownership.take_up();
        ownership.next_news();
        ownership.heard();
        ownership.aim(set(&[0]));
        assert_eq!(ownership.next_news(), Some(Rebalance::Revoked(list(&[1]))));
        ownership.lose();
        assert_eq!(ownership.heard(), None, "there is nothing left to give up");
        assert!(ownership.has_lost());
        assert_eq!(ownership.next_news(), Some(Rebalance::Lost(list(&[0, 1]))));
        ownership.heard();
        assert!(!ownership.has_lost() && !ownership.has_news());
    }
}
