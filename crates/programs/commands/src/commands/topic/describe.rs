//! `headwater topic describe`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, conclude, joined, printable};
use crate::remedies::failures_of;
use crate::time::age;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::topics::{self, Compacted, Options, Partition, Topic};
use std::io::{self, Write};

/// Describes topics.
#[derive(Debug, Args)]
pub struct Describe {
    /// The topics' names [default: every topic that is not internal]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only partitions with fewer replicas in sync than they have
    #[arg(long)]
    under_replicated: bool,

    /// Only partitions without a leader
    #[arg(long)]
    unavailable: bool,

    /// Also where each partition's log begins and ends
    #[arg(long)]
    offsets: bool,
}

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let options = Options {
            under_replicated: self.under_replicated,
            unavailable: self.unavailable,
            offsets: self.offsets,
        };
        let report = topics::describe(admin, &self.topics, &options).await?;
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            report.topics.iter().try_for_each(|topic| table(topic, self.offsets, out))
        })
    }
}

fn table(topic: &Topic, offsets: bool, out: &mut dyn Write) -> io::Result<()> {
    // What went wrong stands on standard error.
    if topic.error.is_some() {
        return Ok(());
    }
    let internal = if topic.internal { "  (internal)" } else { "" };
    writeln!(out, "{}{internal}", topic.name)?;
    if let Some(id) = &topic.id {
        writeln!(out, "  id       {id}")?;
    }
    let configs = topic.configs.iter().map(|(name, value)| match value {
        Some(value) => format!("{name}={}", printable(value)),
        None => format!("{name} (hidden)"),
    });
    for (at, config) in configs.enumerate() {
        writeln!(out, "  {}{config}", if at == 0 { "configs  " } else { "         " })?;
    }
    let pinned: Vec<_> =
        topic.partitions.iter().filter(|it| it.pinned).map(|it| it.partition).collect();
    if !pinned.is_empty() {
        writeln!(out, "  pinned   {}", joined(&pinned))?;
    }
    let mut headings =
        vec![">PARTITION", ">LEADER", ">EPOCH", "REPLICAS", "ISR", "ELR", "LAST-ELR", "OFFLINE"];
    if offsets {
        headings.extend([">EARLIEST", ">LATEST"]);
    }
    let compaction = topic.partitions.iter().any(|partition| partition.compaction.is_some());
    if compaction {
        headings.extend([">DIRTY", ">CLEAN-END", ">CLEAN-AGE"]);
    }
    let mut table = Table::new(headings).indented(2);
    for partition in &topic.partitions {
        let mut cells = row(partition, offsets);
        if compaction {
            cells.extend(partition.compaction.as_ref().map(compaction_cells).unwrap_or_default());
        }
        table.row(cells);
    }
    table.write(out)?;
    writeln!(out)
}

fn row(partition: &Partition, offsets: bool) -> Vec<String> {
    let known = |list: &Option<Vec<i32>>| list.as_ref().map(joined_ids).unwrap_or_default();
    let number = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
    let mut cells = vec![
        partition.partition.to_string(),
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        number(partition.leader_epoch.map(i64::from)),
        joined_ids(&partition.replicas),
        joined_ids(&partition.isr),
        known(&partition.elr),
        known(&partition.last_known_elr),
        joined_ids(&partition.offline_replicas),
    ];
    if offsets {
        let offsets = partition.offsets.as_ref();
        cells.push(number(offsets.and_then(|offsets| offsets.earliest)));
        cells.push(number(offsets.and_then(|offsets| offsets.latest)));
    }
    cells
}

fn compaction_cells(compaction: &Compacted) -> [String; 3] {
    let last = match compaction.last_ms {
        _ if compaction.uncleanable => "failed".to_owned(),
        Some(last_ms) => age(last_ms),
        None => String::new(),
    };
    let dirty = format!("{:.0}%", compaction.dirty_ratio * 100.0);
    [dirty, compaction.clean_end.to_string(), last]
}

fn joined_ids(ids: &Vec<i32>) -> String {
    joined(ids)
}
