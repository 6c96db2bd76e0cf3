//! Plans in files: a line `TOPIC,PARTITION,OFFSET` a partition, as Apache Kafka's tool writes and
//! reads them. For several groups that tool writes `GROUP,TOPIC,PARTITION,OFFSET`.

use crate::csv::Reader;
use crate::exit::Failure;
use crate::input_file::{Entry, Fault};
use crate::output::counted;
use headwater_client::admin::PartitionKey;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

/// The columns in Kafka's order. The first may be missing.
const COLUMNS: [&str; 4] = ["group", "topic", "partition", "offset"];

/// Reads a group's plan.
///
/// # Errors
/// When the file cannot be read, a line says no offset, or all lines are of other groups.
pub fn read(path: &Path, group: &str) -> Result<BTreeMap<PartitionKey, i64>, Failure> {
    let failed = |error| Failure::failed(format!("{}: {error}", path.display()));
    let text = crate::text_file::read(path).map_err(failed)?;
    let wrong = |fault: Fault| {
        let remedy = "write TOPIC,PARTITION,OFFSET, and numbers as digits only";
        fault.with_remedy(remedy).in_file(&path.display().to_string())
    };
    let rows = rows(&text).map_err(wrong)?;
    let plan = parse(&rows, group).map_err(wrong)?;
    if plan.is_empty() && !rows.is_empty() {
        let text = format!("{} has no offsets of group {group}", path.display());
        return Err(Failure::failed(text)
            .with_remedy("of four columns the first is the group; write numbers without commas"));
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

/// The group's plan in the rows of a file.
fn parse(rows: &[Entry<Vec<String>>], group: &str) -> Result<BTreeMap<PartitionKey, i64>, Fault> {
    let (mut plan, mut rows) = (BTreeMap::new(), rows.iter().peekable());
    let Some(&first) = rows.peek() else { return Ok(plan) };
    // The first line fixes the columns. Otherwise `orders,0,1,200` would pass for a line of another group.
    let mut columns: Vec<_> = first.content.iter().map(|cell| cell.to_lowercase()).collect();
    let usual = COLUMNS.into_iter().skip(usize::from(columns.len() != COLUMNS.len()));
    let usual: Vec<_> = usual.map(str::to_owned).collect();
    if columns.len() == usual.len() && usual.iter().all(|name| columns.contains(name)) {
        rows.next();
    } else if ["partition", "offset"].iter().all(|name| columns.iter().any(|one| one == name)) {
        return Err(Fault::at(first.line, format!("the header has the columns {columns:?}")));
    } else {
        columns = usual;
    }
    for row in rows {
        let (of_group, key, offset) =
            entry(&columns, &row.content).map_err(|cause| Fault::at(row.line, cause))?;
        if of_group.is_none_or(|one| one == group)
            && plan.insert(key.clone(), offset).is_some_and(|earlier| earlier != offset)
        {
            return Err(Fault::at(
                row.line,
                format!("an earlier line has another offset for {key}"),
            ));
        }
    }
    Ok(plan)
}

/// The rows with content. Each has trimmed cells, without the empty ones at its end.
fn rows(text: &str) -> Result<Vec<Entry<Vec<String>>>, Fault> {
    // A group's name may have more of `|` than its line has commas.
    let delimiter =
        if text.contains([';', '\t']) || !text.contains(',') { None } else { Some(b',') };
    let (mut reader, mut rows) = (Reader::new(text.as_bytes(), delimiter, text.len())?, Vec::new());
    while let Some(row) = reader.next()? {
        let mut content: Vec<_> = row.content.iter().map(|cell| trim(cell).to_owned()).collect();
        while content.pop_if(|cell| cell.is_empty()).is_some() {}
        rows.push(Entry { content, ..row });
    }
    Ok(rows)
}

/// The CSV reader keeps the quotes of a cell that begins with a space, as in `a, "b"`.
fn trim(cell: &str) -> &str {
    let trimmed = cell.trim();
    match trimmed.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) if cell.starts_with(' ') => quoted,
        _ => trimmed,
    }
}

