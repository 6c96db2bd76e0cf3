//! `headwater tier`.

mod repair;

use crate::connect::with_admin;
use crate::exit::{FAILED, Failures};
use crate::options::{Format, Global};
use crate::output::{NOT_EXECUTED, Table, alarming, conclude, counted, print, printable};
use crate::progress::{Progress, shown_bytes};
use crate::remedies::failures_of;
use crate::time::{age, before_now_ms, span};
use clap::{Args, Subcommand};
use headwater_client::AdminClient;
use headwater_operations::Status;
use headwater_operations::tier::{self, RestorePlan, StoreOwner};
use std::io::{self, IsTerminal, Write};

/// The commands for tiered storage. The brokers call the store, so these need no credentials for it.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show each broker's store, and the local and remote part of each partition
    Status(Topics),
    /// Download and check each object in the store
    Verify(Topics),
    /// Create topics from their data in the store; without --execute it only shows a plan
    Restore(Restore),
    /// Let a restored backup continue behind the end of the store, or take the store back; without --execute it only shows a plan
    Resume(repair::Resume),
    /// Copy the cut segments of a partition to a new topic
    RestoreCut(repair::RestoreCut),
}

/// Some tiered topics, or all.
#[derive(Debug, Args)]
pub struct Topics {
    /// Only these topics
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
}

/// Restores topics.
#[derive(Debug, Args)]
pub struct Restore {
    /// Only these topics, as NAME or NAME/TIER_ID
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Make this cluster the owner of the whole store; it is refused while the old cluster runs
    #[arg(long)]
    take_over: bool,

    /// Take the store over even if its owner runs, which stops the writes to that cluster's tiered topics
    #[arg(long, requires = "take_over")]
    force: bool,

    /// Replicas of each partition [default: the cluster's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Go on without the schemas or offsets that the plan names as problems
    #[arg(long)]
    partial: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

/// Carries out one of them.
///
/// # Errors
/// All that went wrong.
pub fn run(global: &Global, command: Command) -> Result<(), Failures> {
    let format = global.output;
    with_admin(global, |admin| async move {
        match command {
            Command::Status(Topics { topics }) => {
                let status = tier::status(&admin, &topics).await?;
                conclude(format, failures_of(&status.errors), &status, write_status)
            }
            Command::Verify(Topics { topics }) => verify(&admin, format, &topics).await,
            Command::Resume(command) => command.run(&admin, format).await,
            Command::RestoreCut(command) => command.run(&admin, format).await,
            Command::Restore(command) => command.run(&admin, format).await,
        }
    })
}

fn write_status(status: &tier::Status, out: &mut dyn Write) -> io::Result<()> {
    let mut brokers = Table::new([">BROKER", "STORE", "STATE"]);
    let mut problems = Vec::new();
    for one in &status.brokers {
        let state = match (&one.problem, &one.url) {
            (Some(_), _) => "failing",
            (None, Some(_)) => "ok",
            (None, None) => "off",
        };
        brokers.row([one.broker.to_string(), one.url.clone().unwrap_or_default(), state.into()]);
        if let Some(problem) = &one.problem {
            problems.push(format!("broker {}: {problem}", one.broker));
            problems.extend(one.outlook());
        }
    }
    problems.extend(status.backup_problem.clone());
    brokers.write(out)?;
    let mut partitions = Table::new([
        "TOPIC",
        ">PARTITION",
        ">LEADER",
        ">START",
        ">LOCAL-START",
        ">REMOTE-END",
        ">REMOTE",
        ">LOCAL",
        ">PENDING",
        ">WAITING",
        ">UNSAVED",
    ]);
    for one in &status.partitions {
        let cell = |number: Option<i64>| number.map(|it| it.to_string()).unwrap_or_default();
        let size =
            |bytes, known: Option<i64>| known.map(|_| shown_bytes(bytes)).unwrap_or_default();
        let waiting = (one.pending_bytes > 0).then(|| age(before_now_ms(one.pending_age_ms)));
        partitions.row([
            one.topic.clone(),
            one.partition.to_string(),
            cell(one.leader.map(i64::from)),
            cell(one.start),
            cell(one.local_start),
            cell(one.remote_end),
            size(one.remote_bytes, one.remote_end),
            size(one.local_bytes, one.local_start),
            size(one.pending_bytes, one.local_start),
            waiting.unwrap_or_default(),
            one.unsaved_age_ms.map(|ms| span(ms / 1_000)).unwrap_or_default(),
        ]);
        let cut = (one.cut_segments > 0).then(|| {
            let segments = counted(one.cut_segments, "cut segment");
            format!("{segments}; `headwater set-aside list` shows the records")
        });
        let texts = one.problem.iter().chain(&cut);
        problems.extend(texts.map(|text| format!("{}-{}: {text}", one.topic, one.partition)));
    }
    writeln!(out)?;
    partitions.write(out)?;
    write_problems(&problems, out)
}

fn write_problems(problems: &[String], out: &mut dyn Write) -> io::Result<()> {
    if !problems.is_empty() {
        writeln!(out)?;
    }
    problems.iter().try_for_each(|it| writeln!(out, "{}: {}", alarming("problem"), printable(it)))
}

fn write_warning(text: &str, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "\n{}: {}", alarming("warning"), printable(text))
}

