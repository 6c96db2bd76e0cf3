//! Reads all rows of a store, a page at a time.

use super::{ByteStore, Found, Marks, StoreKind, StoreSpec, WindowRow, damaged};
use crate::data::{Reader, split_time, too_short};
use crate::error::StoreError;
use crate::typed::FormatError;

/// A row counts so many bytes beside its key and its value.
const ROW_BYTES: usize = size_of::<(Vec<u8>, Found)>();

/// A part of the rows of a store.
#[derive(Debug, Default)]
pub struct Page {
    /// The keys with their rows.
    pub rows: Vec<(Vec<u8>, Found)>,
    /// The place where the next page begins, if there is one.
    pub next: Option<Vec<u8>>,
}

impl StoreSpec {
    /// Gives the live rows from a place on, until they have `bytes_max`. The first place is empty.
    pub fn scan(
        &self,
        store: &mut dyn ByteStore,
        from: &[u8],
        bytes_max: usize,
    ) -> Result<Page, StoreError> {
        let kind = self.kind;
        let end: Option<&[u8]> = match kind {
            StoreKind::KeyValue => None,
            // No segment is negative, and the store's progress lies behind them.
            StoreKind::Window { .. } | StoreKind::Session { .. } => Some(&[0x80]),
            _ => return Err(StoreError::new("this kind of store cannot be scanned")),
        };
        let observed = Marks::load(kind, store)?.now.observed;
        let is_live = |(start, end): (i64, i64)| {
            let time = if let StoreKind::Session { .. } = kind { end } else { start };
            observed.saturating_sub(time) < kind.retention()
        };
        let (mut page, mut bytes, mut outcome) = (Page::default(), 0, Ok(()));
        store.scan(from, end, &mut |key, value| {
            if bytes >= bytes_max {
                page.next = Some(key.to_vec());
                return false;
            }
            bytes += ROW_BYTES + key.len() + value.len();
            outcome = parse(kind, key, value).map(|row| {
                page.rows.extend(Some(row).filter(|(_, found)| found.window.is_none_or(is_live)));
            });
            outcome.is_ok()
        })?;
        outcome.map(|()| page).map_err(damaged)
    }
}

fn parse(kind: StoreKind, key: &[u8], value: &[u8]) -> Result<(Vec<u8>, Found), FormatError> {
    if kind == StoreKind::KeyValue {
        let (value, timestamp) = split_time(value)?;
        return Ok((key.to_vec(), Found { window: None, value: value.to_vec(), timestamp }));
    }
    let WindowRow { start, end, value, timestamp } = WindowRow::parse(kind, key, value)?;
    let mut reader = Reader(key);
    reader.long()?;
    let (length, rest) = reader.0.split_first_chunk().ok_or_else(too_short)?;
    let key = rest.get(..u32::from_be_bytes(*length) as usize).ok_or_else(too_short)?;
    Ok((key.to_vec(), Found { window: Some((start, end)), value: value.to_vec(), timestamp }))
}

#[cfg(test)]
mod tests {
    use crate::internal::{MemoryStore, RawRecord};
    use crate::{SECOND, Topology, Tumbling};

    #[test]
    fn pages_have_each_live_window_once() {
        let mut topology = Topology::new("shop");
        let orders = topology.stream::<String, String>("orders");
        orders.group_by_key().windowed(Tumbling::of(SECOND).grace(SECOND)).count("counts");
        let (plan, mut store) = (topology.plan().unwrap(), MemoryStore::default());
        let rows = [("old", 0_i64), ("a", 1_000), ("bb", 1_000), ("a", 2_000)];
        let keys = rows.map(|(key, at)| [key.as_bytes(), &at.to_be_bytes(), &[0; 4]].concat());
        let mut records = keys.iter().map(|key| RawRecord {
            key: Some(key),
            value: Some(b"1"),
            timestamp: 0,
            headers: &[],
        });
        plan.stores[0].restore(&mut store, &mut records).unwrap();
        let (mut found, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(from) = next {
            let page = plan.stores[0].scan(&mut store, &from, 1).unwrap();
            found.extend(page.rows.into_iter().map(|(key, row)| (key, row.window.unwrap().0)));
            next = page.next;
        }
        assert_eq!(found, [(b"a".into(), 1_000), (b"bb".into(), 1_000), (b"a".into(), 2_000)]);
    }
}
