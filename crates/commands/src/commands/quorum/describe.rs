//! `headwater quorum describe`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print};
use headwater_client::AdminClient;
use headwater_client::core::admin::QuorumReplica;
use serde::Serialize;
use std::io::{self, Write};

#[derive(Debug, Serialize)]
struct Report {
    leader: i32,
    leader_epoch: i32,
    high_watermark: i64,
    members: Vec<Member>,
}

#[derive(Debug, Serialize)]
struct Member {
    id: i32,
    role: &'static str,
    directory_id: Option<String>,
    log_end: Option<i64>,
    /// Committed entries that it lacks.
    lag: Option<i64>,
    /// How long ago the leader has heard it.
    silent_ms: Option<i64>,
}

pub async fn run(admin: &AdminClient, format: Format) -> Result<(), Failures> {
    let quorum = admin.describe_quorum().await?;
    // The leader's clock has made all times, and this machine's may differ.
    let now_ms =
        quorum.voters.iter().chain(&quorum.observers).filter_map(|one| one.last_fetch_ms).max();
    let member = |one: &QuorumReplica, role| {
        let log_end = (one.log_end >= 0).then_some(one.log_end);
        Member {
            id: one.id.0,
            role: if one.id == quorum.leader { "leader" } else { role },
            directory_id: (!one.directory.is_zero()).then(|| one.directory.to_string()),
            log_end,
            lag: log_end.map(|end| quorum.high_watermark.saturating_sub(end).max(0)),
            silent_ms: now_ms.zip(one.last_fetch_ms).map(|(now, heard)| now - heard),
        }
    };
    let voters = quorum.voters.iter().map(|one| member(one, "voter"));
    let observers = quorum.observers.iter().map(|one| member(one, "observer"));
    let report = Report {
        leader: quorum.leader.0,
        leader_epoch: quorum.leader_epoch,
        high_watermark: quorum.high_watermark,
        members: voters.chain(observers).collect(),
    };
    print(format, &report, table)
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "leader          {}", report.leader)?;
    writeln!(out, "epoch           {}", report.leader_epoch)?;
    writeln!(out, "high watermark  {}\n", report.high_watermark)?;
    let number = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
    let mut table = Table::new([">NODE", "ROLE", "DIRECTORY-ID", ">LOG-END", ">LAG", ">SILENT-MS"]);
    for one in &report.members {
        table.row([
            one.id.to_string(),
            one.role.to_owned(),
            one.directory_id.clone().unwrap_or_default(),
            number(one.log_end),
            number(one.lag),
            number(one.silent_ms),
        ]);
    }
    table.write(out)
}
