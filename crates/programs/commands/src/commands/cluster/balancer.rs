//! `headwater cluster balancer`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, counted, joined, print, printable};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::cluster::balancer::{self, BrokerLoad, Move, Preview, Problem, Report};
use serde_json::json;
use std::io::{self, Write};

/// The table shows so many moves of each status. The JSON has more.
const ROWS_MAX: usize = 10;
const UNKNOWN: &str = "unknown";
const SWITCH_ON: &str =
    "`headwater config alter --cluster --set confluent.balancer.enable=true` turns it on";

/// Shows the automatic balancer.
#[derive(Debug, Args)]
pub struct Balancer {
    /// Preview the loss of these brokers; nothing changes
    #[arg(long, value_name = "BROKERS", value_delimiter = ',')]
    lose_broker: Vec<i32>,

    /// Preview the loss of all brokers in this rack; nothing changes
    #[arg(long, value_name = "RACK")]
    lose_rack: Vec<String>,

    /// Mark these brokers as in maintenance: they get no new replicas, and theirs are not rebuilt while they are down
    #[arg(long, value_name = "BROKERS", value_delimiter = ',', conflicts_with_all = ["lose_broker", "lose_rack", "release"])]
    maintenance: Vec<i32>,

    /// Let these brokers take part again, after a maintenance or after they were emptied
    #[arg(long, value_name = "BROKERS", value_delimiter = ',', conflicts_with_all = ["lose_broker", "lose_rack"])]
    release: Vec<i32>,
}

impl Balancer {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        if !self.maintenance.is_empty() || !self.release.is_empty() {
            balancer::set_exclusions(admin, &self.maintenance, &self.release).await?;
            let report = json!({ "maintenance": self.maintenance, "released": self.release });
            return print(format, &report, |_, out| match self.release.is_empty() {
                true => writeln!(out, "In maintenance: {}", joined(&self.maintenance)),
                false => writeln!(out, "Released: {}", joined(&self.release)),
            });
        }
        if self.lose_broker.is_empty() && self.lose_rack.is_empty() {
            return print(format, &balancer::describe(admin).await?, state);
        }
        print(
            format,
            &balancer::preview_loss(admin, &self.lose_broker, &self.lose_rack).await?,
            preview,
        )
    }
}

fn state(Report { state, broker, status, .. }: &Report, out: &mut dyn Write) -> io::Result<()> {
    let summary = match *state {
        "off" => return writeln!(out, "The balancer is off. {SWITCH_ON}."),
        "starting" => return writeln!(out, "The balancer is starting."),
        "reporting" => &format!(
            "only reports, and proposes {}. {SWITCH_ON}",
            counted(status.planned_count, "move")
        ),
        "moving" => &format!(
            "has {} running and {} planned",
            counted(status.running_count, "move"),
            status.planned_count
        ),
        "balanced" => "has nothing to do",
        other => &format!("is {other}"),
    };
    writeln!(out, "The balancer on broker {} {summary}.", joined(broker.as_slice()))?;
    problems(&status.problems, out)?;
    status.notes.iter().try_for_each(|note| writeln!(out, "  note: {}", printable(note)))?;
    loads(&status.brokers, out)?;
    moves(
        &[("moving", &status.running), ("planned", &status.planned), ("done", &status.recent)],
        out,
    )
}

fn preview(preview: &Preview, out: &mut dyn Write) -> io::Result<()> {
    let plural = if preview.lost.len() == 1 { "" } else { "s" };
    writeln!(out, "After the loss of broker{plural} {}:", joined(&preview.lost))?;
    let quorum = match preview.keeps_quorum {
        Some(true) => "keeps its majority",
        Some(false) => "loses its majority, so no leader is elected and nothing heals",
        None => UNKNOWN,
    };
    let partitions = |count| counted(count, "partition");
    writeln!(out, "  quorum: {quorum}")?;
    writeln!(out, "  offline: {}", partitions(preview.offline))?;
    writeln!(out, "  below min.insync.replicas: {}", known(preview.under_min_isr, partitions))?;
    writeln!(
        out,
        "  to heal: {}, size {}",
        partitions(preview.planned_count),
        known(preview.bytes, shown_bytes)
    )?;
    problems(&preview.problems, out)?;
    loads(&preview.brokers, out)?;
    moves(&[("planned", &preview.planned)], out)
}

fn known<T>(figure: Option<T>, show: impl Fn(T) -> String) -> String {
    figure.map_or_else(|| UNKNOWN.to_owned(), show)
}

fn problems(problems: &[Problem], out: &mut dyn Write) -> io::Result<()> {
    problems.iter().try_for_each(|one| {
        let label = if one.needs_operator { "blocked" } else { "waiting" };
        writeln!(out, "  {label}: {}", printable(&one.message))
    })
}

fn loads(brokers: &[BrokerLoad], out: &mut dyn Write) -> io::Result<()> {
    if brokers.is_empty() {
        return Ok(());
    }
    let mut table =
        Table::new([">BROKER", ">REPLICAS", ">LEADERS", ">SIZE", ">DISK-LOAD", ">TRAFFIC"]);
    for one in brokers {
        table.row([
            one.id.to_string(),
            one.replicas.to_string(),
            one.leaders.to_string(),
            known(one.bytes, shown_bytes),
            known(one.disk_percent, |percent| format!("{percent}%")),
            known(one.bytes_per_second, |rate| format!("{}/s", shown_bytes(rate))),
        ]);
    }
    writeln!(out)?;
    table.write(out)
}

fn moves(lists: &[(&str, &[Move])], out: &mut dyn Write) -> io::Result<()> {
    if lists.iter().all(|(_, moves)| moves.is_empty()) {
        return Ok(());
    }
    let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", ">BYTES", "STATUS", "REASON"]);
    for &(status, moves) in lists {
        for one in moves.iter().take(ROWS_MAX) {
            table.row([
                one.topic.clone(),
                one.partition.to_string(),
                joined(&one.from),
                joined(&one.to),
                known(one.bytes, shown_bytes),
                status.to_owned(),
                one.purpose().to_owned(),
            ]);
        }
    }
    writeln!(out)?;
    table.write(out)
}
