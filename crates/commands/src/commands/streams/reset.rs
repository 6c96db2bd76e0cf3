//! `headwater streams reset` and `delete`. They work for applications of both protocols.

use crate::commands::group::places::places;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, joined, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    AlterGroupOffsets, CommittedOffset, DeleteGroups, DeleteTopics, DescribeStreamsGroups,
    GroupType, ListGroupOffsets, OffsetSpec, PartitionKey, TopicKey, TopicListing,
};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

/// Kafka Streams gives its internal topics the application's id and a hyphen in front, and one of these behind.
const INTERNAL_ENDINGS: [&str; 4] =
    [CHANGELOG, "-repartition", "-subscription-registration-topic", "-subscription-response-topic"];

const CHANGELOG: &str = "-changelog";

/// Resets an application.
#[derive(Debug, Args)]
pub struct Reset {
    #[command(flatten)]
    application: Application,

    /// Read this topic from its beginning; may be given several times [default: all that the application has read]
    #[arg(long, value_name = "TOPIC")]
    input_topic: Vec<String>,
}

/// Deletes an application.
#[derive(Debug, Args)]
pub struct Delete {
    #[command(flatten)]
    application: Application,
}

#[derive(Debug, Args)]
struct Application {
    /// The application.id
    #[arg(value_name = "GROUP")]
    group: String,

    /// Leave the repartition and changelog topics as they are
    #[arg(long)]
    keep_internal_topics: bool,

    /// Of its internal topics, delete only this one; may be given several times
    #[arg(long, value_name = "TOPIC", conflicts_with = "keep_internal_topics")]
    internal_topic: Vec<String>,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    group: String,
    executed: bool,
    deletes_group: bool,
    deleted_topics: Vec<String>,
    offsets: Vec<Offset>,
}

#[derive(Debug, Serialize)]
struct Offset {
    topic: String,
    partition: i32,
    current: Option<i64>,
    new: i64,
}

/// The topics of a stopped application.
struct Topics {
    all: Vec<TopicListing>,
    internal: BTreeSet<String>,
    /// The group's offsets.
    committed: BTreeMap<PartitionKey, CommittedOffset>,
    has_group: bool,
}

impl Reset {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let topics = self.application.topics(admin, &self.input_topic).await?;
        let current = &topics.committed;
        let mut inputs: BTreeSet<_> = self.input_topic.iter().collect();
        if let Some(wrong) =
            inputs.iter().find(|name| topics.all.iter().all(|topic| topic.name != ***name))
        {
            return Err(Failure::failed(format!("topic {wrong} does not exist")).into());
        }
        if inputs.is_empty() {
            inputs.extend(
                current
                    .keys()
                    .map(|key| &key.topic)
                    .filter(|name| !topics.internal.contains(*name)),
            );
        }
        let partitions =
            topics.all.iter().filter(|topic| inputs.contains(&topic.name)).flat_map(|topic| {
                (0..)
                    .take(topic.partitions)
                    .map(|partition| PartitionKey::new(&topic.name, partition))
            });
        let mut failures = Vec::new();
        let starts =
            places(admin, &partitions.collect(), OffsetSpec::Earliest, &mut failures).await;
        Failures::check(failures)?;
        let offsets = starts.into_iter().filter_map(|(key, start)| {
            let current = current.get(&key).map(|committed| committed.offset);
            Some(Offset { current, new: start.offset?, topic: key.topic, partition: key.partition })
        });
        let offsets = Some(offsets.collect());
        self.application.carry_out(admin, format, topics, offsets).await
    }
}

impl Delete {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let topics = self.application.topics(admin, &[]).await?;
        self.application.carry_out(admin, format, topics, None).await
    }
}

