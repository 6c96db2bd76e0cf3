//! A store beside a plain map, and the bytes that it reads and writes.

use super::*;
use crate::internal::MemoryStore;
use crate::net::state::run_file::EXTENT_BYTES;
use crate::runtime::hashed::Hashed;
use headwater_types::SplitMix64;
use redb::backends::InMemoryBackend;
use redb::{Database, ReadableDatabase};
use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::path::Path;

const NAME: &str = "store";

struct File {
    database: Database,
    runs: Arc<RunFile>,
    index_bytes: usize,
}

impl File {
    fn new() -> Self {
        let database = Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
        Self { database, runs: Arc::new(RunFile::new(None)), index_bytes: usize::MAX }
    }

    fn with_runs_at(path: &Path) -> Self {
        Self { runs: Arc::new(RunFile::new(Some(path.into()))), ..Self::new() }
    }

    fn open(&self, memtable: Memtable, limits: Limits) -> Store {
        let mut store = Store { limits, runs_bytes_min: 5_000, ..Store::new(memtable) };
        self.attach(&mut store).unwrap();
        store
    }

    fn attach(&self, store: &mut Store) -> Result<(), Error> {
        store.attach(&self.database.begin_read().unwrap(), &self.runs, NAME, self.index_bytes)?;
        store.refresh_filter(&mut { self.index_bytes })
    }

    fn begin_save(&self, store: &mut Store) -> WriteTransaction {
        let write = self.database.begin_write().unwrap();
        store.save(&write, &mut FreeSpace::new(&self.runs, store.runs.extents()), NAME).unwrap();
        write
    }

    /// Gives the size of the extents that it has written.
    fn save(&self, store: &mut Store) -> usize {
        let before = BTreeSet::from_iter(store.runs.extents());
        self.begin_save(store).commit().unwrap();
        self.attach(store).unwrap();
        self.runs.truncate(store.runs.extents()).unwrap();
        store.runs.extents().filter(|extent| !before.contains(extent)).count() * EXTENT_BYTES
    }
}

fn hashed() -> Memtable {
    Memtable::Hashed(Hashed::new(1))
}

fn scattered(number: u32) -> [u8; 4] {
    number.wrapping_mul(0x9e37_79b1).to_be_bytes()
}

fn rows(
    store: &mut dyn ByteStore,
    from: &[u8],
    to: Option<&[u8]>,
    most: usize,
) -> Vec<[Vec<u8>; 2]> {
    let mut rows = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        rows.push([key.to_vec(), value.to_vec()]);
        rows.len() < most
    };
    store.scan(from, to, &mut visit).unwrap();
    rows
}

fn value(store: &mut dyn ByteStore, key: &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::new();
    store.get(key, &mut value).unwrap().then_some(value)
}

/// After a crash, the store opens with the next of the `memtables`.
fn compare_with_a_plain_map(memtables: &[fn() -> Memtable], limits: Limits, index_bytes: usize) {
    let file = File { index_bytes, ..File::new() };
    let mut memtables = memtables.iter().cycle();
    let mut open = || file.open(memtables.next().unwrap()(), limits);
    let (mut store, mut plain, mut saved) =
        (open(), MemoryStore::default(), MemoryStore::default());
    let mut random = SplitMix64::new(7);
    let mut draw = |end: usize| random.draw() as usize % end;
    for step in 0..3_000 {
        let [key, from] = [(); 2].map(|()| vec![draw(8) as u8; draw(40)]);
        let bytes = if draw(50) == 0 { 9_000 } else { draw(300) };
        let new = (draw(3) > 0).then(|| step.to_string().repeat(bytes / 4));
        // Deletes a range, so that shards become empty.
        let deleted = if draw(300) == 0 { rows(&mut plain, &key, None, draw(200)) } else { vec![] };
        let seen = [&mut store as &mut dyn ByteStore, &mut plain].map(|store| {
            store.put(&key, new.as_ref().map(String::as_bytes)).unwrap();
            deleted.iter().for_each(|[key, _]| store.put(key, None).unwrap());
            (rows(store, &from, (key > from).then_some(&key), 4), value(store, &from))
        });
        assert_eq!(seen[0], seen[1], "step {step}");
        if draw(200) == 0 {
            // The crash comes just before a commit.
            file.begin_save(&mut store).abort().unwrap();
            (store, plain) = (open(), saved.clone());
        } else if draw(if step % 1_000 < 300 { 150 } else { 15 }) == 0 {
            file.save(&mut store);
            saved = plain.clone();
            if draw(2) == 0 {
                store.memtable.clear();
            }
        } else {
            continue;
        }
        let all = rows(&mut plain, &[], None, usize::MAX);
        assert!(rows(&mut store, &[], None, usize::MAX) == all, "step {step}");
    }
}

