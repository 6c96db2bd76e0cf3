//! Checks that topic ids are unique.

use super::{Invariant, Observation};
use headwater_types::TopicId;
use std::collections::BTreeMap;

/// Checks that no topic id is ever reused.
#[derive(Debug, Default)]
pub struct TopicIds {
    names: BTreeMap<TopicId, String>,
}

impl Invariant for TopicIds {
    fn rule(&self) -> &'static str {
        "a topic's id is never used again"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::TopicCreated { name, id } = *observation else { return None };
        let before = self.names.insert(id, name.to_owned())?;
        Some(format!("{name} was given id {id}, which {before} had"))
    }
}
