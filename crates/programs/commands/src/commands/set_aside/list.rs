//! `headwater set-aside list`.

use super::Offline;
use super::sources::{Found, Sources};
use crate::exit::Failures;
use crate::options::Global;
use crate::outages::tell;
use crate::output::{Table, conclude, joined};
use crate::progress::shown_bytes;
use crate::time::{before_now_ms, span};
use clap::Args;
use headwater_protocol::extension::set_aside::{medium, reason};
use serde::Serialize;
use std::io::{self, Write};

#[derive(Debug, Args)]
pub struct List {
    /// Only the records of this topic
    #[arg(long, short, value_name = "TOPIC")]
    topic: Option<String>,

    #[command(flatten)]
    pub(super) offline: Offline,
}

#[derive(Serialize)]
struct Report<'a> {
    items: Vec<Row<'a>>,
}

#[derive(Serialize)]
struct Row<'a> {
    id: &'a str,
    topic: &'a str,
    ranges: Vec<Range>,
    bytes: Option<u64>,
    reason: &'a str,
    medium: &'a str,
    /// Only for a log directory.
    broker: Option<i32>,
    place: &'a str,
    expires_ms: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Range {
    partition: i32,
    first_offset: Option<i64>,
    /// It is exclusive.
    end_offset: Option<i64>,
}

impl List {
    pub(super) async fn run(&self, sources: &Sources, global: &Global) -> Result<(), Failures> {
        let listing = sources.list("", self.topic.as_deref().unwrap_or_default()).await?;
        if listing.is_filtered {
            tell(
                "note: the list covers only the topics that you may read, or with ALTER on the cluster those that you may describe",
            );
        }
        let mut items: Vec<_> = listing.items.iter().map(Row::of).collect();
        items.sort_by_key(|row| (row.topic, row.ranges.first().copied(), row.id));
        let is_complete = listing.failures.is_empty();
        conclude(global.output, listing.failures, &Report { items }, |report, out| {
            match (report.items.is_empty(), is_complete) {
                (true, true) => writeln!(out, "No records were set aside."),
                (true, false) => Ok(()),
                (false, _) => table(&report.items, out),
            }
        })
    }
}

impl<'a> Row<'a> {
    fn of((broker, item): &'a Found) -> Self {
        let known = |number: i64| (number >= 0).then_some(number);
        let ranges = item.ranges.iter().map(|range| Range {
            partition: range.partition,
            first_offset: known(range.first_offset),
            end_offset: known(range.end_offset),
        });
        Self {
            id: &item.id,
            topic: &item.topic,
            ranges: ranges.collect(),
            bytes: item.size_bytes.try_into().ok(),
            reason: &item.reason,
            medium: &item.medium,
            broker: (*item.medium == *medium::DISK).then_some(broker.0),
            place: &item.place,
            expires_ms: known(item.expires_ms),
        }
    }

    fn expiry(&self) -> String {
        match (self.expires_ms, self.medium, self.reason) {
            (Some(at_ms), ..) => {
                let left_ms = at_ms.saturating_sub(before_now_ms(0)).max(0);
                format!("in {}", span(left_ms.unsigned_abs() / 1_000))
            }
            (None, medium::STORE, _) => "by retention".to_owned(),
            (None, _, reason::DAMAGED) => "when in sync".to_owned(),
            (None, _, reason::REPAIRED) => "with replica".to_owned(),
            (None, ..) => "never".to_owned(),
        }
    }
}

fn table(rows: &[Row<'_>], out: &mut dyn Write) -> io::Result<()> {
    let mut table =
        Table::new(["ID", "TOPIC", "PARTITION", "OFFSETS", ">SIZE", "REASON", "EXPIRES", "PLACE"]);
    for row in rows {
        let offsets = row.ranges.iter().filter_map(|range| {
            let (first, end) = range.first_offset.zip(range.end_offset)?;
            (first < end).then(|| format!("{first}..{}", end - 1))
        });
        table.row([
            row.id.to_owned(),
            row.topic.to_owned(),
            joined(row.ranges.iter().map(|range| range.partition)),
            joined(offsets),
            row.bytes.map(shown_bytes).unwrap_or_default(),
            row.reason.to_owned(),
            row.expiry(),
            match (row.broker, row.medium) {
                (Some(broker), _) => format!("{broker}:{}", row.place),
                (None, medium::TOPIC) => medium::TOPIC.to_owned(),
                (None, medium) => format!("{medium}:{}", row.place),
            },
        ]);
    }
    table.write(out)
}
