//! The operator, who runs commands in a random order. The applications use the active site, and the other one is the
//! standby.

use crate::backups::Backup;
use crate::checks::{SETTLING_TIME, check_site, confirmed};
use crate::context::{self, Action, Checked, act, below, chance, ensure, pause, pick};
use crate::copies::CopyPlan;
use crate::load::{Ledger, Load, SharedHistory, write_once};
use crate::ownership;
use crate::plan::Plan;
use crate::site::{self, Logs, Site, all_ok, retry};
use crate::topics::{self, CONSUMED, LASTING, LOSSY, PASSING, TIERED};
use headwater_client::admin::{
    CreatePartitions, DeleteRecords, ElectLeaders, ElectionType, MorePartitions, PartitionKey,
};
use headwater_operations::Error;
use headwater_operations::mirror::Finding;
use headwater_protocol::extension::mirror::finding;
use headwater_simulation::internal::{MS, Random, SECOND};
use headwater_types::{EndOffset, ErrorCode};
use std::collections::BTreeSet;
use tokio::task::spawn_local;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Create,
    Pause,
    Resume,
    Recover,
    Delete,
    /// The steps of the manual that make the standby a current copy.
    Repair,
    Verify,
    /// Accepts the differences that have blocked the last cut-over.
    Accept,
    /// Stops a mirror that has stopped.
    StopAgain,
    Stop,
    /// A cut-over while the applications run.
    StopUnderLoad,
    Force,
    TierCopy,
    ReplaceTopic,
    AddPartition,
    DeleteRecords,
    ElectUncleanly,
    BackUp,
    StartFromBackup,
    RestoreFromBucket,
    /// Gives the machines of a site new addresses.
    Move,
    /// Starts a second cluster beside a site. It has an operator of its own, and runs during the next steps.
    StartCopy,
    /// The copy takes the store over, or tries to.
    TakeOver,
    RemoveCopy,
    Check,
}

/// The commands, with their weights. Each seed leaves some out.
const COMMANDS: [(Command, usize); 25] = [
    (Command::Create, 3),
    (Command::Pause, 2),
    (Command::Resume, 2),
    (Command::Recover, 2),
    (Command::Delete, 1),
    (Command::Repair, 4),
    (Command::Verify, 2),
    (Command::Accept, 1),
    (Command::StopAgain, 1),
    (Command::Stop, 5),
    (Command::StopUnderLoad, 1),
    (Command::Force, 3),
    (Command::TierCopy, 1),
    (Command::ReplaceTopic, 3),
    (Command::AddPartition, 1),
    (Command::DeleteRecords, 2),
    (Command::ElectUncleanly, 1),
    (Command::BackUp, 2),
    (Command::StartFromBackup, 2),
    (Command::RestoreFromBucket, 1),
    (Command::Move, 2),
    (Command::StartCopy, 4),
    (Command::TakeOver, 3),
    (Command::RemoveCopy, 1),
    (Command::Check, 1),
];

/// The commands that a run with `--copies` has in addition.
const COPY_COMMANDS: [(Command, usize); 3] =
    [(Command::StartCopy, 40), (Command::TakeOver, 15), (Command::Move, 5)];

pub struct Operator {
    pub plan: Plan,
    pub active: Site,
    pub standby: Site,
    pub history: SharedHistory,
    load: Option<Load>,
    /// A backup of the active site.
    pub backup: Option<Backup>,
    /// The sites that have a backup of any age.
    pub backed_up: BTreeSet<usize>,
    pub copy: Option<CopyPlan>,
    /// Whether the standby has been active.
    pub has_switched: bool,
    /// Whether the standby has taken writes, and no `create` has succeeded there since.
    pub is_mirror_stopped: bool,
    /// Whether the sites may have different records at one offset.
    pub may_diverge: bool,
    /// Whether a site has gone back in time, so that one leader epoch may have had different records.
    pub was_restored: bool,
    /// The records that the standby had before the last failover, or before the active site started from a backup.
    pub abandoned: Ledger,
    /// The blockers of the last cut-over.
    pub blockers: Vec<Finding>,
    /// The topics with a difference that the operator has accepted.
    pub accepted: BTreeSet<String>,
    /// Whether the operator has accepted a transaction that hangs, so that the cut-over aborts it.
    pub may_abort: bool,
}

