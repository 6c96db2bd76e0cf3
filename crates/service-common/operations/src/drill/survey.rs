//! Waits until a drill's brokers, partitions and store have settled, and describes its topics.

use super::Topic;
use crate::layout::{LOOK_EVERY, Layout};
use crate::services::ServiceTopics;
use crate::{Error, tier};
use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_tier::DELETED_BY_ORIGINAL;
use headwater_types::topics::INTERNAL_TOPICS;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const FAILED: &str = "failed";

/// The state of a drill at one moment.
#[derive(Default)]
pub(super) struct Survey {
    pub layout: Layout,
    pub store: tier::Status,
    pub problems: BTreeSet<String>,
    /// The topics that a problem names.
    failed: BTreeSet<String>,
    /// The partitions with a running replica that is not in sync yet. Their ends may still rise.
    catching_up: usize,
    /// The start and the end of each partition that has answered.
    ranges: BTreeMap<PartitionKey, (i64, i64)>,
}

impl Survey {
    /// The first survey with only `accepted` problems, or the last one if nothing has improved for the time `wait`.
    pub async fn settled(
        admin: &AdminClient,
        wait: Duration,
        accepted: &BTreeSet<String>,
        is_restored: bool,
    ) -> Result<Self, Error> {
        let (mut fewest, mut improved) = (usize::MAX, Instant::now());
        loop {
            let survey = Self::take(admin, is_restored).await?;
            let left = survey.problems.difference(accepted).count() + survey.catching_up;
            if left < fewest {
                (fewest, improved) = (left, Instant::now());
            }
            if left == 0 || improved.elapsed() >= wait {
                return Ok(survey);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// The store and the offsets count only with `is_restored`.
    pub async fn take(admin: &AdminClient, is_restored: bool) -> Result<Self, Error> {
        let layout = Layout::read_without_controller(admin).await?;
        let store = tier::Status::gather(admin, &Vec::from_iter(layout.active()), &[]).await;
        let mut survey = Self { layout, store, ..Self::default() };
        survey.problems.extend(survey.store.errors.iter().map(Error::to_string));
        let led = survey.check_replicas();
        if is_restored {
            survey.read_ranges(admin, &led).await;
            survey.check_store();
        }
        Ok(survey)
    }

    /// Returns the partitions with a leader.
    fn check_replicas(&mut self) -> Vec<PartitionKey> {
        let layout = &self.layout;
        let (mut led, mut absent) = (Vec::new(), BTreeSet::new());
        let mut leaderless = BTreeMap::<&str, Vec<i32>>::new();
        for (key, one) in &layout.partitions {
            let (active, others): (Vec<_>, Vec<_>) =
                one.replicas.iter().copied().partition(|id| layout.is_active(*id));
            absent.extend(others);
            if one.leader.is_some_and(|id| layout.is_active(id)) {
                self.catching_up += usize::from(!active.iter().all(|id| one.in_sync.contains(id)));
                led.push(key.clone());
            } else {
                leaderless.entry(&key.topic).or_default().push(key.partition);
            }
        }
        for id in absent {
            self.problems
                .insert(format!("broker {id} has replicas, and does not run in the drill"));
        }
        for (topic, partitions) in leaderless {
            self.problems
                .insert(format!("the partitions {partitions:?} of {topic} have no leader"));
            self.failed.insert(topic.to_owned());
        }
        led
    }

    async fn read_ranges(&mut self, admin: &AdminClient, led: &[PartitionKey]) {
        let mut starts = admin.list_offsets(call(led, OffsetSpec::Earliest)).await;
        for (key, end) in admin.list_offsets(call(led, OffsetSpec::Latest)).await {
            let Some(start) = starts.remove(&key) else { continue };
            match start.and_then(|start| Ok(start.offset.zip(end?.offset))) {
                Ok(range) => self.ranges.extend(range.map(|range| (key, range))),
                Err(error) => self.fail(&key, &format!("its offsets cannot be read: {error}")),
            }
        }
    }

    fn check_store(&mut self) {
        let brokers = self.store.brokers.iter().filter_map(|one| one.problem.as_ref());
        self.problems.extend(brokers.map(|text| format!("the store cannot be used: {text}")));
        for one in self.store.partitions.clone() {
            let key = PartitionKey::new(&one.topic, one.partition);
            let Some(&(_, end)) = self.ranges.get(&key) else { continue };
            let problem = one.problem.as_ref().filter(|text| !text.contains(DELETED_BY_ORIGINAL));
            match (problem, one.remote_end) {
                (Some(problem), _) => self.fail(&key, problem),
                (None, None) => self.fail(&key, "its records in the store cannot be read"),
                (None, Some(stored)) if end < stored => {
                    self.fail(&key, &format!("it ends at {end}, and the store at {stored}"));
                }
                (None, Some(_)) => {}
            }
        }
    }

    fn fail(&mut self, key: &PartitionKey, text: &str) {
        self.problems.insert(format!("{}-{}: {text}", key.topic, key.partition));
        self.failed.insert(key.topic.clone());
    }

    pub async fn topics(&self, admin: &AdminClient) -> Vec<Topic> {
        let filled = self.ranges.iter().filter(|(key, (start, end))| {
            start < end && !self.failed.contains(&key.topic) && !is_of_coordinator(&key.topic)
        });
        let filled = Vec::from_iter(filled.map(|(key, _)| key.clone()));
        let newest = admin.list_offsets(call(&filled, OffsetSpec::MaxTimestamp)).await;
        let tiered = BTreeSet::from_iter(self.store.partitions.iter().map(|it| &it.topic));
        let mut topics = BTreeMap::<&str, Topic>::new();
        for key in self.layout.partitions.keys().filter(|key| !is_of_coordinator(&key.topic)) {
            let topic = topics.entry(&key.topic).or_insert_with(|| Topic {
                name: key.topic.clone(),
                is_tiered: tiered.contains(&key.topic),
                ..Topic::default()
            });
            topic.partitions += 1;
            topic.offsets += self.ranges.get(key).map_or(0, |(start, end)| (end - start).max(0));
            let time = newest.get(key).and_then(|it| it.as_ref().ok()?.timestamp);
            topic.newest_ms = topic.newest_ms.max(time);
            topic.status = match topic.offsets {
                _ if self.failed.contains(&key.topic) => FAILED,
                0 => "empty",
                _ => "restored",
            };
        }
        // The drill's own services create their topics if the original had none.
        let services = ServiceTopics::default();
        let is_shown = |it: &Topic| it.status == FAILED || services.kind(&it.name).is_none();
        topics.into_values().filter(is_shown).collect()
    }
}

fn is_of_coordinator(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}

fn call(keys: &[PartitionKey], spec: OffsetSpec) -> ListOffsets {
    let partitions = keys.iter().map(|key| (key.clone(), spec)).collect();
    ListOffsets { partitions, ..ListOffsets::default() }
}
