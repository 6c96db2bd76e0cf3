//! Creates topics from their data in the store. No record is copied: the new topics read from the store.

use super::owner::{self, with_force};
use super::{BackupPlan, StoreOwner, explained, request, unsigned};
use crate::iceberg::MODE;
use crate::layout::{LOOK_EVERY, Layout};
use crate::{Error, Status};
use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_protocol::extension::tier::{action, backup_tag};
use headwater_protocol::messages::tier::{TierRequest, TierTopicStatus};
use headwater_types::{BrokerId, ErrorCode, Uuid};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::time::Duration;
use tokio::time::Instant;

/// How long the new partitions may take to answer. Each broker has to notice the take-over first.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// A plan lists so many missing partitions of a topic. Their number comes from the store.
const MISSING_MAX: usize = 10_000;

/// The topics that a restore creates.
#[derive(Clone, Debug, Serialize)]
pub struct RestorePlan {
    /// The store.
    pub url: String,
    /// The cluster that owns it. It is empty if the store names none.
    pub store_cluster_id: String,
    /// Whether that is not this cluster.
    pub needs_take_over: bool,
    /// That owner, unless it is this cluster.
    pub owner: Option<StoreOwner>,
    /// The reason why this cluster cannot use the store now.
    pub store_problem: Option<String>,
    /// Whether a take-over cannot help, because this cluster has used the store and must [`resume`](super::resume()).
    pub needs_resume: bool,
    /// The chosen topics, by name.
    pub topics: Vec<StoredTopic>,
    /// The schemas, committed offsets and other topics that come with them.
    pub backup: BackupPlan,
    /// One broker does all, so that repeated requests cannot overlap.
    #[serde(skip)]
    pub(super) broker: BrokerId,
    #[serde(skip)]
    accepts_problems: bool,
    #[serde(skip)]
    is_forced: bool,
}

/// A topic in the store.
#[derive(Clone, Debug, Serialize)]
pub struct StoredTopic {
    /// Its name.
    pub name: String,
    /// The name of its folder.
    pub tier_id: String,
    /// The topic id that it keeps. A store of release 0.1.2 has none.
    pub topic_id: Option<String>,
    /// `Planned`, `Done` if the cluster uses this data, `Spared` if another topic has the name, or `Failed` if it has a
    /// problem.
    pub status: Status,
    /// Its number of partitions, or 0 if it is spared or has failed.
    pub partitions: i32,
    /// The size of its segments, or 0 unless it is planned.
    pub bytes: u64,
    /// The partitions of a planned topic that have no records in the store. They start empty.
    pub missing_partitions: Vec<i32>,
    /// Names the offsets that a manifest lists, but whose objects the store lacks. The topic is restored without them.
    pub missing_offsets: Vec<String>,
    /// The manifest that is missing or damaged.
    pub problem: Option<String>,
    #[serde(skip)]
    id: Uuid,
}

/// Reads the store's list of topics. Each of `topics` is `NAME` or `NAME/TIER_ID`. It needs ALTER on the cluster, and
/// DESCRIBE on all topics.
///
/// # Errors
/// The store cannot be used. A named topic is not in the store, or another topic has its name. The store has several
/// topics of one name.
pub async fn plan_restore(admin: &AdminClient, topics: &[String]) -> Result<RestorePlan, Error> {
    let own_id = admin.describe_cluster(Default::default()).await?.cluster_id;
    let brokers = Vec::from_iter(Layout::read_brokers(admin).await?.active());
    let broker = brokers.first().copied().unwrap_or(BrokerId(-1));
    let listed = admin.tier(broker, request(action::LIST, &[])).await.map_err(explained)?;
    let existing: BTreeSet<String> =
        admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
    let mut chosen = Vec::new();
    for stored in &listed.topics {
        let mut topic = StoredTopic::of(stored, &existing);
        if !topics.is_empty() && !topic.is_among(topics) {
            continue;
        }
        if matches!(topic.status, Status::Planned | Status::Done) {
            let details = admin.tier(broker, topic.request(action::LIST)).await?.topics;
            let is_it = |one: &&TierTopicStatus| one.name == stored.name && one.tier_id == topic.id;
            match details
                .iter()
                .find(is_it)
                .filter(|one| one.is_in_use || !one.partitions.is_empty())
            {
                Some(details) => topic = StoredTopic::of(details, &existing),
                None => continue,
            }
        }
        chosen.push(topic);
    }
    check_choice(&chosen, topics)?;
    let report = owner::describe(admin, broker).await?;
    let store_problem = report.position.problem.clone();
    let mut plan = RestorePlan {
        url: listed.url.to_string(),
        store_cluster_id: listed.store_cluster_id.to_string(),
        // A new cluster may have the id of the lost one.
        needs_take_over: own_id.as_deref() != Some(&*listed.store_cluster_id)
            || store_problem.is_some(),
        owner: StoreOwner::of(&report),
        needs_resume: report.position.must_resume,
        store_problem,
        topics: chosen,
        backup: BackupPlan::default(),
        broker,
        accepts_problems: false,
        is_forced: false,
    };
    plan.backup = BackupPlan::read(admin, &plan, topics.is_empty(), brokers.len()).await?;
    Ok(plan)
}

