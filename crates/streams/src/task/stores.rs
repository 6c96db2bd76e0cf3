//! An operator's way to its stores. Each write also reaches the changelog.

use super::{Cx, Origin, Route};
use crate::data::{Change, Reader, fill, put_sized};
use crate::error::{Failure, Flow, StoreError, TaskError};
use crate::store::{Marks, Open, Put, StoreKind, WindowRow};
use std::ops::RangeInclusive;

/// A scan copies rows in pages, because the visitor may use the stores. Most scans end early, so
/// the first page is small, and each page doubles.
const PAGE_ROWS_FIRST: usize = 8;
const PAGE_BYTES_MAX: usize = 64 << 10;

type VisitRow<'v, C> = &'v mut dyn FnMut(&mut C, &[u8], &[u8]) -> Flow<bool>;

/// A write to a table.
#[derive(Clone, Copy)]
pub(crate) struct Update<'a> {
    /// The key in the changelog.
    pub key: &'a [u8],
    pub new: Option<&'a [u8]>,
    pub old: Option<&'a [u8]>,
    pub timestamp: i64,
}

impl Cx<'_> {
    pub fn kind(&self, store: usize) -> StoreKind {
        self.plan.stores[store].kind
    }

    pub fn marks(&mut self, store: usize) -> &mut Marks {
        &mut self.state.marks[store]
    }

    /// An error fails the task at once, so that a processor cannot ignore it.
    pub(super) fn open<R>(
        &mut self,
        store: usize,
        work: impl FnOnce(&mut Open<'_>) -> Result<R, StoreError>,
    ) -> Flow<R> {
        self.outcome()?;
        let spec = &self.plan.stores[store];
        self.state.in_host = true;
        let result = work(&mut Open {
            kind: spec.kind,
            marks: &mut self.state.marks[store],
            bytes: self.host.store(store),
        });
        self.state.in_host = false;
        result.map_err(|error| {
            let error = TaskError::new(
                Failure::Store,
                format_args!("the store {} failed: {error}", spec.name),
            );
            self.state.failed.insert(error).clone()
        })
    }

    /// Gives a row's value and timestamp.
    pub fn get<'b>(
        &mut self,
        store: usize,
        key: &[u8],
        buffer: &'b mut Vec<u8>,
    ) -> Flow<Option<(&'b [u8], i64)>> {
        self.get_as_of(store, key, None, buffer)
    }

    pub fn get_as_of<'b>(
        &mut self,
        store: usize,
        key: &[u8],
        as_of: Option<i64>,
        buffer: &'b mut Vec<u8>,
    ) -> Flow<Option<(&'b [u8], i64)>> {
        let timestamp = self.open(store, |open| open.get(key, as_of, buffer))?;
        Ok(timestamp.map(|timestamp| (buffer.as_slice(), timestamp)))
    }

    /// Writes a row of a store that is not a table.
    pub fn put(&mut self, store: usize, key: &[u8], new: Option<&[u8]>) -> Flow {
        self.update(store, Update { key, new, old: None, timestamp: self.time })
    }

    /// Writes a row at once. The changelog and the table's children get it now, or from the cache.
    pub fn update(&mut self, store: usize, mut update: Update<'_>) -> Flow {
        let spec = &self.plan.stores[store];
        self.check_update(store, update)?;
        let put = self.open(store, |open| open.put(update.key, update.new, update.timestamp))?;
        if put == Put::Expired {
            self.drop_late()?;
        }
        if !spec.table.is_some_and(|node| self.plan.nodes[node].sends_old) {
            // The cache only needs to know that the row existed.
            update.old = update.old.map(|_| [].as_slice());
        }
        let is_cached = spec.cached && !(spec.feeds_lookup && self.state.has_full_grace);
        let cache = &mut self.state.caches[store];
        // An update must not overtake the cache, even if the limit has just dropped to 0.
        if (is_cached && self.state.cache_bytes_max > 0)
            || spec.kind == StoreKind::Buffer
            || !cache.is_empty()
        {
            if let Some(span) = self.state.cache_span_ms {
                self.state.cache_until = self.state.cache_until.min(self.time.saturating_add(span));
            }
            self.state.cache_bytes += cache.put(update, self.origin, self.time);
        } else {
            self.publish(store, update, put);
        }
        self.outcome()
    }

    fn publish(&mut self, store: usize, update: Update<'_>, put: Put) {
        let spec = &self.plan.stores[store];
        let Update { key, new, old, timestamp } = update;
        self.with_changelog(store, update, |cx, topic, record| {
            cx.send_record(topic, Route::Partition(cx.state.partition), record);
        });
        let Some(id) = spec.table else { return };
        let node = &self.plan.nodes[id];
        let Some(emit) = node.emit.as_ref().filter(|_| !node.children.is_empty()) else { return };
        let key = match spec.kind {
            StoreKind::Versioned { .. } if put == Put::Expired => return,
            StoreKind::Window { .. } => key.split_last_chunk::<4>().map_or(key, |(front, _)| front),
            _ => key,
        };
        let change = Change { new, old: old.filter(|_| node.sends_old), latest: put != Put::Older };
        self.at(timestamp).guard_in(id, |cx| emit(cx, key, change));
    }

    pub(super) fn empty_caches(&mut self) {
        // A processor's store can come before the table that feeds it, so one round may not do.
        while self.state.cache_bytes > 0 {
            for index in 0..self.state.stores.len() {
                let store = self.state.stores[index];
                let is_table = self.plan.stores[store].table.is_some();
                // The graph has no cycle, so no child writes to this cache in the meantime.
                let mut cache = std::mem::take(&mut self.state.caches[store]);
                let freed = cache.drain(&mut |mut update: Update<'_>, origin: Origin<'_>| {
                    if update.new.is_none()
                        && !matches!(self.kind(store), StoreKind::Session { .. })
                    {
                        update.timestamp = origin.record.timestamp;
                    }
                    if !is_table || update.new.is_some() || update.old.is_some() {
                        self.caused_by(origin).publish(store, update, Put::Latest);
                    }
                });
                self.state.cache_bytes -= freed;
                self.state.caches[store] = cache;
            }
        }
        self.state.cache_until = i64::MAX;
    }

    /// Visits the rows `from <= key < to` in their local layout, until the visitor returns false.
    pub fn scan(
        &mut self,
        store: usize,
        from: &[u8],
        to: Option<&[u8]>,
        visit: VisitRow<'_, Self>,
    ) -> Flow {
        self.with_buffers(|cx, [page, next]| {
            let (mut from, mut rows_max) = (from, PAGE_ROWS_FIRST);
            while to.is_none_or(|to| from < to) {
                let (mut rows, mut full) = (0, false);
                page.clear();
                cx.open(store, |open| {
                    open.bytes.scan(from, to, &mut |key, value| {
                        put_sized(page, Some(key));
                        put_sized(page, Some(value));
                        rows += 1;
                        full = rows == rows_max || page.len() >= PAGE_BYTES_MAX;
                        !full
                    })
                })?;
                let (mut reader, mut key) = (Reader(page), [].as_slice());
                let mut field = || reader.sized().ok().flatten().unwrap_or_default();
                for _ in 0..rows {
                    key = field();
                    if !visit(cx, key, field())? {
                        return Ok(());
                    }
                }
                if !full {
                    break;
                }
                (from, rows_max) = (fill(next, &[key, &[0]]), rows * 2);
            }
            Ok(())
        })
    }

    /// Visits the key's windows that start, or its sessions that end, at one of the `times`.
    pub fn windows(
        &mut self,
        store: usize,
        key: &[u8],
        times: RangeInclusive<i64>,
        visit: &mut dyn FnMut(&mut Self, WindowRow<'_>) -> Flow,
    ) -> Flow {
        let kind = self.kind(store);
        let mut ranges = self.marks(store).ranges(kind, times);
        self.with_buffers(|cx, [from, to]| {
            while ranges.next(key, from, to) {
                cx.scan(store, from, Some(to), &mut |cx, key, value| {
                    let row = WindowRow::parse(kind, key, value).map_err(TaskError::bad_state)?;
                    visit(cx, row).map(|()| true)
                })?;
            }
            Ok(())
        })
    }
}
