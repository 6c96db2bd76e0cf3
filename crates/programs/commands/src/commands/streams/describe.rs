//! `headwater streams describe`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude, joined, printable};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::DescribeStreamsGroups;
use headwater_protocol::messages::streams_group_describe::{
    self as wire, DescribedGroup, TaskIds, TopicInfo,
};
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{self, Write};

/// Describes streams groups.
#[derive(Debug, Args)]
pub struct Describe {
    /// The groups, each an application.id
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    groups: Vec<Group>,
}

#[derive(Debug, Serialize)]
struct Group {
    group: String,
    state: String,
    epoch: i32,
    /// The group is not ready before these exist.
    missing_topics: Vec<String>,
    subtopologies: Vec<Subtopology>,
    members: Vec<Member>,
}

#[derive(Debug, Serialize)]
struct Subtopology {
    id: String,
    source_topics: Vec<String>,
    repartition_topics: Vec<String>,
    changelog_topics: Vec<String>,
}

/// Tasks have the names that Kafka Streams gives them: `SUBTOPOLOGY_PARTITION`.
#[derive(Debug, Serialize)]
struct Member {
    id: String,
    process_id: String,
    client_id: String,
    host: String,
    epoch: i32,
    active: Vec<String>,
    standby: Vec<String>,
    target_active: Vec<String>,
    target_standby: Vec<String>,
}

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let topics = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
        let (mut failures, mut groups) = (Vec::new(), Vec::new());
        for outcome in admin.run(DescribeStreamsGroups { groups: self.groups }).await.into_values()
        {
            match outcome {
                Ok(group) => groups.push(described(group, &topics)),
                Err(error) => failures.push(Failure::from(error)),
            }
        }
        conclude(format, failures, &Report { groups }, |report, out| {
            report.groups.iter().try_for_each(|group| table(group, out))
        })
    }
}

fn described(group: DescribedGroup, existing: &BTreeSet<String>) -> Group {
    let names = |topics: &[TopicInfo]| topics.iter().map(|topic| topic.name.to_string()).collect();
    let subtopology = |one: wire::Subtopology| Subtopology {
        id: one.subtopology_id.to_string(),
        source_topics: one.source_topics.iter().map(ToString::to_string).collect(),
        repartition_topics: names(&one.repartition_source_topics),
        changelog_topics: names(&one.state_changelog_topics),
    };
    let tasks = |all: &[TaskIds]| {
        all.iter()
            .flat_map(|ids| {
                ids.partitions.iter().map(|partition| format!("{}_{partition}", ids.subtopology_id))
            })
            .collect()
    };
    let member = |one: &wire::Member| Member {
        id: one.member_id.to_string(),
        process_id: one.process_id.to_string(),
        client_id: one.client_id.to_string(),
        host: one.client_host.to_string(),
        epoch: one.member_epoch,
        active: tasks(&one.assignment.active_tasks),
        standby: tasks(&one.assignment.standby_tasks),
        target_active: tasks(&one.target_assignment.active_tasks),
        target_standby: tasks(&one.target_assignment.standby_tasks),
    };
    let subtopologies =
        group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let subtopologies: Vec<_> = subtopologies.into_iter().map(subtopology).collect();
    let needed = subtopologies
        .iter()
        .flat_map(|one| [&one.source_topics, &one.repartition_topics, &one.changelog_topics]);
    Group {
        group: group.group_id.to_string(),
        state: group.group_state.to_string(),
        epoch: group.group_epoch,
        missing_topics: needed
            .flatten()
            .filter(|name| !existing.contains(*name))
            .cloned()
            .collect(),
        subtopologies,
        members: group.members.iter().map(member).collect(),
    }
}

fn table(group: &Group, out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "{}  ({}, epoch {})",
        printable(&group.group),
        printable(&group.state),
        group.epoch
    )?;
    if !group.missing_topics.is_empty() {
        writeln!(out, "  missing topics: {}", printable(&joined(&group.missing_topics)))?;
    }
    let mut table =
        Table::new(["SUBTOPOLOGY", "SOURCES", "REPARTITIONED", "CHANGELOGS"]).indented(2);
    for one in &group.subtopologies {
        table.row([
            one.id.clone(),
            joined(&one.source_topics),
            joined(&one.repartition_topics),
            joined(&one.changelog_topics),
        ]);
    }
    table.write(out)?;
    writeln!(out)?;
    let mut table = Table::new(["CLIENT", "HOST", ">EPOCH", "ACTIVE", "STANDBY"]).indented(2);
    for one in &group.members {
        table.row([
            one.client_id.clone(),
            one.host.clone(),
            one.epoch.to_string(),
            joined(&one.active),
            joined(&one.standby),
        ]);
    }
    table.write(out)?;
    writeln!(out)
}