/// A take-over from the store's owner, as a plan or as a result.
struct TakeOver<'a> {
    owner: &'a StoreOwner,
    force: bool,
    execute: bool,
}

impl TakeOver<'_> {
    /// Tells a person why the command is silent for a while.
    fn announce(&self) {
        if !self.force && self.owner.watch_ms > 0 && io::stderr().is_terminal() {
            let seconds = self.owner.watch_ms / 1_000;
            let _ = writeln!(
                io::stderr(),
                "watching for {seconds} s whether the store's owner still runs"
            );
        }
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let (owner, seconds) = (self.owner.to_string(), self.owner.watch_ms / 1_000);
        if let Some(time_ms) = self.owner.last_heartbeat_ms.filter(|_| !self.execute) {
            writeln!(out, "The last heartbeat of the store's owner is {} old.", age(time_ms))?;
        }
        let (name, stop) = (printable(&owner), "If it runs, its tiered topics take no more writes");
        match (self.force, self.execute) {
            (true, true) => write_warning(
                &format!(
                    "{owner} has lost the store. {stop}, until `headwater tier resume --take-over` runs there"
                ),
                out,
            ),
            (true, false) => {
                write_warning(&format!("--force takes the store from {owner}. {stop}"), out)
            }
            (false, true) => writeln!(out, "This cluster has taken the store from {name}."),
            (false, false) => {
                writeln!(
                    out,
                    "This takes the store from {name}, unless that shows life within {seconds} s."
                )
            }
        }
    }
}

async fn verify(admin: &AdminClient, format: Format, topics: &[String]) -> Result<(), Failures> {
    let total =
        tier::status(admin, topics).await?.partitions.iter().map(|it| it.remote_bytes).sum();
    let (mut progress, mut done) = (Progress::new("verifying", total), 0);
    let verified = tier::verify(admin, topics, move |bytes| {
        progress.add(bytes.saturating_sub(std::mem::replace(&mut done, bytes)));
    })
    .await?;
    let printed = print(format, &verified, |verified, out| {
        writeln!(
            out,
            "{}: {} ({}), {}",
            counted(verified.partitions, "partition"),
            counted(verified.segments, "sound segment"),
            shown_bytes(verified.bytes),
            counted(verified.problems.len(), "problem"),
        )?;
        write_problems(&verified.problems, out)
    });
    if verified.problems.is_empty() { printed } else { Err(Failures::Told(FAILED)) }
}

fn write_backup(backup: &tier::BackupPlan, out: &mut dyn Write) -> io::Result<()> {
    let mut lines = Vec::new();
    for tier::RegistryPlan { topic, versions, next_id, .. } in &backup.registries {
        let versions = counted(*versions, "version");
        lines.push(format!(
            "Schemas: {versions} in {topic}, with their ids. New ids begin at {next_id}."
        ));
    }
    if let Some((saved_ms, interval_ms)) = backup.offsets_saved_ms.zip(backup.offsets_interval_ms) {
        lines.push(format!(
            "Offsets: {}, last saved {} ago. The lost cluster looked for changes every {}.",
            counted(backup.groups.len(), "group"),
            age(saved_ms),
            span(interval_ms.div_ceil(1000)),
        ));
    }
    if !backup.kept_groups.is_empty() {
        lines.push(format!(
            "These groups keep the offsets that they have here: {}",
            backup.kept_groups.join(", ")
        ));
    }
    if !lines.is_empty() {
        writeln!(out)?;
    }
    lines.iter().try_for_each(|line| writeln!(out, "{}", printable(line)))?;
    let empty = (!backup.empty_topics.is_empty()).then(|| {
        format!(
            "the store has no records of these topics, so they start empty: {}",
            backup.empty_topics.join(", ")
        )
    });
    let mut warnings = empty.iter().chain(&backup.warnings);
    warnings.try_for_each(|it| write_warning(it, out))
}

