//! The rules for memory: a warning at 80 % of a budget or of the pool, and a critical finding after a refusal.

use crate::cluster::checks::{self, Check};
use crate::cluster::findings::Finding;
use crate::cluster::reports::Reports;
use crate::report::shown_bytes;
use headwater_protocol::extension::memory::{BudgetMemory, NodeMemory};
use headwater_types::BrokerId;

/// The subjects of one finding, with the steps that free their memory.
#[derive(Default)]
struct Shortages {
    subjects: Vec<String>,
    steps: Vec<String>,
}

/// The findings, some of them without subjects.
pub fn findings(reports: &Reports) -> [Finding; 2] {
    let (mut refused, mut low) = (Shortages::default(), Shortages::default());
    for (&id, report) in &reports.answered {
        let memory = &report.memory;
        for budget in &memory.budgets {
            if budget.has_refused_recently() {
                refused.add(budget_subject(id, budget), budget);
            } else if budget.is_almost_full() {
                low.add(budget_subject(id, budget), budget);
            }
        }
        if memory.is_almost_full()
            && let Some(largest) = memory.budgets.iter().max_by_key(|budget| budget.used_bytes)
        {
            low.add(pool_subject(id, memory, largest), largest);
        }
    }
    [refused.finding(&checks::MEMORY_REFUSED), low.finding(&checks::MEMORY_LOW)]
}

impl Shortages {
    fn add(&mut self, subject: String, budget: &BudgetMemory) {
        self.subjects.push(subject);
        let raise = budget.setting.as_ref().map(|setting| format!("raise {setting}"));
        for step in [release_step(&budget.name).map(str::to_owned), raise].into_iter().flatten() {
            if !self.steps.contains(&step) {
                self.steps.push(step);
            }
        }
    }

    fn finding(self, check: &Check) -> Finding {
        let mut finding = check.finding(self.subjects);
        if !self.steps.is_empty() {
            finding.remedy = format!("{}. Otherwise {}", self.steps.join(", or "), check.remedy);
        }
        finding
    }
}

/// The way to free a budget's memory.
fn release_step(budget: &str) -> Option<&'static str> {
    Some(match budget {
        "groups" | "share_states" | "share_partitions" => {
            "delete unused groups with `headwater group delete`"
        }
        "transactions" => "delete idle transactional ids with `headwater transaction delete`",
        "replicas" => "delete unused topics with `headwater topic delete`",
        "producer_ids" => "let the applications reuse their producers",
        "connections" | "http_connections" => "let the applications open fewer connections",
        "schemas" => "delete unused subjects permanently",
        "connectors" => "delete unused connectors, or lower their tasks.max",
        "sql_catalog" => "drop unused streams, tables and queries",
        "push_queries" | "transient_queries" => "end unused push queries",
        "rest_consumers" => "delete the REST proxy's unused consumers",
        _ => return None,
    })
}

fn budget_subject(id: BrokerId, budget: &BudgetMemory) -> String {
    let mut facts = vec![share(budget.used_bytes, budget.ceiling_bytes)];
    if let (true, Some(ago_s)) = (budget.has_refused_recently(), budget.refused_ago_s) {
        facts.push(format!("last refusal {ago_s} s ago"));
    }
    facts.extend(largest_holder(budget));
    format!("{} on broker {id} ({})", budget.name, facts.join("; "))
}

fn pool_subject(id: BrokerId, memory: &NodeMemory, largest: &BudgetMemory) -> String {
    let mut facts = vec![
        share(memory.pool_used_bytes, memory.pool_bytes),
        format!("largest budget {} with {}", largest.name, shown_bytes(largest.used_bytes)),
    ];
    facts.extend(largest_holder(largest));
    format!("the pool of broker {id} ({})", facts.join("; "))
}

fn share(used_bytes: u64, most_bytes: Option<u64>) -> String {
    match most_bytes {
        Some(most) => format!("{} of {}", shown_bytes(used_bytes), shown_bytes(most)),
        None => shown_bytes(used_bytes),
    }
}

fn largest_holder(budget: &BudgetMemory) -> Option<String> {
    let (name, bytes) = budget.holders.first()?;
    Some(format!("largest holder {name} with {}", shown_bytes(*bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::findings::Severity;
    use headwater_protocol::extension::memory::RECENT_REFUSAL_S;

    const MIB: u64 = 1 << 20;

    fn groups(used_mib: u64, refused_ago_s: Option<u64>) -> BudgetMemory {
        BudgetMemory {
            name: "groups".into(),
            used_bytes: used_mib * MIB,
            ceiling_bytes: Some(100 * MIB),
            refused_ago_s,
            holders: vec![("User:a".into(), MIB)],
            ..BudgetMemory::default()
        }
    }

    fn judge(pool_used_mib: u64, budget: BudgetMemory) -> Vec<Finding> {
        let mut reports = Reports::default();
        reports.answered.entry(BrokerId(1)).or_default().memory = NodeMemory {
            pool_bytes: Some(200 * MIB),
            pool_used_bytes: pool_used_mib * MIB,
            budgets: vec![budget],
            ..NodeMemory::default()
        };
        findings(&reports).into_iter().filter(|it| !it.subjects.is_empty()).collect()
    }

    #[test]
    fn health_warns_at_80_percent_and_fails_while_a_refusal_is_recent() {
        for (pool_used_mib, budget, expected) in [
            (159, groups(79, None), None),
            (159, groups(80, None), Some(Severity::Warning)),
            (160, groups(1, None), Some(Severity::Warning)),
            (1, groups(1, Some(RECENT_REFUSAL_S - 1)), Some(Severity::Critical)),
            (1, groups(1, Some(RECENT_REFUSAL_S)), None),
            (100, BudgetMemory { is_elastic: true, ..groups(100, None) }, None),
        ] {
            let found = judge(pool_used_mib, budget.clone());
            let severities: Vec<_> = found.iter().map(|it| it.severity).collect();
            assert_eq!(severities, Vec::from_iter(expected), "{pool_used_mib} {budget:?}");
        }
    }

    #[test]
    fn a_finding_names_the_budget_its_holder_and_the_fix_and_blocks_no_restart() {
        let set = BudgetMemory { setting: Some("a.b".into()), ..groups(99, Some(7)) };
        let mut found = judge(99, set);
        let subject = "groups on broker 1 (99.0 MiB of 100.0 MiB; last refusal 7 s ago; largest holder \
                       User:a with 1.0 MiB)";
        assert_eq!(found[0].subjects, [subject]);
        assert!(found[0].remedy.contains("`headwater group delete`, or raise a.b"), "{found:?}");
        crate::cluster::health::spare_restarts(&mut found);
        assert_eq!(found[0].severity, Severity::Advice);
    }
}
