//! `headwater cluster health`.

use crate::exit::{FAILED, Failures};
use crate::options::Global;
use crate::output::{alarming, print, printable};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::internal::http::ServiceUrl;
use headwater_operations::cluster::health::{self, Finding, Options, Report, Severity};
use headwater_types::BrokerId;
use std::io::{self, Write};
use std::time::Duration;

/// Subjects of a finding that the table names. JSON has all.
const SUBJECTS_SHOWN_MAX: usize = 8;

/// Judges the cluster.
#[derive(Debug, Args)]
pub struct Health {
    /// Judge only whether the cluster stays available without this node
    #[arg(long, value_name = "NODE")]
    before_stop: Option<i32>,

    /// Look again until the answer is good, at most for --timeout
    #[arg(long)]
    wait: bool,

    /// Also ask whether the service at this HOST:PORT or URL is ready; may be repeated
    #[arg(long, value_name = "URL", conflicts_with = "before_stop", value_parser = |url: &str| ServiceUrl::parse(url).map(|it| it.url))]
    service: Vec<String>,

    /// Leave out the mirrors, the registry, Connect, SQL and share groups
    #[arg(long, conflicts_with = "service")]
    brokers_only: bool,
}

impl Health {
    pub async fn run(self, admin: &AdminClient, global: &Global) -> Result<(), Failures> {
        let options = Options {
            before_stop: self.before_stop.map(BrokerId),
            wait: if self.wait { global.timeout } else { Duration::ZERO },
            service_urls: self.service,
            brokers_only: self.brokers_only,
        };
        let report = health::check(admin, &options).await?;
        let printed = print(global.output, &report, table);
        if report.ok { printed } else { Err(Failures::Told(FAILED)) }
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    match (report.before_stop, report.ok) {
        (None, true) if !report.unchecked.is_empty() => {
            let parts = report.unchecked.join(" and the ");
            writeln!(out, "The brokers are healthy, but the health of the {parts} is unknown.")?
        }
        (None, true) => writeln!(out, "The cluster is healthy.")?,
        (None, false) => writeln!(out, "The cluster is {} healthy.", alarming("not"))?,
        (Some(node), true) => writeln!(out, "Node {node} may be stopped.")?,
        (Some(node), false) => {
            writeln!(out, "Node {node} must {} be stopped now.", alarming("not"))?
        }
    }
    for Finding { severity, kind, message, subjects, remedy } in &report.findings {
        let severity = match severity {
            Severity::Critical => alarming("critical"),
            Severity::Warning => "warning".to_owned(),
            _ => "advice".to_owned(),
        };
        let shown: Vec<_> =
            subjects.iter().take(SUBJECTS_SHOWN_MAX).map(|one| printable(one)).collect();
        // These subjects are sentences with a command, so each gets a line.
        let (gap, separator) =
            if *kind == "ineffective_entries" { ("\n  ", "\n  ") } else { (" ", ", ") };
        write!(out, "\n{severity}: {message}:{gap}{}", shown.join(separator))?;
        if subjects.len() > shown.len() {
            write!(out, "{gap}and {} more (`-o json` lists all)", subjects.len() - shown.len())?;
        }
        writeln!(out, "\n  help: {}", printable(remedy))?;
    }
    Ok(())
}
