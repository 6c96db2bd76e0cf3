//! `headwater log adopt`.

use super::watcher::Watcher;
use crate::commands::config::parse_pair;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{conclude, printable};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_offline::adopt::{self, OpenTransaction, Options, Partition, Report};
use std::io::{self, Write};
use std::path::PathBuf;

/// Takes partitions into a broker's log directory.
///
/// SOURCE is a partition's directory, several of one topic, or a whole log directory that Apache Kafka
/// wrote (also one that crashed), or a partition that was moved aside. The directories are copied; the
/// topic keeps its id. Without --execute it only says what it would do. The broker must be stopped.
/// In a cluster the other nodes must run, and the topic gets a new id and one replica.
/// If their controller listener has TLS or SASL, --command-config gives the settings for it.
#[derive(Debug, Args)]
pub struct Adopt {
    /// Directories of partitions, or log directories
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<PathBuf>,

    /// The broker's log directory that they go into
    #[arg(long, value_name = "DIR")]
    data: PathBuf,

    /// The log directory that holds the metadata, where it is another one (metadata.log.dir)
    #[arg(long, value_name = "DIR")]
    metadata_dir: Option<PathBuf>,

    /// Only these topics; by default all but those of the brokers themselves
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// A config for the topics, which their directories do not hold; may be given several times
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = parse_pair)]
    config: Vec<(String, String)>,

    /// Also the consumer groups with their committed offsets (the topic __consumer_offsets)
    #[arg(long)]
    groups: bool,

    /// Also the transactional ids (the topic __transaction_state); the broker then ends their open transactions
    #[arg(long)]
    transactions: bool,

    /// Make partitions that are missing in between, empty
    #[arg(long)]
    fill_missing: bool,

    /// Abort transactions that were open when the other broker stopped
    #[arg(long)]
    abort_transactions: bool,

    /// Do it
    #[arg(long)]
    execute: bool,
}

impl Adopt {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let mut options = Options::new(self.sources, self.data);
        options.metadata_dir = self.metadata_dir;
        options.topics = self.topic;
        options.configs = self.config;
        options.groups = self.groups;
        options.transactions = self.transactions;
        options.fill_missing = self.fill_missing;
        options.abort_transactions = self.abort_transactions;
        options.security = global.client.security.clone();
        let plan = adopt::plan(&options)?;
        let report = match self.execute {
            true => plan.execute(&mut Watcher::new("adopting"))?,
            false => plan.report(),
        };
        let refusal = report.is_refused().then(|| Failure::failed("nothing was adopted"));
        conclude(
            global.output,
            report.error.iter().map(Failure::from).chain(refusal).collect(),
            &report,
            table,
        )
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    for topic in &report.topics {
        let new = if report.has_other_brokers {
            " (a new one, so that other brokers keep their copies)"
        } else if topic.new_id {
            " (a new one: the directories name none, or a deleted topic)"
        } else {
            ""
        };
        writeln!(out, "topic {}, id {}{new}", printable(&topic.name), topic.id)?;
        for row in &topic.partitions {
            writeln!(
                out,
                "  partition {}: {} {}, {}, {}",
                row.partition,
                row.how,
                printable(&row.source),
                offsets(row),
                shown_bytes(row.bytes)
            )?;
            for step in &row.steps {
                writeln!(out, "    {}", printable(step))?;
            }
            for OpenTransaction { producer_id, first_offset, is_kept, .. } in &row.open_transactions
            {
                let verb = if *is_kept { "keep" } else { "abort" };
                writeln!(
                    out,
                    "    {verb} the transaction of producer {producer_id}, open from offset \
                     {first_offset}"
                )?;
            }
        }
        for empty in &topic.empty {
            writeln!(out, "  partition {empty}: is missing, and made empty")?;
        }
        for refused in &topic.refused {
            writeln!(out, "  refused: {}", printable(refused))?;
        }
    }
    if report.groups_left_behind {
        writeln!(
            out,
            "The committed offsets of consumer groups stay behind: --groups takes them as well."
        )?;
    }
    if report.has_other_brokers && !report.is_refused() {
        writeln!(
            out,
            "Each topic gets only these partitions, with one replica: check that no other broker has more partitions \
             or records.\nAfter the start, `headwater partition reassign TOPIC --replication-factor COUNT --execute` \
             adds replicas."
        )?;
    }
    if report.executed {
        writeln!(out, "adopted; start the broker")
    } else if !report.is_refused() && report.error.is_none() {
        writeln!(
            out,
            "Configs are not in the directories: unless --config says otherwise the defaults hold, \
             retention.ms among them.\nnothing was done; --execute does it"
        )
    } else {
        Ok(())
    }
}

fn offsets(row: &Partition) -> String {
    match row.end_offset - row.start_offset {
        0 => "no records".to_owned(),
        _ => format!("offsets {}..{}", row.start_offset, row.end_offset - 1),
    }
}
