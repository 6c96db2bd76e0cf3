//! Ids of producers.

use super::{Invariant, Sight};
use std::collections::BTreeSet;

/// A producer id is never reused, even across a restart. Otherwise a broker would take one producer's batches for
/// duplicates of another's.
#[derive(Debug, Default)]
pub struct ProducerIds {
    given: BTreeSet<i64>,
}

impl Invariant for ProducerIds {
    fn rule(&self) -> &'static str {
        "a producer's id is given once"
    }

    fn see(&mut self, sight: &Sight<'_>) -> Option<String> {
        let Sight::ProducerId { id } = *sight else { return None };
        (!self.given.insert(id)).then(|| format!("{id} was given twice"))
    }
}
