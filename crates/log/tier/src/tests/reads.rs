//! Tests the formats of the objects in tiered storage, and reading from those objects.

use super::log::batch;
use super::{Leader, load_chunks, new_store, read_all, test_location};
use crate::format::{decode, encode, with_checksum};
use crate::{CHUNK_BYTES, Chunk, Error, ErrorKind, Index, Manifest, Store, load, verify_segment};
use bytes::Bytes;
use headwater_protocol::records::crc32c;
use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex};

const ALL: EndOffset = EndOffset(i64::MAX);

fn chunk(store: &dyn Store, manifest: &Manifest, segment: usize, number: usize) -> Chunk {
    let segment = &manifest.segments[segment];
    let index = Index::load(store, &test_location(), segment).unwrap();
    load_chunks(store, &test_location(), segment, &index, number..number + 1).remove(0).unwrap()
}

#[test]
fn a_large_segment_is_read_in_chunks() {
    let (store, mut leader) = (new_store(), Leader::first(&[]));
    // The first four batches fill one chunk. The last batch is larger than a chunk on its own.
    for size in [8, 8, 8, 8, 8, 1] {
        leader.log.append(&vec![1; CHUNK_BYTES / size]);
    }
    leader.log.fill(&[16]);
    let (manifest, log) = (leader.settle(&store), &leader.log);
    assert!(read_all(&store, &manifest).unwrap() == log.bytes(0, 16));
    let index = Index::load(&store, &test_location(), &manifest.segments[0]).unwrap();
    assert_eq!((index.chunk_count(), manifest.segments[0].max_timestamp), (3, 150));
    assert_eq!(index.chunk_bytes(1), log.bytes(8, 12).len());
    let numbers = [7, 8, 15, 16].map(|offset| index.chunk_of(Offset(offset)));
    assert_eq!(numbers, [Some(0), Some(1), Some(2), None]);
    let times = [(70, 0), (71, 0), (0, 12), (151, 0)];
    let numbers = times.map(|(time, from)| index.chunk_at_time(time, Offset(from)));
    assert_eq!(numbers, [Some(0), Some(1), Some(2), None]);

    // When one request reads several chunks, each chunk succeeds or fails separately.
    let (segment, first_bytes) = (&manifest.segments[0], index.chunk_bytes(0));
    let key = test_location().key(segment, "log");
    let results = |numbers, object: &[u8]| -> Vec<Result<i64, ErrorKind>> {
        let mut parts = Some(Bytes::copy_from_slice(object));
        store.upload(&key, &mut || Ok(parts.take())).unwrap();
        assert_eq!(
            verify_segment(&store, &test_location(), segment, &mut |_| Ok(())).is_ok(),
            object == log.bytes(0, 16)
        );
        let chunks = load_chunks(&store, &test_location(), segment, &index, numbers).into_iter();
        let end = |chunk: Chunk| chunk.read(Offset(0), ALL, usize::MAX, true).1.0;
        chunks.map(|chunk| chunk.map(end).map_err(|error| error.kind)).collect()
    };
    let (mut object, damaged) = (log.bytes(0, 16), Err(ErrorKind::Damaged));
    assert_eq!(results(1..4, &object), [Ok(12), Ok(16), damaged]);
    assert_eq!(results(0..3, &object[..first_bytes + 1]), [Ok(8), damaged, damaged]);
    object[first_bytes] ^= 1;
    assert_eq!(results(0..3, &object), [Ok(8), damaged, Ok(16)]);
}

#[test]
fn a_read_respects_its_offset_and_size_limits() {
    let (store, mut leader) = (new_store(), Leader::first(&[10]));
    let chunk = chunk(&store, &leader.settle(&store), 0, 0);
    let size = leader.log.bytes(0, 2).len();
    for (from, upper, bytes_max, at_least_one, next) in [
        (3, 99, 2 * size, false, 6),
        (3, 99, 2 * size - 1, false, 4),
        (3, 99, size - 1, false, 3),
        (3, 99, 0, true, 4),
        (0, 6, usize::MAX, true, 6),
        (6, 6, usize::MAX, true, 6),
    ] {
        let read = chunk.read(Offset(from), EndOffset(upper), bytes_max, at_least_one);
        assert_eq!(read, (Bytes::from(leader.log.bytes(from, next)), Offset(next)));
    }
    assert_eq!(chunk.find_time(41, Offset(0), ALL), Ok((Offset(5), 50, LeaderEpoch(1))));
    assert_eq!(chunk.find_time(0, Offset(7), ALL), Ok((Offset(7), 70, LeaderEpoch(1))));
    assert_eq!(chunk.find_time(50, Offset(0), EndOffset(5)), Err(Offset(5)));
    assert_eq!(chunk.find_time(91, Offset(0), ALL), Err(Offset(10)));
}

