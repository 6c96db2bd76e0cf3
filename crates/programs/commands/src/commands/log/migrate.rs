//! `headwater log migrate`.

use super::watcher::Watcher;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{conclude, printable};
use crate::progress::shown_bytes;
use crate::words::counted;
use clap::Args;
use headwater_offline::adopt;
use headwater_offline::migrate::{self, Options, Problem, Report};
use std::io::{self, Write};
use std::path::PathBuf;

/// Takes a stopped Apache Kafka cluster into one stopped node.
#[derive(Debug, Args)]
pub struct Migrate {
    /// The log directories of all Kafka brokers, and a metadata.log.dir if it is separate
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<PathBuf>,

    /// The server.properties of a Kafka broker
    #[arg(long, value_name = "FILE")]
    kafka_config: PathBuf,

    /// The server.properties of the node that takes the cluster
    #[arg(long, value_name = "FILE")]
    node_config: PathBuf,

    /// Give up a config or another item that a problem names; may be repeated
    #[arg(long, value_name = "ITEM")]
    without: Vec<String>,

    /// Check only the configs, ACLs, users and quotas; Kafka may be running
    #[arg(long, conflicts_with = "execute")]
    check: bool,

    /// Do it
    #[arg(long)]
    execute: bool,
}

impl Migrate {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let Self { sources, kafka_config, node_config, without, check, execute } = self;
        let options = Options { sources, kafka_config, node_config, without };
        let report = if check {
            migrate::check(&options)?
        } else if execute {
            migrate::plan(&options)?.execute(&mut Watcher::new("migrating"))?
        } else {
            migrate::plan(&options)?.into_report()
        };
        let mut failures = Vec::new();
        if let Some(error) = report.adoption.as_ref().and_then(|one| one.error.as_ref()) {
            let remedy = "remove the cause, empty the node's directories, and begin again";
            failures.push(Failure::from(error).with_remedy(remedy));
        } else if report.is_refused() {
            let remedy = "remove each cause, or give its item up with --without";
            let text = "the migration would lose something, and nothing was changed";
            failures.push(Failure::failed(text).with_remedy(remedy));
        }
        conclude(format, failures, &report, table)
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    writeln!(
        out,
        "Kafka's cluster {} has {} with {}, {}, {}, {} and {}.",
        printable(&report.cluster_id),
        counted(report.topics, "topic"),
        counted(report.partitions, "partition"),
        counted(report.configs, "config"),
        counted(report.acls, "ACL"),
        counted(report.users, "user"),
        counted(report.quotas, "quota"),
    )?;
    for Problem { item, message, accepted } in &report.problems {
        let (kind, message) = (if *accepted { "given up" } else { "problem" }, printable(message));
        match item {
            Some(item) => writeln!(out, "{kind} ({}): {message}", printable(item))?,
            None => writeln!(out, "{kind}: {message}")?,
        }
    }
    match &report.adoption {
        Some(adoption) => write_adoption(adoption, report.is_refused(), out),
        None if report.is_refused() => Ok(()),
        None => writeln!(out, "The check has passed."),
    }
}

fn write_adoption(report: &adopt::Report, is_refused: bool, out: &mut dyn Write) -> io::Result<()> {
    let mut bytes = 0;
    for topic in &report.topics {
        let name = printable(&topic.name);
        for partition in &topic.partitions {
            bytes += partition.bytes;
            for open in &partition.open_transactions {
                let (index, producer) = (partition.partition, open.producer_id);
                writeln!(
                    out,
                    "note: The transaction of producer {producer} stays open in {name}-{index}."
                )?;
            }
        }
        for refused in &topic.refused {
            writeln!(out, "problem: Topic '{name}' is refused: {}", printable(refused))?;
        }
    }
    if report.executed {
        writeln!(out, "Migrated {} of records. Start the node.", shown_bytes(bytes))
    } else if !is_refused && report.error.is_none() {
        writeln!(out, "The node would get {} of records. --execute does it.", shown_bytes(bytes))
    } else {
        Ok(())
    }
}
