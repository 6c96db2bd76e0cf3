//! The store with the values of each group, for `DISTINCT`, and for `MIN` and `MAX` on a table.
//!
//! A group's state has only the results, so a change reads and writes a few entries in a group of any size.
//!
//! | part | content |
//! |---|---|
//! | key | a version, the length and the bytes of the group's key, the aggregate's index, the value's sort key |
//! | value | a [`Row`] of the count of occurrences, and for `MIN` and `MAX` the value |

use super::window::Shape;
use crate::data::{Key, Row, encode_key};
use headwater_formats::Value;
use headwater_sql_expr::Multiset;
use headwater_sql_syntax::SourceKind;
use headwater_streams::{Context, KeyValueStore, Store, StoreId, TaskError, Topology, WindowStore};
use std::ops::Bound::Excluded;

const VERSION: u8 = 1;

#[derive(Clone, Copy)]
pub(crate) enum ValueStore {
    Table(KeyValueStore<Vec<u8>, Row>),
    /// A stream takes no row back, so each count stays 1.
    Stream(KeyValueStore<Vec<u8>, Row>),
    Windows(WindowStore<Vec<u8>, Row>),
}

impl ValueStore {
    pub(super) fn new(
        topology: &mut Topology,
        store: Store,
        input: SourceKind,
        shape: Shape,
    ) -> Self {
        match (input, shape) {
            (SourceKind::Table, _) => Self::Table(topology.key_value_store(store)),
            (_, Shape::Windows { size, grace, .. }) => {
                Self::Windows(topology.window_store(store, size, size + grace))
            }
            _ => Self::Stream(topology.key_value_store(store)),
        }
    }

    pub fn id(self) -> StoreId {
        match self {
            Self::Table(store) | Self::Stream(store) => store.id(),
            Self::Windows(store) => store.id(),
        }
    }

    /// The values of a group in the window with this start.
    pub fn open<'a, 'c, K, V>(
        self,
        context: &'a mut Context<'c, K, V>,
        group: &Key,
        start: i64,
    ) -> Values<'a, 'c, K, V> {
        let group = encode_key(&group.values);
        let prefix = [&[VERSION][..], &(group.len() as u32).to_be_bytes(), &group].concat();
        Values { store: self, context, prefix, start, aggregate: 0, failure: None }
    }
}

/// The values of one group.
pub(crate) struct Values<'a, 'c, K = (), V = ()> {
    store: ValueStore,
    context: &'a mut Context<'c, K, V>,
    prefix: Vec<u8>,
    start: i64,
    aggregate: u16,
    failure: Option<TaskError>,
}

impl<K, V> Values<'_, '_, K, V> {
    /// The values of the aggregate with this index.
    pub fn of(&mut self, aggregate: usize) -> &mut dyn Multiset {
        self.aggregate = aggregate as u16;
        self
    }

    /// Gives the first failure of the store. The caller must then discard the group's new state.
    pub fn close(self) -> Result<(), TaskError> {
        self.failure.map_or(Ok(()), Err)
    }

    fn key(&self, aggregate: u16, sort_key: &[u8]) -> Vec<u8> {
        [&self.prefix[..], &aggregate.to_be_bytes(), sort_key].concat()
    }

    fn or_default<T: Default>(&mut self, outcome: Result<T, TaskError>) -> T {
        outcome.unwrap_or_else(|error| {
            self.failure.get_or_insert(error);
            T::default()
        })
    }

    /// Adds `rows` to the count of a value, and gives the count from before.
    fn count(&mut self, sort_key: &[u8], value: &Value, rows: i64) -> Result<i64, TaskError> {
        let key = self.key(self.aggregate, sort_key);
        let found = match self.store {
            ValueStore::Table(store) | ValueStore::Stream(store) => {
                store.get(self.context, &key)?
            }
            ValueStore::Windows(store) => store.get(self.context, &key, self.start)?,
        };
        let mut entry = found.unwrap_or_else(|| Row(vec![Value::Int64(0), value.clone()]));
        let before = entry.0.first().and_then(Value::as_i64).unwrap_or(0);
        let after = before.saturating_add(rows);
        entry.0.iter_mut().take(1).for_each(|count| *count = after.into());
        match self.store {
            ValueStore::Table(store) if after <= 0 => store.delete(self.context, &key)?,
            ValueStore::Table(store) => store.put(self.context, &key, &entry)?,
            _ if before > 0 => {}
            ValueStore::Stream(store) => store.put(self.context, &key, &entry)?,
            ValueStore::Windows(store) => {
                store.put(self.context, &key, self.start, Some(&entry))?;
            }
        }
        Ok(before)
    }
}

impl<K, V> Multiset for Values<'_, '_, K, V> {
    fn insert(&mut self, key: &[u8], value: &Value) -> bool {
        let is_first = self.count(key, value, 1).map(|before| before == 0);
        self.or_default(is_first)
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        let was_last = self.count(key, &Value::Null, -1).map(|before| before == 1);
        self.or_default(was_last)
    }

    fn next(&mut self, key: &[u8]) -> Value {
        let ValueStore::Table(store) = self.store else { return Value::Null };
        // The scan starts behind the value that has just left, so it passes no tombstone of an earlier winner.
        let (from, to) = (self.key(self.aggregate, key), self.key(self.aggregate + 1, &[]));
        let rows = store.range(self.context, (Excluded(from), Excluded(to)), 1);
        self.or_default(rows).pop().and_then(|(_, mut entry)| entry.0.pop()).unwrap_or_default()
    }
}