/// One line; the group where it names one.
fn entry<'c>(
    columns: &[String],
    cells: &'c [String],
) -> Result<(Option<&'c str>, PartitionKey, i64), String> {
    if cells.len() != columns.len() {
        return Err(format!(
            "expected {} ({}), but found {}",
            counted(columns.len(), "column"),
            columns.join(", "),
            cells.len()
        ));
    }
    let named = || columns.iter().zip(cells);
    if let Some((name, _)) = named().find(|(_, cell)| cell.is_empty()) {
        return Err(format!("the {name} is empty"));
    }
    let [group, topic, partition, offset] = COLUMNS
        .map(|wanted| named().find(|(name, _)| *name == wanted).map(|(_, cell)| cell.as_str()));
    let key = PartitionKey::new(topic.unwrap_or_default(), number("partition", partition)?);
    Ok((group, key, number("offset", offset)?))
}

fn number<T: TryFrom<u64>>(name: &str, cell: Option<&str>) -> Result<T, String> {
    let cell = cell.unwrap_or_default();
    let number = cell.parse::<u64>().ok().and_then(|number| number.try_into().ok());
    number.ok_or_else(|| format!("{cell:?} is no {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, group: &str) -> Result<BTreeMap<PartitionKey, i64>, (u64, String)> {
        rows(text).and_then(|rows| super::parse(&rows, group)).map_err(|fault| match fault {
            Fault::Content { line, cause, .. } => (line, cause),
            Fault::Unreadable(error) => panic!("{error}"),
        })
    }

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
    fn pipes_in_a_group_and_spaces_before_quotes_change_nothing() {
        let plan = Ok([(PartitionKey::new("orders", 0), 5)].into());
        assert_eq!(parse("a|b|c|d|e,orders,0,5", "a|b|c|d|e"), plan);
        assert_eq!(parse(r#"g, "orders", 0, 5"#, "g"), plan);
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
            assert_eq!(parse(&format!("a,1,1\n{wrong}"), "g").unwrap_err().0, 2, "{wrong}");
        }
    }

    #[test]
    fn no_line_is_dropped_in_silence() {
        for (text, line, cause) in [
            ("a,0,\"1,200\"\na,2,7", 1, "\"1,200\" is no offset"),
            ("topic,partition,offset,note", 1, "the header has the columns"),
            ("a;0;1.200", 1, "\"1.200\" is no offset"),
            ("a,2,7\na,0,1,200", 2, "expected 3 columns"),
            ("a,0,1,200\na,2,7", 2, "expected 4 columns"),
            ("g,a,0,1\n,a,1,1", 2, "the group is empty"),
            ("g,a,0,1\n\"g,a,1,1\ng,a,2,1", 2, "begins with a quote"),
            ("a,0,1\na,0,2", 2, "another offset for a-0"),
        ] {
            let told = parse(text, "g").unwrap_err();
            assert!(told.0 == line && told.1.contains(cause), "{text}: {told:?}");
        }
    }

    #[test]
    fn the_forms_of_spreadsheets_are_read() {
        for text in [
            "TOPIC;PARTITION;OFFSET\r\na;0;1200\r\n;;\r\n",
            "sep=;\ra;0;1200;;\r",
            "Offset\tTopic\tPartition\n1200\ta\t0",
            "group,topic,partition,offset\n\"g,1\",a,0,1200",
        ] {
            assert_eq!(
                parse(text, "g,1"),
                Ok([(PartitionKey::new("a", 0), 1200)].into()),
                "{text}"
            );
        }
    }

    #[test]
    fn of_a_plan_for_several_groups_the_groups_own_lines_count() {
        let plan = parse("g,a,0,7\nother,a,0,9\n\"g\",b,1,8\n", "g").unwrap();
        assert_eq!(plan, [(PartitionKey::new("a", 0), 7), (PartitionKey::new("b", 1), 8)].into());
    }
}
