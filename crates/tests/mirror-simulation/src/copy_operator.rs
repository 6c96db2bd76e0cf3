//! The operator of a copy, who runs any command at any time, beside the steps of the sites' operator. A command may fail.

use crate::addresses::COPY;
use crate::backups::{HEALTH_IS_TRUE, check_health};
use crate::checks::{SETTLING_TIME, check_ledger, confirmed};
use crate::context::{self, Action, Checked, act, draw, ensure, pause};
use crate::copies::CopyPlan;
use crate::load::{GROUPS, History, SharedHistory, write_once};
use crate::mirrors::{NAME, STOP_TIMEOUT};
use crate::ownership::resume;
use crate::site::{Attempt, Site, all_ok, retry};
use crate::store::with_bucket;
use crate::topics::{self, CONSUMED, LASTING, PLAIN, TIERED, may_be_tiered};
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, CreateTopics, DeleteRecords, DeleteTopics, NewTopic,
    PartitionKey, TopicKey,
};
use headwater_operations::mirror::{self, StopOptions};
use headwater_operations::{drill, tier};
use headwater_simulation::Micros;
use headwater_simulation::internal::SECOND;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;

/// A tiered topic that only a copy creates.
pub const OWN_TOPIC: &str = "of-copy";

/// An offset beyond each log's end, so that a site's check of its groups would notice it.
const FAR_OFFSET: i64 = 1 << 40;

#[derive(Clone, Copy, Debug)]
enum Command {
    Produce,
    Commit,
    CreateTopic,
    DeleteTopic,
    DeleteRecords,
    StartBroker,
    StopBroker,
    Resume,
    Restore,
    RestoreDrill,
    CreateMirror,
    ResumeMirror,
    PauseMirror,
    RecoverMirror,
    StopMirror,
    DeleteMirror,
    CheckHealth,
}

/// The commands, with their weights. Each copy leaves some out.
const COMMANDS: [(Command, usize); 17] = [
    (Command::Produce, 6),
    (Command::Commit, 2),
    (Command::CreateTopic, 2),
    (Command::DeleteTopic, 2),
    (Command::DeleteRecords, 2),
    (Command::StartBroker, 2),
    (Command::StopBroker, 1),
    (Command::Resume, 2),
    (Command::Restore, 2),
    (Command::RestoreDrill, 1),
    (Command::CreateMirror, 1),
    (Command::ResumeMirror, 1),
    (Command::PauseMirror, 1),
    (Command::RecoverMirror, 1),
    (Command::StopMirror, 1),
    (Command::DeleteMirror, 1),
    (Command::CheckHealth, 1),
];

const DRILL_IS_TRUE: &str = "a drill without problems has the records of its backup and its bucket";

/// The time after which the operator gives up the first restore of a drill.
const DRILL_TIME: Micros = 20 * SECOND;

/// The number of commands that may run at the same time.
const TERMINALS: usize = 2;

#[derive(Clone)]
struct CopyOperator {
    plan: CopyPlan,
    history: SharedHistory,
    commands: Vec<Command>,
}

fn chance(per_mille: u64) -> bool {
    draw(|random| random.per_mille(per_mille))
}

fn pick<T: Copy>(all: &[T]) -> Option<T> {
    draw(|random| random.pick(all).copied())
}

/// Runs commands until the copy is removed.
pub async fn run(plan: CopyPlan) -> Checked {
    if plan.is_checked {
        check_drill(plan.site()).await?;
        context::with(|context| context.is_checking_drill = false);
    }
    let chosen = COMMANDS.into_iter().filter(|_| chance(700));
    let commands = chosen.flat_map(|(command, weight)| vec![command; weight]).collect();
    let operator = CopyOperator {
        plan,
        history: Rc::new(RefCell::new(History::of_copy(plan.serial))),
        commands,
    };
    for _ in 1..TERMINALS {
        spawn_local(operator.clone().repeat());
    }
    operator.repeat().await;
    Ok(())
}

/// Runs the command `tier restore`.
pub async fn restore(site: Site, takes_over: bool, force: bool) -> Attempt {
    let admin = site.admin();
    let mut plan = tier::plan_restore(&admin, &[]).await?;
    if force {
        plan.force();
    }
    plan.execute(&admin, takes_over, None).await?;
    Ok(())
}

/// Runs the command `drill restore`, and returns its problems.
async fn restore_drill(site: Site) -> Attempt<Vec<String>> {
    let options = drill::Options { wait: Duration::from_micros(DRILL_TIME), verifies: chance(300) };
    let report = drill::restore(&site.admin(), &options, |_, _| {}).await?;
    tracing::info!("COPY finds {:?}", report.problems);
    Ok(report.problems)
}

/// Restores a drill that no other command has changed until it has no problem, and checks its records.
async fn check_drill(site: Site) -> Checked {
    let ledger = context::with(|context| std::mem::take(&mut context.drill_ledger));
    let restore = async || -> Attempt {
        let mut problems = restore_drill(site).await?;
        // The original may have had no topic yet, or none in its bucket.
        let has_records = ledger.values().any(|entries| !entries.is_empty());
        problems.retain(|text| has_records || text != "the drill has no topic");
        if problems.is_empty() { Ok(()) } else { Err(problems.join("; ").into()) }
    };
    retry("pass a drill", restore).await?;
    let check = async || {
        let logs = site.read_topics(|topic| ledger.keys().any(|key| key.topic == topic)).await?;
        check_ledger(DRILL_IS_TRUE, &ledger, &logs)
    };
    context::count("drills checked");
    confirmed(check).await
}