fn check_choice(chosen: &[StoredTopic], named: &[String]) -> Result<(), Error> {
    for name in named {
        let fitting: Vec<_> =
            chosen.iter().filter(|it| it.is_among(slice::from_ref(name))).collect();
        let first = fitting.first().ok_or_else(|| Error::NotStored(name.clone()))?;
        if fitting.iter().all(|one| one.status == Status::Spared) {
            return Err(Error::NameInUse(first.name.clone()));
        }
    }
    let mut by_name: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    // A damaged topic may be the one that the user wants.
    for one in chosen.iter().filter(|one| matches!(one.status, Status::Planned | Status::Failed)) {
        let choice = format!("{}/{} ({} bytes)", one.name, one.tier_id, one.bytes);
        by_name.entry(&one.name).or_default().push(choice);
    }
    let ambiguous = by_name.into_values().find(|choices| choices.len() > 1);
    ambiguous.map_or(Ok(()), |choices| Err(Error::SeveralStored(choices)))
}

impl StoredTopic {
    fn of(stored: &TierTopicStatus, existing: &BTreeSet<String>) -> Self {
        let mut problems = stored.partitions.iter().filter_map(|one| one.problem.as_deref());
        let problem = problems.find(|text| !text.is_empty()).map(str::to_owned);
        let status = match (stored.is_in_use, existing.contains(&*stored.name)) {
            (true, _) => Status::Done,
            (false, true) => Status::Spared,
            (false, false) if problem.is_some() => Status::Failed,
            (false, false) => Status::Planned,
        };
        let present = stored.partitions.iter().filter(|one| one.remote_segments > 0);
        let present: BTreeSet<i32> = present.map(|one| one.index).collect();
        let expected = if status == Status::Planned { stored.partition_count } else { 0 };
        let missing = (0..expected).filter(|index| !present.contains(index));
        let sizes = stored.partitions.iter().map(|one| unsigned(one.remote_bytes));
        let topic_id = stored.unknown_tagged_fields.get(backup_tag::TOPIC_ID);
        Self {
            topic_id: topic_id.map(|it| String::from_utf8_lossy(it).into_owned()),
            name: stored.name.to_string(),
            tier_id: stored.tier_id.to_string(),
            status,
            partitions: stored.partition_count,
            bytes: sizes.fold(0, u64::saturating_add),
            missing_partitions: missing.take(MISSING_MAX).collect(),
            missing_offsets: owner::missing(&stored.unknown_tagged_fields),
            problem,
            id: stored.tier_id,
        }
    }

    fn is_among(&self, named: &[String]) -> bool {
        named.iter().any(|one| match one.split_once('/') {
            Some((name, tier_id)) => name == self.name && tier_id == self.tier_id,
            None => *one == self.name,
        })
    }

    fn request(&self, action: i8) -> TierRequest {
        TierRequest { tier_id: self.id, ..request(action, slice::from_ref(&self.name)) }
    }
}

impl RestorePlan {
    /// Lets [`RestorePlan::execute`] leave out the schemas and offsets that have [`BackupPlan::problems`].
    pub fn accept_problems(&mut self) {
        self.accepts_problems = true;
    }

    /// Lets [`RestorePlan::execute`] take the store from an owner that still runs, without a watch. That
    /// [`owner`](RestorePlan::owner) then takes no writes to its tiered topics.
    pub fn force(&mut self) {
        self.is_forced = true;
    }

