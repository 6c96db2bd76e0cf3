//! `headwater mirror pause`, `resume` and `delete`.

use super::Selection;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{counted, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::mirror;
use serde_json::json;

pub async fn pause(admin: &AdminClient, format: Format, chosen: Selection) -> Result<(), Failures> {
    mirror::pause(admin, &chosen.name, &chosen.topics).await?;
    changed(format, &chosen.name, &chosen.topics, "paused")
}

pub async fn resume(
    admin: &AdminClient,
    format: Format,
    chosen: Selection,
) -> Result<(), Failures> {
    mirror::resume(admin, &chosen.name, &chosen.topics).await?;
    changed(format, &chosen.name, &chosen.topics, "resumed")
}

/// Deletes a mirror.
#[derive(Debug, Args)]
pub struct Delete {
    /// The mirror's name
    #[arg(value_name = "NAME")]
    name: String,
}

impl Delete {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        mirror::delete(admin, &self.name).await?;
        changed(format, &self.name, &[], "deleted")
    }
}

/// Prints a change that has no report.
pub(super) fn changed(
    format: Format,
    name: &str,
    topics: &[String],
    verb: &str,
) -> Result<(), Failures> {
    let report = json!({ "name": name, "topics": topics, "status": verb });
    print(format, &report, |_, out| match topics.len() {
        0 => writeln!(out, "Mirror {name} was {verb}."),
        count => writeln!(out, "Mirror {name} was {verb} for {}.", counted(count, "topic")),
    })
}
