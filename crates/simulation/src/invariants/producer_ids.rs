//! Checks that producer ids are unique.

use super::{Invariant, Observation};
use std::collections::BTreeSet;

/// Checks that no producer id is reused, even across a restart. Otherwise a broker would mistake one producer's batches
/// for duplicates of another's.
#[derive(Debug, Default)]
pub struct ProducerIds {
    allocated: BTreeSet<i64>,
}

impl Invariant for ProducerIds {
    fn rule(&self) -> &'static str {
        "a producer's id is given once"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Option<String> {
        let Observation::ProducerId { id } = *observation else { return None };
        (!self.allocated.insert(id)).then(|| format!("{id} was given twice"))
    }
}