impl Restore {
    async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut plan = tier::plan_restore(admin, &self.topics).await?;
        let is_planned = plan.topics.iter().any(|topic| topic.status == Status::Planned);
        if self.partial {
            plan.accept_problems();
        }
        if self.force {
            plan.force();
        }
        let is_blocked = plan.store_problem.is_some() && (plan.needs_resume || !is_planned);
        if self.execute && !is_blocked {
            if let Some(take_over) = self.take_over_of(&plan).filter(|_| is_planned) {
                take_over.announce();
            }
            let warnings = plan.execute(admin, self.take_over, self.replication_factor).await?;
            plan.backup.warnings.extend(warnings);
            plan.needs_take_over &= !is_planned;
            plan.store_problem = None;
            for topic in plan.topics.iter_mut().filter(|topic| topic.status == Status::Planned) {
                topic.status = Status::Done;
            }
        }
        let mut lacks_records = false;
        for topic in plan.topics.iter_mut().filter(|topic| !topic.missing_offsets.is_empty()) {
            lacks_records = true;
            if topic.status == Status::Done {
                topic.status = Status::Failed;
            }
        }
        let printed =
            print(format, &plan, |plan, out| self.write(plan, is_planned, is_blocked, out));
        let has_problem = plan.topics.iter().any(|topic| topic.problem.is_some())
            || (self.execute && is_blocked)
            || (!self.partial && (lacks_records || !plan.backup.problems.is_empty()));
        if has_problem { Err(Failures::Told(FAILED)) } else { printed }
    }

    fn take_over_of<'a>(&self, plan: &'a RestorePlan) -> Option<TakeOver<'a>> {
        let owner = plan.owner.as_ref().filter(|_| self.take_over)?;
        Some(TakeOver { owner, force: self.force, execute: self.execute })
    }

    fn write(
        &self,
        plan: &RestorePlan,
        is_planned: bool,
        is_blocked: bool,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let mut table = Table::new(["TOPIC", "TIER-ID", ">PARTITIONS", ">SIZE", "STATUS"]);
        for topic in &plan.topics {
            let status = match topic.status {
                Status::Spared => "spared: another topic has the name".to_owned(),
                Status::Failed if topic.problem.is_none() => {
                    "restored, but lacks records".to_owned()
                }
                status => status.to_string(),
            };
            table.row([
                topic.name.clone(),
                topic.tier_id.clone(),
                if topic.partitions > 0 { topic.partitions.to_string() } else { String::new() },
                if topic.bytes > 0 { shown_bytes(topic.bytes) } else { String::new() },
                status,
            ]);
        }
        table.write(out)?;
        for topic in plan.topics.iter().filter(|topic| !topic.missing_partitions.is_empty()) {
            writeln!(
                out,
                "\n{}: the store has no records of the partitions {:?} of {}, so they start empty",
                alarming("warning"),
                topic.missing_partitions,
                printable(&topic.name)
            )?;
        }
        write_backup(&plan.backup, out)?;
        let mut problems = Vec::from_iter(plan.topics.iter().filter_map(|it| it.problem.clone()));
        problems.extend(plan.backup.problems.iter().cloned());
        problems.extend(plan.topics.iter().flat_map(|it| it.missing_offsets.iter().cloned()));
        problems.extend(plan.store_problem.clone().filter(|_| is_blocked));
        write_problems(&problems, out)?;
        if is_blocked {
            return writeln!(out, "\nnothing was changed, and this cluster cannot use the store");
        } else if !is_planned && !plan.backup.is_empty() {
            return if self.execute { Ok(()) } else { writeln!(out, "\n{NOT_EXECUTED}") };
        } else if !is_planned && !problems.is_empty() {
            return Ok(());
        } else if !is_planned {
            return writeln!(
                out,
                "\n{} has nothing to restore, so nothing was changed",
                printable(&plan.url)
            );
        }
        writeln!(
            out,
            "\nA topic's own retention.ms and retention.bytes apply at once, also in the store."
        )?;
        writeln!(out, "A topic without them gets no limit.")?;
        writeln!(out, "The store has no ACLs, users, quotas or connectors.")?;
        if plan.needs_take_over {
            let advice = match self.take_over {
                true => "That cluster loses all of it, also the topics that are not listed.",
                false => "If that cluster is gone, add --take-over.",
            };
            writeln!(
                out,
                "The store belongs to cluster '{}'. {advice}",
                printable(&plan.store_cluster_id)
            )?;
        }
        self.take_over_of(plan).map_or(Ok(()), |take_over| take_over.write(out))?;
        if self.execute { Ok(()) } else { writeln!(out, "\n{NOT_EXECUTED}") }
    }
}