    /// Restores the schemas, creates the planned topics, waits until each partition answers, and then commits the
    /// offsets. It is safe to repeat. It leaves out the topics with a [`StoredTopic::problem`].
    ///
    /// It needs CREATE on each tiered topic. The schemas need READ and WRITE on the registry's topic, the offsets READ on
    /// the groups and their topics, and each new topic CREATE. It leaves out a part that the caller may not restore, and
    /// returns a warning for it.
    ///
    /// `takes_over` makes this cluster the owner of the whole store, once it has watched that the old cluster is gone.
    /// Without a `replication_factor` the cluster's default counts.
    ///
    /// # Errors
    /// The store belongs to another cluster, and `takes_over` is false, that cluster runs, or no topic is planned. Or
    /// the backup has problems, a topic cannot be created, a partition does not answer, or a group refuses its offsets.
    /// All that came before stays restored.
    pub async fn execute(
        &self,
        admin: &AdminClient,
        takes_over: bool,
        replication_factor: Option<i16>,
    ) -> Result<Vec<String>, Error> {
        let is_planned = self.topics.iter().any(|topic| topic.status == Status::Planned);
        if let Some(problem) =
            self.store_problem.as_ref().filter(|_| self.needs_resume || !is_planned)
        {
            return Err(Error::StoreUnusable(problem.clone()));
        }
        if is_planned && self.needs_take_over && !takes_over {
            return Err(Error::ForeignStore(self.store_cluster_id.clone()));
        }
        if !self.backup.problems.is_empty() && !self.accepts_problems {
            return Err(Error::IncompleteRestore(self.backup.problems.clone()));
        }
        if is_planned && self.needs_take_over && !self.is_forced {
            owner::wait_until_gone(admin, self.broker).await?;
        }
        let mut denied = Vec::new();
        self.backup.restore_schemas(admin, replication_factor, &mut denied).await?;
        // Only the first request takes over, and only as planned. A cluster that becomes the owner later keeps the store.
        let mut takes_over = self.needs_take_over;
        let mut waiting = BTreeMap::new();
        for topic in &self.topics {
            if topic.status == Status::Planned {
                let replication_factor = replication_factor.unwrap_or(-1);
                let mut restore = topic.request(action::RESTORE);
                if self.backup.defers_mode(&topic.name) {
                    restore.unknown_tagged_fields.insert(backup_tag::DEFERRED_CONFIG, MODE.into());
                }
                let restore = TierRequest { takes_over, replication_factor, ..restore };
                admin.tier(self.broker, with_force(restore, self.is_forced)).await?;
                takes_over = false;
            }
            for partition in 0..topic.partitions {
                waiting.insert(PartitionKey::new(&topic.name, partition), OffsetSpec::Earliest);
            }
        }
        let began = Instant::now();
        while !waiting.is_empty() {
            let call = ListOffsets { partitions: waiting.clone(), ..ListOffsets::default() };
            for (key, outcome) in admin.list_offsets(call).await {
                // A caller who may create a topic need not be allowed to see it.
                let denial = ErrorCode::TopicAuthorizationFailed;
                let is_hidden =
                    admin.client().cluster().topic_error(&key.topic) == Some(denial.code());
                match outcome.err().filter(|it| !is_hidden && it.error_code() != Some(denial)) {
                    Some(error) if began.elapsed() >= READY_TIMEOUT => return Err(error.into()),
                    Some(_) => {}
                    None => {
                        waiting.remove(&key);
                    }
                }
            }
            if !waiting.is_empty() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        self.backup.restore_rest(admin, self.broker, replication_factor, &mut denied).await?;
        Ok(denied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::messages::tier::TierPartitionStatus;

    fn stored(name: &str, id: u8) -> StoredTopic {
        let told =
            TierTopicStatus { name: name.into(), tier_id: Uuid([id; 16]), ..Default::default() };
        StoredTopic::of(&told, &["taken".to_owned()].into())
    }

    #[test]
    fn the_plan_names_missing_partitions_and_does_not_choose_past_a_damaged_topic() {
        let topic = |partition_count, index, problem: &str| {
            let problem = Some(problem.into());
            let empty = TierPartitionStatus { index: 2, ..Default::default() };
            let stored =
                TierPartitionStatus { index, problem, remote_segments: 1, ..Default::default() };
            let partitions = vec![stored, empty];
            let told = TierTopicStatus { partition_count, partitions, ..Default::default() };
            StoredTopic::of(&told, &BTreeSet::new())
        };
        let (sparse, damaged) = (topic(3, 1, ""), topic(0, -1, "no manifest"));
        assert_eq!((sparse.status, damaged.status), (Status::Planned, Status::Failed));
        assert_eq!(sparse.missing_partitions, [0, 2]);
        assert!(matches!(check_choice(&[sparse, damaged], &[]), Err(Error::SeveralStored(_))));
    }

    #[test]
    fn a_choice_must_be_stored_free_and_unique() {
        let (first, second) = (stored("a", 0), stored("a", 1));
        let exact = ["a/AAAAAAAAAAAAAAAAAAAAAA".to_owned()];
        assert!(first.is_among(&exact) && !second.is_among(&exact));
        let both = check_choice(&[first.clone(), second], &[]);
        assert!(matches!(both, Err(Error::SeveralStored(choices)) if choices.len() == 2));

        let chosen = [first, stored("taken", 2)];
        assert_eq!(check_choice(&chosen, &[]), Ok(()));
        assert_eq!(check_choice(&chosen, &exact), Ok(()));
        assert_eq!(check_choice(&chosen, &["b".into()]), Err(Error::NotStored("b".into())));
        assert_eq!(check_choice(&chosen, &["taken".into()]), Err(Error::NameInUse("taken".into())));
    }
}
