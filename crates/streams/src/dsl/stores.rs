//! The settings of a store, and the typed handles with which processors use stores.

use super::processor::checked_time;
use super::windows::millis;
use super::{Context, Place, Topology};
use crate::data::{Data, InSession, encode, fill, split_time, stored};
use crate::error::{Failure, Flow, TaskError};
use crate::store::{StoreKind, StoreSpec, TextForm};
use crate::task::{Cx, Update};
use std::any::TypeId;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

/// The name and the settings of a store. A plain name converts to it.
///
/// By default a store is on disk, and the topic `APP-NAME-changelog` has a copy of it.
#[derive(Clone, Debug)]
#[must_use]
pub struct Store {
    pub(super) name: String,
    pub(super) in_memory: bool,
    pub(super) cached: bool,
    pub(super) retention: Option<i64>,
    pub(super) history: Option<i64>,
}

impl<T: AsRef<str>> From<T> for Store {
    fn from(name: T) -> Self {
        Self::named(name.as_ref())
    }
}

impl Store {
    /// A store with the default settings.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), in_memory: false, cached: true, retention: None, history: None }
    }

    /// Keeps the store in memory. Each start then reads the whole changelog.
    pub fn in_memory(self) -> Self {
        Self { in_memory: true, ..self }
    }

    /// Passes each update on. By default only the last update of a key before a commit goes on.
    pub fn uncached(self) -> Self {
        Self { cached: false, ..self }
    }

    /// Keeps the windows of an aggregation for queries this long. By default they go when they close.
    pub fn retention(self, retention: Duration) -> Self {
        Self { retention: Some(millis(retention)), ..self }
    }

    /// Keeps the old values of a table this long, and drops updates that are older.
    pub fn versioned(self, history: Duration) -> Self {
        Self { history: Some(millis(history)), cached: false, ..self }
    }

    pub(super) fn table_kind(&self) -> StoreKind {
        self.history.map_or(StoreKind::KeyValue, |retention| StoreKind::Versioned { retention })
    }

    pub(super) fn add_table<K: Data, V: Data>(&self, place: &Place) -> usize {
        self.add::<K, V>(place, "", self.table_kind())
    }

    pub(super) fn add_scanned<K: Data, V: Data>(
        &self,
        place: &Place,
        suffix: &str,
        kind: StoreKind,
    ) -> usize {
        let store = self.add::<K, V>(place, suffix, kind);
        place.graph().stores[store].scanned = true;
        store
    }

    pub(super) fn add<K: Data, V: Data>(
        &self,
        place: &Place,
        suffix: &str,
        kind: StoreKind,
    ) -> usize {
        self.add_untyped(place, suffix, kind, [TypeId::of::<K>(), TypeId::of::<V>()])
    }

    fn add_untyped(
        &self,
        place: &Place,
        suffix: &str,
        kind: StoreKind,
        types: [TypeId; 2],
    ) -> usize {
        let Self { in_memory, cached, .. } = *self;
        let (name, [key_text, value_text]) =
            (format!("{}{suffix}", self.name), types.map(TextForm::of));
        place.require(
            self.history.is_none() || kind == self.table_kind(),
            &format!("the store {name:?} cannot be versioned"),
        );
        place.require(
            self.retention.is_none_or(|asked| asked == kind.retention()),
            &format!("the store {name:?} takes no retention"),
        );
        let stores = &mut place.graph().stores;
        stores.push(StoreSpec {
            name,
            kind,
            changelog: None,
            global: false,
            in_memory,
            cached,
            scanned: false,
            logs_headers: false,
            feeds_lookup: false,
            table: None,
            key_text,
            value_text,
        });
        stores.len() - 1
    }
}

/// Names a store for [`Stream::process`](crate::Stream::process).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreId {
    pub(super) index: usize,
    graph_address: usize,
}

