//! Bounded memories of work that many records share. A full one starts again empty.

use crate::error::{Result, failure};
use headwater_connector::formats::{Schema, ShapeId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The most that one cache holds, counted in fields. It is enough for the change events of 2,000
/// tables of 30 columns.
const WEIGHT_MAX: usize = 250_000;

/// The bytes of text that weigh as much as a field.
pub(crate) const FIELD_BYTES: usize = 128;

/// The weight of an entry beside its fields.
const ENTRY_WEIGHT: usize = 16;

/// A plan for each schema. It keeps the schemas alive, so their ids stay valid.
pub(crate) struct Plans<P> {
    /// Schemas that differ only in their name or the like have one id.
    known: BTreeMap<ShapeId, Vec<(Schema, P)>>,
    weight: usize,
}

impl<P> Default for Plans<P> {
    fn default() -> Self {
        Self { known: BTreeMap::new(), weight: 0 }
    }
}

impl<P> Plans<P> {
    pub fn get(&mut self, schema: &Schema, make: impl FnOnce() -> Result<P>) -> Result<&P> {
        let id = schema.shape_id();
        let known =
            self.known.get(&id).and_then(|plans| plans.iter().position(|it| it.0 == *schema));
        if known.is_none() {
            let plan = make()?;
            if self.weight > WEIGHT_MAX {
                *self = Self::default();
            }
            self.weight += weight(schema);
            self.known.entry(id).or_default().push((schema.clone(), plan));
        }
        let plan =
            self.known.get(&id).and_then(|it| known.map_or(it.last(), |index| it.get(index)));
        plan.map(|(_, plan)| plan).ok_or_else(|| failure!("the schema has no plan"))
    }
}

/// Counts the fields at all levels, and long texts. A shared type counts once.
fn weight(schema: &Schema) -> usize {
    let (mut weight, mut seen, mut waiting) = (ENTRY_WEIGHT, BTreeSet::new(), vec![schema.clone()]);
    while let Some(schema) = waiting.pop() {
        let parameters = schema.parameters().iter().flat_map(|(name, value)| [&**name, value]);
        let texts = parameters.chain(schema.name()).chain(schema.doc());
        weight += 1 + texts.map(str::len).sum::<usize>() / FIELD_BYTES;
        if seen.insert(schema.shape_id()) {
            weight += schema.fields().map(|field| field.name().len()).sum::<usize>() / FIELD_BYTES;
            let parts = schema.fields().map(|field| field.schema());
            let parts = parts.chain(schema.key_schema()).chain(schema.value_schema());
            waiting.extend(parts.map(Cow::into_owned));
        }
    }
    weight
}

/// A result for each key.
pub(crate) struct Memo<K, V> {
    known: BTreeMap<K, V>,
    weight: usize,
}

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self { known: BTreeMap::new(), weight: 0 }
    }
}

impl<K: Ord, V> Memo<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.known.get(key)
    }

    /// Remembers `value`. `weight` is the count of its fields, or a like measure.
    pub fn insert(&mut self, key: K, value: V, weight: usize) {
        if self.weight > WEIGHT_MAX {
            *self = Self::default();
        }
        self.weight += ENTRY_WEIGHT + weight;
        self.known.insert(key, value);
    }

    pub fn get_or_make(
        &mut self,
        key: K,
        weight: usize,
        make: impl FnOnce() -> Result<V>,
    ) -> Result<V>
    where
        V: Clone,
    {
        if let Some(known) = self.known.get(&key) {
            return Ok(known.clone());
        }
        let value = make()?;
        self.insert(key, value.clone(), weight);
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::formats::{SchemaBuilder, Type};

    #[test]
    fn endless_schemas_and_keys_take_bounded_memory() {
        let (mut plans, mut memo) = (Plans::default(), Memo::default());
        let most = WEIGHT_MAX / ENTRY_WEIGHT + 1;
        for number in 0..2 * most {
            let schema = SchemaBuilder::new(Type::Struct).build().unwrap();
            assert_eq!(*plans.get(&schema, || Ok(number)).unwrap(), number);
            memo.insert(number, (), 0);
            assert!(plans.known.len() <= most && memo.known.len() <= most);
        }
    }

    #[test]
    fn schemas_that_share_their_fields_keep_their_own_plans() {
        let first = SchemaBuilder::new(Type::Struct).name("a").build().unwrap();
        let second = first.to_builder().name("b").build().unwrap();
        let mut plans = Plans::default();
        let got = [(&first, 1), (&second, 2), (&first, 3), (&second, 4)]
            .map(|(schema, plan)| *plans.get(schema, || Ok(plan)).unwrap());
        assert_eq!(got, [1, 2, 1, 2]);
    }
}