#[test]
fn holes_empty_batches_and_headers_without_timestamps_are_read() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 14]));
    let mut bare = batch(4, 1, &[5, 700], b"value").to_vec();
    bare[35..43].fill(0xff);
    let crc = crc32c(&bare[21..]);
    bare[17..21].copy_from_slice(&crc.to_be_bytes());
    let (bare, empty) = (Bytes::from(bare), batch(6, 1, &[], b""));
    leader.log.batches = [(0, batch(0, 1, &[], b"")), (4, bare.clone()), (6, empty.clone())].into();
    let manifest = leader.settle(&store);
    assert_eq!((manifest.end(), manifest.segments[0].max_timestamp), (EndOffset(14), 700));
    let read = |segment: usize, from: i64| {
        chunk(&store, &manifest, segment, 0).read(Offset(from), ALL, usize::MAX, true)
    };
    assert_eq!(read(0, 0), (Bytes::from([bare.to_vec(), empty.to_vec()].concat()), Offset(7)));
    assert_eq!(read(0, 6), (Bytes::new(), Offset(10)));
    assert_eq!(read(1, 10), (Bytes::new(), Offset(14)));
    let found = chunk(&store, &manifest, 0, 0).find_time(600, Offset(0), ALL);
    assert_eq!(found, Ok((Offset(5), 700, LeaderEpoch(1))));
}

#[test]
fn messages_of_the_old_formats_are_read() {
    // A legacy message with magic 1, offset 1, timestamp 77, no key and the value "v".
    const MESSAGE: &[u8] = b"\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x17\xdf\x25\xcb\x3e\
        \x01\x00\x00\x00\x00\x00\x00\x00\x00\x4d\xff\xff\xff\xff\x00\x00\x00\x01\x76";
    let (store, mut leader) = (new_store(), Leader::first(&[2]));
    leader.log.batches.insert(0, Bytes::from_static(MESSAGE));
    let manifest = leader.settle(&store);
    assert_eq!(read_all(&store, &manifest).unwrap(), MESSAGE);
    let found = chunk(&store, &manifest, 0, 0).find_time(70, Offset(0), ALL);
    assert_eq!(found, Ok((Offset(1), 77, LeaderEpoch::NONE)));
}

#[test]
fn each_changed_byte_and_each_missing_object_is_an_error_with_the_key() {
    let (store, mut leader) = (new_store(), Leader::first(&[4]));
    leader.settle(&store);
    let verify = || -> Result<u64, Error> {
        let manifest = load(&store, &test_location())?;
        verify_segment(&store, &test_location(), &manifest.segments[0], &mut |_| Ok(()))
    };
    let mut objects = store.snapshot();
    objects.remove("cluster.json");
    let sizes = objects.iter().filter(|(key, _)| !key.ends_with(".json"));
    assert_eq!(verify(), Ok(sizes.map(|(_, bytes)| bytes.len() as u64).sum::<u64>()));
    assert_eq!(objects.len(), 4);
    for (key, bytes) in objects {
        let assert_fails = |kind: ErrorKind| {
            let error = verify().unwrap_err();
            assert!(error.kind == kind && error.message.contains(&key), "{key}: {error}");
        };
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 2;
            store.set(&key, changed);
            assert_fails(ErrorKind::Damaged);
            store.set(&key, bytes.slice(..at));
            assert_fails(ErrorKind::Damaged);
        }
        store.delete(&key).unwrap();
        assert_fails(ErrorKind::NotFound);
        store.set(&key, bytes);
    }
}

/// A stored manifest in format version 1, which later releases must still be able to read. The test adds the checksum.
const STORED: &str = r#""version":1,"topic":"clicks","tier_id":"BwcHBwcHBwcHBwcHBwcHBw","partition":0,
"cluster_id":"ours","leader_epoch":4,"term":2,"revision":9,
"partitions":3,"configs":{"retention.ms":"-1"},
"start":5,"epochs":[[1,5],[3,12]],
"segments":[
{"base":0,"end":10,"term":1,"bytes":400,"max_timestamp":-1,"newest_ms":90,"index":[56,7],"snapshot":null},
{"base":10,"end":20,"term":2,"bytes":410,"max_timestamp":190,"newest_ms":190,"index":[56,8],"snapshot":[10,9]}],
"cut":[]}
"#;

#[test]
fn a_manifest_is_checked_beyond_its_checksum() {
    let manifest = decode(&with_checksum(STORED), &test_location()).unwrap();
    assert_eq!((manifest.bytes(), manifest.epoch_of(Offset(12))), (810, Some(LeaderEpoch(3))));
    assert_eq!(encode(&manifest), with_checksum(STORED));
    for (old, new, kind) in [
        (r#""version":1"#, r#""version":2"#, ErrorKind::Misconfigured),
        (r#""version":1"#, r#""version":0"#, ErrorKind::Damaged),
        (r#""start":5"#, r#""start":10"#, ErrorKind::Damaged),
        (r#""base":10"#, r#""base":9"#, ErrorKind::Damaged),
        (r#""term":1"#, r#""term":3"#, ErrorKind::Damaged),
        (r#""bytes":400"#, r#""bytes":-1"#, ErrorKind::Damaged),
        ("[3,12]", "[3,5]", ErrorKind::Damaged),
        ("[3,12]", "[3,20]", ErrorKind::Damaged),
        ("[56,7]", "[9999999999,7]", ErrorKind::Damaged),
    ] {
        let error =
            decode(&with_checksum(&STORED.replace(old, new)), &test_location()).unwrap_err();
        assert_eq!(error.kind, kind, "{new}");
    }
    let mut other = test_location();
    other.partition = PartitionIndex(1);
    assert_eq!(decode(&with_checksum(STORED), &other).unwrap_err().kind, ErrorKind::Damaged);
}
