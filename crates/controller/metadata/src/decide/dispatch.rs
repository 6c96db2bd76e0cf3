//! Passes each command to the function that decides it.

use super::capacity::Check;
use super::extensions::{balancer, mirrors, quotas, tiers, tokens};
use super::{
    DecideContext, Emitter, adopt, brokers, configs, elections, extensions, features,
    initialize_cluster, log_dirs, partitions, producer_ids, reassignments, topic_changes, topics,
};
use crate::command::{Command, CommandError, CommandOutcome, CommandReply};
use crate::extension::DelegationToken;
use crate::image::{Image, ImageBuilder};
use crate::record::MetadataRecord;
use headwater_types::{ErrorCode, Uuid};

/// The result of deciding a command.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The records to commit as one entry of the metadata log. Empty if nothing changes.
    pub records: Vec<MetadataRecord>,
    /// The reply to send to the caller once the records are committed.
    pub reply: CommandReply,
    /// The metadata image with the records applied, but with its log position unchanged. The controller validates the
    /// next command against it, even before the records are committed.
    pub after: ImageBuilder,
}

/// Validates a command against `image`, and returns its records and its reply.
///
/// # Errors
///
/// The whole command is rejected. The failure of a single item appears in the reply instead.
pub fn decide(
    image: &Image,
    command: &Command,
    context: &mut DecideContext<'_>,
) -> Result<Decision, CommandError> {
    let mut out = Emitter::new(image);
    let reply = dispatch(&mut out, command, context)?;
    Check::of(command).run(&out)?;
    tiers::record_unclean_elections(&mut out)?;
    Ok(Decision { records: out.records, reply, after: out.image })
}

fn dispatch(
    out: &mut Emitter,
    command: &Command,
    context: &mut DecideContext<'_>,
) -> CommandOutcome {
    let now_ms = context.now_ms;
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
        Command::AddVoter(_)
        | Command::RemoveVoter(_)
        | Command::UnregisterController(_)
        | Command::DescribeQuorum => {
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
        Command::CreateAcls(acls) => extensions::create_acls(out, acls)?,
        Command::DeleteAcls(filters) => extensions::delete_acls(out, filters)?,
        Command::AlterScram(changes) => extensions::alter_scram(out, changes)?,
        Command::AlterQuotas { changes, validate_only } => {
            let reply = quotas::alter(out, changes)?;
            if *validate_only {
                out.discard();
            }
            reply
        }
        Command::CreateToken { owner, requester, renewers, lifetime_ms, period_ms } => {
            let max_ms = now_ms.saturating_add(*lifetime_ms);
            let token = DelegationToken {
                id: Uuid::from_random((context.ids)()).to_string(),
                owner: owner.clone(),
                requester: requester.clone(),
                renewers: renewers.clone(),
                issued_ms: now_ms,
                expiry_ms: now_ms.saturating_add(*period_ms).min(max_ms),
                max_ms,
            };
            tokens::create(out, token)?
        }
        Command::RenewToken { id, by, period_ms } => {
            tokens::Change { id, by, period_ms: *period_ms, now_ms }.renew(out)?
        }
        Command::ExpireToken { id, by, period_ms } => {
            tokens::Change { id, by, period_ms: *period_ms, now_ms }.expire(out)?
        }
        Command::RemoveExpiredTokens => {
            tokens::remove_expired(out, now_ms)?;
            CommandReply::Items(Vec::new())
        }
        Command::Mirror { name, change } => mirrors::decide(out, name, change.clone(), context)?,
        Command::Tier(change) => tiers::decide(out, change.clone(), context)?,
        Command::Balance { moves, moves_per_broker_max } => {
            balancer::start_moves(out, moves, *moves_per_broker_max as usize, context)?
        }
        Command::ReassignPlanned { command, unpins } => {
            let pins = unpins.then_some(false);
            CommandReply::Items(reassignments::reassign_and_pin(out, command, pins, context)?)
        }
        Command::Unreadable(command) => {
            return Err(CommandError::new(
                ErrorCode::UnsupportedVersion,
                command.error.to_string(),
            ));
        }
    })
}
