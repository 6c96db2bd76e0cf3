//! Broker registration, fencing and shutdown.

use super::configs::{record_default_min_isr, uncordon};
use super::log_dirs::{handle_broker_start, handle_failed_log_dirs};
use super::partitions::check_broker_epoch;
use super::reassignments::grow_internal_topics;
use super::transition::change_partitions;
use super::{DecideContext, Emitter, emptied};
use crate::command::{
    BrokerStateChange, ChangeBrokerState, CommandError, CommandReply, RegisterBroker,
};
use crate::image::{BrokerImage, Image};
use crate::limits;
use crate::record::{Kind, RemoveBrokerRecord};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn register(
    out: &mut Emitter,
    command: &RegisterBroker,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_registration(out.image(), command)?;
    let known = out.image().broker(command.broker).map(Arc::clone);
    let same = known.as_ref().filter(|known| known.incarnation_id == command.incarnation_id);
    let (epoch, fenced, in_controlled_shutdown) = match &same {
        Some(known) => (known.epoch, known.fenced, known.in_controlled_shutdown),
        None => (out.image().last_broker_epoch().saturating_add(1), command.fenced, false),
    };
    let registration = BrokerImage {
        id: command.broker,
        epoch,
        incarnation_id: command.incarnation_id,
        endpoints: command.endpoints.clone(),
        features: command
            .features
            .iter()
            .map(|(name, range)| (name.as_str().into(), *range))
            .collect(),
        rack: command.rack.as_deref().map(Arc::from),
        log_dirs: command.log_dirs.clone(),
        fenced,
        in_controlled_shutdown,
    };
    let unchanged = out.image().broker(command.broker).is_some_and(|known| **known == registration);
    if unchanged {
        return Ok(CommandReply::BrokerRegistered { epoch });
    }
    out.emit(Kind::Broker(registration.to_record()))?;
    if same.is_some() {
        handle_failed_log_dirs(out, &registration, context)?;
    } else {
        handle_broker_start(out, &registration, known.as_deref(), context)?;
        if fenced {
            handle_deactivated(out, command.broker, context)?;
        } else {
            restart(out, command.broker, context)?;
        }
        record_default_min_isr(out, context)?;
    }
    Ok(CommandReply::BrokerRegistered { epoch })
}

/// Rejects a stale registration. If another incarnation of the broker is registered, its epoch must equal
/// `replaced_epoch`, the epoch that the sender last saw. A sender that has missed its own removal is rejected too.
pub(super) fn check_replaced(
    image: &Image,
    command: &RegisterBroker,
    replaced_epoch: i64,
) -> Result<(), CommandError> {
    match image.broker(command.broker) {
        Some(known) if known.incarnation_id != command.incarnation_id => {
            check_broker_epoch(image, command.broker, replaced_epoch)
        }
        None if replaced_epoch >= 0 => check_broker_epoch(image, command.broker, replaced_epoch),
        _ => Ok(()),
    }
}

fn check_registration(image: &Image, command: &RegisterBroker) -> Result<(), CommandError> {
    let refuse = |text: String| Err(CommandError::new(ErrorCode::InvalidRegistration, text));
    if let (Some(expected), Some(found)) = (image.cluster_id(), &command.cluster_id)
        && **expected != **found
    {
        return Err(CommandError::new(
            ErrorCode::InconsistentClusterId,
            format!("Expected cluster ID {expected}, but got cluster ID {found}"),
        ));
    }
    if command.broker.0 < 0 {
        return refuse(format!("Invalid negative broker ID {}", command.broker));
    }
    let lists = [command.log_dirs.len(), command.endpoints.len(), command.features.len()];
    if lists.iter().any(|&length| length > limits::BROKER_LIST_MAX) {
        return refuse("Too many directories, listeners or features in request".to_owned());
    }
    if image.broker(command.broker).is_none() && image.broker_count() >= limits::BROKERS_MAX {
        return refuse(format!("The cluster has {} brokers already", limits::BROKERS_MAX));
    }
    if command.log_dirs.is_empty() {
        return refuse("No directories specified in request".to_owned());
    }
    // Kafka reserves the directory ids below 100 for special values such as "unassigned" and "lost".
    if command.log_dirs.iter().any(|id| u128::from_be_bytes(id.0) < 100) {
        return refuse("Reserved directory ID in request".to_owned());
    }
    let own: BTreeSet<_> = command.log_dirs.iter().collect();
    if own.len() != command.log_dirs.len() {
        return refuse("Duplicate directory ID in request".to_owned());
    }
    for broker in image.brokers().filter(|broker| broker.id != command.broker) {
        if let Some(taken) = broker.log_dirs.iter().find(|&id| own.contains(id)) {
            return refuse(format!(
                "Broker {} is already registered with directory {taken}",
                broker.id
            ));
        }
    }
    for (name, level) in image.features() {
        let range = command.features.iter().find(|(known, _)| **known == **name);
        if !range.is_some_and(|(_, range)| range.contains(level)) {
            return Err(CommandError::new(
                ErrorCode::UnsupportedVersion,
                format!(
                    "Unable to register because the broker does not support finalized version \
                     {level} of {name}."
                ),
            ));
        }
    }
    Ok(())
}

