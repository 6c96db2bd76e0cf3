//! Finds the group members that a seeded fault has left behind. It does no I/O.
//!
//! A consumer that closes while its coordinator moves or its connection is down cannot leave its group. Its partitions
//! would then wait for its session timeout. So for a while after such a fault, each member must show that it is there.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Clients send a heartbeat every 3 s by default, or every 5 s with the consumer protocol.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// Without the kind `expel_member`, a member may be silent so much longer, because it may only be slow. That is still
/// far less than the usual session timeouts of 30 and 45 s.
const SLOWNESS_MAX: Duration = Duration::from_secs(9);

/// A member has recovered if it reaches its coordinator this long after the fault. An earlier request proves less:
/// librdkafka may reach the next coordinator, and still close without leaving.
const RECOVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub group: String,
    pub id: String,
}

/// What a member's request shows.
#[derive(Clone, Copy)]
pub(crate) enum Sign {
    AtCoordinator,
    /// The member is silent until the coordinator responds.
    Joins,
    AtOtherBroker,
    Leaves,
}

/// The schedule whose fault has hit a member.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Cause {
    pub epoch: u64,
    /// Whether its kinds include `expel_member`.
    pub may_expel: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// The fault is under way.
    Disturbed {
        is_joining: bool,
    },
    /// The member is gone if no request arrives before `due`.
    Recovering {
        until: Instant,
        due: Option<Instant>,
    },
    Left,
}

#[derive(Debug, Default)]
pub(crate) struct Watch(BTreeMap<Member, (State, Cause)>);

impl Watch {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn begin_fault(&mut self, members: impl IntoIterator<Item = Member>, cause: Cause) {
        for member in members {
            if matches!(self.0.get(&member), None | Some((State::Recovering { .. }, _))) {
                self.0.insert(member, (State::Disturbed { is_joining: false }, cause));
            }
        }
    }

    pub fn end_fault(&mut self, now: Instant) {
        for (state, _) in self.0.values_mut() {
            if let State::Disturbed { is_joining } = *state {
                *state = State::recovering(now + RECOVERY, is_joining, now);
            }
        }
    }

    /// The member's connection to its coordinator closes.
    pub fn disconnect(&mut self, member: Member, cause: Cause, now: Instant) {
        if !matches!(self.0.get(&member), Some((State::Disturbed { .. }, _))) {
            self.0.insert(member, (State::recovering(now + RECOVERY, false, now), cause));
        }
    }

    pub fn observe(&mut self, member: &Member, sign: Sign, now: Instant) {
        let Some((state, _)) = self.0.get_mut(member) else { return };
        let is_joining = matches!(sign, Sign::Joins);
        match (sign, *state) {
            (Sign::Leaves, _) => *state = State::Left,
            (_, State::Disturbed { .. }) => *state = State::Disturbed { is_joining },
            (Sign::AtOtherBroker, State::Left) => {}
            (Sign::AtCoordinator, State::Recovering { until, .. }) if now >= until => {
                self.0.remove(member);
            }
            (_, State::Recovering { until, .. }) => {
                *state = State::recovering(until, is_joining, now);
            }
            // With the consumer protocol, a member that subscribes again keeps its id.
            (_, State::Left) => *state = State::recovering(now + RECOVERY, is_joining, now),
        }
    }

    /// Returns the members that are gone, and forgets them.
    pub fn take_gone(&mut self, now: Instant) -> Vec<(Member, Cause)> {
        let mut gone = Vec::new();
        self.0.retain(|member, (state, cause)| match *state {
            State::Disturbed { .. } => true,
            State::Recovering { until, due: None } => now < until,
            State::Recovering { due: Some(due), .. } if now < due + cause.patience() => true,
            State::Recovering { .. } | State::Left => {
                gone.push((member.clone(), *cause));
                false
            }
        });
        gone
    }
}

impl Cause {
    fn patience(self) -> Duration {
        if self.may_expel { Duration::ZERO } else { SLOWNESS_MAX }
    }
}

impl State {
    fn recovering(until: Instant, is_joining: bool, now: Instant) -> Self {
        Self::Recovering { until, due: (!is_joining).then(|| now + SILENCE_MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Sign::{AtCoordinator, AtOtherBroker, Joins, Leaves};

    fn gone_at(requests: &[(u64, Sign)]) -> Option<u64> {
        gone_after(Cause { epoch: 1, may_expel: true }, requests)
    }

    /// The second in which a member counts as gone, if a fault lasts from 0 to 10 s.
    fn gone_after(cause: Cause, requests: &[(u64, Sign)]) -> Option<u64> {
        let [member, other] =
            ["a", "b"].map(|id| Member { group: "g".to_owned(), id: id.to_owned() });
        let (mut watch, start) = (Watch::default(), Instant::now());
        watch.begin_fault([member.clone()], cause);
        let gone = (0..60).find(|second| {
            let now = start + Duration::from_secs(*second);
            if *second == 10 {
                watch.begin_fault([member.clone()], cause);
                watch.end_fault(now);
            }
            watch.observe(&other, Leaves, now);
            for (_, sign) in requests.iter().filter(|(at, _)| at == second) {
                watch.observe(&member, *sign, now);
            }
            watch.take_gone(now) == [(member.clone(), cause)]
        });
        assert!(watch.is_empty());
        gone
    }

    #[test]
    fn a_member_is_gone_if_it_leaves_or_falls_silent_soon_after_a_fault() {
        assert_eq!(gone_at(&[]), Some(16));
        assert_eq!(gone_at(&[(1, Leaves), (1, AtOtherBroker)]), Some(1));
        assert_eq!(gone_at(&[(9, AtCoordinator)]), Some(16));
        assert_eq!(gone_at(&[(13, AtCoordinator)]), Some(19));
        assert_eq!(gone_at(&[(15, AtOtherBroker), (20, AtOtherBroker)]), Some(26));
        assert_eq!(gone_at(&[(11, Joins), (19, AtCoordinator)]), Some(25));
        assert_eq!(gone_at(&[(15, AtCoordinator), (20, AtCoordinator)]), None);
        assert_eq!(gone_at(&[(11, Joins)]), None);
    }

    #[test]
    fn a_member_that_joins_during_the_fault_may_wait_for_its_response() {
        assert_eq!(gone_at(&[(9, Joins)]), None);
        assert_eq!(gone_at(&[(8, Joins), (9, AtCoordinator)]), Some(16));
    }

    #[test]
    fn without_the_kind_a_member_may_be_silent_for_longer() {
        let cause = Cause { epoch: 2, may_expel: false };
        assert_eq!(gone_after(cause, &[]), Some(25));
        assert_eq!(gone_after(cause, &[(24, AtCoordinator)]), None);
        assert_eq!(gone_after(cause, &[(18, Leaves)]), Some(18));
    }
}
