//! Two copies of an `EmbeddedLog` with several segments: one was closed, and the other was still open. The log is
//! trimmed to the middle of a batch.

use super::support::archives_since;
use headwater_harness::child::TimeLimited;
use headwater_log::{EmbeddedLog, EmbeddedOptions};
use std::ops::Range;
use std::path::Path;
use std::process::Command;

const KEPT: Range<u64> = 18..40;
const COPIES: [&str; 2] = ["embedded-closed", "embedded-open"];

pub fn write(out: &Path) {
    let [closed, still_open] = COPIES.map(|name| out.join(name));
    let mut log = open(&closed);
    append(&mut log, 0..32);
    log.trim(KEPT.start).unwrap();
    append(&mut log, 32..KEPT.end);
    let copied = Command::new("cp").arg("-R").args([&closed, &still_open]).finish();
    assert!(copied.status.success(), "{copied:?}");
    log.close().unwrap();
}

fn open(directory: &Path) -> EmbeddedLog {
    EmbeddedLog::open_with(directory, EmbeddedOptions::default().segment_bytes(1024)).unwrap()
}

fn value(offset: u64) -> Vec<u8> {
    format!("{offset:.<100}").into_bytes()
}

/// Writes batches of four records.
fn append(log: &mut EmbeddedLog, offsets: Range<u64>) {
    for offset in offsets {
        assert_eq!(log.append(value(offset)).unwrap(), offset);
        if offset % 4 == 3 {
            log.sync().unwrap();
        }
    }
}

#[track_caller]
fn expect_records(log: &mut EmbeddedLog, offsets: Range<u64>) {
    assert_eq!(log.start()..log.end(), offsets);
    let records = log.read(offsets.start).unwrap().map(Result::unwrap);
    let found = Vec::from_iter(records.map(|record| (record.offset, record.value.to_vec())));
    assert_eq!(found, Vec::from_iter(offsets.map(|offset| (offset, value(offset)))));
}

#[test]
fn an_embedded_log_keeps_its_start_and_continues_at_its_end() {
    for archive in archives_since(6) {
        for directory in COPIES.map(|name| archive.path().join(name)) {
            let mut log = open(&directory);
            expect_records(&mut log, KEPT);
            append(&mut log, KEPT.end..50);
            log.trim(30).unwrap();
            log.close().unwrap();
            expect_records(&mut open(&directory), 30..50);
        }
    }
}
