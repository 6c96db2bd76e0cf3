//! `headwater group members`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{JsonError, Table, conclude, joined, noted, printable};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::{GroupDescription, GroupMember, PartitionKey};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// Shows members.
#[derive(Debug, Args)]
pub struct Members {
    /// The groups
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    groups: Vec<Group>,
}

#[derive(Debug, Default, Serialize)]
struct Group {
    group: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    state: Option<String>,
    epoch: Option<i32>,
    members: Vec<Member>,
    error: Option<JsonError>,
}

#[derive(Debug, Serialize)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    rack: Option<String>,
    epoch: Option<i32>,
    topics: Vec<String>,
    topic_regex: Option<String>,
    /// Partitions by topic.
    assignment: BTreeMap<String, Vec<i32>>,
    /// What the coordinator wants it to have, where it is the one who assigns.
    target: Option<BTreeMap<String, Vec<i32>>>,
}

impl Members {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut failures = Vec::new();
        let mut groups = Vec::new();
        for (name, outcome) in admin.describe_groups(self.groups).await {
            groups.push(match outcome {
                Ok(group) => described(group),
                Err(error) => {
                    let error = Some(noted(&mut failures, error));
                    Group { group: name, error, ..Default::default() }
                }
            });
        }
        conclude(format, failures, &Report { groups }, table)
    }
}

fn described(group: GroupDescription) -> Group {
    let member = |member: GroupMember| Member {
        id: member.id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.host,
        rack: member.rack,
        epoch: member.epoch,
        topics: member.topics,
        topic_regex: member.topic_regex,
        assignment: by_topic(&member.assignment),
        target: member.target.as_deref().map(by_topic),
    };
    Group {
        group: group.group,
        kind: Some(group.kind.to_string()),
        state: Some(group.state.to_string()),
        epoch: group.epoch,
        members: group.members.into_iter().map(member).collect(),
        error: None,
    }
}

fn by_topic(partitions: &[PartitionKey]) -> BTreeMap<String, Vec<i32>> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for key in partitions {
        topics.entry(key.topic.clone()).or_default().push(key.partition);
    }
    topics
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    for group in report.groups.iter().filter(|group| group.error.is_none()) {
        let kind = group.kind.as_deref().unwrap_or_default();
        let state = group.state.as_deref().unwrap_or_default();
        writeln!(out, "{}  ({}, {})", printable(&group.group), printable(kind), printable(state))?;
        let headings = ["MEMBER", "INSTANCE", "CLIENT", "HOST", ">EPOCH", ">COUNT", "PARTITIONS"];
        let mut table = Table::new(headings).indented(2);
        for member in &group.members {
            let count: usize = member.assignment.values().map(Vec::len).sum();
            let topics = member.assignment.iter();
            let partitions =
                topics.map(|(topic, partitions)| format!("{topic}:{}", joined(partitions)));
            table.row([
                member.id.clone(),
                member.instance_id.clone().unwrap_or_default(),
                member.client_id.clone(),
                member.host.clone(),
                member.epoch.map(|epoch| epoch.to_string()).unwrap_or_default(),
                count.to_string(),
                partitions.collect::<Vec<_>>().join(" "),
            ]);
        }
        table.write(out)?;
        writeln!(out)?;
    }
    Ok(())
}
