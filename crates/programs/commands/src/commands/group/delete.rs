//! `headwater group delete`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{JsonError, Table, conclude, noted};
use crate::service_state::guard_groups;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::DeleteGroups;
use serde::Serialize;

/// Deletes groups.
#[derive(Debug, Args)]
pub struct Delete {
    /// The groups
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,

    /// Do not ask, even if a service keeps its state in the group
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    groups: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    group: String,
    deleted: bool,
    error: Option<JsonError>,
}

impl Delete {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        if !self.force {
            guard_groups(admin, &self.groups, "Delete that state?").await?;
        }
        let mut failures = Vec::new();
        let mut groups = Vec::new();
        for (group, outcome) in admin.delete_groups(DeleteGroups { groups: self.groups }).await {
            let error = outcome.err().map(|error| noted(&mut failures, error));
            groups.push(Row { group, deleted: error.is_none(), error });
        }
        conclude(format, failures, &Report { groups }, |report, out| {
            let mut table = Table::new(["GROUP", "STATUS"]);
            for row in &report.groups {
                let status = if row.deleted { "deleted" } else { "failed" };
                table.row([row.group.clone(), status.to_owned()]);
            }
            table.write_outcomes(out)
        })
    }
}
