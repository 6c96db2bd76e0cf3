//! Finds the cause behind a symptom, so that no remedy tells the operator to start a broker that runs.

use super::checks;
use super::disks::Disk;
use super::findings::Finding;
use super::survey::Survey;
use headwater_protocol::extension::balancer::BalancerState;
use headwater_types::BrokerId;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const FREE_SPACE: &str = "free disk space on";
const RENEW: &str = "replace the certificate of";

impl Survey {
    /// Whether a broker's process has shown that it runs, even if it is fenced.
    pub(super) fn runs(&self, id: BrokerId) -> bool {
        self.has_answered(id) || self.unresponsive.contains(&id)
    }

    pub(super) fn has_answered(&self, id: BrokerId) -> bool {
        self.reports.answered.contains_key(&id) || self.reports.untrusted.contains_key(&id)
    }

    /// The remedy for a symptom that these brokers cause. `usual` applies to those without a known cause.
    pub(super) fn remedy(
        &self,
        brokers: impl IntoIterator<Item = BrokerId>,
        usual: &str,
    ) -> String {
        join_fixes(brokers, |id| self.fix(id), usual)
    }

    /// The same for a symptom of the quorum, which works as long as the nodes can connect and store metadata.
    pub(super) fn quorum_remedy(
        &self,
        nodes: impl IntoIterator<Item = BrokerId>,
        usual: &str,
    ) -> String {
        join_fixes(nodes, |id| self.quorum_fix(id), usual)
    }

    fn quorum_fix(&self, id: BrokerId) -> Option<&'static str> {
        let report = self.reports.answered.get(&id)?;
        if report.disks.iter().any(Disk::is_exhausted) {
            Some(FREE_SPACE)
        } else if report.health.is_metadata_stuck {
            Some("free or repair the metadata disk of")
        } else {
            self.reports.is_locked_out(id).then_some(RENEW)
        }
    }

    fn fix(&self, id: BrokerId) -> Option<&'static str> {
        if self.reports.is_full(id) {
            Some(FREE_SPACE)
        } else if let Some(fix) = self.quorum_fix(id) {
            Some(fix)
        } else if self.reports.untrusted.contains_key(&id) {
            Some(RENEW)
        } else if self.has_failed_log_dir(id) {
            Some("repair the failed log directory of")
        } else if self.unresponsive.contains(&id) {
            Some("check advertised.listeners and the log of")
        } else {
            (self.runs(id) && !self.layout.is_active(id))
                .then_some("check the log, /readyz and the link to the controllers of")
        }
    }

    pub(super) fn has_failed_log_dir(&self, id: BrokerId) -> bool {
        self.failed_folders.iter().any(|folder| folder.starts_with(&format!("{id}:")))
    }

    /// The brokers that have answered on an open connection, but not on a new one.
    pub(super) fn unchecked_brokers(&self) -> Finding {
        let failed = self.reports.failed.iter().filter(|(id, _)| self.layout.is_active(**id));
        checks::BROKER_UNCHECKED
            .finding(failed.map(|(id, error)| format!("{id} ({error})")).collect())
    }

    /// Why the balancer cannot heal or balance. This is advice, because other findings name any harm.
    pub(super) fn balancer_finding(&self) -> Finding {
        let statuses =
            self.reports.answered.iter().filter_map(|(id, report)| match &report.balancer {
                Some(BalancerState::Running(json)) if self.layout.is_active(*id) => {
                    serde_json::from_str::<Value>(json).ok()
                }
                _ => None,
            });
        let is_set = |object: &Value, name: &str| object.get(name) == Some(&Value::Bool(true));
        let mut subjects = Vec::new();
        for status in statuses.filter(|status| is_set(status, "enabled")) {
            let problems = status.get("problems").and_then(Value::as_array).into_iter().flatten();
            let lasting = problems.filter(|problem| is_set(problem, "needs_operator"));
            subjects.extend(lasting.filter_map(|it| Some(it.get("kind")?.as_str()?.to_owned())));
        }
        checks::BALANCER_BLOCKED.finding(subjects)
    }
}

fn join_fixes(
    brokers: impl IntoIterator<Item = BrokerId>,
    fix: impl Fn(BrokerId) -> Option<&'static str>,
    usual: &str,
) -> String {
    let mut by_fix: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
    for id in brokers.into_iter().collect::<BTreeSet<_>>() {
        by_fix.entry(fix(id)).or_default().push(id.to_string());
    }
    let known = by_fix.iter().filter_map(|(fix, ids)| {
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        Some(format!("{} {noun} {}", (*fix)?, ids.join(", ")))
    });
    match known.collect::<Vec<_>>().join("; ") {
        known if known.is_empty() => usual.to_owned(),
        known if by_fix.contains_key(&None) => format!("{known}. For the rest: {usual}"),
        known => known,
    }
}
