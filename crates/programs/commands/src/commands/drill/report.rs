//! Runs the restore in a drill, and prints its report.

use crate::exit::{FAILED, Failures};
use crate::output::{Table, alarming, counted, joined, printable};
use crate::progress::Progress;
use headwater_client::AdminClient;
use headwater_operations::drill::{self, Options, Report};
use std::io::{self, Write};
use std::time::Duration;

/// The table names so many groups, users or connectors. JSON has all.
const NAMES_MAX: usize = 10;

pub async fn restore(
    admin: &AdminClient,
    wait: Duration,
    verifies: bool,
) -> Result<Report, Failures> {
    let (mut bar, mut done) = (None, 0);
    let progress = move |bytes: u64, total: u64| {
        let bar = bar.get_or_insert_with(|| Progress::new("verifying", total));
        bar.add(bytes.saturating_sub(std::mem::replace(&mut done, bytes)));
    };
    Ok(drill::restore(admin, &Options { wait, verifies }, progress).await?)
}

/// The exit code is 1 if something could not be restored.
pub fn outcome(report: &Report) -> Result<(), Failures> {
    if report.problems.is_empty() { Ok(()) } else { Err(Failures::Told(FAILED)) }
}

pub fn write(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut topics = Table::new(["TOPIC", ">PARTITIONS", ">OFFSETS", "NEWEST", "TIERED", "STATUS"]);
    for topic in &report.topics {
        let newest = topic.newest_ms.and_then(|ms| jiff::Timestamp::from_second(ms / 1000).ok());
        topics.row([
            topic.name.clone(),
            topic.partitions.to_string(),
            topic.offsets.to_string(),
            newest.map(|time| time.to_string()).unwrap_or_default(),
            if topic.is_tiered { "yes" } else { "no" }.to_owned(),
            topic.status.to_owned(),
        ]);
    }
    topics.write(out)?;
    let schemas = [counted(report.schema_versions, "version"), counted(report.subjects, "subject")];
    let store = match report.verified_segments {
        Some(count) => counted(count, "sound segment"),
        None if report.topics.iter().any(|topic| topic.is_tiered) => "not verified".to_owned(),
        None => "no tiered topic".to_owned(),
    };
    writeln!(out)?;
    for (label, text) in [
        ("cluster", report.cluster_id.clone()),
        ("brokers", joined(&report.brokers)),
        ("store", store),
        ("schemas", schemas.join(" in ")),
        ("groups", names(&report.groups, "")),
        ("users", names(&report.users, "")),
        ("ACLs", report.acls.map_or_else(|| "no authorizer".to_owned(), |it| it.to_string())),
        ("quotas", report.quotas.to_string()),
        ("mirrors", names(&report.mirrors, "; held until `headwater mirror resume`")),
        ("connectors", names(&report.connectors, "; held until `headwater connector resume`")),
        ("tables", names(&report.tables, "; a drill does not write them")),
    ] {
        writeln!(out, "{label:<12}{}", printable(&text))?;
    }
    writeln!(out)?;
    for (label, texts) in [("warning", &report.warnings), ("problem", &report.problems)] {
        texts.iter().try_for_each(|it| writeln!(out, "{}: {}", alarming(label), printable(it)))?;
    }
    match report.problems.len() {
        0 => writeln!(out, "The drill has passed."),
        count => writeln!(out, "The drill has failed with {}.", counted(count, "problem")),
    }
}

fn names(all: &[String], note: &str) -> String {
    let shown = all.get(..NAMES_MAX).unwrap_or(all).join(", ");
    match all.len() {
        0 => "none".to_owned(),
        1..=NAMES_MAX => format!("{shown}{note}"),
        count => format!("{shown} and {} more{note}", count - NAMES_MAX),
    }
}
