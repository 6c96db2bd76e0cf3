//! The leader's assignment of tasks to workers, without I/O or clock.
//!
//! Each member names the tasks that it runs, and keeps them during the rebalance. A task moves in two rounds: the
//! first takes it from its member, which stops it and joins again, and the second gives it to another.

use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A task, in the form that one commit of task records has given it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Work {
    pub connector: String,
    pub task: usize,
    /// The offset of the commit.
    pub version: i64,
}

pub(super) type Works = BTreeSet<Work>;

/// A member's metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub url: String,
    /// All that the member may run until it has its next assignment.
    pub works: Works,
    /// It has stopped its tasks for good, so others take them without a delay.
    pub is_leaving: bool,
}

/// The tasks of one worker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Share {
    pub url: String,
    pub works: Works,
}

/// The assignment. All members get all of it, so that each can lead the next round.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Plan {
    /// By member id. A member that leaves has none.
    pub shares: BTreeMap<String, Share>,
    /// The shares of vanished workers, each with the milliseconds that it still waits.
    pub reserved: Vec<(Share, u64)>,
    /// The connectors of the tasks that members must stop.
    pub stopping: BTreeSet<String>,
    pub leader_url: String,
}

/// The leader's knowledge at the start of a round.
pub(super) struct Round<'a> {
    pub wanted: &'a Works,
    /// The leader has read the config topic up to this offset.
    pub offset: Option<i64>,
    pub claims: &'a BTreeMap<String, Claim>,
    pub before: &'a Plan,
    /// The age of `before`.
    pub elapsed_ms: u64,
    pub delay_ms: u64,
}

impl Round<'_> {
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let mut free = self.wanted.clone();
        // No task starts while a member runs another version of its connector.
        let mut blocked = BTreeSet::new();
        for (id, claim) in self.claims {
            let mut works = Works::new();
            for work in &claim.works {
                if !self.wanted.contains(work) {
                    blocked.insert(&work.connector);
                }
                let is_unread = Some(work.version) > self.offset;
                if (free.remove(work) || is_unread) && !claim.is_leaving {
                    works.insert(work.clone());
                } else {
                    plan.stopping.insert(work.connector.clone());
                }
            }
            if !claim.is_leaving {
                plan.shares.insert(id.clone(), Share { url: claim.url.clone(), works });
            }
        }
        free.retain(|work| !blocked.contains(&work.connector));
        self.give_back(&mut plan, &mut free);
        for work in free {
            let shares = plan.shares.values_mut();
            if let Some(share) = shares.min_by_key(|it| (it.works.len(), it.count(&work))) {
                share.works.insert(work);
            }
        }
        // Tasks that are still to come may restore the balance without a move.
        if plan.reserved.is_empty() && plan.stopping.is_empty() && blocked.is_empty() {
            self.balance(&mut plan);
        }
        plan
    }

    /// A free task goes back to the worker that had it, or waits for that worker.
    fn give_back(&self, plan: &mut Plan, free: &mut Works) {
        let waiting = self.before.reserved.iter();
        let waiting = waiting.map(|(share, ms)| (share, ms.saturating_sub(self.elapsed_ms)));
        for (old, ms) in self.before.shares.values().map(|it| (it, self.delay_ms)).chain(waiting) {
            let has_left = self.claims.values().any(|it| it.url == old.url && it.is_leaving);
            let mut take = || old.works.iter().filter_map(|it| free.take(it)).collect::<Works>();
            match plan.shares.values_mut().find(|it| it.url == old.url) {
                Some(share) => share.works.extend(take()),
                None if ms == 0 || has_left => {}
                None => plan.reserved.push((Share { url: old.url.clone(), works: take() }, ms)),
            }
        }
        plan.reserved.retain(|(share, _)| !share.works.is_empty());
    }

    /// Moves tasks until the loads differ by one at most. A running task is only taken away in this round.
    fn balance(&self, plan: &mut Plan) {
        let claimed: BTreeSet<_> = self.claims.values().flat_map(|it| &it.works).collect();
        let mut moving = Works::new();
        loop {
            let loads = plan.shares.iter().map(|(id, share)| (share.works.len(), id.clone()));
            let (Some((least, to)), Some((most, from))) = (loads.clone().min(), loads.max()) else {
                break;
            };
            let Some(from) = plan.shares.get_mut(&from).filter(|_| most > least + 1) else { break };
            let mut counts = BTreeMap::<&str, usize>::new();
            for work in &from.works {
                *counts.entry(&work.connector).or_default() += 1;
            }
            let cost = |it: &&Work| {
                (claimed.contains(*it), Reverse(counts.get(it.connector.as_str()).copied()))
            };
            let Some(work) = from.works.iter().min_by_key(cost).cloned() else { break };
            from.works.remove(&work);
            if claimed.contains(&work) {
                moving.insert(work.clone());
            }
            if let Some(to) = plan.shares.get_mut(&to) {
                to.works.insert(work);
            }
        }
        for share in plan.shares.values_mut() {
            share.works.retain(|it| !moving.contains(it));
        }
        plan.stopping.extend(moving.into_iter().map(|it| it.connector));
    }
}

