//! Shrinks a failing run to a smaller one that still fails.

use crate::plan::Plan;

/// Shrinks a failing plan by removing machines, faults and clients while `fails` still returns true. Shrinking each
/// list in the plan takes at most `tries` runs. `redraw` generates the same kind of plan for a given, smaller machine
/// count.
pub fn shrink_plan(
    plan: &Plan,
    tries: usize,
    redraw: impl Fn(usize) -> Option<Plan>,
    fails: impl Fn(&Plan) -> bool,
) -> Plan {
    let fewer = [1, 3].into_iter().filter(|machines| *machines < plan.machines.len());
    let mut plan = fewer.filter_map(redraw).find(&fails).unwrap_or_else(|| plan.clone());
    shrink_list(&mut plan, |plan| &mut plan.faults, tries, &fails);
    shrink_list(&mut plan, |plan| &mut plan.consumer_programs, tries, &fails);
    shrink_list(&mut plan, |plan| &mut plan.producer_programs, tries, &fails);
    let without_bank = Plan { tellers: 0, ..plan.clone() };
    if plan.tellers > 0 && fails(&without_bank) {
        plan = without_bank;
    }
    shrink_list(&mut plan, |plan| &mut plan.members, tries, &fails);
    shrink_list(&mut plan, |plan| &mut plan.readers, tries, &fails);
    shrink_list(&mut plan, |plan| &mut plan.producers, tries, &fails);
    plan
}

fn shrink_list<T: Clone>(
    plan: &mut Plan,
    list: fn(&mut Plan) -> &mut Vec<T>,
    tries: usize,
    fails: impl Fn(&Plan) -> bool,
) {
    let all = list(plan).clone();
    let kept = needed(&all, tries, |some| {
        *list(plan) = some.to_vec();
        fails(plan)
    });
    *list(plan) = kept;
}

/// Removes the items that are not needed for `fails` to hold. It tries halves first, then ever smaller parts, until
/// nothing more can be removed or it has made `tries` runs.
fn needed<T: Clone>(all: &[T], mut tries: usize, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut kept = all.to_vec();
    let mut size = kept.len().div_ceil(2);
    while size > 0 {
        let mut from = 0;
        let mut left_out = false;
        while from < kept.len() {
            if tries == 0 {
                return kept;
            }
            tries -= 1;
            let end = (from + size).min(kept.len());
            let mut rest = kept.clone();
            rest.drain(from..end);
            if fails(&rest) {
                kept = rest;
                left_out = true;
            } else {
                from = end;
            }
        }
        if size == 1 && !left_out {
            break;
        }
        size = if size == 1 { 1 } else { size.div_ceil(2) };
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{Fault, FaultKind};

    fn faults(count: u64) -> Vec<Fault> {
        (0..count)
            .map(|at| Fault { at, machine: 0, kind: FaultKind::Reset { client: 0 } })
            .collect()
    }

    #[test]
    fn shrinking_removes_machines_faults_and_clients() {
        let plan = Plan::draw_with_machines(1, 5).expect("a plan");
        let redraw = |machines| Plan::draw_with_machines(1, machines).ok();
        let small = shrink_plan(&plan, 100, redraw, |plan| {
            plan.cluster.is_some() && plan.producers.len() > 1
        });
        let left =
            [small.machines.len(), small.faults.len(), small.producers.len(), small.members.len()];
        assert_eq!(left, [3, 0, 2, 0]);
    }

    #[test]
    fn shrinking_keeps_only_the_needed_faults() {
        let wanted = [3, 17];
        let kept = needed(&faults(40), 1_000, |some| {
            wanted.iter().all(|at| some.iter().any(|fault| fault.at == *at))
        });
        let left: Vec<u64> = kept.iter().map(|fault| fault.at).collect();
        assert_eq!(left, wanted);
        assert_eq!(needed(&faults(40), 1_000, |_| true), []);
        assert_eq!(needed(&faults(5), 3, |_| false).len(), 5);
    }

    #[test]
    fn a_calm_plan_gets_no_faults_with_fewer_machines() {
        let calm = |machines| Some(Plan::draw_with_machines(1, machines).ok()?.calm());
        let small = shrink_plan(&calm(5).expect("a plan"), 0, calm, |_| true);
        assert_eq!((small.machines.len(), small.faults.len()), (1, 0));
    }
}
