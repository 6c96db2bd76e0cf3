//! Keeps the list of brokers that an operator has emptied, so that nothing fills them again before their removal.

use super::extensions::balancer::records_pins;
use super::{DecideContext, Emitter, is_cordoned};
use crate::command::CommandError;
use crate::image::{ConfigResource, EMPTIED_BROKERS, MAINTENANCE_BROKERS};
use crate::record::{ConfigRecord, Kind};
use headwater_types::BrokerId;
use std::collections::BTreeSet;

/// Lists those of `brokers` that no partition will keep. A cordoned broker needs no entry, and is released with its
/// cordon.
pub(super) fn record(
    out: &mut Emitter,
    mut brokers: BTreeSet<BrokerId>,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let image = out.image();
    brokers.retain(|id| image.broker(*id).is_some_and(|one| !is_cordoned(image, one)));
    if brokers.is_empty() || !records_pins(image, context) {
        return Ok(());
    }
    for (_, one) in image.topics().flat_map(|topic| topic.partitions()) {
        brokers.retain(|id| !one.replicas.contains(id) || one.removing_replicas.contains(id));
        if brokers.is_empty() {
            return Ok(());
        }
    }
    brokers.extend(image.listed_brokers(EMPTIED_BROKERS));
    store(out, EMPTIED_BROKERS, &brokers)
}

/// Takes brokers off the list, because they are needed again.
pub(super) fn release(
    out: &mut Emitter,
    brokers: impl IntoIterator<Item = BrokerId>,
) -> Result<(), CommandError> {
    remove(out, EMPTIED_BROKERS, brokers)
}

/// Ends all exclusions of a broker that has left the cluster, so that a new one with its id takes part.
pub(super) fn forget(out: &mut Emitter, broker: BrokerId) -> Result<(), CommandError> {
    release(out, [broker])?;
    remove(out, MAINTENANCE_BROKERS, [broker])
}

fn remove(
    out: &mut Emitter,
    setting: &str,
    brokers: impl IntoIterator<Item = BrokerId>,
) -> Result<(), CommandError> {
    let mut listed: BTreeSet<_> = out.image().listed_brokers(setting).collect();
    let count = listed.len();
    for broker in brokers {
        listed.remove(&broker);
    }
    if listed.len() < count { store(out, setting, &listed) } else { Ok(()) }
}

fn store(
    out: &mut Emitter,
    setting: &str,
    brokers: &BTreeSet<BrokerId>,
) -> Result<(), CommandError> {
    let ids: Vec<_> = brokers.iter().map(BrokerId::to_string).collect();
    out.uncounted(|out| {
        out.emit(Kind::Config(ConfigRecord {
            resource_type: ConfigResource::all_brokers().kind.code().into(),
            name: setting.to_owned(),
            value: (!ids.is_empty()).then(|| ids.join(",")),
            ..ConfigRecord::default()
        }))
    })
}