impl Share {
    /// The number of its tasks that have the same connector.
    fn count(&self, work: &Work) -> usize {
        let first = Work { connector: work.connector.clone(), task: 0, version: i64::MIN };
        self.works.range(first..).take_while(|it| it.connector == work.connector).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DELAY_MS: u64 = 100;

    /// Members that do what each plan says. A member's id is also its URL.
    #[derive(Default)]
    struct Group {
        wanted: Works,
        offset: i64,
        claims: BTreeMap<String, Claim>,
        plan: Plan,
        stops: usize,
    }

    impl Group {
        fn with(members: &[&str], tasks: usize) -> Self {
            let mut group = Self::default();
            members.iter().for_each(|id| group.join(id));
            group.configure("a", tasks);
            group.settle(0);
            group
        }

        fn join(&mut self, id: &str) {
            self.claims.insert(id.to_owned(), Claim { url: id.to_owned(), ..Claim::default() });
        }

        fn configure(&mut self, name: &str, tasks: usize) {
            self.offset += 1;
            self.wanted.retain(|it| it.connector != name);
            let version = self.offset;
            self.wanted.extend((0..tasks).map(|task| Work {
                connector: name.to_owned(),
                task,
                version,
            }));
        }

        fn round(&mut self, elapsed_ms: u64) {
            let (wanted, claims, before) = (&self.wanted, &self.claims, &self.plan);
            let offset = Some(self.offset);
            let plan =
                Round { wanted, offset, claims, before, elapsed_ms, delay_ms: DELAY_MS }.plan();
            // One member may start its share before another has stopped anything.
            let given =
                || plan.shares.iter().flat_map(|(id, it)| it.works.iter().map(move |it| (id, it)));
            let held =
                || claims.iter().flat_map(|(id, it)| it.works.iter().map(move |it| (id, it)));
            for (id, work) in given() {
                for (other, rival) in
                    given().chain(held()).filter(|it| it.1.connector == work.connector)
                {
                    assert_eq!(work.version, rival.version);
                    assert!(id == other || work.task != rival.task, "{work:?} runs twice");
                }
            }
            self.claims.retain(|_, claim| !claim.is_leaving);
            for (id, claim) in &mut self.claims {
                self.stops += claim.works.difference(&plan.shares[id].works).count();
                claim.works = plan.shares[id].works.clone();
            }
            self.plan = plan;
        }

        fn settle(&mut self, elapsed_ms: u64) {
            self.round(elapsed_ms);
            for _ in 0..2 {
                if !self.plan.stopping.is_empty() {
                    self.round(0);
                }
            }
            assert!(self.plan.stopping.is_empty());
        }

        fn loads(&self) -> Vec<usize> {
            self.claims.values().map(|it| it.works.len()).collect()
        }
    }

    #[test]
    fn only_the_tasks_that_move_stop() {
        let mut group = Group::with(&["x", "y"], 6);
        group.join("z");
        group.settle(0);
        assert_eq!((group.loads(), group.stops), (vec![2, 2, 2], 2));
    }

    #[test]
    fn the_tasks_of_a_vanished_worker_wait_for_the_delay() {
        let mut group = Group::with(&["x", "y"], 4);
        group.claims.remove("y");
        group.settle(10 * DELAY_MS);
        group.settle(DELAY_MS - 1);
        assert_eq!(group.loads(), [2]);
        group.settle(1);
        assert_eq!(group.loads(), [4]);
    }

    #[test]
    fn a_worker_that_returns_gets_its_tasks_at_once() {
        let mut group = Group::with(&["x", "y"], 4);
        let before = group.claims.remove("y").unwrap();
        group.settle(0);
        group.join("y");
        group.round(1);
        assert_eq!((&group.claims["y"], group.stops), (&before, 0));
    }

    #[test]
    fn a_worker_that_leaves_hands_over_at_once() {
        let mut group = Group::with(&["x", "y"], 4);
        group
            .claims
            .insert("y".into(), Claim { url: "y".into(), is_leaving: true, ..Claim::default() });
        group.round(0);
        assert_eq!(group.loads(), [4]);
    }

    #[test]
    fn a_leader_that_lags_leaves_newer_tasks_alone() {
        let mut group = Group::with(&["x"], 2);
        let old = group.wanted.clone();
        group.configure("a", 1);
        group.settle(0);
        (group.wanted, group.offset, group.stops) = (old, 1, 0);
        group.join("y");
        group.settle(0);
        assert_eq!((group.loads(), group.stops), (vec![1, 0], 0));
    }

    proptest! {
        #[test]
        fn no_task_runs_twice_and_all_end_up_balanced(
            steps in prop::collection::vec((0..7_u8, 0..4_usize, 0..7_usize), 0..30),
        ) {
            let mut group = Group::default();
            for (kind, which, count) in steps {
                let name = which.to_string();
                match kind {
                    0 | 1 => group.join(&name),
                    2 => drop(group.claims.remove(&name)),
                    3 => drop(group.claims.entry(name).and_modify(|it| it.is_leaving = true)),
                    4 => group.configure(&name, count),
                    _ => group.round(count as u64 * 20),
                }
            }
            group.join("last");
            group.settle(0);
            group.settle(DELAY_MS);
            let loads = group.loads();
            prop_assert_eq!(loads.iter().sum::<usize>(), group.wanted.len());
            prop_assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "{:?}", loads);
            let settled = group.claims.clone();
            group.round(DELAY_MS);
            prop_assert_eq!(group.claims, settled);
        }
    }
}
