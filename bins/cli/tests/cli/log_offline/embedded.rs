//! The repair of an embedded log, as its README describes it.

use super::*;
use headwater_log::EmbeddedLog;

#[test]
fn a_log_with_a_damaged_tail_takes_records_after_a_repair() {
    for start in [0, 7, 10] {
        let directory = tempfile::tempdir().unwrap();
        let mut log = EmbeddedLog::open(&directory).unwrap();
        (0..10).for_each(|_| _ = log.append([7; 40]).unwrap());
        log.trim(start).unwrap();
        log.close().unwrap();
        let segment = segments(&directory.path().join("records-0")).pop().unwrap();
        let mut bytes = fs::read(&segment).unwrap();
        bytes.iter_mut().skip(100).take(1).for_each(|byte| *byte ^= 0x55);
        fs::write(segment, bytes).unwrap();
        let mut log = EmbeddedLog::open(&directory).unwrap();
        assert!(log.read(start).unwrap().all(|it| it.is_err()));
        drop(log);

        let (code, _, errors) = run(&["repair", path(&directory), "--execute"]);
        assert_eq!(code, 0, "{errors}");
        let mut log = EmbeddedLog::open(&directory).unwrap();
        let offset = log.append("next").unwrap();
        assert!(offset >= start, "{offset} is before {start}");
        log.close().unwrap();
        let mut log = EmbeddedLog::open(&directory).unwrap();
        let records = log.read(log.start()).unwrap().map(|it| it.unwrap().offset);
        assert_eq!(Vec::from_iter(records), [offset]);
    }
}