impl CopyOperator {
    async fn repeat(self) {
        while let Some(command) = pick(&self.commands) {
            pause(draw(|random| random.below(2 * SECOND))).await;
            for _ in 0..=u8::from(chance(200)) {
                tracing::info!("COPY runs {command:?}");
                let outcome = self.run(command).await;
                tracing::info!(
                    "COPY has run {command:?}: {:?}",
                    outcome.as_ref().map_err(ToString::to_string)
                );
                context::count(if outcome.is_ok() {
                    "commands on copies"
                } else {
                    "failed commands on copies"
                });
            }
        }
    }

    async fn run(&self, command: Command) -> Attempt {
        let (site, admin) = (self.plan.site(), self.plan.site().admin());
        let topic = pick(&[&LASTING[..], &[TIERED, OWN_TOPIC]].concat()).unwrap_or(PLAIN);
        let is_drill = self.plan.kind.is_drill();
        let partition = i32::from(chance(500));
        let machine = usize::try_from(draw(|random| random.below(site.size as u64)))?;
        if matches!(command, Command::DeleteTopic | Command::DeleteRecords | Command::RecoverMirror)
        {
            let is_stored = may_be_tiered(topic) || matches!(command, Command::RecoverMirror);
            with_bucket(self.plan.original.index, |it| it.ownership.has_copy_deleted |= is_stored);
        }
        match command {
            Command::Produce => write_once(site, &self.history, topic).await?,
            Command::Commit => {
                let (group, topic) = pick(&GROUPS).zip(pick(&CONSUMED)).ok_or("no group")?;
                let offsets =
                    [(PartitionKey::new(topic, partition), CommittedOffset::new(FAR_OFFSET))];
                let call = AlterGroupOffsets { group: group.into(), offsets: offsets.into() };
                all_ok(admin.alter_group_offsets(call).await, None)?;
            }
            Command::CreateTopic => {
                let configs = topics::TIERING.into_iter().chain([("segment.ms", "2000")]);
                let new = NewTopic {
                    partitions: Some(topics::PARTITIONS),
                    replication_factor: Some(1),
                    configs: configs.map(|(name, value)| (name.into(), value.into())).collect(),
                    ..NewTopic::default()
                };
                let topics = [(if chance(700) { OWN_TOPIC } else { topic }.to_owned(), new)].into();
                all_ok(
                    admin.create_topics(CreateTopics { topics, ..Default::default() }).await,
                    None,
                )?;
            }
            Command::DeleteTopic => {
                let topics = vec![TopicKey::Name(topic.to_owned())];
                all_ok(admin.delete_topics(DeleteTopics { topics, timeout_ms: 0 }).await, None)?;
            }
            Command::DeleteRecords => {
                let before = [(PartitionKey::new(topic, partition), None)].into();
                all_ok(admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await, None)?;
            }
            Command::StartBroker => act(Action::StartBroker(COPY, machine)).await,
            Command::StopBroker => act(Action::StopBroker(COPY, machine)).await,
            // Only a drill may use force here. The sites' operator forces the other take-overs, and expects their effects.
            Command::Resume => resume(site, chance(500), is_drill && chance(500)).await?,
            Command::Restore => restore(site, chance(700), is_drill && chance(500)).await?,
            Command::RestoreDrill => drop(restore_drill(site).await?),
            Command::CreateMirror => {
                let source = if chance(500) { self.plan.original } else { self.plan.other };
                let mut settings =
                    BTreeMap::from([("bootstrap.servers".to_owned(), source.bootstrap())]);
                settings
                    .extend(chance(500).then(|| ("mirror.reverse".to_owned(), "true".to_owned())));
                mirror::create(&admin, NAME, &settings).await?;
            }
            Command::ResumeMirror => mirror::resume(&admin, NAME, &[]).await?,
            Command::PauseMirror => mirror::pause(&admin, NAME, &[]).await?,
            Command::RecoverMirror => mirror::recover(&admin, NAME, &[]).await?,
            Command::StopMirror => {
                let mut options = StopOptions::default();
                (options.is_forced, options.timeout) = (chance(500), Some(STOP_TIMEOUT));
                mirror::plan_stop(&admin, NAME, options).await?.execute(&admin, |_| {}).await?;
            }
            Command::DeleteMirror => mirror::delete(&admin, NAME).await?,
            Command::CheckHealth => self.check_health().await?.unwrap_or_else(context::report),
        }
        Ok(())
    }

    /// Checks that an outdated backup is not healthy, unless it has taken the store over.
    async fn check_health(&self) -> Attempt<Checked> {
        let site = self.plan.site();
        if !self.plan.is_outdated || !check_health(site, true).await? {
            return Ok(Ok(()));
        }
        // A fault or a start could have held up the copy's first look at the store.
        context::calm(SETTLING_TIME);
        for _ in 0..SETTLING_TIME / SECOND {
            pause(SECOND).await;
            if !check_health(site, true).await? {
                return Ok(Ok(()));
            }
        }
        let is_excused = with_bucket(self.plan.original.index, |it| {
            it.ownership.was_taken || it.ownership.has_copy_deleted
        });
        Ok(ensure(is_excused, HEALTH_IS_TRUE, || {
            "an old copy beside its original is healthy".to_owned()
        }))
    }
}
