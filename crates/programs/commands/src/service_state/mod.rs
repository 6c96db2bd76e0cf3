//! Guards the topics and groups in which the registry, Connect and SQL keep their state.
//!
//! A command that would destroy such state asks a person at a terminal first. It never waits for a script: there it
//! warns and goes on. `running` has the one case in which a script needs `--force`.

mod running;

use crate::exit::Failure;
use crate::options::Global;
use crate::outages::tell;
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResourceKind, GroupListing, GroupState,
};
use headwater_operations::PROBE_TIMEOUT;
use headwater_operations::groups::GroupKind;
use headwater_operations::services::{ServiceTopics, TopicKind};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};

const ANSWER_BYTES_MAX: u64 = 100;

/// The endings of the topics that a Connect cluster names after its group.
const CONNECT_ENDINGS: [&str; 3] = ["-configs", "-offsets", "-status"];

/// Whether a list's table gets the column SERVICE. In a pipe it does not, because scripts read the last column.
pub fn has_column(mut services: impl Iterator<Item = Option<&'static str>>) -> bool {
    io::stdout().is_terminal() && services.any(|service| service.is_some())
}

/// The services' topics among these. It asks the brokers only if a name may belong to a Connect cluster's group.
pub async fn topic_kinds(admin: &AdminClient, topics: &[String]) -> BTreeMap<String, TopicKind> {
    let mut known = ServiceTopics::default();
    let is_unclear = |topic: &String| {
        known.kind(topic).is_none() && CONNECT_ENDINGS.iter().any(|it| topic.ends_with(it))
    };
    if topics.iter().any(is_unclear) {
        for one in groups(admin).await {
            if GroupKind::of(&one.group, &one.protocol_type) == Some(GroupKind::ConnectWorkers) {
                known.add_connect_group(&one.group);
            }
        }
    }
    topics.iter().filter_map(|topic| Some((topic.clone(), known.kind(topic)?))).collect()
}

/// The groups that the brokers list in time. A missing permission must not stop the command.
async fn groups(admin: &AdminClient) -> Vec<GroupListing> {
    let listing = admin.list_groups(Vec::new(), Vec::new());
    let listed = tokio::time::timeout(PROBE_TIMEOUT, listing).await.ok().and_then(Result::ok);
    listed.into_iter().flatten().filter_map(|(_, groups)| groups.ok()).flatten().collect()
}

/// The existing topics of services among these.
async fn existing(admin: &AdminClient, topics: &[String]) -> BTreeMap<String, TopicKind> {
    let mut kinds = topic_kinds(admin, topics).await;
    if !kinds.is_empty()
        && let Ok(all) = admin.list_topics().await
    {
        kinds.retain(|name, _| all.iter().any(|topic| topic.name == *name));
    }
    kinds
}

/// Guards the deletion of topics.
///
/// # Errors
/// The person declines, or a script would delete the state of a running service.
pub async fn guard_deletion(
    admin: &AdminClient,
    global: &Global,
    topics: &[String],
) -> Result<(), Failure> {
    let kinds = existing(admin, topics).await;
    refuse_if_in_use(admin, global, &kinds, "deleted", with_protection).await?;
    confirm(&losses(&kinds), "Delete that state?")
}

/// Adds the second step to the remedy for a deletion, if such a topic is protected by default.
pub fn with_protection(step: &str, topic: &str, kind: TopicKind) -> String {
    match kind {
        TopicKind::SqlQuery | TopicKind::SqlLog | TopicKind::Ksqldb => step.to_owned(),
        _ => format!(
            "{step}. You must also lift the topic's protection: \
             `headwater config alter --topic {topic} --set deletion.protection=false`"
        ),
    }
}

/// Stops a script that would destroy the state of a running service.
async fn refuse_if_in_use(
    admin: &AdminClient,
    global: &Global,
    kinds: &BTreeMap<String, TopicKind>,
    verb: &str,
    remedy: fn(&str, &str, TopicKind) -> String,
) -> Result<(), Failure> {
    if terminal().is_none()
        && let Some((topic, kind)) = running::first_in_use(admin, global, kinds).await
    {
        let (content, service) = (content(kind), kind.service());
        let text = format!(
            "nothing was {verb}, because {service} is running, and topic {topic} holds {content}"
        );
        let step = format!("stop {service} first, or pass --force to lose that state");
        return Err(Failure::failed(text).with_remedy(remedy(&step, topic, kind)));
    }
    Ok(())
}

/// Guards new partitions, which send the keys of a service's state elsewhere.
///
/// # Errors
/// The person declines, or a script would break the state of a running service.
pub async fn guard_partitions(
    admin: &AdminClient,
    global: &Global,
    topics: &[String],
) -> Result<(), Failure> {
    let mut kinds = existing(admin, topics).await;
    kinds.retain(|_, kind| *kind != TopicKind::SqlLog);
    refuse_if_in_use(admin, global, &kinds, "changed", |step, _, _| step.to_owned()).await?;
    confirm(&losses(&kinds), "More partitions can make that state unusable. Add them?")
}

