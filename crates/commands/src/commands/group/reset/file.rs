//! Plans in files: a line `TOPIC,PARTITION,OFFSET` a partition, as Apache Kafka's tool writes and
//! reads them. For several groups that tool writes `GROUP,TOPIC,PARTITION,OFFSET`.

use crate::exit::Failure;
use headwater_client::core::admin::PartitionKey;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// Reads a group's plan.
///
/// # Errors
/// When the file cannot be read, a line says no offset, or all lines are of other groups.
pub fn read(path: &Path, group: &str) -> Result<BTreeMap<PartitionKey, i64>, Failure> {
    let failed = |error| Failure::failed(format!("{}: {error}", path.display()));
    let text = crate::text_file::read(path).map_err(failed)?;
    let plan = parse(&text, group).map_err(|line| {
        Failure::failed(format!("{} line {line}: write TOPIC,PARTITION,OFFSET", path.display()))
    })?;
    let has_entries = !text.trim_start_matches('\u{feff}').trim().is_empty();
    if plan.is_empty() && has_entries {
        let text = format!("{} has no offsets of group {group}", path.display());
        return Err(Failure::failed(text).with_remedy("its lines name other groups"));
    }
    Ok(plan)
}

/// Writes a plan.
///
/// # Errors
/// When the file cannot be written.
pub fn write(path: &Path, plan: &BTreeMap<PartitionKey, i64>) -> Result<(), Failure> {
    let mut text = String::new();
    for (key, offset) in plan {
        // Writing to a text cannot fail.
        let _ = writeln!(text, "{},{},{offset}", key.topic, key.partition);
    }
    std::fs::write(path, text)
        .map_err(|error| Failure::failed(format!("{}: {error}", path.display())))
}

/// The group's plan in a text, or the number of the first line that makes no sense.
fn parse(text: &str, group: &str) -> Result<BTreeMap<PartitionKey, i64>, usize> {
    let mut plan = BTreeMap::new();
    // Spreadsheets begin a file with a byte-order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    for (number, line) in (1_usize..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty())
    {
        let (of_group, key, offset) = entry(line).ok_or(number)?;
        if of_group.is_none_or(|one| one == group) {
            plan.insert(key, offset);
        }
    }
    Ok(plan)
}

/// One line; the group where it names one.
fn entry(line: &str) -> Option<(Option<&str>, PartitionKey, i64)> {
    // Spreadsheets and Kafka's tool put quotes around texts.
    let mut cells = line.split(',').map(|cell| cell.trim().trim_matches('"'));
    let group = if cells.clone().count() == 4 { cells.next() } else { None };
    let topic = cells.next().filter(|topic| !topic.is_empty())?;
    let partition = cells.next()?.parse().ok().filter(|&partition: &i32| partition >= 0)?;
    let offset = cells.next()?.parse().ok().filter(|&offset: &i64| offset >= 0)?;
    cells.next().is_none().then(|| (group, PartitionKey::new(topic, partition), offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_reads_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("plan.csv");
        let plan = [(PartitionKey::new("a", 0), 7), (PartitionKey::new("b", 11), 0)].into();
        write(&path, &plan).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "a,0,7\nb,11,0\n");
        assert_eq!(read(&path, "g").unwrap(), plan);
    }

    #[test]
    fn a_plan_of_other_groups_only_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("plan.csv");
        std::fs::write(&path, "billing,a,0,7\n").unwrap();
        assert_eq!(read(&path, "billing").unwrap().len(), 1);
        let error = read(&path, "biling").unwrap_err().to_string();
        assert!(error.ends_with("plan.csv has no offsets of group biling"), "{error}");
        std::fs::write(&path, "\u{feff}\n").unwrap();
        assert_eq!(read(&path, "billing").unwrap(), BTreeMap::new(), "an empty plan is one");
    }

    #[test]
    fn quotes_and_empty_lines_are_no_matter_and_nonsense_is_told_by_line() {
        let plan = parse("\u{feff}\"a\",0,7\r\n\r\n", "g").unwrap();
        assert_eq!(plan, [(PartitionKey::new("a", 0), 7)].into());
        for wrong in ["a,0", "a,x,1", "a,0,-1", ",0,1", "g,a,0,1,2"] {
            assert_eq!(parse(&format!("a,1,1\n{wrong}"), "g"), Err(2), "{wrong}");
        }
    }

    #[test]
    fn of_a_plan_for_several_groups_the_groups_own_lines_count() {
        let plan = parse("g,a,0,7\nother,a,0,9\n\"g\",b,1,8\n", "g").unwrap();
        assert_eq!(plan, [(PartitionKey::new("a", 0), 7), (PartitionKey::new("b", 1), 8)].into());
    }
}
