//! The leader of an ordinary group does the work of a streams group's coordinator.
//!
//! Members and leader exchange the messages of StreamsGroupHeartbeat. All members get equally many tasks, and a task stays where
//! its state is.

use super::layout::{Layout, TaskKey, sources};
use headwater_client::protocol::messages::streams_group_heartbeat::{
    EndpointToPartitions, StreamsGroupHeartbeatRequest as Claim,
    StreamsGroupHeartbeatResponse as Share, Subtopology, TaskIds, TopicPartition,
};
use std::collections::BTreeSet;

pub(crate) type Tasks = BTreeSet<TaskKey>;

pub(crate) fn to_wire(tasks: &Tasks) -> Option<Vec<TaskIds>> {
    let ids = |task: &TaskKey| TaskIds {
        subtopology_id: task.subtopology.to_string().into(),
        partitions: vec![task.partition],
        ..Default::default()
    };
    Some(tasks.iter().map(ids).collect())
}

pub(crate) fn from_wire(all: &Option<Vec<TaskIds>>) -> Tasks {
    all.iter()
        .flatten()
        .flat_map(|ids| {
            ids.partitions.iter().filter_map(|at| TaskKey::parse(&ids.subtopology_id, *at))
        })
        .collect()
}

struct Candidate<'a> {
    claim: &'a Claim,
    was_active: Tasks,
    was_standby: Tasks,
    active: Tasks,
    standby: Tasks,
}

/// One share for each claim, in their order.
pub(crate) fn assign(
    all: &[Subtopology],
    layout: &Layout,
    standbys: usize,
    claims: &[&Claim],
) -> Vec<Share> {
    let candidate = |claim| Candidate {
        claim,
        was_active: from_wire(&claim.active_tasks),
        was_standby: from_wire(&claim.standby_tasks),
        active: Tasks::new(),
        standby: Tasks::new(),
    };
    let mut members: Vec<_> = claims.iter().copied().map(candidate).collect();
    for one in all {
        assign_active(layout.tasks(one).collect(), &mut members);
    }
    for task in all
        .iter()
        .filter(|one| !one.state_changelog_topics.is_empty())
        .flat_map(|one| layout.tasks(one))
    {
        for _ in 0..standbys.min(members.len()) {
            let holders =
                members.iter().filter(|it| it.active.contains(&task) || it.standby.contains(&task));
            let processes: Vec<_> = holders.map(|it| it.claim.process_id.clone()).collect();
            let others = members.iter_mut().filter(|it| !processes.contains(&it.claim.process_id));
            if let Some(member) = others.min_by_key(|it| (it.distance(task), it.standby.len())) {
                member.standby.insert(task);
            }
        }
    }
    let endpoint = |it: &Candidate<'_>| {
        Some(EndpointToPartitions {
            user_endpoint: it.claim.user_endpoint.clone()?,
            active_partitions: partitions(all, layout, &it.active),
            ..Default::default()
        })
    };
    let endpoints: Vec<_> = members.iter().filter_map(endpoint).collect();
    let share = |it: &Candidate<'_>| Share {
        active_tasks: to_wire(&it.active),
        standby_tasks: to_wire(&it.standby),
        partitions_by_user_endpoint: Some(endpoints.clone()),
        ..Default::default()
    };
    members.iter().map(share).collect()
}

/// Shares the tasks of one subtopology.
fn assign_active(mut open: Tasks, members: &mut [Candidate<'_>]) {
    // The members with the least work get the remainder. Among them, those come first that had most of these tasks.
    let mut order: Vec<_> = members.iter_mut().collect();
    order.sort_by_cached_key(|it| (it.active.len(), open.difference(&it.was_active).count()));
    let (tasks, count) = (open.len(), order.len());
    let quotas: Vec<_> = order
        .iter()
        .enumerate()
        .map(|(rank, it)| it.active.len() + tasks / count + usize::from(rank < tasks % count))
        .collect();
    for distance in 0..=2 {
        for (member, quota) in order.iter_mut().zip(&quotas) {
            open.retain(|task| {
                !(member.active.len() < *quota
                    && member.distance(*task) == distance
                    && member.active.insert(*task))
            });
        }
    }
}

impl Candidate<'_> {
    /// 0 for the task's last owner, 1 for its standby, and 2 for a member without its state.
    fn distance(&self, task: TaskKey) -> usize {
        [&self.was_active, &self.was_standby]
            .iter()
            .position(|had| had.contains(&task))
            .unwrap_or(2)
    }
}

/// The partitions that these tasks read.
pub(crate) fn partitions(
    all: &[Subtopology],
    layout: &Layout,
    tasks: &Tasks,
) -> Vec<TopicPartition> {
    let each = all.iter().flat_map(|one| sources(one).map(move |topic| (one, topic))).map(
        |(one, topic)| {
            let own = layout
                .tasks(one)
                .filter(|task| tasks.contains(task) && task.partition < layout.count(topic));
            TopicPartition {
                topic: topic.clone(),
                partitions: own.map(|task| task.partition).collect(),
                ..Default::default()
            }
        },
    );
    each.filter(|it| !it.partitions.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_stay_with_their_state_and_standbys_go_to_other_processes() {
        let all = [Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["in".into()],
            state_changelog_topics: vec![Default::default()],
            ..Default::default()
        }];
        let layout = Layout { counts: [("in".to_owned(), 4)].into(), ..Default::default() };
        let tasks = |all: &[i32]| {
            to_wire(&all.iter().map(|&partition| TaskKey { subtopology: 0, partition }).collect())
        };
        let claim = |process: &str, active, standby| Claim {
            process_id: Some(process.into()),
            active_tasks: tasks(active),
            standby_tasks: tasks(standby),
            ..Default::default()
        };
        let shares = assign(
            &all,
            &layout,
            2,
            &[&claim("a", &[], &[]), &claim("a", &[], &[0]), &claim("b", &[1, 2, 3], &[])],
        );
        let active: Vec<_> = shares.iter().map(|it| it.active_tasks.clone()).collect();
        assert_eq!(active, [tasks(&[3]), tasks(&[0]), tasks(&[1, 2])]);
        let standby: Vec<_> = shares.iter().map(|it| it.standby_tasks.clone()).collect();
        assert_eq!(standby, [tasks(&[1]), tasks(&[2]), tasks(&[0, 3])]);
    }
}