pub async fn run(plan: Plan) -> Checked {
    let [first, second] = plan.sites.map(|site| site.size);
    let mut operator = Operator {
        plan,
        active: Site { index: 0, size: first },
        standby: Site { index: 1, size: second },
        history: SharedHistory::default(),
        load: None,
        backup: None,
        backed_up: BTreeSet::new(),
        copy: None,
        has_switched: false,
        is_mirror_stopped: false,
        may_diverge: false,
        was_restored: false,
        abandoned: Ledger::new(),
        blockers: Vec::new(),
        accepted: BTreeSet::new(),
        may_abort: false,
    };
    for site in [operator.active, operator.standby] {
        spawn_local(ownership::guard(site));
    }
    operator.create_topics().await?;
    let chosen = COMMANDS.into_iter().filter(|_| chance(700));
    let chosen = chosen.chain(COPY_COMMANDS.into_iter().filter(|_| plan.prefers_copies));
    let commands: Vec<_> = chosen.flat_map(|(command, weight)| vec![command; weight]).collect();
    let first = chance(800).then_some(Command::Create);
    let drawn: Vec<_> = (0..6 + below(10)).filter_map(|_| pick(&commands)).collect();
    let mut seeds = Random::new(below(u64::MAX));
    for command in first.into_iter().chain(drawn) {
        // The number of choices in one step must not change those of the next.
        context::with(|context| context.choices = Random::new(seeds.draw()));
        operator.start_load();
        operator.expect_losses();
        pause(below(4 * SECOND)).await;
        tracing::info!("OPERATOR {command:?} with site {} active", operator.active.index);
        operator.run(command).await?;
    }
    tracing::info!("OPERATOR finishes with site {} active", operator.active.index);
    context::calm(u64::MAX);
    operator.end_copy().await;
    operator.expect_losses();
    operator.stop_load().await;
    operator.check().await?;
    operator.finish_with_cutover().await
}

/// Runs a command until it has a definite outcome. The inner error is a refusal.
pub async fn definite<T>(
    what: &str,
    command: impl AsyncFn() -> Result<T, Error>,
) -> Checked<Result<T, Error>> {
    let attempt = async || match command().await {
        Err(Error::Admin(error))
            if matches!(
                error.error_code(),
                None | Some(ErrorCode::RequestTimedOut | ErrorCode::NotController)
            ) =>
        {
            Err(error)
        }
        outcome => Ok(outcome),
    };
    let outcome = retry(what, attempt).await?;
    tracing::info!("OPERATOR {what}: {:?}", outcome.as_ref().map(drop).map_err(Error::to_string));
    Ok(outcome)
}

impl Operator {
    async fn run(&mut self, command: Command) -> Checked {
        match command {
            Command::Create => self.create().await,
            Command::Pause => self.pause().await,
            Command::Resume => self.resume().await.map(drop),
            Command::Recover => self.recover().await,
            Command::Delete => {
                self.delete(if chance(500) { self.standby } else { self.active }).await
            }
            Command::Repair => self.repair().await,
            Command::Verify => self.verify().await,
            Command::Accept => self.accept().await,
            Command::StopAgain => self.stop_again().await,
            Command::Stop => self.cut_over().await.map(drop),
            Command::StopUnderLoad => self.cut_over_under_load().await,
            Command::Force => self.fail_over().await,
            Command::TierCopy => {
                // The standby may have no copy yet.
                drop(self.standby.set_configs(TIERED, &topics::TIERING).await);
                Ok(())
            }
            Command::ReplaceTopic => self.replace_topic().await,
            Command::AddPartition => self.add_partition(pick(&LASTING).unwrap_or(TIERED)).await,
            Command::DeleteRecords => self.delete_records().await,
            Command::ElectUncleanly => self.elect_uncleanly().await,
            Command::BackUp => self.back_up().await,
            Command::StartFromBackup => self.start_from_backup().await,
            Command::RestoreFromBucket => self.restore_from_bucket().await,
            Command::Move => self.move_site().await,
            Command::StartCopy => self.start_copy().await,
            Command::TakeOver => self.take_over().await,
            Command::RemoveCopy => {
                self.end_copy().await;
                Ok(())
            }
            Command::Check => self.check().await.map(drop),
        }
    }

    /// Expects differences between the sites, if a copy may have deleted records while it owned a bucket.
    fn expect_losses(&mut self) {
        if context::with(|it| it.buckets.iter().any(|bucket| bucket.ownership.was_purged)) {
            (self.may_diverge, self.was_restored) = (true, true);
        }
    }

    pub fn start_load(&mut self) {
        self.load.get_or_insert_with(|| Load::start(self.active, &self.history));
    }

    /// Stops the applications, and waits until none of their requests can take effect any more.
    pub async fn stop_load(&mut self) {
        if let Some(load) = self.load.take() {
            load.stop().await;
        }
        let is_unknown = std::mem::take(&mut self.history.borrow_mut().has_unknown_outcome);
        if is_unknown {
            pause(SETTLING_TIME).await;
        }
    }

    pub fn kill_load(&mut self) {
        self.load.take().into_iter().for_each(Load::kill);
    }

    /// Checks the active site, and returns its records.
    pub async fn check(&self) -> Checked<Logs> {
        let ledger = self.history.borrow().ledger.clone();
        confirmed(async || check_site(self.active, &self.history, &ledger).await).await
    }

    /// Checks the active site, and expects it to keep all that it has now.
    pub async fn adopt_records(&mut self) -> Checked {
        let logs = self.check().await?;
        let added = logs.keys().filter(|key| key.partition == topics::PARTITIONS);
        context::with(|context| {
            context.grown_topics = added.map(|key| key.topic.clone()).collect()
        });
        let ledger = logs.into_iter().map(|(key, log)| (key, log.entries));
        self.history.borrow_mut().ledger = ledger.collect();
        self.create_topics().await
    }

