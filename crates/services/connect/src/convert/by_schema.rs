//! A bounded cache of the work for each schema.

use super::CACHED_MAX;
use headwater_formats::{Schema, ShapeId};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Equal schemas share an entry. A clone of a known schema is found without a walk over its fields.
pub(super) struct BySchema<T> {
    entries: Vec<(Schema, T)>,
    by_hash: BTreeMap<u64, Vec<usize>>,
    /// Each holds its schema, because an id is valid only while the schema lives.
    by_shape: BTreeMap<ShapeId, (Schema, usize)>,
}

impl<T> Default for BySchema<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), by_hash: BTreeMap::new(), by_shape: BTreeMap::new() }
    }
}

impl<T> BySchema<T> {
    pub(super) fn get(&mut self, schema: &Schema) -> Option<&mut T> {
        let index = match self.by_shape.get(&schema.shape_id()) {
            Some((known, index)) if known == schema => *index,
            _ => {
                let is_equal = |at: &usize| self.entries.get(*at).is_some_and(|it| it.0 == *schema);
                let index = self.by_hash.get(&hash(schema))?.iter().copied().find(is_equal)?;
                if self.by_shape.len() >= CACHED_MAX {
                    self.by_shape.clear();
                }
                self.by_shape.insert(schema.shape_id(), (schema.clone(), index));
                index
            }
        };
        self.entries.get_mut(index).map(|(_, work)| work)
    }

    /// Adds a schema that [`get`](Self::get) has not found.
    pub(super) fn insert(&mut self, schema: &Schema, work: T) {
        if self.entries.len() >= CACHED_MAX {
            *self = Self::default();
        }
        self.by_hash.entry(hash(schema)).or_default().push(self.entries.len());
        self.entries.push((schema.clone(), work));
    }
}

fn hash(schema: &Schema) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(schema)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_formats::{SchemaBuilder, Type};

    fn named(number: usize) -> Schema {
        let id = SchemaBuilder::new(Type::Int32).build().unwrap();
        SchemaBuilder::new(Type::Struct).name(format!("n{number}")).field("id", id).build().unwrap()
    }

    #[test]
    fn equal_schemas_share_an_entry_and_the_cache_is_bounded() {
        let mut cache = BySchema::default();
        for number in 0..3 * CACHED_MAX {
            let schema = named(number);
            cache.insert(&schema, number);
            assert_eq!(cache.get(&named(number)).copied(), Some(number));
            assert_eq!(cache.get(&schema).copied(), Some(number));
            assert_eq!(cache.get(&schema.to_builder().optional().build().unwrap()), None);
            assert!(cache.entries.len().max(cache.by_shape.len()) <= CACHED_MAX);
        }
    }
}
