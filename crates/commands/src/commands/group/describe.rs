//! `headwater group describe`: offsets and lag, once or again and again.

use super::places::ends;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{JsonError, Table, conclude, counted, noted, print, printable};
use crate::time::parse_span_ms;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    GroupDescription, GroupMember, GroupOffsets, ListGroupOffsets, PartitionKey,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// Moves a terminal's cursor home and clears what is behind it.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Describes groups.
#[derive(Debug, Args)]
pub struct Describe {
    /// The groups [default: all]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,

    /// Repeat until Ctrl-C, every 2 seconds or as often as TIME says
    #[arg(
        long,
        value_name = "TIME",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "2s",
        value_parser = parse_span_ms
    )]
    watch: Option<u64>,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    groups: Vec<Group>,
}

#[derive(Debug, Default, Serialize)]
struct Group {
    group: String,
    #[serde(rename = "type")]
    kind: Option<String>,
    state: Option<String>,
    assignor: Option<String>,
    coordinator: Option<i32>,
    members: usize,
    /// Records that the group has not read yet, in the partitions where it has committed something. Null
    /// where it never has: its members then decide where they begin.
    lag: Option<i64>,
    partitions: Vec<Partition>,
    error: Option<JsonError>,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    /// The next offset to read; null where the group has committed none.
    committed: Option<i64>,
    metadata: Option<String>,
    end: Option<i64>,
    lag: Option<i64>,
    member: Option<String>,
    client_id: Option<String>,
    host: Option<String>,
}

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let Some(every_ms) = self.watch else {
            let (report, failures) = self.look(admin).await?;
            return conclude(format, failures, &report, table);
        };
        let clear = format == Format::Table && io::stdout().is_terminal();
        loop {
            // Whatever went wrong is part of the view: the next one may be better.
            let (report, failures) = match self.look(admin).await {
                Ok(seen) => seen,
                Err(Failures::Each(failures)) => (Report::default(), failures),
                Err(other) => return Err(other),
            };
            print(format, &report, |report, out| {
                if clear {
                    out.write_all(CLEAR.as_bytes())?;
                }
                table(report, out)?;
                failures
                    .iter()
                    .try_for_each(|failure| writeln!(out, "{}", printable(&failure.to_string())))
            })?;
            tokio::time::sleep(Duration::from_millis(every_ms)).await;
        }
    }

    /// One view of the groups, and what could not be seen.
    async fn look(&self, admin: &AdminClient) -> Result<(Report, Vec<Failure>), Failures> {
        let mut failures = Vec::new();
        let names = if self.groups.is_empty() {
            let mut names = Vec::new();
            for outcome in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
                match outcome {
                    Ok(groups) => names.extend(groups.into_iter().map(|group| group.group)),
                    Err(error) => failures.push(error.into()),
                }
            }
            names
        } else {
            self.groups.clone()
        };
        let call = ListGroupOffsets { groups: names.clone(), require_stable: false };
        let mut offsets = admin.list_group_offsets(call).await;
        let mut seen = BTreeMap::new();
        for (name, description) in admin.describe_groups(names).await {
            let committed = offsets.remove(&name).unwrap_or_else(|| Ok(GroupOffsets::new()));
            seen.insert(name, description.and_then(|group| Ok((group, committed?))));
        }
        let partitions: BTreeSet<_> = seen
            .values()
            .flatten()
            .flat_map(|(group, committed)| committed.keys().chain(assigned(group)).cloned())
            .collect();
        let ends = ends(admin, &partitions, &mut failures).await;
        let cluster = admin.client().cluster();
        let mut report = Report::default();
        for (name, outcome) in seen {
            let coordinator = cluster.coordinator(&name).map(|broker| broker.0);
            report.groups.push(match outcome {
                Ok((group, committed)) => {
                    Group { coordinator, ..described(group, &committed, &ends) }
                }
                Err(error) => {
                    let error = Some(noted(&mut failures, error));
                    Group { group: name, coordinator, error, ..Default::default() }
                }
            });
        }
        Ok((report, failures))
    }
}

fn assigned(group: &GroupDescription) -> impl Iterator<Item = &PartitionKey> {
    group.members.iter().flat_map(|member| &member.assignment)
}

