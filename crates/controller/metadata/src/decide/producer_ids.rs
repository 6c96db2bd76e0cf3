//! Allocates producer ids. If two producers had the same id, a broker would drop the batches of one as duplicates.

use super::partitions::check_broker_epoch;
use super::{DecideContext, Emitter, extensions};
use crate::command::{AllocateProducerIds, CommandError, CommandReply};
use crate::extension::Record;
use crate::image::Image;
use crate::limits::{MIRROR_PRODUCER_ID_STEP, PRODUCER_ID_BLOCK};
use crate::record::{Kind, ProducerIdsRecord};
use headwater_types::{BrokerId, ErrorCode, ProducerId};

/// A restarted cluster adds a multiple of this to its ids, so the counter keeps their lower bits unique.
const RESTART_STEP: i64 = 1 << 32;

pub(super) fn allocate(
    out: &mut Emitter,
    command: AllocateProducerIds,
) -> Result<CommandReply, CommandError> {
    check_broker_epoch(out.image(), command.broker, command.broker_epoch)?;
    let (counter, shift) = (out.image().next_producer_id(), shift(out.image(), command.broker));
    // Fail with Kafka's message if the producer ids are exhausted. At one block per millisecond, that takes millennia.
    if counter.checked_add(shift + PRODUCER_ID_BLOCK).is_none() {
        return Err(CommandError::new(
            ErrorCode::UnknownServerError,
            "Exhausted all producerIds as the next block's end producerId has exceeded the int64 \
             type limit",
        ));
    }
    out.emit(Kind::ProducerIds(ProducerIdsRecord {
        next_producer_id: counter + PRODUCER_ID_BLOCK,
        broker_id: command.broker.0,
        broker_epoch: command.broker_epoch,
    }))?;
    let count = i32::try_from(PRODUCER_ID_BLOCK).unwrap_or(i32::MAX);
    Ok(CommandReply::ProducerIds { first: ProducerId(counter + shift), count })
}

/// A random number for this run of the broker, or 0 if no broker has ever restarted.
///
/// Any restart may be from a backup, whose counter repeats the ids of producers that still run. The number is below
/// 2^52, so that tools which read JSON numbers as doubles still see exact ids.
fn shift(image: &Image, broker: BrokerId) -> i64 {
    let registrations = usize::try_from(image.last_broker_epoch()).unwrap_or(0);
    image.broker(broker).filter(|_| registrations > image.broker_count()).map_or(0, |broker| {
        let [.., high, middle, low] = broker.incarnation_id.0;
        i64::from(u32::from_be_bytes([0, high & 0x0f, middle, low])) * RESTART_STEP
    })
}

/// Moves the counter far ahead, once, before this cluster takes over the logs or the producers of another one. That
/// cluster also counted from 0.
pub(super) fn avoid_other_cluster(
    out: &mut Emitter,
    context: &mut DecideContext<'_>,
) -> Result<(), CommandError> {
    let next = out.image().next_producer_id();
    if next < MIRROR_PRODUCER_ID_STEP {
        let [.., high, middle, low] = (context.ids)();
        let multiple = i64::from(u32::from_be_bytes([0, high & 0x3f, middle, low])) + 1;
        extensions::emit(out, &Record::EarlyProducerIds(next))?;
        out.emit(Kind::ProducerIds(ProducerIdsRecord {
            next_producer_id: multiple * MIRROR_PRODUCER_ID_STEP,
            broker_id: -1,
            broker_epoch: -1,
        }))?;
    }
    Ok(())
}
