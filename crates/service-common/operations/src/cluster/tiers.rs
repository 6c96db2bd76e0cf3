//! The rules of health for tiered storage.

use super::checks;
use super::findings::Finding;
use crate::tier::{BrokerStatus, Status};
use std::collections::BTreeSet;

/// A closed segment that waits longer is late.
const PENDING_MS_MAX: u64 = 15 * 60 * 1_000;

/// A problem of the store explains this one too.
pub fn backup_finding(status: &Status) -> Finding {
    let is_store_up = status.brokers.iter().all(|one| one.problem.is_none());
    checks::TIER_BACKUP
        .finding(status.backup_problem.iter().filter(|_| is_store_up).cloned().collect())
}

pub fn findings(status: &Status) -> [Finding; 6] {
    let failing = status.brokers.iter().filter(|one| one.problem.is_some());
    let failing: BTreeSet<_> = failing.map(|one| Some(one.broker)).collect();
    // A problem of the store explains those of the partitions.
    let others = status.partitions.iter().filter(|one| !failing.contains(&one.leader));
    let others = others.filter(|one| !one.needs_resume);
    let outdated = status.brokers.iter().filter(|one| one.needs_resume);
    let outdated = outdated.filter_map(|one| Some(format!("broker {}", store_problem(one)?)));
    let behind =
        status.partitions.iter().filter(|it| it.needs_resume && !failing.contains(&it.leader));
    let behind = behind.map(|one| format!("{}-{}", one.topic, one.partition));
    let cut = status.partitions.iter().filter(|one| one.cut_segments > 0);
    let late =
        others.clone().filter(|it| it.problem.is_none() && it.pending_age_ms > PENDING_MS_MAX);
    let problems = others
        .filter_map(|it| Some(format!("{}-{} ({})", it.topic, it.partition, it.problem.as_ref()?)));
    let urls: BTreeSet<_> = status.brokers.iter().filter_map(|one| one.url.as_ref()).collect();
    let differing = status.brokers.iter().filter(|_| urls.len() > 1);
    let differing =
        differing.filter_map(|one| Some(format!("{} ({})", one.broker, one.url.as_ref()?)));
    [
        checks::TIER_STORE.finding(
            status
                .brokers
                .iter()
                .filter(|one| !one.needs_resume)
                .filter_map(store_problem)
                .collect(),
        ),
        checks::TIER_URLS.finding(differing.collect()),
        checks::TIER_PARTITION.finding(problems.collect()),
        checks::TIER_UPLOADS_LATE
            .finding(late.map(|one| format!("{}-{}", one.topic, one.partition)).collect()),
        checks::TIER_OUTDATED.finding(outdated.chain(behind).collect()),
        checks::TIER_CUT
            .finding(cut.map(|one| format!("{}-{}", one.topic, one.partition)).collect()),
    ]
}

fn store_problem(status: &BrokerStatus) -> Option<String> {
    let problem = status.problem.as_ref()?.trim_end_matches('.');
    let outlook = status.outlook().map(|text| format!("; {text}")).unwrap_or_default();
    Some(format!("{} ({problem}{outlook})", status.broker))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tier::PartitionStatus;

    #[test]
    fn each_trouble_is_named_once() {
        let broker = |broker, url: &str| BrokerStatus {
            broker,
            url: Some(url.into()),
            seconds_until_full: Some(11_000),
            problem: (broker == 1).then(|| "It is down.".into()),
            needs_resume: false,
        };
        let partition =
            |partition, leader, problem: Option<&str>, pending_age_ms| PartitionStatus {
                topic: "t".into(),
                partition,
                leader: Some(leader),
                problem: problem.map(str::to_owned),
                pending_age_ms,
                ..Default::default()
            };
        let mut status = Status {
            brokers: vec![broker(1, "a"), broker(2, "b")],
            partitions: vec![
                partition(0, 1, Some("down"), u64::MAX),
                partition(1, 2, Some("damaged"), u64::MAX),
                partition(2, 2, None, PENDING_MS_MAX + 1),
                partition(3, 2, None, PENDING_MS_MAX),
            ],
            ..Status::default()
        };
        let store = "1 (It is down; the disks of broker 1 last about 3 h)";
        let told = findings(&status).map(|one| one.subjects.join(","));
        assert_eq!(told, [store, "1 (a),2 (b)", "t-1 (damaged)", "t-2", "", ""]);
        let mut outdated = status.clone();
        outdated.brokers[0].needs_resume = true;
        outdated.partitions[..2].iter_mut().for_each(|one| one.needs_resume = true);
        outdated.partitions[3].cut_segments = 1;
        let told = findings(&outdated).map(|one| one.subjects.join(","));
        assert_eq!(told, ["", "1 (a),2 (b)", "", "t-2", &format!("broker {store},t-1"), "t-3"]);
        status.brokers = vec![broker(2, "b"), BrokerStatus::default()];
        assert!(findings(&status)[1].subjects.is_empty(), "a rolling restart adds the setting");
    }
}
