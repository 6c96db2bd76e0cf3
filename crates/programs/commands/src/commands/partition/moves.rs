//! Shows a plan of reassignments and its progress.

use super::throttle::parse_rate;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, conclude, counted, joined, print, printable};
use crate::progress::shown_bytes;
use crate::remedies::failures_of;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::Status;
use headwater_operations::cluster::balancer;
use headwater_operations::elect::unclean_commands;
use headwater_operations::reassign::{Plan, Report};
use std::io::{self, Write};

/// Whether and how a plan is carried out.
#[derive(Debug, Args)]
pub struct Execution {
    /// Carry the plan out and wait for its end; without this nothing changes
    #[arg(long)]
    pub execute: bool,

    /// Bytes a second that each broker may copy, e.g. 50M
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    throttle: Option<i64>,

    /// Return as soon as the moves have begun
    #[arg(long)]
    no_wait: bool,
}

impl Execution {
    /// Shows the plan, and carries it out if the user has asked for that.
    pub async fn run(
        &self,
        admin: &AdminClient,
        mut plan: Plan,
        format: Format,
    ) -> Result<(), Failures> {
        if let Some(rate) = self.throttle {
            plan = plan.throttled(rate);
        }
        let planned = plan.report();
        if !self.execute {
            return show(format, &planned, Status::Planned);
        }
        if self.no_wait {
            return show(format, &plan.start(admin).await?, Status::Planned);
        }
        if planned.partitions.is_empty() {
            // A drain may still find replicas that arrived before its cordon.
            return show(format, &plan.execute(admin, |_| {}).await?, Status::Planned);
        }
        let (mut told, mut leaderless) = (None, Vec::new());
        let follow = |now: &Report| {
            tell(format, now, &mut told);
            if now.leaderless != leaderless {
                leaderless.clone_from(&now.leaderless);
                advise(now);
            }
        };
        let report = plan.execute(admin, follow).await?;
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            writeln!(out, "\n{} moved.", counted(report.count(Status::Done), "partition"))
        })
    }

    /// Shows the running moves, and cancels them if the user has asked for that.
    pub async fn cancel(
        &self,
        admin: &AdminClient,
        plan: Plan,
        format: Format,
    ) -> Result<(), Failures> {
        if balancer::describe(admin)
            .await
            .is_ok_and(|now| now.status.enabled && now.status.running_count > 0)
        {
            let _ = writeln!(
                io::stderr(),
                "  help: the balancer starts its moves again unless you set confluent.balancer.enable=false"
            );
        }
        let report = if self.execute { plan.cancel(admin).await } else { plan.report() };
        show(format, &report, Status::Moving)
    }
}

/// Prints a report. `--execute` would change its rows with the status `pending`.
fn show(format: Format, report: &Report, pending: Status) -> Result<(), Failures> {
    let outcome = conclude(format, failures_of(&report.errors), report, |report, out| {
        table(report, out)?;
        if report.count(pending) > 0 { writeln!(out, "\n{NOT_EXECUTED}") } else { Ok(()) }
    });
    advise(report);
    outcome
}

/// Names the election that frees the moves without a leader.
fn advise(report: &Report) {
    if report.leaderless.is_empty() {
        return;
    }
    let count = counted(report.leaderless.len(), "partition");
    let mut text = format!("{count} cannot move without a leader. Start the brokers that are down");
    if report.stranded.len() < report.leaderless.len() {
        text += ". If all replicas in sync are lost, see `headwater partition elect --unclean`";
    }
    if !report.stranded.is_empty() {
        text += ". If an only replica is lost for good, begin the moves, and give its records up: ";
        text += &unclean_commands(&report.stranded);
    }
    // Nobody is left to tell if that fails.
    let _ = writeln!(io::stderr(), "  help: {}", printable(&text));
}

/// Prints the table first, and then each change of the progress. Errors are ignored, because the command waits also if
/// nobody reads its output.
fn tell(format: Format, now: &Report, told: &mut Option<String>) {
    let text = progress(now);
    match told {
        _ if format != Format::Table => {}
        None => {
            let _ = print(format, now, table);
            *told = Some(String::new());
        }
        Some(told) if *told != text => {
            let _ = writeln!(io::stderr(), "{text}");
            *told = text;
        }
        Some(_) => {}
    }
}

fn progress(now: &Report) -> String {
    let open = || {
        now.partitions.iter().filter(|row| matches!(row.status, Status::Moving | Status::Planned))
    };
    let partitions = counted(open().count(), "partition");
    let bound = if open().any(|row| row.bytes_left.is_none()) { "at least " } else { "" };
    let bytes = open().filter_map(|row| row.bytes_left).fold(0, u64::saturating_add);
    let mut line = format!("{partitions} and {bound}{} to go", shown_bytes(bytes));
    if let Some(id) = now.brokers_down.first() {
        line += &format!("; broker {id} is down");
    }
    if let Some(key) = now.leaderless.first() {
        line += &format!("; {key} has no leader to copy from");
    }
    line
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.partitions.is_empty() {
        return writeln!(out, "No partition moves.");
    }
    let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", ">TO-COPY", "STATUS"]);
    for row in &report.partitions {
        table.row([
            row.topic.clone(),
            row.partition.to_string(),
            joined(&row.from),
            joined(&row.replicas),
            row.bytes_left.map(shown_bytes).unwrap_or_default(),
            row.status.to_string(),
        ]);
    }
    table.write_outcomes(out)
}