fn described(
    group: GroupDescription,
    committed: &GroupOffsets,
    ends: &BTreeMap<PartitionKey, i64>,
) -> Group {
    let owners: BTreeMap<&PartitionKey, &GroupMember> = group
        .members
        .iter()
        .flat_map(|member| member.assignment.iter().map(move |key| (key, member)))
        .collect();
    let keys: BTreeSet<&PartitionKey> = committed.keys().chain(owners.keys().copied()).collect();
    let partitions = keys.into_iter().map(|key| {
        let place = committed.get(key);
        let end = ends.get(key).copied();
        let owner = owners.get(key);
        Partition {
            topic: key.topic.clone(),
            partition: key.partition,
            committed: place.map(|place| place.offset),
            metadata: place.map(|place| place.metadata.clone()).filter(|text| !text.is_empty()),
            end,
            // A log that was cut or created anew may end before what was committed.
            lag: end.zip(place).map(|(end, place)| end.saturating_sub(place.offset).max(0)),
            member: owner.map(|member| member.id.clone()),
            client_id: owner.map(|member| member.client_id.clone()),
            host: owner.map(|member| member.host.clone()),
        }
    });
    let partitions: Vec<Partition> = partitions.collect();
    Group {
        kind: Some(group.kind.to_string()),
        state: Some(group.state.to_string()),
        assignor: Some(group.assignor).filter(|name| !name.is_empty()),
        coordinator: None,
        members: group.members.len(),
        lag: partitions.iter().filter_map(|partition| partition.lag).reduce(i64::saturating_add),
        partitions,
        error: None,
        group: group.group,
    }
}

impl Group {
    /// A partition without committed offsets must not pass for one that was read to its end.
    fn lag_text(&self) -> String {
        let unknown = self.partitions.iter().filter(|partition| partition.lag.is_none()).count();
        match self.lag {
            None => "lag unknown".to_owned(),
            Some(lag) if unknown == 0 => format!("lag {lag}"),
            Some(lag) => format!("lag {lag}, unknown in {}", counted(unknown, "partition")),
        }
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    // What went wrong stands on standard error.
    for group in report.groups.iter().filter(|group| group.error.is_none()) {
        let facts = [
            group.kind.clone(),
            group.state.clone(),
            group.assignor.clone(),
            Some(format!("members {}", group.members)),
            Some(group.lag_text()),
            group.coordinator.map(|broker| format!("coordinator {broker}")),
        ];
        let facts: Vec<String> = facts.into_iter().flatten().map(|fact| printable(&fact)).collect();
        writeln!(out, "{}  ({})", printable(&group.group), facts.join(", "))?;
        let headings =
            ["TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", "MEMBER", "CLIENT", "HOST"];
        let mut table = Table::new(headings).indented(2);
        for row in &group.partitions {
            let number = |number: Option<i64>| number.map(|n| n.to_string()).unwrap_or_default();
            let text = |text: &Option<String>| text.clone().unwrap_or_default();
            table.row([
                row.topic.clone(),
                row.partition.to_string(),
                number(row.committed),
                number(row.end),
                number(row.lag),
                text(&row.member),
                text(&row.client_id),
                text(&row.host),
            ]);
        }
        table.write(out)?;
        writeln!(out)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::core::admin::{CommittedOffset, GroupState, GroupType};

    #[test]
    fn lag_is_known_where_both_offsets_are() {
        let key = |partition| PartitionKey::new("t", partition);
        let member = GroupMember {
            id: "m".to_owned(),
            assignment: vec![key(0), key(3)],
            ..Default::default()
        };
        let group = GroupDescription {
            group: "g".to_owned(),
            kind: GroupType::Consumer,
            protocol_type: "consumer".to_owned(),
            state: GroupState::Stable,
            assignor: String::new(),
            epoch: None,
            assignment_epoch: None,
            members: vec![member],
        };
        let committed = [(0, 4), (1, 9), (2, 1)];
        let committed = committed.map(|(at, offset)| (key(at), CommittedOffset::new(offset)));
        let ends = [(key(0), 10), (key(1), 7), (key(3), 5)].into();
        let group = described(group, &committed.into(), &ends);
        let lags: Vec<_> = group.partitions.iter().map(|row| row.lag).collect();
        assert_eq!(lags, [Some(6), Some(0), None, None]);
        assert_eq!(group.lag, Some(6));
        assert_eq!(group.lag_text(), "lag 6, unknown in 2 partitions");
        let owners: Vec<_> = group.partitions.iter().map(|row| row.member.as_deref()).collect();
        assert_eq!(owners, [Some("m"), None, None, Some("m")]);
    }

    #[test]
    fn a_group_that_has_committed_nothing_has_no_lag_that_is_known() {
        let partition = |lag| Partition {
            topic: "t".to_owned(),
            partition: 0,
            committed: None,
            metadata: None,
            end: Some(20),
            lag,
            member: None,
            client_id: None,
            host: None,
        };
        let group = |lag, partitions| Group { lag, partitions, ..Default::default() }.lag_text();
        assert_eq!(group(None, vec![partition(None)]), "lag unknown");
        assert_eq!(group(Some(3), vec![partition(Some(3))]), "lag 3");
    }
}