    /// Creates the topics that the active site lacks.
    pub async fn create_topics(&self) -> Checked {
        for topic in LASTING {
            self.active.create_topic(topic).await?;
        }
        let tier = async || self.active.set_configs(TIERED, &topics::TIERING).await;
        retry("tier a topic", tier).await
    }

    /// Deletes the topic `PASSING`, creates it, or both.
    async fn replace_topic(&mut self) -> Checked {
        if chance(700) {
            self.delete_passing().await?;
            pause(below(3 * SECOND)).await;
            if !self.is_mirror_stopped && chance(500) {
                self.remove_copy(PASSING).await?;
            }
        }
        if chance(800) {
            self.active.create_topic(PASSING).await?;
            // A broker may still know the old topic.
            context::calm(SECOND);
            pause(SECOND).await;
            drop(write_once(self.active, &self.history, PASSING).await);
            context::count("topics replaced");
        }
        Ok(())
    }

    pub async fn delete_passing(&self) -> Checked {
        self.history.borrow_mut().ledger.retain(|key, _| key.topic != PASSING);
        self.active.delete_topic(PASSING).await
    }

    pub async fn add_partition(&self, topic: &str) -> Checked {
        let more = MorePartitions { total: topics::PARTITIONS + 1, assignment: None };
        let topics = [(topic.to_owned(), more)].into();
        let call = CreatePartitions { topics, ..CreatePartitions::default() };
        let has_them = Some(ErrorCode::InvalidPartitions);
        let add =
            async || all_ok(self.active.admin().create_partitions(call.clone()).await, has_them);
        retry("add a partition", add).await?;
        context::with(|context| context.grown_topics.insert(topic.to_owned()));
        Ok(())
    }

    async fn delete_records(&self) -> Checked {
        let key = PartitionKey::new(pick(&CONSUMED).unwrap_or(TIERED), i32::from(chance(500)));
        let admin = self.active.admin();
        let Ok(log) = site::read(&admin, &key, i64::MAX).await else { return Ok(()) };
        // One request in three purges the partition.
        let spared = below(3) * below(log.end.unsigned_abs() / 2);
        let offset = log.end.saturating_sub_unsigned(spared);
        context::with(|context| {
            let highest = context.deleted_before.entry(key.clone()).or_default();
            *highest = offset.max(*highest);
        });
        let before = [(key, Some(EndOffset(offset)))].into();
        if all_ok(admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await, None)
            .is_err()
        {
            // The request may still take effect.
            context::calm(SETTLING_TIME);
            pause(SETTLING_TIME).await;
        }
        Ok(())
    }

    /// Makes a replica of the topic `LOSSY` miss some records, and then elects it.
    async fn elect_uncleanly(&mut self) -> Checked {
        let (site, key) = (self.active, PartitionKey::new(LOSSY, 0));
        let described = site.admin().describe_topics([LOSSY.to_owned()]).await.remove(LOSSY);
        let partition = described.and_then(|it| it.ok()?.partitions.into_iter().next());
        let replicas = partition.map(|partition| partition.replicas).unwrap_or_default();
        let (&[first, second], 3) = (replicas.as_slice(), site.size) else { return Ok(()) };
        let [first, second] = [first, second].map(|id| usize::try_from(id.0 - 1).unwrap_or(0));
        context::calm(20 * SECOND);
        act(Action::StopBroker(site.index, second)).await;
        pause(8 * SECOND).await;
        act(Action::StopBroker(site.index, first)).await;
        act(Action::StartBroker(site.index, second)).await;
        for _ in 0..20 {
            pause(500 * MS).await;
            let partitions = vec![key.clone()];
            let call = ElectLeaders { election: ElectionType::Unclean, partitions, timeout_ms: 0 };
            if all_ok(site.admin().elect_leaders(call).await, None).is_ok() {
                context::count("unclean elections");
                break;
            }
        }
        act(Action::StartBroker(site.index, first)).await;
        Ok(())
    }

    /// Follows the manual without faults. A cut-over must then succeed.
    async fn finish_with_cutover(&mut self) -> Checked {
        let mut blockers = Vec::new();
        for round in 0..6 {
            // The standby may have deleted records that the other site still has. Only a new copy repairs that.
            let differs =
                self.blockers.iter().any(|it| it.is_blocker && it.kind == finding::DIFFERENCE);
            // The mirror must copy a missing topic by itself.
            self.blockers.retain(|it| !it.message.contains("has no copy here"));
            self.accept().await?;
            if round == 2 && (self.was_restored || (self.may_diverge && differs)) {
                self.discard_copies().await?;
            }
            self.repair().await?;
            self.wait_for_jobs().await?;
            match self.cut_over().await? {
                Ok(()) => return Ok(()),
                Err(found) => blockers = found,
            }
        }
        ensure(false, "the manual leads to a cut-over", || blockers.join("; "))
    }
}
