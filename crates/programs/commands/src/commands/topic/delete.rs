//! `headwater topic delete`.

use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{JsonError, Table, conclude, noted};
use crate::service_state::guard_deletion;
use clap::Args;
use headwater_client::admin::{DeleteTopics, TopicKey};
use headwater_client::{AdminClient, AdminError};
use headwater_types::topics::{INTERNAL_TOPICS, TRANSACTIONS_TOPIC};
use headwater_types::{ErrorCode, TopicId};
use serde::Serialize;

/// Deletes topics.
#[derive(Debug, Args)]
pub struct Delete {
    /// The topics' names
    #[arg(required_unless_present = "id", value_name = "TOPIC")]
    topics: Vec<String>,

    /// Delete by id instead of name, so that a newer topic of the same name is safe
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    id: Vec<TopicId>,

    /// Succeed if the topic does not exist
    #[arg(long)]
    if_exists: bool,

    /// Also delete internal topics and the services' topics, without a question. Their state is lost
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    topics: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: Option<String>,
    id: Option<String>,
    deleted: bool,
    error: Option<JsonError>,
}

impl Delete {
    pub async fn run(self, admin: &AdminClient, global: &Global) -> Result<(), Failures> {
        if !self.force {
            self.guard_state(admin, global).await?;
        }
        let names = self.topics.into_iter().map(TopicKey::Name);
        let ids = self.id.into_iter().map(TopicKey::Id);
        let call = DeleteTopics { topics: names.chain(ids).collect(), ..Default::default() };
        let mut failures = Vec::new();
        let mut report = Report { topics: Vec::new() };
        for (key, outcome) in admin.delete_topics(call).await {
            let mut row = Row { name: None, id: None, deleted: outcome.is_ok(), error: None };
            match key {
                TopicKey::Name(name) => row.name = Some(name),
                TopicKey::Id(id) => row.id = Some(id.to_string()),
            }
            if let Err(error) = outcome
                && !(self.if_exists && absent(&error))
            {
                row.error = Some(noted(&mut failures, error));
            }
            report.topics.push(row);
        }
        conclude(global.output, failures, &report, table)
    }

    async fn guard_state(&self, admin: &AdminClient, global: &Global) -> Result<(), Failures> {
        let mut names = self.topics.clone();
        if !self.id.is_empty() {
            let all = admin.list_topics().await?.into_iter();
            names.extend(all.filter(|topic| self.id.contains(&topic.id)).map(|topic| topic.name));
        }
        let internal = names.iter().filter(|name| INTERNAL_TOPICS.contains(&name.as_str()));
        let refusal = |name: &String| {
            let held = if name == TRANSACTIONS_TOPIC { "transactions" } else { "groups" };
            Failure::failed(format!(
                "topic {name} holds the state of all {held}: nothing was deleted"
            ))
            .with_remedy("--force deletes an internal topic, and its state is lost")
        };
        Failures::check(internal.map(refusal).collect())?;
        Ok(guard_deletion(admin, global, &names).await?)
    }
}

fn absent(error: &AdminError) -> bool {
    let code = error.error_code();
    matches!(code, Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId))
}

fn table(report: &Report, out: &mut dyn std::io::Write) -> std::io::Result<()> {
    let mut table = Table::new(["TOPIC", "STATUS"]);
    for row in &report.topics {
        let status = match (&row.error, row.deleted) {
            (Some(_), _) => "failed",
            (None, true) => "deleted",
            (None, false) => "absent",
        };
        let name = row.name.as_ref().or(row.id.as_ref()).cloned();
        table.row([name.unwrap_or_default(), status.to_owned()]);
    }
    table.write_outcomes(out)
}