macro_rules! handles {
    ($($(#[$doc:meta])* $name:ident,)*) => {$(
        $(#[$doc])*
        ///
        /// A call fails if the store fails, if the processor does not list the store, or if a key
        /// is null. The processor should return the error.
        pub struct $name<K, V>(StoreId, PhantomData<fn() -> (K, V)>);

        impl<K, V> $name<K, V> {
            /// Names the store for [`Stream::process`](crate::Stream::process).
            pub fn id(&self) -> StoreId {
                self.0
            }
        }

        impl<K, V> Clone for $name<K, V> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<K, V> Copy for $name<K, V> {}
    )*};
}

handles! {
    /// A value for each key.
    KeyValueStore,
    /// A value for each key and window.
    WindowStore,
    /// A value for each key and session.
    SessionStore,
    /// The values that each key has had.
    VersionedStore,
}

impl Topology {
    /// Adds a store for processors.
    pub fn key_value_store<K: Data, V: Data>(
        &mut self,
        store: impl Into<Store>,
    ) -> KeyValueStore<K, V> {
        KeyValueStore(self.own::<K, V>(&store.into(), StoreKind::KeyValue), PhantomData)
    }

    /// As [`key_value_store`](Self::key_value_store), with faster writes and lookups, and slow scans.
    pub fn lookup_store<K: Data, V: Data>(&mut self, store: Store) -> KeyValueStore<K, V> {
        let index = store.add::<K, V>(&self.0, "", StoreKind::KeyValue);
        KeyValueStore(StoreId::new(&self.0, index), PhantomData)
    }

    /// Adds a store for processors. A window expires when another starts `retention` later.
    pub fn window_store<K: Data, V: Data>(
        &mut self,
        store: impl Into<Store>,
        size: Duration,
        retention: Duration,
    ) -> WindowStore<K, V> {
        self.0.require(size <= retention, "the retention of a window store is below its size");
        let kind = StoreKind::Window { size: millis(size), retention: millis(retention) };
        WindowStore(self.own::<K, V>(&store.into(), kind), PhantomData)
    }

    /// Adds a store for processors. A session expires when another ends `retention` later.
    pub fn session_store<K: Data, V: Data>(
        &mut self,
        store: impl Into<Store>,
        retention: Duration,
    ) -> SessionStore<K, V> {
        SessionStore(
            self.own::<K, V>(&store.into(), StoreKind::Session { retention: millis(retention) }),
            PhantomData,
        )
    }

    /// Adds a store for processors. It keeps old values for `history`.
    pub fn versioned_store<K: Data, V: Data>(
        &mut self,
        store: impl Into<Store>,
        history: Duration,
    ) -> VersionedStore<K, V> {
        let store = store.into().versioned(history);
        VersionedStore(self.own::<K, V>(&store, store.table_kind()), PhantomData)
    }

    fn own<K: Data, V: Data>(&self, store: &Store, kind: StoreKind) -> StoreId {
        StoreId::new(&self.0, store.add_scanned::<K, V>(&self.0, "", kind))
    }
}

impl<K: Data, V: Data> KeyValueStore<K, V> {
    /// Gives the key's value.
    pub fn get<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
    ) -> Result<Option<V>, TaskError> {
        Ok(self.0.get(&mut context.cx, key, &[], None)?.map(|(value, _)| value))
    }

    /// Sets the key's value.
    pub fn put<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        value: &V,
    ) -> Result<(), TaskError> {
        self.0.put(&mut context.cx, key, &[], Some(value), None)
    }

    /// Deletes the key.
    pub fn delete<L, W>(&self, context: &mut Context<'_, L, W>, key: &K) -> Result<(), TaskError> {
        self.0.put(&mut context.cx, key, &[], None::<&V>, None)
    }

    /// Gives up to `limit` rows, in the order of the keys' bytes.
    pub fn range<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        keys: impl RangeBounds<K>,
        limit: usize,
    ) -> Result<Vec<(K, V)>, TaskError> {
        // A key with a 0 behind it is the next possible key.
        let bound = |bound: Bound<&K>, included: &[u8], excluded: &[u8]| -> Flow<_> {
            let (key, suffix) = match bound {
                Bound::Included(key) => (key, included),
                Bound::Excluded(key) => (key, excluded),
                Bound::Unbounded => return Ok(None),
            };
            Ok(Some([encode(key)?.as_bytes().unwrap_or_default(), suffix].concat()))
        };
        let (from, to) =
            (bound(keys.start_bound(), &[], &[0])?, bound(keys.end_bound(), &[0], &[])?);
        let (store, mut rows) = (self.0.listed(&context.cx)?, Vec::new());
        context.cx.scan(
            store,
            &from.unwrap_or_default(),
            to.as_deref(),
            &mut |_, key, value| {
                rows.push((
                    stored(key)?,
                    stored(split_time(value).map_err(TaskError::bad_state)?.0)?,
                ));
                Ok(rows.len() < limit)
            },
        )?;
        rows.truncate(limit);
        Ok(rows)
    }
}

