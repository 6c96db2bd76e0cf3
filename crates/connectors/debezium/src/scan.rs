//! Describes a table for `Source::scan`.
//!
//! A source's scan has three steps:
//!
//! ```text
//! tables.retain(|it| context.wants(scan::table(common, [&it.schema, &it.name], it.rows, initial)));
//! for each table: send its rows as the snapshot does, with the snapshot's override if it has one
//! Ok(Watermark::new(partition, move |offset| is not in a snapshot && offset's position >= end of the log))
//! ```

use crate::settings::Common;
use headwater_connector::Difference::{Different, Extra, Missing};
use headwater_connector::ScanTable;

/// Whether `snapshot.mode` sends the rows that are older than the connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initial {
    Snapshot,
    NoSnapshot,
}

/// A table with the differences that the shared settings cause. `parts` are the schema or database, and the table.
///
/// The source adds its own with `ScanTable::expecting`, such as for a publication's row filter.
pub fn table(common: &Common, parts: [&str; 2], rows_estimate: u64, initial: Initial) -> ScanTable {
    let name = parts.join(".");
    let mut table = ScanTable::new(&name, common.topic(&parts), rows_estimate);
    table.placeholder = Some(common.placeholder.clone());
    if initial == Initial::NoSnapshot {
        table = table.expecting(&[Missing], "snapshot.mode takes no snapshot of the rows");
    }
    if !common.is_in_snapshot(&name) {
        let reason = "snapshot.include.collection.list leaves the table out";
        table = table.expecting(&[Missing], reason);
    }
    if common.snapshot_query(&name).is_some() {
        let reason = "snapshot.select.statement.overrides applies to the rows, but not to changes";
        table = table.expecting(&[Extra, Different], reason);
    }
    let skipped = [("c", &[Missing][..]), ("u", &[Different]), ("d", &[Extra])];
    for (operation, differences) in skipped.into_iter().filter(|(it, _)| common.skips(it)) {
        table = table.expecting(differences, format_args!("skipped.operations has {operation}"));
    }
    // This is the default, so it must not hide lost deletes.
    if common.skips("t") {
        let hint = "skipped.operations has t, so a TRUNCATE leaves its keys in the topic";
        table.hints.push((Extra, hint.to_owned()));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::COMMON;
    use headwater_connector::{Difference, Settings};

    fn expected(given: &[(&str, &str)], initial: Initial) -> Vec<Difference> {
        let given = given.iter().chain(&[("topic.prefix", "shop")]);
        let given = given.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let common = Common::new(&Settings::parse(COMMON, &given).unwrap()).unwrap();
        let table = table(&common, ["s", "t"], 0, initial);
        assert_eq!((&*table.name, &*table.topic), ("s.t", "shop.s.t"));
        table.expected.into_iter().map(|(difference, _)| difference).collect()
    }

    #[test]
    fn only_settings_that_leave_records_out_expect_differences() {
        assert_eq!(expected(&[], Initial::Snapshot), []);
        assert_eq!(expected(&[], Initial::NoSnapshot), [Missing]);
        assert_eq!(expected(&[("skipped.operations", "d")], Initial::Snapshot), [Extra]);
        let other = [("snapshot.include.collection.list", "s.u")];
        assert_eq!(expected(&other, Initial::Snapshot), [Missing]);
        let query = [
            ("snapshot.select.statement.overrides", "s.t"),
            ("snapshot.select.statement.overrides.s.t", "select 1"),
        ];
        assert_eq!(expected(&query, Initial::Snapshot), [Extra, Different]);
    }
}
