//! Confluent's `TombstoneHandler`, which drops the records without a value or fails on them.

use crate::error::{Result, failure};
use crate::plugin::{Built, Transform};
use headwater_connector::{Record, Setting, Settings};

const BEHAVIOR: Setting = Setting::text("behavior", "The answer to a tombstone.")
    .one_of(&["ignore", "warn", "fail"])
    .or("warn");
pub(crate) const SETTINGS: &[Setting] = &[BEHAVIOR];

enum TombstoneHandler {
    Ignore,
    Warn,
    Fail,
}

pub(crate) fn build(settings: &Settings) -> Built {
    Ok(Box::new(match settings.text(BEHAVIOR) {
        "ignore" => TombstoneHandler::Ignore,
        "fail" => TombstoneHandler::Fail,
        _ => TombstoneHandler::Warn,
    }))
}

impl Transform for TombstoneHandler {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        if !record.value.value.is_null() {
            return Ok(true);
        }
        match self {
            Self::Ignore => tracing::debug!("dropping a tombstone of the topic {}", record.topic),
            Self::Warn => tracing::warn!("dropping a tombstone of the topic {}", record.topic),
            Self::Fail => return Err(failure!("the record is a tombstone")),
        }
        Ok(false)
    }
}