impl<K: Data, V: Data> WindowStore<K, V> {
    /// Gives the value of the window with this start.
    pub fn get<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        start: i64,
    ) -> Result<Option<V>, TaskError> {
        Ok(self
            .0
            .get(&mut context.cx, key, &[&start.to_be_bytes(), &[0; 4]], None)?
            .map(|(value, _)| value))
    }

    /// Sets the value of the window with this start. `None` deletes it.
    pub fn put<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        start: i64,
        value: Option<&V>,
    ) -> Result<(), TaskError> {
        self.0.put(
            &mut context.cx,
            key,
            &[&checked_time(start)?.to_be_bytes(), &[0; 4]],
            value,
            None,
        )
    }

    /// Gives the starts and the values of the key's windows, oldest first.
    pub fn fetch<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        starts: RangeInclusive<i64>,
    ) -> Result<Vec<(i64, V)>, TaskError> {
        self.0.windows(&mut context.cx, key, starts, |start, _, value| Some((start, value)))
    }
}

impl<K: Data, V: Data> SessionStore<K, V> {
    /// Sets the session's value. `None` deletes it.
    pub fn put<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        session: &InSession<K>,
        value: Option<&V>,
    ) -> Result<(), TaskError> {
        let (end, start) =
            (checked_time(session.end)?.to_be_bytes(), checked_time(session.start)?.to_be_bytes());
        self.0.put(&mut context.cx, &session.key, &[&end, &start], value, None)
    }

    /// Gives the key's sessions that overlap the times, in the order of their ends.
    pub fn find<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        times: RangeInclusive<i64>,
    ) -> Result<Vec<(InSession<K>, V)>, TaskError> {
        self.0.windows(&mut context.cx, key, *times.start()..=i64::MAX, |start, end, value| {
            (start <= *times.end()).then(|| (InSession { key: key.clone(), start, end }, value))
        })
    }
}

impl<K: Data, V: Data> VersionedStore<K, V> {
    /// Gives the value that the key had at a time, and its timestamp. `i64::MAX` gives the latest.
    pub fn get<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        as_of: i64,
    ) -> Result<Option<(V, i64)>, TaskError> {
        self.0.get(&mut context.cx, key, &[], Some(as_of))
    }

    /// Sets the value from this time on. `None` deletes the key from this time on.
    pub fn put<L, W>(
        &self,
        context: &mut Context<'_, L, W>,
        key: &K,
        timestamp: i64,
        value: Option<&V>,
    ) -> Result<(), TaskError> {
        self.0.put(&mut context.cx, key, &[], value, Some(checked_time(timestamp)?))
    }
}

impl StoreId {
    pub(super) fn new(place: &Place, index: usize) -> Self {
        Self { index, graph_address: Arc::as_ptr(&place.graph).addr() }
    }

    fn listed(self, cx: &Cx<'_>) -> Flow<usize> {
        let listed = cx.node().stores.contains(&self.index).then_some(self.index);
        listed.ok_or_else(|| {
            TaskError::new(Failure::Store, "the call of `process` does not list this store")
        })
    }

    fn get<V: Data>(
        self,
        cx: &mut Cx<'_>,
        key: &impl Data,
        suffix: &[&[u8]],
        as_of: Option<i64>,
    ) -> Flow<Option<(V, i64)>> {
        cx.with_buffers(|cx, [row, value]| {
            let found = cx.get_as_of(self.listed(cx)?, row_key(row, key, suffix)?, as_of, value)?;
            found.map(|(value, time)| Ok((stored(value)?, time))).transpose()
        })
    }

    fn put(
        self,
        cx: &mut Cx<'_>,
        key: &impl Data,
        suffix: &[&[u8]],
        value: Option<&impl Data>,
        time: Option<i64>,
    ) -> Flow {
        cx.with_buffers(|cx, [row]| {
            let (key, timestamp) = (row_key(row, key, suffix)?, time.unwrap_or(cx.time));
            cx.update(
                self.listed(cx)?,
                Update { key, new: encode(&value)?.as_bytes(), old: None, timestamp },
            )
        })
    }

    fn windows<V: Data, R>(
        self,
        cx: &mut Cx<'_>,
        key: &impl Data,
        times: RangeInclusive<i64>,
        pick: impl Fn(i64, i64, V) -> Option<R>,
    ) -> Flow<Vec<R>> {
        let mut rows = Vec::new();
        cx.with_buffers(|cx, [row]| {
            cx.windows(self.listed(cx)?, row_key(row, key, &[])?, times, &mut |_, row| {
                rows.extend(pick(row.start, row.end, stored(row.value)?));
                Ok(())
            })
        })?;
        Ok(rows)
    }
}

fn row_key<'a>(out: &'a mut Vec<u8>, key: &impl Data, suffix: &[&[u8]]) -> Flow<&'a [u8]> {
    let key = encode(key)?;
    fill(
        out,
        &[key
            .as_bytes()
            .ok_or_else(|| TaskError::new(Failure::Encode, "a store takes no null key"))?],
    );
    out.extend(suffix.iter().copied().flatten());
    Ok(out)
}
