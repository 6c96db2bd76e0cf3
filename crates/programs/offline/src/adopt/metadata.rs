//! Makes adopted topics known. In a cluster the active controller decides that. For a single node a controller in this
//! process does, because a quorum of one elects itself at once.

use super::Inheritance;
use super::place::Place;
use super::topics::TopicPlan;
use crate::{Error, system};
use headwater_controller::shell::OtherControllers;
use headwater_controller::{ControllerHandle, ControllerOptions, SnapshotEvery, VERSION_FEATURE};
use headwater_log::check::LogDirIdentity;
use headwater_metadata::command::{
    AdoptTopic, AdoptedPartition, Command, CommandError, CommandReply, InitializeCluster,
};
use headwater_metadata::decide::Policy;
use headwater_metadata::version;
use headwater_types::ErrorCode;
use std::path::Path;
use std::sync::{Arc, mpsc};

type Outcome = Result<(), CommandError>;

/// Asks whether the controller would take the topics, and notes its refusals. Returns those of the inheritance.
pub fn check(
    place: &Place,
    cluster: Option<&mut OtherControllers>,
    inheritance: &Inheritance,
    topics: &mut [TopicPlan],
) -> Result<Vec<String>, Error> {
    let asked: Vec<_> = topics.iter_mut().filter(|topic| topic.refused.is_empty()).collect();
    let commands = asked.iter().map(|topic| command(topic, &place.identity));
    let mut refusals = Vec::new();
    let outcomes = match cluster {
        Some(cluster) => decide_in(
            cluster,
            place,
            commands.map(|one| AdoptTopic { validate_only: true, ..one }),
        )?,
        // A copy takes them one after the other, because two of them may collide.
        None => {
            let copy = system::copy_metadata(&*place.disk, &place.metadata)?;
            refusals = inherit(copy.path(), place, inheritance)?;
            decide_alone(copy.path(), place, inheritance, commands.map(Command::AdoptTopic))?
        }
    };
    for (topic, outcome) in asked.into_iter().zip(outcomes) {
        topic.refused.extend(outcome.err().map(|error| error.to_string()));
    }
    Ok(refusals.iter().map(ToString::to_string).collect())
}

/// Carries out the commands of the inheritance, and returns the errors of the refused ones.
fn inherit(folder: &Path, place: &Place, inheritance: &Inheritance) -> Result<Vec<Error>, Error> {
    let mut refusals = Vec::new();
    if !inheritance.commands.is_empty() {
        let commands = inheritance.commands.iter().map(|(_, command)| command.clone());
        let outcomes = decide_alone(folder, place, inheritance, commands)?;
        for ((subject, _), outcome) in inheritance.commands.iter().zip(outcomes) {
            refusals.extend(outcome.err().map(|error| Error::NotInherited(subject.clone(), error)));
        }
    }
    Ok(refusals)
}

/// Makes the topics known, and returns when that is durable.
pub fn record(
    place: &Place,
    mut cluster: Option<&mut OtherControllers>,
    inheritance: &Inheritance,
    topics: &mut [TopicPlan],
) -> Result<(), Error> {
    // The ACLs come first, so that a crash leaves no topic without them.
    if let Some(error) = inherit(&place.metadata, place, inheritance)?.pop() {
        return Err(error);
    }
    // A cluster may lose its controller between two topics, and the report must name the adopted ones.
    let at_once = if cluster.is_some() { 1 } else { usize::MAX };
    let mut first_error = Ok(());
    for topics in topics.chunks_mut(at_once) {
        let commands = topics.iter().map(|topic| command(topic, &place.identity));
        let outcomes = match &mut cluster {
            Some(cluster) => decide_in(cluster, place, commands)?,
            None => decide_alone(
                &place.metadata,
                place,
                inheritance,
                commands.map(Command::AdoptTopic),
            )?,
        };
        for (topic, outcome) in topics.iter_mut().zip(outcomes) {
            topic.adopted = outcome.is_ok();
            first_error = first_error
                .and(outcome.map_err(|error| Error::NotAdopted(topic.name.clone(), error)));
        }
    }
    first_error
}

