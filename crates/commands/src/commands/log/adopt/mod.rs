//! `headwater log adopt`.
//!
//! What is adopted is copied aside first, recovered there, takes its name, and is made known last: a
//! crash before that leaves folders that the broker keeps and lists as strays.

mod execute;
mod locks;
mod metadata;
mod plan;

pub use locks::lock;

use self::locks::{lock_for_reading, lock_sources};
use self::metadata::Metadata;
use self::plan::{Found, How, OpenTransaction, TopicPlan, Wanted};
use super::offline::{self, Offline};
use crate::commands::config::parse_pair;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{print, printable};
use crate::progress::{Progress, shown_bytes};
use clap::Args;
use headwater_controller::storage::METADATA_TOPIC;
use headwater_log::Disk;
use headwater_log::check::{
    FolderIdentity, RepairStep, check_journal, find_damaged_files, folder_identity,
};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

/// Takes partitions into a broker's log folder.
///
/// SOURCE is a partition's folder, several of one topic, or a whole log folder that Apache Kafka
/// wrote (also one that crashed), or a partition that was moved aside. The folders are copied; the
/// topic keeps its id. Without --execute it only says what it would do. The broker must be stopped.
#[derive(Debug, Args)]
pub struct Adopt {
    /// Folders of partitions, or log folders
    #[arg(required = true, value_name = "SOURCE")]
    sources: Vec<PathBuf>,

    /// The broker's log folder that they go into
    #[arg(long, value_name = "DIR")]
    data: PathBuf,

    /// The log folder that holds the metadata, where it is another one (metadata.log.dir)
    #[arg(long, value_name = "DIR")]
    metadata_dir: Option<PathBuf>,

    /// Only these topics; by default all but those of the brokers themselves
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// A config for the topics, which their folders do not hold; may be given several times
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

#[derive(Debug, Serialize)]
struct Document {
    executed: bool,
    topics: Vec<TopicRow>,
    /// The sources hold committed offsets of groups, which are not adopted.
    groups_left_behind: bool,
}

#[derive(Debug, Serialize)]
struct TopicRow {
    name: String,
    id: String,
    /// The id is a new one, because the folders name none, or that of a deleted topic.
    new_id: bool,
    partitions: Vec<Row>,
    /// Partitions that are made empty.
    empty: Vec<i32>,
    refused: Vec<String>,
    adopted: bool,
}

#[derive(Debug, Serialize)]
struct Row {
    partition: i32,
    source: String,
    how: &'static str,
    bytes: u64,
    start_offset: i64,
    end_offset: i64,
    steps: Vec<String>,
    open_transactions: Vec<OpenTransaction>,
}

impl Row {
    fn offsets(&self) -> String {
        match self.end_offset - self.start_offset {
            0 => "no records".to_owned(),
            _ => format!("offsets {}..{}", self.start_offset, self.end_offset - 1),
        }
    }
}

/// Where the topics go.
struct Place {
    disk: Arc<dyn Disk>,
    data: PathBuf,
    metadata: PathBuf,
    identity: FolderIdentity,
}

impl Adopt {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let place = self.place()?;
        let wanted =
            Wanted { topics: &self.topic, groups: self.groups, transactions: self.transactions };
        let Found { mut topics, groups_left } = plan::find(&*place.disk, &self.sources, &wanted)?;
        if topics.is_empty() {
            return Err(Failure::failed("there is no partition to adopt").into());
        }
        let mut _locks = lock_sources(&place, &topics)?;
        refuse_journaled_sources(&place, &topics)?;
        let options = plan::Options {
            fill_missing: self.fill_missing,
            abort_transactions: self.abort_transactions,
            has_coordinator: topics.iter().any(|topic| topic.name == plan::TRANSACTIONS_TOPIC),
        };
        for topic in &mut topics {
            let mut configs: BTreeMap<_, _> = plan::configs_of(&topic.name).into_iter().collect();
            configs.extend(self.config.iter().cloned());
            topic.config = configs.into_iter().collect();
            topic.look(&place, options)?;
        }
        plan::reserve_producer_ids(&mut topics);
        let mut offline = None;
        if self.execute {
            offline = Some(Offline::open(&place.disk, &place.data)?);
        } else {
            _locks.extend(lock_for_reading(&*place.disk, &place.data)?);
        }
        if place.metadata != place.data {
            _locks.extend(match self.execute {
                true => Some(lock(&*place.disk, &place.metadata)?),
                false => lock_for_reading(&*place.disk, &place.metadata)?,
            });
        }
        let mut outcome = check_metadata(&place, &mut topics);
        let refused = topics.iter().any(|topic| !topic.refused.is_empty());
        if let Some(mut offline) = offline {
            if !refused && outcome.is_ok() {
                outcome = execute::execute(&place, &mut offline, &mut topics);
            }
            // Also where nothing came of it, the folder is left as it was found.
            offline.close()?;
        }
        let topics = topics.iter().map(TopicRow::from).collect();
        let executed = self.execute && !refused && outcome.is_ok();
        let document = Document { executed, topics, groups_left_behind: groups_left };
        let printed = print(format, &document, table);
        outcome?;
        match refused {
            true => Err(Failure::failed("nothing was adopted").into()),
            false => printed,
        }
    }

