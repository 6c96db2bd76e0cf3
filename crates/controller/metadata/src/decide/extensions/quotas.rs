//! Sets and removes quotas. The changes of one entity succeed or fail together.

use super::{Emitter, check_capacity, decide_each, duplicates, invalid};
use crate::command::{CommandError, CommandReply, ItemResult};
use crate::extension::{QuotaChange, QuotaEntity, QuotaKey, Record};
use crate::limits::SECURITY_ENTRIES_MAX;

/// Kafka treats a number as an integer if its fractional part is at most this.
const FRACTION_MAX: f64 = 1e-6;

pub(in crate::decide) fn alter(
    out: &mut Emitter,
    changes: &[QuotaChange],
) -> Result<CommandReply, CommandError> {
    let twice = duplicates(changes.iter().map(|change| &change.entity));
    decide_each(out, changes, |image, QuotaChange { entity, values }| {
        if twice.contains(entity) {
            return Err(invalid("Ignoring duplicate entity"));
        }
        if let Some(key) = duplicates(values.iter().map(|(key, _)| key)).first() {
            return Err(invalid(format!("Duplicate quota key {}", key.name())));
        }
        check_entity(entity)?;
        let quotas = image.quotas();
        let mut values = values.clone();
        values.retain(|(key, value)| quotas.get(entity, *key) != *value);
        for &(key, value) in &values {
            let Some(value) = value else { continue };
            check_value(entity, key, value)?;
            if quotas.get(entity, key).is_none() {
                check_capacity(quotas.len(), SECURITY_ENTRIES_MAX, "entities with quotas")?;
            }
        }
        Ok((!values.is_empty())
            .then(|| Record::Quota(QuotaChange { entity: entity.clone(), values })))
    })
}

fn check_entity(entity: &QuotaEntity) -> ItemResult<()> {
    match (entity.user.is_some() || entity.client_id.is_some(), entity.ip.is_some()) {
        (false, false) => Err(invalid("Invalid empty client quota entity")),
        (true, true) => Err(invalid(
            "Invalid quota entity combination: an IP cannot have a user or a client id",
        )),
        _ => Ok(()),
    }
}

fn check_value(entity: &QuotaEntity, key: QuotaKey, value: f64) -> ItemResult<()> {
    let name = key.name();
    let (largest, is_whole) = match key {
        QuotaKey::Produce | QuotaKey::Fetch => (i64::MAX as f64, true),
        QuotaKey::Connection => (i32::MAX.into(), true),
        QuotaKey::Request | QuotaKey::Mutation => (f64::MAX, false),
    };
    Err(invalid(if entity.ip.is_some() != (key == QuotaKey::Connection) {
        format!("Invalid configuration key {name}")
    } else if value.is_nan() || value <= 0.0 {
        format!("Quota {name} must be greater than 0")
    } else if value > largest {
        format!("Proposed value for {name} is too large.")
    } else if is_whole && value.fract() > FRACTION_MAX {
        format!("{name} cannot be a fractional value.")
    } else {
        return Ok(());
    }))
}