#[test]
fn a_saved_key_is_in_memory_only_while_the_memtable_has_it() {
    // The first value goes to the B-tree, and the second one to a run.
    for bytes in [1, 9_000] {
        let file = File::new();
        let mut store = file.open(hashed(), LIMITS);
        assert!(store.is_in_memory(b"key"));
        store.put(b"key", Some(&vec![7; bytes])).unwrap();
        file.save(&mut store);
        store.memtable.clear();
        assert!(!store.is_in_memory(b"key"));
        assert_eq!(value(&mut store, b"key"), Some(vec![7; bytes]));
        assert!(store.is_in_memory(b"key"));
    }
}

const SMALL_SHARDS: Limits = Limits { shard_bytes: 1_500, merge_bytes: 0 };

#[test]
fn a_b_tree_reads_like_a_plain_map() {
    for index_bytes in [0, 400, usize::MAX] {
        compare_with_a_plain_map(&[Memtable::ordered], LIMITS, index_bytes);
    }
}

#[test]
fn a_b_tree_gets_a_filter_after_lookups_of_new_keys_if_it_has_the_memory() {
    for (looks, index_bytes, is_filtered) in
        [(true, 40_000, true), (false, 40_000, false), (true, 9_000, false)]
    {
        let file = File { index_bytes, ..File::new() };
        let mut store = file.open(Memtable::ordered(), LIMITS);
        for number in 0..10_000 {
            assert!(!looks || value(&mut store, &scattered(number)).is_none());
            store.put(&scattered(number), Some(b"x")).unwrap();
            if number % 1_000 == 999 {
                file.save(&mut store);
                assert!(store.index_bytes() <= index_bytes);
            }
        }
        assert!((0..10_000).all(|number| value(&mut store, &scattered(number)).is_some()));
        let passed =
            (10_000..12_000).filter(|it| store.filter.may_contain(&scattered(*it))).count();
        assert_eq!(passed < 100, is_filtered, "{passed}");
    }
}

#[test]
fn runs_read_like_a_plain_map() {
    compare_with_a_plain_map(&[hashed], LIMITS, 100);
}

#[test]
fn shards_with_postponed_merges_read_like_a_plain_map() {
    compare_with_a_plain_map(&[hashed], SMALL_SHARDS, usize::MAX);
}

#[test]
fn a_store_that_changes_its_form_reads_like_a_plain_map() {
    compare_with_a_plain_map(&[Memtable::ordered, hashed], SMALL_SHARDS, usize::MAX);
}

#[test]
fn the_first_large_save_converts_the_b_tree_of_0_1_1() {
    let file = File::new();
    let write = file.database.begin_write().unwrap();
    let (mut table, mut plain) =
        (write.open_table(Tree::new(NAME)).unwrap(), MemoryStore::default());
    for key in (0..3_000).map(scattered) {
        table.insert(key.as_slice(), key.repeat(25).as_slice()).unwrap();
        plain.put(&key, Some(&key.repeat(25))).unwrap();
    }
    drop(table);
    write.commit().unwrap();
    let mut store = file.open(hashed(), LIMITS);
    for store in [&mut store as &mut dyn ByteStore, &mut plain] {
        store.put(&scattered(1), None).unwrap();
        store.put(&scattered(2), Some(&[2; 5_000])).unwrap();
    }
    for _ in ["before", "after"] {
        assert!(rows(&mut store, &[], None, usize::MAX) == rows(&mut plain, &[], None, usize::MAX));
        for key in (0..4).map(scattered) {
            assert_eq!(value(&mut store, &key), value(&mut plain, &key));
        }
        file.save(&mut store);
        store.memtable.clear();
    }
    assert!(store.saved.is_none() && !store.runs.is_empty());
}

const FILLED_KEYS: u32 = 16 * 500;
const FILLED_BYTES: usize = FILLED_KEYS as usize * 1_012;

