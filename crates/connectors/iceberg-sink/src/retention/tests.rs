//! Expiry on tables that several writers share.

use super::*;
use headwater_connector::json;
use headwater_types::SplitMix64;

const HOUR_MS: i64 = 3_600_000;
const OURS: &str = "headwater.offsets.reader.main";

fn point(table: &mut Metadata, name: &str, kind: &str, id: i64) {
    let reference = serde_json::from_value(json!({"snapshot-id": id, "type": kind})).unwrap();
    table.refs.insert(name.to_owned(), reference);
}

/// Adds snapshots with the entry `key`, at this interval. Their ids count from 1.
fn grow(table: &mut Metadata, count: usize, interval_ms: i64, key: &str, bytes: usize) {
    let summary = Properties::from([(key.to_owned(), "x".repeat(bytes))]).into();
    let template = Snapshot { summary, ..Snapshot::default() };
    for _ in 0..count {
        table.last_sequence_number += 1;
        table.last_updated_ms += interval_ms;
        let id = table.last_sequence_number;
        table.snapshots.push(Snapshot {
            snapshot_id: id,
            sequence_number: id,
            parent_snapshot_id: table.current_snapshot_id.replace(id),
            timestamp_ms: table.last_updated_ms,
            ..template.clone()
        });
    }
}

fn set(table: &mut Metadata, rule: &str, value: i64) {
    table.properties.insert(format!("history.expire.{rule}"), value.to_string());
}

/// Expires until nothing is due, and returns the remaining ids.
fn expire(table: &mut Metadata, min_age_ms: Option<i64>) -> Vec<i64> {
    let (scope, now_ms) = (&Scope::new("reader", "main"), table.last_updated_ms);
    loop {
        let due =
            Retention { table, scope, properties: &table.properties, min_age_ms, now_ms }.due();
        let due = BTreeSet::from_iter(due.iter().map(|it| it.snapshot_id));
        if due.is_empty() {
            return table.snapshots.iter().map(|it| it.snapshot_id).collect();
        }
        table.snapshots.retain(|it| !due.contains(&it.snapshot_id));
    }
}

#[test]
fn the_history_has_no_hole_even_if_an_earlier_release_has_cut_some() {
    for seed in 0..100 {
        let (mut table, mut random) = (Metadata::default(), SplitMix64::new(seed));
        let mut draw = |limit: u64| (random.draw() % limit) as usize;
        set(&mut table, "min-snapshots-to-keep", draw(20) as i64);
        set(&mut table, "max-snapshot-age-ms", AGE_MS);
        let min_age_ms = [None, Some(HOUR_MS)][draw(2)];
        for _ in 0..20 {
            let other = ["compaction", "headwater.offsets.other.main"][draw(2)];
            grow(&mut table, draw(3), HOUR_MS, other, 0);
            grow(&mut table, 1 + draw(20), draw(9) as i64 * HOUR_MS, OURS, 0);
            let last = table.last_sequence_number;
            if draw(8) == 0 {
                table
                    .snapshots
                    .retain(|it| it.snapshot_id > last - 5 || !it.summary.contains_key(OURS));
            }
            let young = table
                .ancestors("main")
                .filter(|it| table.last_updated_ms - it.timestamp_ms < 120 * HOUR_MS);
            let (young, left) = (young.count(), expire(&mut table, min_age_ms));
            assert_eq!(left, Vec::from_iter(left[0]..=last), "seed {seed}");
            assert!(left.len() >= young, "seed {seed}");
        }
    }
}

#[test]
fn five_days_stay_at_the_default_interval() {
    for min_age_ms in [None, Some(HOUR_MS)] {
        let mut table = Metadata::default();
        grow(&mut table, 14_451, 30_000, OURS, 800);
        assert_eq!(expire(&mut table, min_age_ms).len(), 14_401);
    }
}

#[test]
fn another_writers_snapshot_holds_the_expiry_until_the_history_is_too_large() {
    let mut table = Metadata::default();
    for (count, key) in [(20, OURS), (1, "compaction"), (200, OURS)] {
        grow(&mut table, count, AGE_MS, key, 0);
    }
    assert_eq!(expire(&mut table, None)[0], 21);
    grow(&mut table, 170, AGE_MS, OURS, 100_000);
    assert!(expire(&mut table, None)[0] > 221);
}

#[test]
fn quick_commits_do_not_outgrow_the_limits() {
    for (age_ms, min_age_ms, limit) in [
        (None, None, HISTORY_BYTES),
        (None, Some(0), HISTORY_BYTES),
        (Some(AGE_MS), None, HISTORY_BYTES_MAX),
        (None, Some(HOUR_MS), HISTORY_BYTES_MAX),
    ] {
        let mut table = Metadata::default();
        if let Some(age_ms) = age_ms {
            set(&mut table, "max-snapshot-age-ms", age_ms);
        }
        grow(&mut table, 1000, 1, OURS, 50_000);
        let fitting = limit / table.snapshots[0].bytes();
        assert!((fitting..fitting + EXPIRED_MIN).contains(&expire(&mut table, min_age_ms).len()));
    }
}

#[test]
fn a_snapshot_stays_for_the_minimum_age_after_it_was_current() {
    let mut table = Metadata::default();
    set(&mut table, "max-snapshot-age-ms", 0);
    grow(&mut table, 2, AGE_MS, OURS, 0);
    table.last_updated_ms += HOUR_MS - 1;
    assert_eq!(expire(&mut table, Some(HOUR_MS)), [1, 2]);
    table.last_updated_ms += 1;
    assert_eq!(expire(&mut table, Some(HOUR_MS)), [2]);
}

#[test]
fn the_snapshots_before_a_removal_of_rows_wait_for_no_group() {
    for (operation, first) in [("replace", 1), ("overwrite", 2)] {
        let mut table = Metadata::default();
        grow(&mut table, 4, AGE_MS / 2, OURS, 0);
        table.snapshots[1].summary =
            Properties::from([("operation".into(), operation.into())]).into();
        assert_eq!(expire(&mut table, Some(HOUR_MS))[0], first);
    }
}

#[test]
fn tags_branches_and_staged_snapshots_stay() {
    let mut table = Metadata::default();
    set(&mut table, "min-snapshots-to-keep", 2);
    grow(&mut table, 30, AGE_MS, OURS, 0);
    point(&mut table, "audit", "branch", 5);
    point(&mut table, "release", "tag", 9);
    assert_eq!(expire(&mut table, None), [4, 5, 9, 29, 30]);
    table.refs.clear();
    grow(&mut table, 1, 1, "wap.id", 0);
    grow(&mut table, 2, 1, OURS, 0);
    table.snapshots.retain(|it| it.snapshot_id != 32);
    assert_eq!(expire(&mut table, None), [31, 33]);
}
