//! The rules for a cluster at two sites. If its records are at both sites, its offsets and transactions must be too.

use super::checks;
use super::findings::Finding;
use super::survey::Survey;
use crate::report::commands;
use headwater_types::topics::{INTERNAL_TOPICS, TRANSACTIONS_TOPIC};
use std::collections::{BTreeMap, BTreeSet};

/// Two replicas at each site.
const REPLICAS: usize = 4;

/// More replicas than one site has.
const MINIMUM: usize = 3;

/// Empty unless the brokers are in two racks, and a topic or the defaults ask for both.
pub fn findings(survey: &Survey) -> Vec<Finding> {
    let layout = &survey.layout;
    let racks: BTreeSet<_> = layout.brokers.keys().map(|&id| layout.rack(id)).collect();
    let mut replicas: BTreeMap<&str, usize> = BTreeMap::new();
    for key in layout.partitions.keys() {
        let least = replicas.entry(&key.topic).or_insert(usize::MAX);
        *least = layout.target(key).len().min(*least);
    }
    let topic_spans = |topic: &str| spans(replicas.get(topic), survey.minimums.get(topic));
    let settings_span = |replicas: &str, minimum: &str| {
        spans(survey.settings.get(replicas), survey.settings.get(minimum))
    };
    let is_wanted = settings_span("default.replication.factor", "min.insync.replicas")
        == Some(true)
        || replicas.keys().any(|topic| topic_spans(topic) == Some(true));
    // The operator lowers the minimums on purpose while a site is down.
    let is_whole = layout.active().count() >= layout.brokers.len().max(REPLICAS);
    if racks.len() != 2 || !is_wanted || !is_whole {
        return Vec::new();
    }
    let weak = INTERNAL_TOPICS.into_iter().filter(|topic| topic_spans(topic) == Some(false));
    let short = weak.clone().filter(|topic| replicas.get(topic) < Some(&REPLICAS));
    let grow = short.map(|topic| {
        format!("partition reassign {topic} --replication-factor {REPLICAS} --execute")
    });
    let raise = weak
        .clone()
        .map(|topic| format!("config alter --topic {topic} --set min.insync.replicas={MINIMUM}"));
    let [factor, minimum] =
        ["transaction.state.log.replication.factor", "transaction.state.log.min.isr"];
    let will_be_weak =
        !replicas.contains_key(TRANSACTIONS_TOPIC) && settings_span(factor, minimum) == Some(false);
    vec![
        Finding {
            remedy: format!("run {}", commands(grow.chain(raise), |words| words)),
            ..checks::ONE_SITE_COMMITS.finding(weak.map(str::to_owned).collect())
        },
        Finding {
            remedy: format!("give every node {factor}={REPLICAS} and {minimum}={MINIMUM}"),
            ..checks::ONE_SITE_SETTINGS
                .finding(will_be_weak.then(|| TRANSACTIONS_TOPIC.to_owned()).into_iter().collect())
        },
    ]
}

/// Whether each commit is at both sites. `None` if a number is unknown.
pub fn spans(replicas: Option<&usize>, minimum: Option<&usize>) -> Option<bool> {
    Some(*replicas? >= REPLICAS && *minimum? >= MINIMUM)
}
