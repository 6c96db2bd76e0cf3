//! `headwater topic list`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print};
use crate::service_state::{has_column, topic_kinds};
use clap::Args;
use headwater_client::AdminClient;
use serde::Serialize;

/// Lists the topics.
#[derive(Debug, Args)]
pub struct List {
    /// Also list internal topics, e.g. __consumer_offsets
    #[arg(long)]
    internal: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    topics: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    id: Option<String>,
    internal: bool,
    partitions: usize,
    replication_factor: usize,
    /// The service that keeps its state in the topic.
    service: Option<&'static str>,
}

impl List {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let listed = admin.list_topics().await?;
        let names: Vec<String> = listed.iter().map(|topic| topic.name.clone()).collect();
        let kinds = topic_kinds(admin, &names).await;
        let topics = listed
            .into_iter()
            .filter(|topic| self.internal || !topic.internal)
            .map(|topic| Row {
                id: (!topic.id.is_zero()).then(|| topic.id.to_string()),
                service: kinds.get(&topic.name).map(|kind| kind.service_id()),
                name: topic.name,
                internal: topic.internal,
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
            })
            .collect();
        print(format, &Report { topics }, table)
    }
}

fn table(report: &Report, out: &mut dyn std::io::Write) -> std::io::Result<()> {
    // A table drops the cells that have no heading.
    let mut headings = vec!["TOPIC", ">PARTITIONS", ">REPLICAS", "ID"];
    headings.extend(has_column(report.topics.iter().map(|row| row.service)).then_some("SERVICE"));
    let mut table = Table::new(headings);
    for row in &report.topics {
        table.row([
            row.name.clone(),
            row.partitions.to_string(),
            row.replication_factor.to_string(),
            row.id.clone().unwrap_or_default(),
            row.service.unwrap_or_default().to_owned(),
        ]);
    }
    table.write(out)
}
