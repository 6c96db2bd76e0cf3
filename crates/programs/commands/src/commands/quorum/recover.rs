//! `headwater quorum recover`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{conclude, counted, joined, print};
use clap::Args;
use headwater_offline::quorum::{self, Options, Report};
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

/// Partitions at risk that the text names. JSON has all.
const NAMED_MAX: usize = 20;

/// Recovers a quorum.
#[derive(Debug, Args)]
pub struct Recover {
    /// The survivor's log directory: the first of log.dirs
    folder: PathBuf,

    /// Its metadata.log.dir, if that is another directory
    #[arg(long, value_name = "DIR")]
    metadata_dir: Option<PathBuf>,

    /// Recover without asking; otherwise only a terminal is asked, and a script gets the plan
    #[arg(long)]
    execute: bool,
}

impl Recover {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let options = Options { metadata_dir: self.metadata_dir };
        let plan = quorum::plan(&self.folder, &options)?;
        let (mut report, node) = (plan.report().clone(), plan.report().node);
        // The execution checks by itself.
        if !self.execute
            && let Err(refusal) = plan.check()
        {
            return conclude(format, vec![Failure::from(&refusal)], &report, write_plan);
        }
        let asks = !self.execute && io::stdin().is_terminal() && io::stderr().is_terminal();
        if self.execute || (asks && is_confirmed(&report).map_err(Failure::failed)?) {
            report = plan.execute()?;
        }
        print(format, &report, |report, out| {
            if !asks {
                write_plan(report, out)?;
            }
            match report.recovered {
                true => writeln!(
                    out,
                    "Node {node} is the only voter now. Start it, then the other nodes as they are.\nEach of them compares its metadata with that of node {node}, stops, and names its next step."
                ),
                false => writeln!(out, "The quorum was not changed. --execute recovers it."),
            }
        })
    }
}

fn write_plan(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let Report { cluster_id, node, epoch, log_end, unconfirmed_entries, .. } = report;
    writeln!(out, "cluster        {cluster_id}")?;
    writeln!(out, "survivor       node {node}, with {}", counted(report.topics, "topic"))?;
    writeln!(
        out,
        "metadata log   epoch {epoch}, end {log_end}, unconfirmed entries {unconfirmed_entries}"
    )?;
    if report.lost_entries > 0 {
        writeln!(out, "damage         committed entries that are lost: {}", report.lost_entries)?;
    }
    if !report.other_controllers.is_empty() {
        let asked = joined(&report.other_controllers);
        writeln!(
            out,
            "asked          {asked} (one that cannot be reached from here passes for stopped)"
        )?;
    }
    if !report.members_without_address.is_empty() {
        let unknown = joined(&report.members_without_address);
        writeln!(
            out,
            "not asked      {unknown} (no address is known; make sure that each is stopped)"
        )?;
    }
    writeln!(out, "other members  {}\n", joined(&report.other_members))?;
    writeln!(out, "A recovery may lose:")?;
    writeln!(
        out,
        "- changes of topics, configs and replicas that were decided after entry {log_end}"
    )?;
    writeln!(
        out,
        "- later changes of ACLs, users and tokens: revoked permissions and passwords may work again"
    )?;
    writeln!(out, "- acknowledged records, if a replica has fallen out of sync since then")?;
    let elsewhere = &report.partitions_elsewhere;
    if !elsewhere.is_empty() {
        let (count, named) =
            (counted(elsewhere.len(), "partition"), joined(elsewhere.iter().take(NAMED_MAX)));
        let more = if elsewhere.len() > NAMED_MAX { ",..." } else { "" };
        writeln!(
            out,
            "- {count} without an in-sync replica here, unless another broker returns: {named}{more}"
        )?;
    }
    writeln!(
        out,
        "\nStop all nodes first. Recover one controller: that with the highest epoch, then the highest end.\n"
    )
}

fn is_confirmed(report: &Report) -> io::Result<bool> {
    let mut out = io::stderr().lock();
    write_plan(report, &mut out)?;
    write!(out, "Type yes to make node {} the only voter: ", report.node)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer.trim() == "yes")
}
