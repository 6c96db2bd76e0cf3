//! Finds the group members that a seeded fault has left behind. It does no I/O.
//!
//! A consumer that closes while its coordinator moves or its connection is down cannot leave its group. Its partitions
//! would then wait for its session timeout. So after such a fault, each member must show that it is still there.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Clients send a heartbeat every 3 s by default, or every 5 s with the consumer protocol.
const SILENCE_MAX: Duration = Duration::from_secs(6);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub group: String,
    pub id: String,
}

/// What a member's request shows.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    AtCoordinator,
    AtOtherBroker,
    Leaves,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// The fault is under way.
    Disturbed,
    SilentSince(Instant),
    Left,
}

#[derive(Debug, Default)]
pub(crate) struct Watch(BTreeMap<Member, State>);

impl Watch {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn begin_fault(&mut self, members: impl IntoIterator<Item = Member>) {
        for member in members {
            let state = self.0.entry(member).or_insert(State::Disturbed);
            if *state != State::Left {
                *state = State::Disturbed;
            }
        }
    }

    pub fn end_fault(&mut self, now: Instant) {
        let disturbed = self.0.values_mut().filter(|it| **it == State::Disturbed);
        disturbed.for_each(|it| *it = State::SilentSince(now));
    }

    /// The member's connection to its coordinator closes.
    pub fn disconnect(&mut self, member: Member, now: Instant) {
        self.0.entry(member).or_insert(State::SilentSince(now));
    }

    pub fn observe(&mut self, member: &Member, sign: Sign, now: Instant) {
        let Some(state) = self.0.get_mut(member) else { return };
        match (sign, *state) {
            (Sign::Leaves, _) => *state = State::Left,
            (_, State::Disturbed) | (Sign::AtOtherBroker, State::Left) => {}
            (Sign::AtOtherBroker, _) => *state = State::SilentSince(now),
            (Sign::AtCoordinator, _) => drop(self.0.remove(member)),
        }
    }

    /// Returns the members that are gone, and forgets them.
    pub fn take_gone(&mut self, now: Instant) -> Vec<Member> {
        let is_gone = |state| match state {
            State::Disturbed => false,
            State::SilentSince(since) => now >= since + SILENCE_MAX,
            State::Left => true,
        };
        let gone =
            self.0.iter().filter(|(_, state)| is_gone(**state)).map(|(it, _)| it.clone()).collect();
        self.0.retain(|_, state| !is_gone(*state));
        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_that_reaches_its_coordinator_after_the_fault_stays() {
        let [leaves, silent, searches, stays, other] =
            ["a", "b", "c", "d", "e"].map(|id| Member { group: "g".to_owned(), id: id.to_owned() });
        let (mut watch, start) = (Watch::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        watch.begin_fault([&leaves, &silent, &searches, &stays].map(Member::clone));
        watch.observe(&leaves, Sign::Leaves, at(0));
        watch.observe(&other, Sign::Leaves, at(0));
        watch.observe(&silent, Sign::AtCoordinator, at(0));
        assert_eq!(watch.take_gone(at(10)), [leaves]);
        watch.end_fault(at(10));
        watch.observe(&searches, Sign::AtOtherBroker, at(13));
        watch.observe(&stays, Sign::AtCoordinator, at(13));
        assert_eq!(watch.take_gone(at(15)), []);
        assert_eq!(watch.take_gone(at(16)), [silent]);
        assert_eq!(watch.take_gone(at(19)), [searches]);
        assert!(watch.is_empty());
    }
}