    /// Sees that a broker has run where the topics shall go.
    fn place(&self) -> Result<Place, Failure> {
        let disk = offline::disk()?;
        let never = |what: String| {
            Failure::failed(what).with_remedy(
                "start the broker on it once and stop it; where metadata.log.dir is another \
                 folder, give --metadata-dir",
            )
        };
        let data = self.data.clone();
        let identity = folder_identity(&*disk, &data).map_err(Failure::failed)?;
        let identity = identity
            .ok_or_else(|| never(format!("{}: no broker has ever run on it", data.display())))?;
        let metadata = self.metadata_dir.clone().unwrap_or_else(|| data.clone());
        let folder = metadata.join(format!("{METADATA_TOPIC}-0"));
        let entries = disk.list(&folder).unwrap_or_default();
        if entries.iter().any(|entry| entry.name == "quorum-state") {
            let text = format!("{} is Apache Kafka's own controller's", folder.display());
            return Err(Failure::failed(text));
        }
        if !entries.iter().any(|entry| entry.name.ends_with(".log")) {
            return Err(never(format!("{} holds no metadata", metadata.display())));
        }
        Ok(Place { disk, data, metadata, identity })
    }
}

/// Only the partitions' folders are adopted, so they must hold all records.
fn refuse_journaled_sources(place: &Place, topics: &[TopicPlan]) -> Result<(), Failure> {
    for folder in plan::source_folders(topics) {
        if let Some(damage) =
            find_damaged_files(&*place.disk, &folder).map_err(Failure::failed)?.pop()
        {
            return Err(Failure::failed(damage)
                .with_remedy("to accept that, run `headwater log recover` on the folder"));
        }
        let journal = check_journal(&*place.disk, &folder).map_err(Failure::failed)?;
        let mut sources =
            topics.iter().flat_map(|topic| topic.partitions.values()).map(|one| &one.source);
        if sources.any(|source| {
            source.topic_id.is_some_and(|id| journal.has_records(id, source.partition))
        }) {
            let folder = folder.display();
            let text = format!("{folder} was not stopped cleanly, and its journal holds records");
            let remedy = "run `headwater log recover` on it, or on a copy if it is read-only";
            return Err(Failure::failed(text).with_remedy(remedy));
        }
    }
    Ok(())
}

/// Asks the metadata, on a copy that is thrown away, whether it would take the topics.
fn check_metadata(place: &Place, topics: &mut [TopicPlan]) -> Result<(), Failure> {
    let copy = offline::copy_metadata(&*place.disk, &place.metadata)?;
    let metadata = Metadata::start(&place.disk, copy.path(), &place.identity)?;
    for topic in topics.iter_mut().filter(|topic| topic.refused.is_empty()) {
        if metadata.was_deleted(topic.id) {
            (topic.id, topic.new_id, topic.was_deleted) = (offline::random_id()?, true, true);
        }
        // One after the other: two of them may collide.
        if let Err(error) = metadata.adopt(topic, &place.identity) {
            topic.refused.push(error.to_string());
        }
    }
    metadata.stop()
}

impl From<&TopicPlan> for TopicRow {
    fn from(topic: &TopicPlan) -> Self {
        Self {
            name: topic.name.clone(),
            id: topic.id.to_string(),
            new_id: topic.new_id,
            partitions: topic
                .partitions
                .values()
                .map(|partition| Row {
                    partition: partition.source.partition.0,
                    source: partition.source.folder.display().to_string(),
                    how: match partition.how {
                        How::Copy => "copy",
                        How::Rename => "rename",
                        How::InPlace => "in-place",
                    },
                    bytes: partition.bytes,
                    start_offset: partition.start,
                    end_offset: partition.end,
                    steps: partition.steps.iter().map(RepairStep::to_string).collect(),
                    open_transactions: partition.open_transactions.clone(),
                })
                .collect(),
            empty: topic.missing.clone(),
            refused: topic.refused.clone(),
            adopted: topic.adopted,
        }
    }
}

fn table(document: &Document, out: &mut dyn Write) -> io::Result<()> {
    for topic in &document.topics {
        let new = if topic.new_id {
            " (a new one: the folders name none, or a deleted topic)"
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
                row.offsets(),
                shown_bytes(row.bytes)
            )?;
            for step in &row.steps {
                writeln!(out, "    {}", printable(step))?;
            }
            for OpenTransaction { producer_id, first_offset, is_kept } in &row.open_transactions {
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
    if document.groups_left_behind {
        writeln!(
            out,
            "The committed offsets of consumer groups stay behind: --groups takes them as well."
        )?;
    }
    let refused = document.topics.iter().any(|topic| !topic.refused.is_empty());
    if document.executed {
        writeln!(out, "adopted; start the broker")
    } else if !refused {
        writeln!(
            out,
            "Configs are not in the folders: unless --config says otherwise the defaults hold, \
             retention.ms among them.\nnothing was done; --execute does it"
        )
    } else {
        Ok(())
    }
}

/// A bar for copying.
fn copying(topics: &[TopicPlan]) -> Progress {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
    Progress::new("adopting", partitions.map(|partition| partition.bytes * 3).sum())
}