/// Guards the configs that let brokers delete a service's state.
///
/// # Errors
/// The person declines.
pub async fn guard_configs(admin: &AdminClient, call: &AlterConfigs) -> Result<(), Failure> {
    let risky = call.resources.iter().filter(|(resource, changes)| {
        resource.kind == ConfigResourceKind::Topic
            && !call.validate_only
            && changes.iter().any(may_delete_records)
    });
    let topics: Vec<String> = risky.map(|(resource, _)| resource.name.clone()).collect();
    let mut kinds = existing(admin, &topics).await;
    kinds.retain(|_, kind| *kind != TopicKind::SqlLog);
    confirm(&losses(&kinds), "With these configs the brokers may delete that state. Apply them?")
}

fn may_delete_records(change: &ConfigChange) -> bool {
    use ConfigOperation::{Append, Set, Subtract};
    match (change.name.as_str(), &change.operation) {
        ("cleanup.policy", Set(policy) | Append(policy)) => policy.trim() != "compact",
        ("cleanup.policy", Subtract(policy)) => policy.trim() != "delete",
        ("retention.ms" | "retention.bytes", Set(limit)) => limit.trim() != "-1",
        (name, _) => ["cleanup.policy", "retention.ms", "retention.bytes"].contains(&name),
    }
}

/// Guards the deletion of groups, and changes of their offsets.
///
/// # Errors
/// The person declines.
pub async fn guard_groups(
    admin: &AdminClient,
    groups: &[String],
    question: &str,
) -> Result<(), Failure> {
    // Each group with offsets to lose has a known name, so other scripts send no further request.
    if terminal().is_none() && groups.iter().all(|group| GroupKind::of(group, "").is_none()) {
        return Ok(());
    }
    let described = admin.describe_groups(groups.to_vec()).await;
    let losses = described.into_iter().filter_map(|(name, group)| {
        let group = group.ok().filter(|group| group.state != GroupState::Dead)?;
        let content = match GroupKind::of(&name, &group.protocol_type)? {
            GroupKind::Registry => "the schema registries' election of their leader",
            GroupKind::ConnectWorkers => "the membership of Connect's workers",
            GroupKind::ConnectSink => {
                "a sink connector's offsets. Without them the sink repeats or skips records"
            }
            _ => "a persistent query's offsets. Without them the query repeats or skips records",
        };
        Some(format!("group {name} holds {content}"))
    });
    confirm(&losses.collect::<Vec<_>>(), question)
}

fn losses(kinds: &BTreeMap<String, TopicKind>) -> Vec<String> {
    kinds.iter().map(|(topic, kind)| format!("topic {topic} holds {}", content(*kind))).collect()
}

fn content(kind: TopicKind) -> &'static str {
    match kind {
        TopicKind::Schemas => {
            "all schemas of the registry. Without them consumers cannot decode their records"
        }
        TopicKind::ConnectConfigs => "the configs of all connectors. Without them Connect has none",
        TopicKind::ConnectOffsets => {
            "the offsets of all source connectors. Without them each source starts over"
        }
        TopicKind::ConnectStatus => "the states of all connectors and their tasks",
        TopicKind::SqlCatalog => "the definitions of all streams, tables and queries of SQL",
        TopicKind::SqlQuery => "the state of a persistent query. Without it the results go wrong",
        TopicKind::SqlLog => "SQL's log of the records that queries could not process",
        _ => "the state of ksqlDB or of one of its queries",
    }
}

/// Names the losses. On a terminal it then asks the question.
fn confirm(losses: &[String], question: &str) -> Result<(), Failure> {
    for loss in losses {
        tell(&format!("warning: {loss}"));
    }
    let Some(terminal) = terminal().filter(|_| !losses.is_empty()) else { return Ok(()) };
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [y/N] ")
        .and_then(|()| BufReader::new(terminal.take(ANSWER_BYTES_MAX)).read_line(&mut answer));
    if asked.is_ok() && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    Err(Failure::failed("nothing was changed").with_remedy("--force skips the question"))
}

/// The terminal at which a person watches the command. It is not standard input, which `xargs` replaces.
/// A background job has none, because a read would stop the job. Neither has a script that captures the output.
fn terminal() -> Option<File> {
    if !io::stdout().is_terminal() || !io::stderr().is_terminal() {
        return None;
    }
    let terminal = File::open("/dev/tty").ok()?;
    let foreground = rustix::termios::tcgetpgrp(&terminal).ok()?;
    (foreground == rustix::process::getpgrp()).then_some(terminal)
}
