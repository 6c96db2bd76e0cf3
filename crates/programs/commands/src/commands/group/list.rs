//! `headwater group list`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude};
use crate::service_state::has_column;
use clap::Args;
use clap::builder::PossibleValuesParser;
use headwater_client::AdminClient;
use headwater_client::admin::{GroupState, GroupType};
use headwater_operations::groups::GroupKind;
use serde::Serialize;

/// The states of groups by the names that Kafka's tools use.
const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];

/// Lists groups.
#[derive(Debug, Args)]
pub struct List {
    /// Only groups in this state; may be given several times
    #[arg(long, value_name = "STATE", ignore_case = true, value_parser = PossibleValuesParser::new(STATES))]
    state: Vec<String>,

    /// Only groups of this type; may be given several times
    #[arg(long = "type", value_name = "TYPE", ignore_case = true, value_parser = ["classic", "consumer", "share", "streams"])]
    kind: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    groups: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    group: String,
    #[serde(rename = "type")]
    kind: String,
    state: String,
    protocol_type: String,
    coordinator: i32,
    /// The service that the group belongs to.
    service: Option<&'static str>,
}

impl List {
    /// Lists all groups of one type.
    pub fn of_type(kind: &str) -> Self {
        Self { state: Vec::new(), kind: vec![kind.to_owned()] }
    }

    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let states = self.state.iter().map(|state| GroupState::from_name(state)).collect();
        let types = self.kind.iter().map(|kind| GroupType::from_name(kind)).collect();
        let mut failures = Vec::new();
        let mut groups = Vec::new();
        for (broker, outcome) in admin.list_groups(states, types).await? {
            match outcome {
                Ok(listed) => {
                    groups.extend(listed.into_iter().map(|group| {
                        Row {
                            service: GroupKind::of(&group.group, &group.protocol_type)
                                .map(GroupKind::service_id),
                            group: group.group,
                            kind: group.kind.to_string(),
                            state: group.state.to_string(),
                            protocol_type: group.protocol_type,
                            coordinator: broker.0,
                        }
                    }))
                }
                Err(error) => failures.push(Failure::from(error)),
            }
        }
        groups.sort_by(|one, other| one.group.cmp(&other.group));
        conclude(format, failures, &Report { groups }, |report, out| {
            let mut headings = vec!["GROUP", "TYPE", "STATE", "PROTOCOL", ">COORDINATOR"];
            headings.extend(
                has_column(report.groups.iter().map(|row| row.service)).then_some("SERVICE"),
            );
            let mut table = Table::new(headings);
            for row in &report.groups {
                let texts = [&row.group, &row.kind, &row.state, &row.protocol_type];
                let coordinator = row.coordinator.to_string();
                let service = row.service.unwrap_or_default().to_owned();
                table.row(texts.into_iter().cloned().chain([coordinator, service]));
            }
            table.write(out)
        })
    }
}