impl Application {
    /// The type of the application's group, if there is one. It must have no members.
    async fn stopped_group(&self, admin: &AdminClient) -> Result<Option<GroupType>, Failure> {
        let group = &self.group;
        match admin.describe_groups([group.clone()]).await.into_values().next() {
            Some(Ok(described)) if described.state.is_inactive() => Ok(Some(described.kind)),
            Some(Ok(_)) => {
                let remedy = "stop all instances, and wait until their sessions have ended; `headwater group members` shows them";
                Err(Failure::failed(format!("application {group} still runs")).with_remedy(remedy))
            }
            Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
                Err(error.into())
            }
            Some(Err(_)) | None => Ok(None),
        }
    }

    /// Finds the internal topics of the stopped application. None of its `inputs` is among them.
    async fn topics(&self, admin: &AdminClient, inputs: &[String]) -> Result<Topics, Failures> {
        let (kind, groups) = (self.stopped_group(admin).await?, vec![self.group.clone()]);
        let call = ListGroupOffsets { groups: groups.clone(), require_stable: true };
        let committed = admin
            .list_group_offsets(call)
            .await
            .into_values()
            .next()
            .transpose()?
            .unwrap_or_default();
        let all = admin.list_topics().await?;
        let names = all.iter().map(|topic| topic.name.clone());
        let mut internal: BTreeSet<_> = names
            .filter(|name| {
                is_named_after(name, &self.group)
                    && ends_like_internal(name)
                    && !inputs.contains(name)
            })
            .collect();
        // A group commits no offsets for a changelog, unless the topic is also its input.
        internal.retain(|name| {
            !name.ends_with(CHANGELOG) || committed.keys().all(|key| key.topic != *name)
        });
        if kind == Some(GroupType::Streams) {
            let found = admin
                .run(DescribeStreamsGroups { groups })
                .await
                .into_values()
                .next()
                .transpose()?;
            let parts = found.and_then(|found| found.topology?.subtopologies).unwrap_or_default();
            let named = || {
                parts.iter().flat_map(|one| {
                    one.repartition_source_topics.iter().chain(&one.state_changelog_topics)
                })
            };
            let sources = || parts.iter().flat_map(|one| &one.source_topics);
            internal.retain(|name| {
                named().any(|topic| *topic.name == **name)
                    && sources().all(|source| **source != **name)
            });
        } else if !self.keep_internal_topics && self.internal_topic.is_empty() {
            self.check_unambiguous(admin, &internal).await?;
        }
        if let Some(wrong) = self.internal_topic.iter().find(|name| !internal.contains(*name)) {
            return Err(
                Failure::failed(format!("{wrong} is no internal topic of {}", self.group)).into()
            );
        }
        Ok(Topics { all, internal, committed, has_group: kind.is_some() })
    }

    /// The name `shop-eu-sums-changelog` fits both `shop` and `shop-eu`, and a classic group does not name its topics.
    async fn check_unambiguous(
        &self,
        admin: &AdminClient,
        internal: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        for listed in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
            for other in
                listed?.iter().map(|other| &other.group).filter(|other| **other != self.group)
            {
                if let Some(name) = internal.iter().find(|name| is_named_after(name, other)) {
                    let remedy = format!(
                        "give --keep-internal-topics, or name each topic to delete with --internal-topic; the candidates are {}",
                        joined(internal)
                    );
                    return Err(Failure::failed(format!(
                        "topic {name} may belong to group {other}"
                    ))
                    .with_remedy(remedy));
                }
            }
        }
        Ok(())
    }

    /// Without `offsets` the group is deleted.
    async fn carry_out(
        &self,
        admin: &AdminClient,
        format: Format,
        topics: Topics,
        offsets: Option<Vec<Offset>>,
    ) -> Result<(), Failures> {
        let report = Report {
            group: self.group.clone(),
            executed: self.execute,
            deletes_group: offsets.is_none() && topics.has_group,
            deleted_topics: topics
                .internal
                .into_iter()
                .filter(|_| !self.keep_internal_topics)
                .filter(|name| self.internal_topic.is_empty() || self.internal_topic.contains(name))
                .collect(),
            offsets: offsets.unwrap_or_default(),
        };
        if !topics.has_group && report.deleted_topics.is_empty() && report.offsets.is_empty() {
            return Err(Failure::failed(format!(
                "application {} has no group and no topics to delete",
                self.group
            ))
            .into());
        }
        if self.execute {
            execute(admin, &report).await?;
        }
        print(format, &report, table)
    }
}

/// The group goes last, so that a command that has failed can be repeated.
async fn execute(admin: &AdminClient, plan: &Report) -> Result<(), Failures> {
    let committed = |one: &Offset| {
        (
            PartitionKey::new(&one.topic, one.partition),
            CommittedOffset { offset: one.new, leader_epoch: None, metadata: String::new() },
        )
    };
    let offsets: BTreeMap<_, _> = plan.offsets.iter().map(committed).collect();
    admin
        .alter_group_offsets(AlterGroupOffsets { group: plan.group.clone(), offsets })
        .await
        .into_values()
        .try_for_each(|outcome| outcome)?;
    let topics = plan.deleted_topics.iter().cloned().map(TopicKey::Name).collect();
    admin
        .delete_topics(DeleteTopics { topics, ..Default::default() })
        .await
        .into_values()
        .try_for_each(|outcome| outcome)?;
    let groups = plan.deletes_group.then(|| plan.group.clone()).into_iter().collect();
    Ok(admin
        .delete_groups(DeleteGroups { groups })
        .await
        .into_values()
        .try_for_each(|outcome| outcome)?)
}

fn is_named_after(name: &str, application: &str) -> bool {
    name.strip_prefix(application).is_some_and(|rest| rest.starts_with('-'))
}

fn ends_like_internal(name: &str) -> bool {
    let is_of_unnamed_join =
        name.contains("-KTABLE-FK-JOIN-SUBSCRIPTION-") && name.ends_with("-topic");
    is_of_unnamed_join || INTERNAL_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(["ACTION", "NAME", ">PARTITION", ">FROM", ">TO"]);
    for one in &report.offsets {
        table.row([
            "reset".to_owned(),
            one.topic.clone(),
            one.partition.to_string(),
            joined(one.current),
            one.new.to_string(),
        ]);
    }
    let topics = report.deleted_topics.iter().map(|name| ("delete-topic", name));
    for (action, name) in
        topics.chain(report.deletes_group.then_some(("delete-group", &report.group)))
    {
        table.row([action, name, "", "", ""].map(str::to_owned));
    }
    table.write(out)?;
    match report.executed {
        true => writeln!(
            out,
            "\nDone. Remove the application's state.dir on each instance before it starts again."
        ),
        false => writeln!(out, "\n{NOT_EXECUTED}"),
    }
}