fn command(topic: &TopicPlan, identity: &LogDirIdentity) -> AdoptTopic {
    let directory = identity.directory_id.unwrap_or_default();
    let count = topic.partitions.keys().next_back().map_or(0, |last| last + 1);
    let partitions = (0..count)
        .map(|index| AdoptedPartition {
            directory,
            last_epoch: topic.partitions.get(&index).and_then(|partition| partition.epoch),
        })
        .collect();
    let configs =
        topic.config.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect();
    AdoptTopic {
        name: topic.name.clone(),
        id: topic.id,
        broker: identity.node,
        partitions,
        last_producer: topic.partitions.values().filter_map(|one| one.last_producer).max(),
        configs,
        validate_only: false,
    }
}

fn decide_in(
    cluster: &mut OtherControllers,
    place: &Place,
    commands: impl Iterator<Item = AdoptTopic>,
) -> Result<Vec<Outcome>, Error> {
    let decide = |command: AdoptTopic| {
        let name = command.name.clone();
        let error = match cluster.submit(&Command::AdoptTopic(command)) {
            Ok(reply) => return Ok(outcome_of(reply)),
            Err(error) => error,
        };
        match error.code {
            ErrorCode::NotController => Err(Error::NoActiveController(place.identity.node)),
            ErrorCode::ClusterAuthorizationFailed => {
                Err(Error::Rejected(error.message.unwrap_or_default()))
            }
            // The directory may be a copy, so all other topics would fail too.
            ErrorCode::StaleBrokerEpoch | ErrorCode::DuplicateBrokerRegistration => {
                Err(Error::NotAdopted(name, error))
            }
            _ => Ok(Err(error)),
        }
    };
    commands.map(decide).collect()
}

fn decide_alone(
    log_folder: &Path,
    place: &Place,
    inheritance: &Inheritance,
    commands: impl Iterator<Item = Command>,
) -> Result<Vec<Outcome>, Error> {
    let Place { disk, identity, .. } = place;
    let options = ControllerOptions {
        disk: Arc::clone(disk),
        log_folder: log_folder.to_owned(),
        node: identity.node,
        initialize: InitializeCluster {
            cluster_id: identity.cluster_id.clone().unwrap_or_default(),
            features: Vec::new(),
        },
        policy: Policy {
            num_partitions: 1,
            default_replication_factor: None,
            delete_topic_enable: true,
            configs: Arc::new(inheritance.rules.clone()),
            features: vec![(VERSION_FEATURE.into(), version::SUPPORTED)],
            raises_version: false,
        },
        snapshot_every: SnapshotEvery::default(),
    };
    let started = ControllerHandle::start_unlocked(options, Box::new(|_| {}));
    let (handle, thread) = started.map_err(|error| Error::Controller(error.into()))?;
    let decide = |command| {
        let (answer, answered) = mpsc::channel();
        let answer = Box::new(move |outcome| {
            // Nobody has gone: this thread waits.
            let _ = answer.send(outcome);
        });
        handle.submit(command, answer);
        let stopped = || Err(CommandError::bare(ErrorCode::NotController));
        answered.recv().unwrap_or_else(|_| stopped()).and_then(outcome_of)
    };
    let outcomes = commands.map(decide).collect();
    handle.shutdown();
    thread
        .join()
        .map_err(|_| Error::Controller("the controller panicked, which is a bug".into()))?;
    handle.failure().map_or(Ok(outcomes), |failure| Err(Error::Controller(failure.into())))
}

fn outcome_of(reply: CommandReply) -> Outcome {
    match reply {
        CommandReply::TopicsCreated(outcomes) => {
            outcomes.into_iter().try_for_each(|outcome| outcome.map(|_| ()))
        }
        CommandReply::ConfigsAltered(outcomes) => outcomes.into_iter().try_for_each(|one| one.1),
        CommandReply::Items(outcomes) => outcomes.into_iter().collect(),
        _ => Ok(()),
    }
}
