//! Passes each command to the function that decides it.

use super::capacity::Check;
use super::{
    DecideContext, Emitter, adopt, brokers, configs, elections, extensions, features,
    initialize_cluster, log_dirs, partitions, producer_ids, reassignments, topic_changes, topics,
};
use crate::command::open::{OpenCommand, OpenReply};
use crate::command::{Command, CommandError, CommandReply};
use crate::image::{Image, ImageBuilder};
use crate::record::MetadataRecord;
use headwater_types::ErrorCode;

/// The result of deciding a command.
#[derive(Clone, Debug)]
pub struct OpenDecision {
    /// The records to commit as one entry of the metadata log. Empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The reply to send to the caller once the records are committed.
    pub reply: OpenReply,
    /// The metadata image with the records applied, but with its log position unchanged. The controller validates the
    /// next command against it, even before the records are committed.
    pub after: ImageBuilder,
}

/// Validates a command against `image`, and returns its records and its reply.
///
/// # Errors
///
/// The whole command is rejected. The failure of a single item appears in the reply instead.
pub fn decide_open(
    image: &Image,
    command: OpenCommand,
    context: &mut DecideContext<'_>,
) -> Result<OpenDecision, CommandError> {
    let mut out = Emitter::new(image);
    let capacity = Check::of(&command);
    let reply = match command {
        OpenCommand::Plain(command) => OpenReply::Plain(decide_plain(&mut out, &command, context)?),
        OpenCommand::Extension(command) => {
            OpenReply::Extension(extensions::decide(&mut out, command, context)?)
        }
        OpenCommand::Unreadable(command) => {
            return Err(CommandError::new(
                ErrorCode::UnsupportedVersion,
                command.error.to_string(),
            ));
        }
    };
    capacity.run(&out)?;
    extensions::tiers::record_unclean_elections(&mut out)?;
    Ok(OpenDecision { records: out.records, reply, after: out.image })
}

fn decide_plain(
    out: &mut Emitter,
    command: &Command,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    Ok(match command {
        Command::InitializeCluster(command) => initialize_cluster(out, command, context.policy)?,
        Command::RegisterBroker(command) => brokers::register(out, command, context)?,
        Command::RegisterBrokerAfter { registration, replaced_epoch } => {
            brokers::check_replaced(out.image(), registration, *replaced_epoch)?;
            brokers::register(out, registration, context)?
        }
        Command::UnregisterBroker(broker) => brokers::unregister(out, *broker, context)?,
        Command::FenceBroker(broker) => brokers::fence(out, *broker, context)?,
        Command::UnfenceBroker(broker) => brokers::unfence(out, *broker, context)?,
        Command::ControlledShutdown(broker) => brokers::controlled_shutdown(out, *broker, context)?,
        Command::ChangeBrokerState(command) => brokers::change_state(out, command, context)?,
        Command::LoseDirectories(command) => log_dirs::lose_directories(out, command, context)?,
        Command::AddVoter(_) | Command::RemoveVoter(_) | Command::DescribeQuorum => {
            let text = "Only the leader of a quorum can answer this command.";
            return Err(CommandError::new(ErrorCode::InvalidRequest, text));
        }
        Command::CreateTopics(command) => topics::create(out, command, context)?,
        Command::AdoptTopic(command) => adopt::adopt(out, command, context)?,
        Command::DeleteTopics(command) => topic_changes::delete(out, command, context)?,
        Command::CreatePartitions(command) => {
            topic_changes::create_partitions(out, command, context)?
        }
        Command::AlterConfigs(command) => configs::alter(out, command, context)?,
        Command::IncrementalAlterConfigs(command) => {
            configs::incremental_alter(out, command, context)?
        }
        Command::UpdateFeatures(command) => features::update(out, command, context)?,
        Command::AllocateProducerIds(command) => producer_ids::allocate(out, *command)?,
        Command::AlterPartition(command) => partitions::alter(out, command, context)?,
        Command::AssignReplicasToDirs(command) => {
            partitions::assign_directories(out, command, context)?
        }
        Command::ReassignPartitions(command) => reassignments::reassign(out, command, context)?,
        Command::ElectLeaders(command) => elections::elect(out, command, context)?,
    })
}