/// Adds rows in 16 saves. Gives the bytes that each has written.
fn fill(file: &File, store: &mut Store) -> Vec<usize> {
    let mut keys = (0..FILLED_KEYS).map(scattered);
    let save = |_| {
        keys.by_ref().take(500).for_each(|key| store.put(&key, Some(&key.repeat(250))).unwrap());
        let bytes = file.save(store);
        store.memtable.clear();
        bytes
    };
    (0..16).map(save).collect()
}

#[test]
fn scattered_keys_cost_few_writes_and_absent_keys_few_reads() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("runs");
    let file = File::with_runs_at(&path);
    let mut store = file.open(hashed(), LIMITS);
    let written: usize = fill(&file, &mut store).iter().sum();
    assert!(written < 4 * FILLED_BYTES, "{written} bytes were written");
    for key in (0..FILLED_KEYS).map(scattered) {
        assert!(value(&mut store, &key) == Some(key.repeat(250)));
    }
    let sorted = BTreeSet::from_iter((0..FILLED_KEYS).map(scattered));
    for from in (0..5).map(scattered) {
        let found = rows(&mut store, &from, None, 200).into_iter().map(|[key, _]| key);
        assert!(found.eq(sorted.range(from..).take(200).map(|key| key.to_vec())));
    }
    // Each read fails from now on.
    std::fs::write(path, "").unwrap();
    let absent = (FILLED_KEYS..FILLED_KEYS + 2_000).map(scattered);
    let reads = absent.filter(|key| store.get(key, &mut Vec::new()).is_err()).count();
    assert!(reads < 100, "{reads} keys were looked for");
}

#[test]
fn no_save_merges_the_whole_store() {
    let file = File::new();
    let mut store = file.open(hashed(), Limits { shard_bytes: 256 << 10, merge_bytes: 0 });
    let most = fill(&file, &mut store).into_iter().max().unwrap();
    assert!(most < FILLED_BYTES * 3 / 4, "a save wrote {most} bytes");
}

#[test]
fn deleted_rows_free_their_space() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("runs");
    let file = File::with_runs_at(&path);
    let mut store = file.open(hashed(), LIMITS);
    let [full, empty] = [Some([1; 1_000].as_slice()), None].map(|value| {
        (0..500).for_each(|number| store.put(&scattered(number), value).unwrap());
        file.save(&mut store);
        path.metadata().unwrap().len()
    });
    assert!(full > 500_000 && empty == 0, "{full} bytes have become {empty}");
}

#[test]
fn damage_in_any_block_of_a_run_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("runs");
    let file = File::with_runs_at(&path);
    let mut store = file.open(hashed(), LIMITS);
    (0..100).for_each(|number| store.put(&scattered(number), Some(&[1; 100])).unwrap());
    file.save(&mut store);
    let (bytes, damaged) = (std::fs::read(&path), std::fs::File::options().write(true).open(&path));
    let (bytes, damaged) = (bytes.unwrap(), damaged.unwrap());
    for (at, byte) in (0..).zip(bytes).step_by(23) {
        damaged.write_all_at(&[byte ^ 1], at).unwrap();
        let mut store = Store::new(hashed());
        if file.attach(&mut store).is_ok() {
            assert!(store.scan(&[], None, &mut |_, _| true).is_err(), "byte {at}");
            assert!(store.is_damaged);
        }
        damaged.write_all_at(&[byte], at).unwrap();
    }
}

#[test]
fn a_save_deletes_expired_entries_and_all_ranges_find_the_others() {
    let file = File::new();
    let mut store = Store::new(Memtable::ordered());
    [1, 2, 3, 6].iter().for_each(|key| store.put(&[*key], Some(&[])).unwrap());
    file.save(&mut store);
    store.expire(&[2]).unwrap();
    file.save(&mut store);
    store.put(&[4], Some(&[])).unwrap();
    let keys = [2, 3, 4, 6];
    for from in 0..8 {
        assert_eq!(store.get(&[from], &mut Vec::new()).unwrap(), keys.contains(&from));
        for to in from + 1..9 {
            let mut found = Vec::new();
            let mut visit = |key: &[u8], _: &[u8]| {
                found.push(key[0]);
                true
            };
            store.scan(&[from], Some(&[to]), &mut visit).unwrap();
            assert_eq!(found, Vec::from_iter((from..to).filter(|key| keys.contains(key))));
        }
    }
}
