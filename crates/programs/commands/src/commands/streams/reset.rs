//! `headwater streams reset` and `delete`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, joined, print};
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::groups::streams::{self, InternalTopics, Plan, Report};
use std::io::{self, Write};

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

    /// Do not ask, even if a service keeps its state in the group
    #[arg(long)]
    force: bool,
}

impl Reset {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let application = &self.application;
        let plan = streams::plan_reset(
            admin,
            &application.group,
            &self.input_topic,
            &application.to_delete(),
        )
        .await?;
        application.carry_out(admin, plan, format).await
    }
}

impl Delete {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let application = &self.application;
        let plan =
            streams::plan_delete(admin, &application.group, &application.to_delete()).await?;
        application.carry_out(admin, plan, format).await
    }
}

impl Application {
    fn to_delete(&self) -> InternalTopics {
        match self.keep_internal_topics || !self.internal_topic.is_empty() {
            true => InternalTopics::Only(self.internal_topic.clone()),
            false => InternalTopics::All,
        }
    }

    async fn carry_out(
        &self,
        admin: &AdminClient,
        plan: Plan,
        format: Format,
    ) -> Result<(), Failures> {
        if self.execute && !self.force {
            let (groups, question) = ([self.group.clone()], "Delete the query's state?");
            crate::service_state::guard_groups(admin, &groups, question).await?;
        }
        let report = if self.execute { plan.execute(admin).await? } else { plan.report().clone() };
        print(format, &report, table)
    }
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