pub(super) fn unregister(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    registered(out.image(), broker)?;
    out.emit(Kind::RemoveBroker(RemoveBrokerRecord { broker_id: broker.0 }))?;
    uncordon(out, broker)?;
    emptied::forget(out, broker)?;
    change_partitions(
        out,
        context,
        |_, partition| partition.isr.contains(&broker) || partition.elr.contains(&broker),
        // Remove the broker from the ELR as well as the ISR, so that no partition waits for it to return.
        |transition| transition.lose_tail(broker),
    )?;
    Ok(CommandReply::Done)
}

pub(super) fn change_state(
    out: &mut Emitter,
    command: &ChangeBrokerState,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    let ChangeBrokerState { broker, broker_epoch, change } = *command;
    check_broker_epoch(out.image(), broker, broker_epoch)?;
    match change {
        BrokerStateChange::Fence => fence(out, broker, context),
        BrokerStateChange::Unfence => unfence(out, broker, context),
        BrokerStateChange::ControlledShutdown => controlled_shutdown(out, broker, context),
    }
}

pub(super) fn fence(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    let mut registration = registered(out.image(), broker)?;
    if !registration.fenced {
        registration.fenced = true;
        out.emit(Kind::Broker(registration.to_record()))?;
        handle_deactivated(out, broker, context)?;
    }
    Ok(CommandReply::Done)
}

pub(super) fn unfence(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    let mut registration = registered(out.image(), broker)?;
    if registration.fenced {
        registration.fenced = false;
        out.emit(Kind::Broker(registration.to_record()))?;
        handle_activated(out, broker, context)?;
    }
    Ok(CommandReply::Done)
}

pub(super) fn controlled_shutdown(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    let mut registration = registered(out.image(), broker)?;
    if !registration.in_controlled_shutdown {
        registration.in_controlled_shutdown = true;
        out.emit(Kind::Broker(registration.to_record()))?;
        handle_deactivated(out, broker, context)?;
    }
    Ok(CommandReply::Done)
}

fn registered(image: &Image, broker: BrokerId) -> Result<BrokerImage, CommandError> {
    image.broker(broker).map(|broker| BrokerImage::clone(broker)).ok_or_else(|| {
        CommandError::new(
            ErrorCode::BrokerIdNotRegistered,
            format!("Broker ID {broker} is not currently registered"),
        )
    })
}

/// After a broker becomes active, elects leaders for leaderless partitions and adds missing replicas of the internal
/// topics.
fn handle_activated(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    change_partitions(out, context, |_, partition| partition.leader.is_none(), |_| {})?;
    grow_internal_topics(out, broker, context)
}

/// Removes an inactive broker from all ISRs, and takes away its partition leaderships.
fn handle_deactivated(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    change_partitions(
        out,
        context,
        |_, partition| partition.isr.contains(&broker),
        |transition| transition.leave_isr(broker),
    )
}

/// Handles a broker that restarts without having been fenced. Bumps the leader epoch of the partitions that it leads,
/// because its logs may have lost records that readers have already seen.
fn restart(
    out: &mut Emitter,
    broker: BrokerId,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    change_partitions(
        out,
        context,
        |_, partition| partition.leader == Some(broker),
        |transition| transition.restart_leader = true,
    )?;
    handle_activated(out, broker, context)
}
