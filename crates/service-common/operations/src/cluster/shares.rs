//! Finds share groups that are held up, or that lose records.

use super::checks;
use super::findings::Finding;
use crate::groups::lag::Deliveries;
use crate::layout::{Layout, PROBE_TIMEOUT};
use headwater_client::AdminClient;
use headwater_client::admin::{DescribeShareGroups, GroupType, ListGroups, PartitionKey};
use headwater_types::ErrorCode;
use tokio::time::timeout;

/// A full window is normal under load. It counts as stalled once a lock is so old, which is half its default duration.
const STALLED_MS: i64 = 15_000;

/// One share group in one partition.
struct Queue {
    group: String,
    key: PartitionKey,
    lag: Option<i64>,
    deliveries: Deliveries,
}

impl Queue {
    fn subject(&self, detail: &str) -> String {
        format!("{} in group {} ({detail})", self.key, self.group)
    }

    fn is_stalled(&self) -> bool {
        self.deliveries.oldest_lock.as_ref().is_some_and(|lock| lock.age_ms >= STALLED_MS)
    }

    /// Describes the partition if members hold its whole window.
    fn full_window(&self) -> Option<String> {
        let deliveries = &self.deliveries;
        let lock = deliveries.oldest_lock.as_ref().filter(|_| deliveries.window_full)?;
        let owner = match lock.client_id.as_ref().zip(lock.host.as_ref()) {
            Some((client, host)) => format!("{client} at {host}"),
            None => format!("member {}", lock.member),
        };
        let lag = self.lag.map_or_else(|| "unknown".to_owned(), |lag| lag.to_string());
        Some(self.subject(&format!(
            "lag {lag}; redeliveries {}; offset {} locked for {} s by {owner}",
            deliveries.redeliveries,
            lock.offset,
            lock.age_ms / 1_000,
        )))
    }
}

/// The findings, some of them without subjects.
pub async fn findings(admin: &AdminClient, layout: &Layout) -> [Finding; 6] {
    // Brokers that cannot filter by type have no share groups. Other findings name a broker that does not answer.
    let (brokers, types) = (layout.active().collect(), vec![GroupType::Share]);
    let call = admin.run(ListGroups { brokers, types, ..Default::default() });
    let listed = timeout(PROBE_TIMEOUT, call).await.unwrap_or_default();
    let names: Vec<String> = listed.into_values().flatten().flatten().map(|it| it.group).collect();
    let reading = async {
        let groups = admin.run(DescribeShareGroups::new(names.clone())).await;
        (groups, admin.list_share_group_offsets(names.clone()).await)
    };
    let (mut groups, mut offsets) = timeout(PROBE_TIMEOUT, reading).await.unwrap_or_default();
    let (mut queues, mut unchecked, mut unreadable) = (Vec::new(), Vec::new(), Vec::new());
    for name in names {
        let Some(Ok(partitions)) = offsets.remove(&name) else {
            unchecked.push(name);
            continue;
        };
        for (key, outcome) in &partitions {
            if outcome.as_ref().is_err_and(|it| it.error_code() == Some(ErrorCode::CorruptMessage))
            {
                unreadable.push(format!("{key} in group {name}"));
            }
        }
        let group = groups.remove(&name).and_then(Result::ok);
        let members = group.map(|it| it.members).unwrap_or_default();
        queues.extend(partitions.into_iter().filter_map(|(key, outcome)| {
            let offset = outcome.ok()?;
            let deliveries = Deliveries::new(offset.progress?, &members);
            Some(Queue { group: name.clone(), key, lag: offset.lag, deliveries })
        }));
    }
    judge(&queues, unchecked, unreadable)
}

fn judge(queues: &[Queue], unchecked: Vec<String>, unreadable: Vec<String>) -> [Finding; 6] {
    let full = |is_stalled: bool| -> Vec<String> {
        let chosen = queues.iter().filter(|it| it.is_stalled() == is_stalled);
        chosen.filter_map(Queue::full_window).collect()
    };
    let blocked = queues
        .iter()
        .filter_map(|it| Some(it.subject(it.deliveries.dead_letter_problem.as_deref()?)));
    let dropping = queues.iter().filter(|it| it.deliveries.dropped > 0);
    let dropping = dropping.map(|it| it.subject(&format!("dropped {}", it.deliveries.dropped)));
    [
        checks::SHARE_STATE_UNREADABLE.finding(unreadable),
        checks::SHARE_STALLED.finding(full(true)),
        checks::SHARE_DEAD_LETTERS_BLOCKED.finding(blocked.collect()),
        checks::SHARE_WINDOW_FULL.finding(full(false)),
        checks::SHARE_RECORDS_DROPPED.finding(dropping.collect()),
        checks::SHARE_GROUPS_UNCHECKED.finding(unchecked),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::admin::GroupMember;
    use headwater_protocol::extension::share::{ShareLock, ShareProgress};

    fn found(progress: ShareProgress) -> Vec<String> {
        let (id, client_id, host) = ("m".to_owned(), "resizer".to_owned(), "/h".to_owned());
        let members = [GroupMember { id, client_id, host, ..Default::default() }];
        let (key, deliveries) = (PartitionKey::new("jobs", 0), Deliveries::new(progress, &members));
        let queue = Queue { group: "g".to_owned(), key, lag: Some(9), deliveries };
        let all = judge(&[queue], Vec::new(), Vec::new())
            .into_iter()
            .filter(|it| !it.subjects.is_empty());
        all.map(|it| format!("{}: {}", it.kind, it.subjects.concat())).collect()
    }

    fn locked(age_ms: i64, member: &str, is_window_full: bool) -> ShareProgress {
        let lock = ShareLock { offset: 7, age_ms, delivery_count: 1, member_id: member.to_owned() };
        let oldest_lock = Some(lock);
        ShareProgress { is_window_full, redeliveries: 2, oldest_lock, ..Default::default() }
    }

    #[test]
    fn only_an_old_lock_in_a_full_window_is_a_stall() {
        assert!(found(locked(60_000, "m", false)).is_empty());
        assert_eq!(
            found(locked(STALLED_MS, "m", true)),
            [
                "share_stalled: jobs-0 in group g (lag 9; redeliveries 2; offset 7 locked for 15 s by resizer at /h)"
            ]
        );
        assert_eq!(
            found(locked(STALLED_MS - 1, "gone", true)),
            [
                "share_window_full: jobs-0 in group g (lag 9; redeliveries 2; offset 7 locked for 14 s by member gone)"
            ]
        );
    }

    #[test]
    fn blocked_dead_letters_and_dropped_records_are_named() {
        let dead_letter_problem = "no topic".to_owned();
        assert_eq!(
            found(ShareProgress { dropped: 3, dead_letter_problem, ..Default::default() }),
            [
                "share_dead_letters_blocked: jobs-0 in group g (no topic)",
                "share_records_dropped: jobs-0 in group g (dropped 3)",
            ]
        );
    }
}
